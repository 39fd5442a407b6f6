"""The stages of scripts/check-deep: long runs, fresh seeds, and what needs more than Debian's packages."""
import contextlib
import json
import os
import random
import shutil
import sys
from collections.abc import Callable, Iterator, Sequence

import usual
from areas import system_files
from results import ROOT
from stage import CORES, LOGS, Build, Stage
from usual import PLAIN, PROGRAMS

CLANG_CC = os.environ.get('CC', 'clang-14')
# Clang's sanitizer finds more undefined behaviour than GCC's, such as NULL + 0.
ASAN = Build('build-asan', ('-Dunit-tests=enabled', '-Doptimization=1', '-Db_sanitize=address,undefined', '-Db_lundef=false',
                            usual.LINES_ONLY), CLANG_CC)
TSAN = Build('build-tsan', ('-Dunit-tests=disabled', '-Db_sanitize=thread', '-Db_lundef=false', '-Doptimization=1',
                            usual.LINES_ONLY))
RELEASE = Build('build-instructions', ('--buildtype=release', '-Dunit-tests=disabled'))
STRICT = ('-Dunit-tests=enabled', '-Dwerror=true', '-Ddebug=false')
ARM = Build('build-arm', ('--cross-file', 'scripts/aarch64.ini', '-Doptimization=1', *STRICT))
DEBIAN_13 = Build('build-debian13', STRICT)
CLANG = Build('build-clang', ('-Doptimization=0', *STRICT), CLANG_CC)  # Clang's warnings don't depend on the optimiser.
# For another system or compiler: tests of most modules and libraries, which hold with any version of redis-server.
SAMPLE_TESTS = ('aof', 'blocking', 'crash_report', 'install', 'io_uring', 'pubsub', 'script_libraries', 'vector_sets')
TSAN_PROGRAM = 'tests/engine/engine_threads_test'
TSAN_TESTS = ('busy_scrapes', 'polling', 'isolation', 'push_order', 'shared_slots', 'parallel_scripts', 'indexing',
              'single_slot', 'acked_writes', 'blocking', 'compression', 'pubsub', 'tracking', 'parallel_apply', 'json',
              'sketches', 'two_scanners', 'series', 'queries')
TSAN_SHORT_COUNT = 8  # The check of a release runs only the first files.
# This variant's data takes minutes to load under the sanitizer, which runs the smaller one. The stage `system` runs both.
TOO_LARGE_FOR_TSAN = 'test_info_is_exact_or_loading and 400000'
SANITIZER_WORKERS = '8'
SANITIZER_SECONDS = 300
COMPRESSED_TESTS = ('replay', 'random_data_sets', 'moving_big_values', 'moving_lists', 'shared_slots', 'streams',
                    'hash_deadlines')
CLUSTER_AREAS = ('cluster', 'cluster-data', 'cluster-tool', 'durability', 'failover', 'resharding')
FAULT_ROUNDS = 'tests/system/failover/test_faults.py'
MONITORING = 'tests/system/operations/test_prometheus.py'
FORWARDING_TESTS = ('cluster_secret', 'forwarding', 'forwarding_clients', 'forwarding_faults', 'forwarding_whole', 'shared_state')
FORWARDING_COST = 'test_a_forwarded_get_costs'
UNPACKED = ROOT / 'build-monitoring'
MONITORING_PATH = f'{UNPACKED}/usr/bin:{os.environ["PATH"]}'
JOB_QUEUES = 'tests/system/cluster/test_job_queues.py'
PLANNED_LOAD = 'tests/system/cluster/test_planned_load.py'
OWN_STAGES = ('--ignore', FAULT_ROUNDS, '--ignore', MONITORING, '--ignore', JOB_QUEUES, '--ignore', PLANNED_LOAD)
PEERS = ('VALKEY_SERVER', 'REDIS8_SERVER', 'REDIS88_SERVER')  # Variables that name their programs.
NEWEST_COMMANDS = 'xackdel,xdelex,xnack,xcfgset,xidmprecord,xtrim,xadd,delex,increx,bitop,zunionstore,zinterstore'
LIMIT_S = 4 * 3600
SIM_SEEDS = 10000
SIM_LARGE_COUNT = 20
RAFT_RANDOM = 'clusterbus/raft/raft_random_test'
ARCHIVE_ROUNDS = 25
ARCHIVE_MOMENTS = 100
ROUTINE_DOCUMENTS = 300000
ROUTINE_CONFIRMED_DOCUMENTS = 10000
STANDBY_ROUNDS = 200
STRESS_SECONDS = 300
KEYS_SECONDS = 60
FUZZ_SECONDS = 60
MEMORY_SECONDS = 600
TOGETHER_SECONDS = 1800


@contextlib.contextmanager
def sanitizer_reports(stage: Stage) -> Iterator[str]:
    """Tests kill their servers, so the sanitizer's files tell of a fault, not an exit status. Yields their option."""
    reports = LOGS / f'{stage.result.stage}-reports'
    shutil.rmtree(reports, ignore_errors=True)
    reports.mkdir()
    yield f'log_path={reports}/report'
    stage.result.failures += [f'{report}\n{report.read_text()[:3000]}' for report in sorted(reports.iterdir())]


def together_sanitized(stage: Stage, build: Build, seconds: int, **environment: str) -> None:
    stage.check(sys.executable, 'tests/together/run.py', '--seconds', str(seconds), '--workers', SANITIZER_WORKERS,
                DUNLIN_BUILD=build.folder, **environment)


def sanitize(stage: Stage, seconds: int = SANITIZER_SECONDS) -> None:
    if not stage.build(ASAN):
        return
    halting = 'halt_on_error=1:print_stacktrace=1'
    stage.meson_test(ASAN, ['--suite', 'unit'], ASAN_OPTIONS='detect_leaks=1', UBSAN_OPTIONS=halting)
    stage.pytest(ASAN, system_files(['published_faults', 'replica_shutdown']), CORES)
    with sanitizer_reports(stage) as to_files:
        together_sanitized(stage, ASAN, seconds, ASAN_OPTIONS=to_files, UBSAN_OPTIONS=f'{halting}:{to_files}')


def together(stage: Stage) -> None:
    if stage.build(PLAIN, *PROGRAMS):
        seconds = os.environ.get('DUNLIN_TOGETHER_SECONDS', str(TOGETHER_SECONDS))
        stage.check(sys.executable, 'tests/together/run.py', '--seconds', seconds, DUNLIN_BUILD=PLAIN.folder)


def standby(stage: Stage, rounds: int = STANDBY_ROUNDS) -> None:
    if stage.build(PLAIN, *PROGRAMS):
        stage.check(sys.executable, 'tests/standby/run.py', '--rounds', str(rounds), DUNLIN_BUILD=PLAIN.folder)
        stage.check(sys.executable, 'tests/standby/run.py', '--rounds', str(rounds // 4), '--shape', 'sentinel',
                    DUNLIN_BUILD=PLAIN.folder)


def archive(stage: Stage, rounds: int = ARCHIVE_ROUNDS, moments: int = ARCHIVE_MOMENTS) -> None:
    if stage.build(PLAIN, *PROGRAMS):
        stage.check(sys.executable, 'tests/archive/run.py', '--rounds', str(rounds), '--moments', str(moments),
                    DUNLIN_BUILD=PLAIN.folder)


def routine(stage: Stage, volatile_documents: int = ROUTINE_DOCUMENTS) -> None:
    if stage.build(PLAIN, *PROGRAMS):
        for options in ([str(ROUTINE_DOCUMENTS)], [str(volatile_documents), '--no-persistence'],
                        [str(ROUTINE_CONFIRMED_DOCUMENTS), '--confirm-writes']):
            stage.check(sys.executable, 'tests/routine/run.py', '--documents', *options, DUNLIN_BUILD=PLAIN.folder)
        # The waits are the stage's result, so they are shown also when it passes.
        print(*(line for line in stage.log.read_text().splitlines() if 'longest wait' in line or 'logs in' in line), sep='\n')


def instructions(stage: Stage) -> None:
    def last_line() -> str:
        return stage.log.read_text().splitlines()[-1]

    compare = (sys.executable, 'scripts/compare_instructions.py')
    if not (stage.prepare('scripts/setup', 'callgrind') and stage.prepare(sys.executable, 'tests/routine/last_release.py')):
        return
    previous = last_line()
    if not stage.prepare(*compare, previous):
        return
    build = RELEASE if last_line() == 'release' else PLAIN
    if stage.build(build, 'server/dunlin-server'):
        stage.check(*compare, previous, f'{build.folder}/server/dunlin-server')


def stress(stage: Stage) -> None:
    if stage.build(ASAN, *PROGRAMS):
        stage.check(sys.executable, 'tests/random/stress.py', '--seconds', str(STRESS_SECONDS), DUNLIN_BUILD=ASAN.folder)


def keys(stage: Stage) -> None:
    if stage.build(PLAIN, *PROGRAMS):
        stage.check(sys.executable, 'tests/random/keys.py', '--seconds', str(KEYS_SECONDS), DUNLIN_BUILD=PLAIN.folder)


def fuzz(stage: Stage, seconds: int = FUZZ_SECONDS, is_quick: bool = False) -> None:
    report = LOGS / f'{stage.result.stage}.json'
    options = ['--seconds', str(seconds), f'--report={report}', *(['--quick'] if is_quick else [])]
    with stage.reported(report, sys.executable, 'scripts/fuzz', *options, CC=f'ccache {CLANG_CC}') as exists:
        for target, has_passed in json.loads(report.read_text()).items() if exists else ():
            if has_passed:
                stage.result.passed += 1
            else:
                stage.result.failures.append(f'{target}: see {stage.log}')


def sim(stage: Stage, seeds: int = SIM_SEEDS, large_count: int = SIM_LARGE_COUNT) -> None:
    if stage.build(PLAIN, 'tests/sim/sim_test', RAFT_RANDOM):
        if large_count > 0:
            stage.meson_test(PLAIN, ['--suite', 'deep'])
        stage.check(f'{PLAIN.folder}/{RAFT_RANDOM}', os.environ.get('DUNLIN_SIM_COUNT', str(2 * seeds)))
        stage.check(f'{PLAIN.folder}/tests/sim/sim_test', DUNLIN_SIM_COUNT=os.environ.get('DUNLIN_SIM_COUNT', str(seeds)),
                    DUNLIN_SIM_FIRST=os.environ.get('DUNLIN_SIM_FIRST', str(random.randrange(10 ** 6, 10 ** 12))),
                    DUNLIN_SIM_LARGE=os.environ.get('DUNLIN_SIM_LARGE', str(large_count)), DUNLIN_SIM_WORKERS=str(CORES))


def model(stage: Stage) -> None:
    stage.check(sys.executable, 'tests/model/check.py', '--deep')


def faults(stage: Stage) -> None:
    if stage.build(PLAIN, *PROGRAMS):
        stage.pytest(PLAIN, [FAULT_ROUNDS, '-m', 'deep'])


def memory(stage: Stage) -> None:
    if stage.build(PLAIN, *PROGRAMS):
        seconds = os.environ.get('DUNLIN_MEMORY_SECONDS', str(MEMORY_SECONDS))
        stage.pytest(PLAIN, ['tests/system/memory', '-m', 'deep'], usual.SYSTEM_JOBS)
        stage.check(sys.executable, 'tests/memory/run.py', '--seconds', seconds, DUNLIN_BUILD=PLAIN.folder)
        stage.check(sys.executable, 'tests/memory/scenarios.py', DUNLIN_BUILD=PLAIN.folder)
        stage.check(sys.executable, 'tests/memory/crowds.py', '--seconds', str(int(seconds) // 2), DUNLIN_BUILD=PLAIN.folder)
        for limit in ('64', '128', '256', '512'):
            stage.check(sys.executable, 'tests/together/run.py', '--limit-mb', limit, '--seconds', str(int(seconds) // 4),
                        DUNLIN_BUILD=PLAIN.folder)
        if not os.path.exists('/sys/fs/cgroup/cgroup.controllers') and stage.prepare('scripts/setup', 'vm'):
            # Emulation is slow, so it gets only the scenarios that fill sockets.
            stage.check(sys.executable, 'tests/memory/in_vm.py', 'tests/memory/scenarios.py', 'stalled_readers', 'many_writers',
                        DUNLIN_BUILD=PLAIN.folder)


def system(stage: Stage) -> None:
    if stage.build(PLAIN, *PROGRAMS):
        others = [f'--ignore={path}' for path in system_files(FORWARDING_TESTS)]
        stage.pytest(PLAIN, ['tests/system', *OWN_STAGES, *others, '-m', 'deep'], usual.SYSTEM_JOBS)


def forwarding(stage: Stage) -> None:
    if stage.build(PLAIN, 'server/dunlin-server', 'tools/cli/dunlin-cli'):
        tests = [*system_files(FORWARDING_TESTS), '-m', 'deep']
        stage.pytest(PLAIN, [*tests, '-k', f'not {FORWARDING_COST}'], CORES)
        stage.pytest(PLAIN, [*tests, '-k', FORWARDING_COST, '-s'])  # Alone, since it measures.
        bullmq = ('npm', 'ci', '--prefix', 'tests/system/programs/queues', '--ignore-scripts', '--no-audit', '--no-fund')
        if stage.prepare('scripts/setup', 'queues') and stage.prepare(*bullmq):
            stage.pytest(PLAIN, [JOB_QUEUES], CORES)
            stage.pytest(PLAIN, [PLANNED_LOAD, '-s'])


def tls(stage: Stage) -> None:
    if stage.build(PLAIN, *PROGRAMS):
        stage.pytest(PLAIN, ['tests/system', *OWN_STAGES], 2 * CORES, DUNLIN_TLS='1')


def ring(stage: Stage) -> None:
    if stage.build(PLAIN, *PROGRAMS):
        stage.pytest(PLAIN, [*system_files(usual.RING_TESTS), '-m', 'deep'], usual.SYSTEM_JOBS, DUNLIN_IO_URING='yes')


def timing(stage: Stage) -> None:
    if stage.build(PLAIN, *PROGRAMS):
        stage.check(sys.executable, 'scripts/benchmarks/bench_worst_cases.py', DUNLIN_BUILD=PLAIN.folder)


def compression(stage: Stage) -> None:
    if stage.build(PLAIN, *PROGRAMS):
        stage.pytest(PLAIN, system_files(COMPRESSED_TESTS), 2 * CORES, DUNLIN_COMPRESS='1')
    if stage.build(ASAN, *PROGRAMS):
        stage.check(sys.executable, 'tests/random/stress.py', '--seconds', str(STRESS_SECONDS), DUNLIN_BUILD=ASAN.folder,
                    DUNLIN_COMPRESS='1')


def metadata_log(stage: Stage) -> None:
    if stage.build(PLAIN, *PROGRAMS):
        folders = [f'tests/system/{area}' for area in CLUSTER_AREAS]
        stage.pytest(PLAIN, [*folders, *system_files(['runbooks']), '-m', 'not deep'], 3 * CORES, DUNLIN_METADATA_LOG='yes')


def tsan(stage: Stage, seconds: int = SANITIZER_SECONDS, tests: Sequence[str] = TSAN_TESTS) -> None:
    if not stage.build(TSAN, *PROGRAMS, TSAN_PROGRAM):
        return
    with sanitizer_reports(stage) as to_files:
        # A suppression matches only while the history still has the stack of the earlier access.
        options = f'suppressions={ROOT}/tests/tsan.supp history_size=7 {to_files}'
        stage.check(f'{TSAN.folder}/{TSAN_PROGRAM}', TSAN_OPTIONS=options)
        words = [*system_files(tests), '-k', f'not ({TOO_LARGE_FOR_TSAN})', '--workers', SANITIZER_WORKERS]
        stage.pytest(TSAN, words, CORES, TSAN_OPTIONS=options)
        together_sanitized(stage, TSAN, seconds, TSAN_OPTIONS=options)


def packages(stage: Stage) -> None:
    if stage.prepare('scripts/setup', 'machine') and stage.prepare('scripts/package'):
        stage.pytest(PLAIN, ['tests/packages/test_packages.py'])


def portable(stage: Stage) -> None:
    if not shutil.which('micromamba'):
        stage.result.failures.append('this stage fetches glibc 2.34 with micromamba, which Debian lacks: put it on PATH')
    elif (stage.prepare('scripts/setup', 'machine', 'emulator') and stage.prepare('scripts/package', '--portable')
          and stage.prepare('scripts/package', '--portable', '--arm64')):
        stage.pytest(PLAIN, ['tests/packages/test_portable.py'])


def systemd(stage: Stage) -> None:
    if stage.build(PLAIN, *PROGRAMS) and stage.prepare('scripts/setup', 'vm') and stage.prepare('scripts/package'):
        stage.pytest(PLAIN, ['tests/systemd'])


def unpack_monitoring_programs(stage: Stage) -> bool:
    """Installing these packages would start their services, so they are only unpacked."""
    rows = [line.split() for line in (ROOT / 'scripts/packages').read_text().splitlines()]
    missing = [row[1] for row in rows if row[:1] == ['monitoring'] and not shutil.which(row[2], path=MONITORING_PATH)]
    UNPACKED.mkdir(exist_ok=True)
    return not missing or stage.prepare(
        'sh', '-ec', 'cd "$0"; apt-get download -q "$@"; for file in *.deb; do dpkg -x "$file" .; done', str(UNPACKED), *missing)


def monitoring(stage: Stage) -> None:
    if unpack_monitoring_programs(stage) and stage.build(PLAIN, *PROGRAMS):
        stage.pytest(PLAIN, [MONITORING], PATH=MONITORING_PATH)


def kubernetes(stage: Stage) -> None:
    """Installs nothing, since containerd's package starts a service. The tests name what is missing."""
    if stage.build(PLAIN, *PROGRAMS):
        stage.prefix = (sys.executable, 'tests/kubernetes/lab.py')
        stage.pytest(PLAIN, ['tests/kubernetes', '-n', '4', '--dist', 'loadgroup'])


def peers(stage: Stage) -> None:
    missing = [name for name in PEERS if not shutil.which(os.environ.get(name, ''))]
    if missing:
        stage.result.failures.append(f'set {" and ".join(missing)} to the programs of Valkey 9, Redis 8.0 and Redis 8.8')
    elif stage.build(PLAIN, *PROGRAMS):
        for name in PEERS:
            stage.check(sys.executable, 'tests/peers/compare.py', os.environ[name], DUNLIN_BUILD=PLAIN.folder)
            stage.check(sys.executable, 'tests/peers/cluster_verbs.py', '--server', os.environ[name], DUNLIN_BUILD=PLAIN.folder)
            stage.check(sys.executable, 'tests/peers/kinds.py', os.environ[name], DUNLIN_BUILD=PLAIN.folder)
        for script in ('streams', 'arrays', 'rolling_move'):
            stage.check(sys.executable, f'tests/peers/{script}.py', os.environ['REDIS88_SERVER'], DUNLIN_BUILD=PLAIN.folder)
        stage.check(sys.executable, 'tests/peers/replies.py', '--seed', '1', '--commands', NEWEST_COMMANDS,
                    os.environ['REDIS88_SERVER'], DUNLIN_BUILD=PLAIN.folder)
        stage.check(sys.executable, 'tests/peers/operations/run.py', os.environ['VALKEY_SERVER'], DUNLIN_BUILD=PLAIN.folder)
        stage.pytest(PLAIN, [*system_files(['rebalance']), '-k', 'test_servers_that_hand_slots_over_by_themselves_do_so'])


def arm(stage: Stage) -> None:
    if not (stage.build(PLAIN, *PROGRAMS) and stage.prepare('scripts/package', '--arm64')):
        return
    stage.prefix = ('scripts/in-debian', 'bookworm')
    if stage.prepare('scripts/setup', 'cross', 'sample', 'image') and stage.build(ARM):  # "image": the peer's libraries.
        stage.meson_test(ARM, ['--suite', 'unit'], QEMU_PAGESIZE='65536', QEMU_CPU='neoverse-n1')  # As in tests/machines.
        stage.pytest(PLAIN, ['tests/machines'], DUNLIN_ARM_BUILD=ARM.folder)


def test_sample(stage: Stage, build: Build) -> None:
    if stage.build(build):
        stage.meson_test(build, ['--suite', 'unit'])
        stage.pytest(build, [*system_files(SAMPLE_TESTS), *usual.NOT_DEEP], usual.SYSTEM_JOBS)


def debian13(stage: Stage) -> None:
    stage.prefix = ('scripts/in-debian', 'trixie')
    if stage.prepare('scripts/setup', 'build', 'unit', 'sample'):
        test_sample(stage, DEBIAN_13)


def clang(stage: Stage, is_short: bool = False) -> None:
    """The short form only compiles, since the stage `sanitize` runs the tests with this compiler."""
    if not is_short:
        test_sample(stage, CLANG)
    elif stage.build(CLANG):
        stage.result.passed += 1


STAGES: dict[str, Callable[[Stage], None]] = {
    'sanitize': sanitize, 'together': together, 'standby': standby, 'archive': archive, 'timing': timing, 'ring': ring,
    'stress': stress, 'keys': keys, 'fuzz': fuzz, 'sim': sim, 'model': model, 'faults': faults, 'memory': memory,
    'system': system, 'forwarding': forwarding, 'tls': tls, 'compression': compression, 'tsan': tsan,
    'packages': packages, 'systemd': systemd, 'monitoring': monitoring, 'kubernetes': kubernetes, 'peers': peers, 'arm': arm,
    'portable': portable, 'debian13': debian13, 'clang': clang, 'metadata-log': metadata_log, 'routine': routine,
    'instructions': instructions}
