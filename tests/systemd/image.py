"""The disk of the virtual machine: a minimal Debian 13 with its own kernel and systemd.

The root folder stays in build-systemd/, so only the first run needs debootstrap. Each run makes a fresh disk from it.
"""
import hashlib
import os
import pathlib
import shutil
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[2]
FOLDER = ROOT / 'build-systemd'
RELEASE = 'trixie'
DISK_SIZE = '4G'
RESERVED_PERCENT = 10  # For root, so that apt still works when the disk is full for the servers.
# Without udev no console appears as a device. The other units, and systemd's generators, only take time in an emulated machine.
ADAPT = """
systemctl enable agent
systemctl mask getty.target timers.target ldconfig systemd-journal-catalog-update
mkdir -p /etc/systemd/system-generators
for generator in /usr/lib/systemd/system-generators/*; do ln -sf /dev/null "/etc/systemd/system-generators/${generator##*/}"; done
echo localhost >/etc/hostname
"""
# The kernel's package is a dependency of the package that names it.
UNPACK_KERNEL = """
apt-get update -q
cd /tmp
apt-get download -q "$(apt-cache depends "$0" | sed -n 's/^ *Depends: //p')"
dpkg -x ./*.deb /
rm ./*.deb
depmod "$(ls /usr/lib/modules)"
apt-get clean
"""


def run(*words, limit_s=1200):
    done = subprocess.run(list(map(str, words)), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, errors='replace', timeout=limit_s)
    assert done.returncode == 0, '%s\n%s' % (words, done.stdout[-6000:])
    return done.stdout


def run_inside(root, script, *arguments):
    return run('chroot', root, 'env', '-i', 'PATH=/usr/sbin:/usr/bin', 'sh', '-ec', script, *arguments)


def packages_for(purpose):
    rows = [line.split() for line in (ROOT / 'scripts/packages').read_text().splitlines()]
    return [row[1] for row in rows if row[:1] == [purpose]]


def debian_root():
    packages, (kernel,) = ','.join(packages_for('guest')), packages_for('guest-kernel')
    root = FOLDER / ('%s-%s' % (RELEASE, hashlib.sha256((packages + kernel).encode()).hexdigest()[:12]))
    if not root.exists():
        shutil.rmtree(FOLDER, ignore_errors=True)
        unfinished = FOLDER / 'new'
        unfinished.mkdir(parents=True)
        # Mounts in a namespace of their own can't outlive debootstrap, so removing the folder is safe.
        run('unshare', '--mount', 'debootstrap', '--variant=minbase', '--include=' + packages, RELEASE, unfinished,
            *os.environ.get('DUNLIN_MIRROR', '').split())
        run_inside(unfinished, UNPACK_KERNEL, kernel)
        unfinished.rename(root)
    return root


def make_disk(root, disk):
    """Adds the service that runs the tests' scripts, and writes the folder to a sparse disk."""
    shutil.copy(pathlib.Path(__file__).with_name('agent.service'), root / 'etc/systemd/system')
    shutil.copy(pathlib.Path(__file__).with_name('agent.sh'), root / 'usr/local/lib')
    run_inside(root, ADAPT)
    disk.unlink(missing_ok=True)
    run('mke2fs', '-q', '-t', 'ext4', '-m', RESERVED_PERCENT, '-E', 'lazy_itable_init=0', '-d', root, disk, DISK_SIZE)
