"""The server on a system that gives it less than usual: system call filters, no threads, file systems that lack
operations, a wall clock that is set."""
import contextlib
import ctypes
import errno
import os
import re
import struct
import subprocess

import pytest

import tls_files
import tls_mode
from harness import DUNLIN_CLI, StartFailed, built, die_with_parent, is_stand_in, wait_for
from resp import Connection, ReplyError
from world.machine import Call, Machine

pytestmark = pytest.mark.skipif(is_stand_in(), reason='promises of Dunlin')


def persistence(node, field):
    return node.info('persistence')[field]


def finish(node, command):
    """Runs BGSAVE or BGREWRITEAOF to its end. Returns whether it has succeeded."""
    running, status = {'BGSAVE': ('rdb_bgsave_in_progress', 'rdb_last_bgsave_status'),
                       'BGREWRITEAOF': ('aof_rewrite_in_progress', 'aof_last_bgrewrite_status')}[command]
    try:
        node.call(command)
    except ReplyError:
        return False
    wait_for(lambda: persistence(node, running) == '0', command + ' ends')
    return persistence(node, status) == 'ok'


def start(node, env=None, prepare=lambda: None):
    def before_exec():
        die_with_parent()
        prepare()
    with open(node.log_path, 'ab') as log:
        node.process = subprocess.Popen([node.binary, node.conf_path], cwd=node.folder, stdin=subprocess.DEVNULL, stdout=log,
                                        stderr=log, env=env, preexec_fn=before_exec)
    node.wait_ready()
    return node


class Encrypted(Connection):
    def __init__(self, port):
        self.tls = tls_mode.client_context()
        super().__init__(port)


def with_tls(lab):
    return {**tls_files.server_options(), 'tls-port': lab.ports.take()}


# -- system call filters --

# What Debian's redis-server.service and valkey-server.service leave out, by `systemd-analyze syscall-filter` of systemd 252:
# all but @system-service, and @privileged and @resources.
UNIT_FORBIDS = """
    mincore chown fchown lchown ptrace syslog setuid setreuid setgroups setresuid setfsuid capset uselib ustat sysfs
    setpriority sched_setparam sched_setscheduler vhangup modify_ldt pivot_root _sysctl adjtimex setrlimit chroot acct
    settimeofday mount umount2 swapon swapoff reboot sethostname setdomainname iopl ioperm create_module init_module
    delete_module get_kernel_syms query_module quotactl nfsservctl getpmsg putpmsg afs_syscall tuxcall security
    sched_setaffinity lookup_dcookie clock_settime vserver mbind set_mempolicy kexec_load ioprio_set migrate_pages
    fchownat move_pages perf_event_open fanotify_init fanotify_mark open_by_handle_at clock_adjtime finit_module
    sched_setattr seccomp kexec_file_load bpf pkey_mprotect pkey_alloc pkey_free open_tree move_mount fsopen fsconfig
    fsmount fspick pidfd_getfd mount_setattr quotactl_fd landlock_create_ruleset landlock_add_rule
    landlock_restrict_self memfd_secret process_mrelease set_mempolicy_home_node""".split()
IO_URING = ['io_uring_setup', 'io_uring_enter', 'io_uring_register']
CONTAINER_FORBIDS = IO_URING + 'clone3 unshare mbind set_mempolicy get_mempolicy move_pages userfaultfd bpf'.split()
KILL, EPERM, ENOSYS = 0x80000000, 0x50001, 0x50026
FILTERS = {
    'unit': dict.fromkeys(UNIT_FORBIDS, KILL),
    'unit-without-io_uring': dict.fromkeys(UNIT_FORBIDS + IO_URING, KILL),
    'container': {**dict.fromkeys(CONTAINER_FORBIDS, EPERM), 'clone3': ENOSYS},
}
filtered = pytest.mark.real_kernel('a simulation replaces system calls that the filter has to see')


def seccomp(answers):
    """A function that puts its process under a filter with these answers; other calls are allowed."""
    macros = subprocess.run(['cc', '-E', '-dM', '-'], input='#include <sys/syscall.h>', capture_output=True, text=True,
                            check=True, timeout=60).stdout
    load_number, if_equal, answer, allow = 0x20, 0x15, 0x06, 0x7fff0000
    steps = [(load_number, 0, 0, 0)]
    for name, number in re.findall(r'#define __NR_(\w+) (\d+)', macros):
        if name in answers:
            steps += [(if_equal, 0, 1, int(number)), (answer, 0, 0, answers[name])]
    steps.append((answer, 0, 0, allow))
    assert len(steps) > len(answers)
    code = ctypes.create_string_buffer(b''.join(struct.pack('HBBI', *step) for step in steps))
    libc, no_new_privileges, set_seccomp = ctypes.CDLL(None), 38, 22

    def install():
        assert libc.prctl(no_new_privileges, 1, 0, 0, 0) == 0
        assert libc.prctl(set_seccomp, 2, struct.pack('HP', len(steps), ctypes.addressof(code))) == 0
    return install


@filtered
def test_a_server_without_getrandom_still_gets_random_ids(lab):
    install = seccomp({'getrandom': ENOSYS})
    nodes = [start(lab.node(tls_mode.PLAIN, start=False), prepare=install) for _ in range(2)]  # OpenSSL needs getrandom.
    assert len({node.info('server')['run_id'] for node in nodes}) == 2


@filtered
def test_the_programs_run_on_a_kernel_without_epoll_pwait2_and_io_uring(lab):
    install = seccomp(dict.fromkeys(['epoll_pwait2', *IO_URING], ENOSYS))
    node = start(lab.node({**tls_mode.PLAIN, 'io-uring': 'auto'}, start=False), prepare=install)
    benchmark = built('tools/benchmark/dunlin-benchmark')
    for program, words in (benchmark, '-c 2 -n 50'), (benchmark, '-c 2 -n 50 --rps 1000'), (built('tools/cli/dunlin-cli'), ''):
        subprocess.run([program, '-p', str(node.port), *words.split(), 'INCR', 'n'], preexec_fn=install, check=True, timeout=60)
    assert node.call('GET', 'n') == b'101'


@filtered
@pytest.mark.parametrize('name', FILTERS)
def test_a_filtered_server_does_all_of_its_work(lab, name):
    install = seccomp(FILTERS[name])
    cpu = min(os.sched_getaffinity(0))
    options = {'appendonly': 'yes', 'tls-replication': 'yes', 'repl-diskless-sync-delay': 0, 'io-uring': 'auto',
               'bgsave-cpulist': cpu, 'bio-cpulist': cpu}
    primary, replica = (start(lab.node({**options, **with_tls(lab), 'metrics-port': lab.ports.take()}, workers=2, start=False),
                              prepare=install) for _ in range(2))
    with contextlib.ExitStack() as stack:
        crowd = [stack.enter_context(primary.connect()) for _ in range(200)]
        crowd += [stack.enter_context(Encrypted(primary.options['tls-port'])) for _ in range(5)]
        for _ in range(10):
            for client in crowd:
                client.send('INCR', 'n')
            for client in crowd:
                client.read()
    assert finish(primary, 'BGSAVE') and finish(primary, 'BGREWRITEAOF')
    replica.call('REPLICAOF', 'localhost', primary.options['tls-port'])
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the replica has the data')
    assert replica.call('GET', 'n') == b'2050'
    assert primary.call('EVAL', 'return 1', 0) == 1
    for words in [('SAVE',), ('CONFIG', 'SET', 'maxclients', 500), ('CONFIG', 'REWRITE'), ('MEMORY', 'PURGE')]:
        assert primary.call(*words) == b'OK'
    assert ('forbids setpriority' in primary.log_text()) == (name != 'container')
    assert replica.stop() == 0 and primary.stop() == 0


@filtered
def test_a_socket_group_that_the_filter_forbids_is_refused_with_the_reason(lab):
    node = lab.node({'unixsocket': 'socket', 'unixsocketgroup': 'daemon'}, start=False)
    with pytest.raises(StartFailed, match='SystemCallFilter=@chown'):
        start(node, prepare=seccomp(FILTERS['unit']))
    assert node.process.returncode == 1


# -- a C library that has less to give --

def test_a_start_without_enough_threads_names_the_cause(machine, lab):
    for count in range(40):
        node = lab.cluster_node({'appendonly': 'yes', 'metrics-port': lab.ports.take(), **with_tls(lab)}, workers=2, start=False)
        machine.limit_threads(count)
        with contextlib.suppress(StartFailed):
            start(node)
            break
        assert node.process.wait(60) == 1
        assert "Can't start the thread '" in node.log_text()
    assert count > 5 and node.call('PING') == b'PONG'


@pytest.mark.parametrize('left', [0, 1, 2])
def test_background_work_without_threads_fails_and_the_server_goes_on(machine, lab, left):
    node = start(lab.node({'save': '3600 1', **with_tls(lab)}, start=False))
    node.call('SET', 'k', 'v')
    machine.limit_threads(left)
    assert finish(node, 'BGSAVE') == (left == 2)
    machine.limit_threads(left)
    assert not finish(node, 'BGREWRITEAOF')
    for change in [('appendonly', 'yes'), ('metrics-port', lab.ports.take())]:
        machine.limit_threads(left if change[0] == 'appendonly' else left % 2)
        with pytest.raises(ReplyError):
            node.call('CONFIG', 'SET', *change)
    machine.limit_threads(left)
    assert node.call('SET', 'k', 'w') == b'OK' and node.call('SAVE') == b'OK'
    with Encrypted(node.options['tls-port']) as client:
        assert client.call('GET', 'k') == b'w'
    assert "Can't start the thread '" in node.log_text()
    machine.limit_threads(None)
    assert finish(node, 'BGSAVE') and finish(node, 'BGREWRITEAOF')
    assert not [name for _, _, names in os.walk(node.folder) for name in names if name.startswith('temp-')]
    assert node.stop() == 0


def test_a_save_point_without_a_thread_is_a_failed_save(machine, lab):
    node = start(lab.node({'save': '1 1'}, start=False))
    machine.limit_threads(0)
    node.call('SET', 'k', 'v')
    wait_for(lambda: persistence(node, 'rdb_last_bgsave_status') == 'err', 'the save fails')
    assert node.stop() == 0
    machine.limit_threads(None)
    assert node.start().call('GET', 'k') == b'v'


@pytest.mark.parametrize('short, host', [('primary', '127.0.0.1'), ('replica', '127.0.0.1'), ('replica', 'localhost')])
def test_a_synchronisation_waits_for_its_threads(lab, short, host):
    machine = Machine(lab.folder)
    primary, replica = (start(lab.node({'repl-diskless-sync-delay': 0}, start=False),
                              machine.environment if role == short else None) for role in ('primary', 'replica'))
    node = primary if short == 'primary' else replica
    primary.call('SET', 'k', 'v')
    machine.limit_threads(0)
    replica.call('REPLICAOF', host, primary.port)
    wait_for(lambda: re.search("Can't start (a|the) thread", node.log_text()), 'a thread is missing')
    machine.limit_threads(None)
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the replica has the data')
    assert replica.call('GET', 'k') == b'v'


def test_a_file_system_without_folder_fsync_locks_links_and_modes(lab):
    machine = Machine(lab.folder)
    errors = {Call.SYNC_FOLDER: errno.EINVAL, Call.LOCK: errno.ENOLCK, Call.CHMOD: errno.ENOTSUP, Call.LINK: errno.EPERM}
    rules = {call: machine.add_disk_rule(call, '/*', error=error) for call, error in errors.items()}
    env = machine.environment
    node = start(lab.cluster_node({'repl-diskless-sync-delay': 0}, start=False), env)
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'it serves')
    for words in [('SET', 'k', 'v'), ('SAVE',), ('CONFIG', 'SET', 'appendonly', 'yes'), ('CONFIG', 'REWRITE'),
                  ('CLUSTER', 'SAVECONFIG')]:
        assert node.call(*words) == b'OK'
    subprocess.run([DUNLIN_CLI, '-p', str(node.port), '--rdb', 'copy.rdb'], cwd=node.folder, env=env, check=True, timeout=60)
    with node.connect() as client:
        client.call('SET', 'k', 'w')
        assert client.call('WAITAOF', 1, 0, 20000) == [1, 0]
    node.kill()
    start(node, env)
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'it serves again')
    assert node.call('GET', 'k') == b'w'
    assert all(rules[call].begun for call in (Call.SYNC_FOLDER, Call.LOCK, Call.CHMOD))


def test_setting_the_wall_clock_moves_no_wait_and_no_save_point(machine, lab):
    node = start(lab.node({'save': '3600 1', 'rdb-key-save-delay': 300000}, start=False))
    node.call('SET', 'k', 'v')
    machine.set_wall_clock(86400)
    assert node.call('BLPOP', 'nothing', 0.5) is None  # Several periods of the cron.
    assert persistence(node, 'rdb_saves') == '0'
    assert finish(node, 'BGSAVE')


# -- the process --

def test_a_probe_file_with_the_same_pid_stops_no_start(lab):
    node = lab.node({'appendonly': 'yes'}, start=False)
    start(node, prepare=lambda: open('temp-probe-%d' % os.getpid(), 'w').close())
    assert node.call('SET', 'k', 'v') == b'OK'


@pytest.mark.parametrize('options, is_enabled', [({}, 0), ({'disable-thp': 'no'}, 1)])
def test_huge_pages_follow_disable_thp(lab, options, is_enabled):
    set_thp_disable = 41
    node = start(lab.node(options, start=False), prepare=lambda: ctypes.CDLL(None).prctl(set_thp_disable, 0, 0, 0, 0))
    with open('/proc/%d/status' % node.process.pid) as status:
        assert 'THP_enabled:\t%d\n' % is_enabled in status.read()
