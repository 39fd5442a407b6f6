#!/usr/bin/python3
"""usage: tests/memory/in_vm.py COMMAND...

Runs a command under Debian's kernel with cgroup v2, in qemu, for machines that have version 1. The guest has no network, and
sees this machine's files read-only. Needs `scripts/setup vm`; the kernel is unpacked in build-vm/.
"""
import os
import pathlib
import shlex
import shutil
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
KERNEL = ROOT / 'build-vm'
MODULES = ('virtio_ring', 'virtio', 'virtio_pci_legacy_dev', 'virtio_pci_modern_dev', 'virtio_pci', 'netfs', 'fscache', '9pnet',
           '9pnet_virtio', '9p', 'virtio_blk', 'crc16', 'crc32c_generic', 'mbcache', 'jbd2', 'ext4')  # Dependencies come first.
DISK_BYTES = 4 << 30
PATIENCE_S = 3600
SUCCESS = 'the command has succeeded'
INIT = '''#!/busybox sh
/busybox mkdir -p /bin /host
/busybox --install -s /bin
for module in {modules}; do insmod /$module; done
mount -t 9p -o trans=virtio,ro,cache=loose,msize=512000 host /host
mount -t proc proc /host/proc
mount -t sysfs sys /host/sys
mount -t cgroup2 cgroup /host/sys/fs/cgroup
mount -t devtmpfs dev /host/dev
mkdir /host/dev/shm
mke2fs -i 1048576 /host/dev/vda > /host/dev/null
mount -t ext4 /host/dev/vda /host/dev/shm
echo +memory > /host/sys/fs/cgroup/cgroup.subtree_control
ip link set lo up
chroot /host {command} && echo {success}
poweroff -f
'''


def unpack_kernel() -> pathlib.Path:
    if not list(KERNEL.glob('boot/vmlinuz-*')):
        rows = [line.split() for line in (ROOT / 'scripts/packages').read_text().splitlines()]
        package = next(row[1] for row in rows if row[:1] == ['vm-kernel'])
        words = subprocess.check_output(['apt-cache', 'depends', package], text=True, env={**os.environ, 'LC_ALL': 'C'}).split()
        KERNEL.mkdir(exist_ok=True)
        subprocess.run(['sh', '-ec', 'apt-get download -q "$0"; dpkg -x "$0"_*.deb .', words[words.index('Depends:') + 1]],
                       cwd=KERNEL, check=True)
    return next(KERNEL.glob('boot/vmlinuz-*'))


def pack_initrd(folder: pathlib.Path, command: list[str]) -> bytes:
    modules = [path for name in MODULES for path in KERNEL.rglob(name + '.ko*')]
    for path in [pathlib.Path('/bin/busybox'), *modules]:
        shutil.copy(path, folder)
    variables = [f'{name}={value}' for name, value in os.environ.items() if name.startswith('DUNLIN_') or name == 'PATH']
    variables.append(f'DUNLIN_MEMORY_PATIENCE_S={PATIENCE_S // 3}')  # Emulated sockets carry about 2 MB a second.
    line = shlex.join(['/usr/bin/env', '-C', os.getcwd(), 'TMPDIR=/dev/shm', *variables, *command])
    (folder / 'init').write_text(INIT.format(modules=' '.join(path.name for path in modules), command=line, success=SUCCESS))
    (folder / 'init').chmod(0o755)
    return subprocess.check_output('ls | busybox cpio -o -H newc', shell=True, cwd=folder)


def main() -> int:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    kernel = unpack_kernel()
    has_succeeded = False
    # The guest's files are on a disk: a tmpfs would count for the limit, and 9p has no shared mappings.
    with tempfile.TemporaryDirectory() as scratch:
        initrd = pathlib.Path(scratch, 'initrd')
        initrd.write_bytes(pack_initrd(initrd.parent, sys.argv[1:]))
        with open(f'{scratch}/disk', 'wb') as disk:
            disk.truncate(DISK_BYTES)
        qemu = ['timeout', '--foreground', str(PATIENCE_S), 'qemu-system-x86_64', '-accel', 'kvm', '-accel', 'tcg', '-cpu', 'max',
                '-m', '2G', '-nodefaults', '-display', 'none', '-serial', 'stdio', '-no-reboot',
                '-kernel', str(kernel), '-initrd', str(initrd), '-append', 'console=ttyS0 quiet panic=-1 mitigations=off',
                '-virtfs', 'local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap',
                '-drive', f'file={scratch}/disk,format=raw,if=virtio,cache=unsafe']
        with subprocess.Popen(qemu, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, errors='replace') as guest:
            for line in guest.stdout or ():
                print(line, end='', flush=True)
                has_succeeded |= line.strip() == SUCCESS
    return 0 if has_succeeded else 1


if __name__ == '__main__':
    sys.exit(main())
