"""Copies of the data outside the deployment: backups, a standby and an archive. Each is read from a new cluster of one node."""
import contextlib
import tempfile
import time

import bank
import contents
import harness
from list_history import ACKNOWLEDGED
from world import network
from world.search.catalog import data_node, step
from world.search.deployments import COMMON, RECOVERY_S
from world.search.events import Effect, Violation
from world.search.operations import insist, wait_until
from world.search.verbs import Verb, verb_step

HEAD_START_S = 1  # The step lasts this long, and its program until the end of the round.
STANDBY_DELAY_NS = 200_000_000  # A distant standby gets fewer batches. Planning one costs the follower a pass over all slots.


def new_cluster(trial, more_options=()):
    options = {**COMMON, 'cluster-enabled': 'yes', 'save': '""', 'cluster-databases': trial.setup.option('cluster-databases', 1)}
    if trial.setup.kind != 'cluster':
        options['cluster-databases'] = 16
    node = trial.deployment.add_node(f'copy{next(trial.numbers)}', {**options, **dict(more_options)})
    insist(node, 'CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    harness.wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'a new cluster serves', RECOVERY_S, 0.3)
    return node


def retire(node):
    node.lock.acquire()
    node.kill()


def safe_tags(trial):
    """Those of which the deployment itself can have lost nothing."""
    return [tag for tag in trial.deployment.tags if not trial.round.losses.is_possible(tag, is_confirmed=False)]


def check_copy(trial, node, what, before):
    """The copy has the appends that were acknowledged before that time, the untouched keys, and whole banks."""
    for tag in safe_tags(trial):
        values = set(node.call('LRANGE', trial.round.list_key(tag), 0, -1))
        missing = [each for each in trial.round.histories[tag]
                   if getattr(each, 'outcome', None) == ACKNOWLEDGED and each.ended < before and each.value not in values]
        with node.connect() as connection:
            balances = connection.call_all(bank.audit(tag))[-1]
        try:
            assert not missing, f'{tag} lacks {len(missing)} appends, such as {missing[0]}'
            contents.assert_equal(trial.untouched[tag], contents.read(node, tag + b'untouched:*'), 'the copy')
            if not trial.events.select(Effect.MOVES_KEYS):
                assert bank.count_transfers(balances, tag) is not None, f'{tag} lacks an account'
        except AssertionError as error:
            raise Violation(f'{what} is incomplete', str(error)) from None


def check_restore(trial, folder, what, before, *options):
    trial.tool.require('verify-backup', folder)
    target = new_cluster(trial)
    trial.tool.require('restore', target.address, folder, *options)
    check_copy(trial, target, what, before)
    retire(target)


@verb_step(weight=2, node=data_node, pauses=[False, True])
def backup(trial, entry, node, pauses):
    def is_done():
        trial.round.checks.append(lambda: check_restore(trial, folder, 'a backup', began, '--cluster-shared', 'skip'))
        return True

    folder, began = tempfile.mkdtemp(), time.monotonic()
    return Verb('backup', [node.address, folder, *['--cluster-pause', 1000] * pauses], Effect.BUSY if pauses else Effect.NONE,
                trial.deployment.nodes, is_done, node in trial.deployment.members)


def source_address(trial):
    if trial.setup.kind == 'sentinel':
        return trial.deployment.sentinels[0].address
    return trial.round.cast['primary'].address


def is_undisturbed(trial):
    """Whether a program that reads the replication streams has no reason to end, or to leave a gap."""
    others = Effect.UNREACHABLE | (Effect.PLANNED if trial.setup.kind == 'standalone' else Effect.NONE)
    return not trial.events.select(Effect.FAULT & ~Effect.BUSY | Effect.MEMBERS | Effect.MEMORY_FULL | others)


@step('verb', weight=1.5)
def follow(trial, rng):
    """A standby catches up with its source. Its follower may end only if the source had a fault."""
    def has_caught_up():
        return all(standby.call('LRANGE', key, 0, -1) == values for (tag, key), values in trial.lists.items()
                   if tag in safe_tags(trial)) and standby.info('replication')['standby_incomplete_slots'] == '0'

    def check():
        is_copied = wait_until(lambda: follower.process.poll() is not None or has_caught_up(), RECOVERY_S)
        is_running = follower.process.poll() is None
        if is_running and is_copied:
            time.sleep(1)
            check_copy(trial, standby, 'a standby', time.monotonic())
        output = follower.end().output
        if not (is_running and is_copied) and is_undisturbed(trial) or not is_copied and trial.setup.kind != 'standalone':
            raise Violation('a standby does not catch up', output)
        retire(standby)

    standby = new_cluster(trial)
    network.Link(network.TEST_HOST, standby.host).delay_ns = STANDBY_DELAY_NS
    follower = trial.tool.start('follow', standby.address, '--cluster-from', source_address(trial))
    trial.round.checks.append(check)
    time.sleep(HEAD_START_S)


@step('verb')
def archive(trial, rng):
    """Its latest moment has all writes."""
    def check():
        # The first snapshot can outlast the round. Without a fault, it must end in time.
        if is_undisturbed(trial):
            wait_until(lambda: archiver.has_printed('The archive is restorable.'), RECOVERY_S)
        began = time.monotonic()
        time.sleep(5)
        archiver.process.terminate()
        with contextlib.suppress(AssertionError):
            harness.wait_for(lambda: archiver.process.poll() is not None, 'the archiver ends', RECOVERY_S, 0.5)
        result = archiver.end()
        if is_undisturbed(trial) and result.status != 0:
            raise Violation('the archiver fails', result.output)
        if is_undisturbed(trial):
            check_restore(trial, folder, 'an archive', began, '--at', 'latest')

    folder = tempfile.mkdtemp()
    archiver = trial.tool.start('archive', source_address(trial), folder)
    trial.round.checks.append(check)
    time.sleep(HEAD_START_S)
