"""What must hold whenever the clients rest. No check knows an expected value: each compares copies, or adds balances."""
import collections
import contextlib
import os
import pathlib
import re
import shutil
import tempfile

import bank
import contents
import harness
import indexes
from actions import back_up, has_whole_aof
from commands import TAGS
from contents import UNTOUCHED
from deployment import COMMON, cli, option, quoted, wait_for
from plan import PATIENCE_S, PEERS
from resp import slot_of

CHECK_RDB = harness.built('tools/check/dunlin-check-rdb')
CHECK_AOF = harness.built('tools/check/dunlin-check-aof')


def rdb_version(path):
    with open(path, 'rb') as file:
        return int(file.read(9)[6:])


def settled_tags(path):
    """Without those of slots that the dump labels as importing: their keys are still arriving, and no client sees them."""
    labels = ' '.join(re.findall(r"dunlin-slots = 'importing ([^']*)'", harness.run(CHECK_RDB, path).stdout))
    ranges = [range(int(first), int(last) + 1) for first, last in re.findall(r'(\d+)-(\d+)', labels)]
    return [tag for tag in TAGS if not any(slot_of(tag) in slots for slots in ranges)]


class Checks:
    def __init__(self, deployment):
        self.deployment, self.plan, self.lab = deployment, deployment.plan, deployment.lab
        self.counts = collections.Counter()
        self.kept = pathlib.Path(self.lab.folder, 'kept')
        self.kept.mkdir()
        self.unchecked, self.readers = [], {}
        for tag in TAGS:
            with self.without_eviction(), deployment.shard_of[tag][0].connect() as connection:
                connection.call_all(bank.opening(tag) + contents.untouched_keys(tag))
        self.untouched = self.read_all(deployment.primaries, UNTOUCHED)

    @staticmethod
    def read_all(nodes, pattern='*'):
        return {name: value for node in nodes for name, value in contents.read(node, pattern).items()}

    def keep_dumps(self):
        """Links every complete dump, base of an append-only file and backup, before the next one replaces it."""
        folders = [pathlib.Path(node.folder) for node in self.deployment.ours] + list(self.kept.parent.glob('backup-*'))
        for folder in folders:
            for path in (*folder.glob('*.rdb'), *folder.glob('*/*.base.rdb')):
                with contextlib.suppress(FileNotFoundError, FileExistsError):
                    if not path.name.startswith('temp-'):
                        link = self.kept / f'{folder.name}-{path.stat().st_ino}.rdb'
                        os.link(path, link)
                        self.unchecked.append(link)

    def peers_for(self, version):
        # Any version can hold them.
        of_modules = {'vector sets', 'JSON and sketches', 'time series', 'search'} & set(self.plan.features)
        return [peer for peer in PEERS if version in peer.rdb_versions and of_modules <= set(peer.features)]

    def load_dump(self, path):
        """Yields servers that have loaded the file: ours, and each peer that knows its format."""
        report = harness.run(CHECK_RDB, path).stdout
        assert "can't read" not in report, f'{path}: {report}'
        for binary in (harness.DUNLIN_SERVER, *(peer.binary for peer in self.peers_for(rdb_version(path)))):
            if binary not in self.readers:
                self.readers[binary] = self.lab.node({**COMMON, 'sanitize-dump-payload': 'yes'}, binary=binary)
            reader = self.readers[binary]
            pathlib.Path(reader.folder, 'dump.rdb').unlink(missing_ok=True)
            os.link(path, pathlib.Path(reader.folder, 'dump.rdb'))
            try:
                reader.call('DEBUG', 'RELOAD', 'NOSAVE', timeout=PATIENCE_S)
            except Exception as error:
                raise AssertionError(f'{binary} does not load {path}:\n{reader.log_tail()}') from error
            self.counts['dumps'] += 1
            yield reader

    def check_dumps(self):
        """A dump that was written under load shows one moment."""
        while self.unchecked:
            path = self.unchecked.pop()
            tags = settled_tags(path)
            for reader in self.load_dump(path):
                with reader.connect() as connection:
                    for tag in tags:
                        bank.count_transfers(contents.pipeline(connection, bank.audit(tag))[-1], f'{tag} in {path}')

    def check_saved(self, node, data):
        wait_for(lambda: node.call('SAVE', timeout=PATIENCE_S), 'no other save is running')
        path = pathlib.Path(tempfile.mkdtemp(dir=self.kept), 'dump.rdb')
        os.link(pathlib.Path(node.folder, option(node, 'dbfilename')), path)
        for reader in self.load_dump(path):
            contents.assert_equal(data, contents.read(reader), f'{path} in {reader.name}')

    def check_aof(self, node, data):
        wait_for(lambda: has_whole_aof(node), f'{node.name} has rewritten its append-only file')
        names = {name: option(node, name) for name in ('appendonly', 'appenddirname', 'appendfilename')}
        folder = pathlib.Path(tempfile.mkdtemp(dir=self.kept))
        files = folder / names['appenddirname']
        node.pause()
        shutil.copytree(pathlib.Path(node.folder, files.name), files)
        node.resume()
        harness.run(CHECK_AOF, files / f'{names["appendfilename"]}.manifest')
        versions = {rdb_version(path) for path in files.glob('*.base.rdb')}
        peers = [peer for peer in PEERS if versions <= set(peer.rdb_versions) and set(self.plan.features) <= set(peer.features)]
        for binary in (harness.DUNLIN_SERVER, *(peer.binary for peer in peers)):
            options, ignored = {**self.deployment.common, **quoted(names)}, ()
            if binary != harness.DUNLIN_SERVER:
                # From commands, also their own, peers can't restore what refers to a deleted entry of a stream.
                del options['propagation-error-behavior']
                ignored = contents.COMPUTED + ((b'pending', b'consumers') if any(files.glob('*.base.aof')) else ())
            reader = self.lab.node(options, binary=binary, start=False)
            shutil.copytree(files, pathlib.Path(reader.folder, files.name))
            reader.start(PATIENCE_S)
            contents.assert_equal(data, contents.read(reader), f'the append-only file of {node.name} in {reader.name}', ignored)
            reader.kill()
            shutil.rmtree(reader.folder)
            self.counts['append-only files'] += 1
        shutil.rmtree(folder)

    def check_backup(self, data):
        folder = back_up(self.deployment)
        if self.plan.is_cluster:
            target = self.lab.cluster_node({**COMMON, 'cluster-databases': 4})
            target.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
            harness.Cluster([target]).wait_ok(PATIENCE_S)
            cli('--cluster', 'restore', target.address, folder)
        else:
            target = self.lab.node(COMMON, folder=folder)
        contents.assert_equal(data, contents.read(target), f'the backup {folder}')
        self.counts['backups'] += 1

    def check_searches(self, data):
        for database in range(self.plan.database_count if 'search' in self.plan.features else 0):
            with self.deployment.ours[-1].connect(timeout=PATIENCE_S) as connection:
                self.counts['indexes'] += indexes.assert_all_hashes_are_found(connection, database, data)

    def check_nothing_lost(self, acknowledged):
        contents.assert_equal(self.untouched, self.read_all(self.deployment.primaries, UNTOUCHED), 'what no client wrote')
        for tag in TAGS:
            with self.deployment.shard_of[tag][0].connect() as connection:
                count = bank.count_transfers(connection.call_all(bank.audit(tag))[-1], tag)
            assert count is not None and count >= acknowledged[tag], f'{tag} has {count} of {acknowledged[tag]} transfers'

    @contextlib.contextmanager
    def without_eviction(self):
        limits = {node: option(node, 'maxmemory') for node in self.deployment.primaries}
        for node in limits:
            node.call('CONFIG', 'SET', 'maxmemory', 0)
        yield
        for node, limit in limits.items():
            node.call('CONFIG', 'SET', 'maxmemory', limit)

    def check_all(self, acknowledged, is_last):
        self.deployment.wait_healthy()
        self.check_dumps()
        for node in self.deployment.ours:
            assert node.call('DEBUG', 'VERIFY-INDEXES') == b'OK'
        with self.without_eviction():
            if not self.plan.may_lose_keys:
                self.check_nothing_lost(acknowledged)
            everything = {}
            for primary, *replicas in self.deployment.shards:
                data = contents.read(primary)
                everything.update(data)
                primary.wait_replicated(*replicas, timeout=PATIENCE_S)
                for replica in replicas:
                    contents.assert_equal(data, contents.read(replica), f'the replica {replica.name}',
                                          contents.COMPUTED if self.plan.peer else ())
                for node in (primary, *replicas):
                    if node in self.deployment.ours and option(node, 'appendonly') == 'yes':
                        self.check_aof(node, data)
                if is_last:
                    self.check_saved(primary, data)
            self.check_searches(everything)
            if is_last:
                self.check_backup(everything)
