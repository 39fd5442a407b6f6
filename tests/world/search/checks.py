"""The checks at the end of a round, when all faults are repaired and the clients rest. Each yields violations."""
import glob
import math
import time

import bank
import contents
from list_history import ACKNOWLEDGED, ASYNCHRONOUS, UNKNOWN, anomalies
from resp import ReplyError
from values import pairs
from world.search.clients import SPLIT_SCRIPT, Receipt
from world.search.events import Effect, Violation
from world.search.losses import IN_FLIGHT_S, Losses
from world.search.nodes import PATIENCE_S, SAMPLE_S, generalized

ALWAYS_ALLOWED = ('MOVED', 'ASK', 'TRYAGAIN')
UNAVAILABLE = Effect.FAULT | Effect.MEMBERS
# The events that explain an error. A failover that nobody has ordered can follow any fault.
CAUSES = {
    'CLUSTERDOWN': UNAVAILABLE, 'LOADING': UNAVAILABLE | Effect.PLANNED, 'MASTERDOWN': UNAVAILABLE, 'UNCERTAIN': UNAVAILABLE,
    **dict.fromkeys(['NOREPLICAS', 'READONLY', 'UNBLOCKED'], UNAVAILABLE | Effect.PLANNED),
    'closed': UNAVAILABLE | Effect.PLANNED | Effect.MEMORY_FULL,
    'BUSY': Effect.BUSY | Effect.DEAF | Effect.MUTE,  # A script's time also passes while its process is frozen.
    'MISCONF': Effect.DISK_FAILS | Effect.MUTE | Effect.SLOW, 'OOM': Effect.MEMORY_FULL,
}
STALLING = Effect.DEAF | Effect.MUTE | Effect.SLOW | Effect.BUSY | Effect.LOAD
LONGEST_WAIT_S = 12  # Beyond two node timeouts. The longest of the server's own timeouts is 10 seconds.
ACK_TIMEOUT_S = 10  # The default of min-replicas-to-ack-timeout.
OUTAGE_TIMEOUTS = {'cluster': 4, 'sentinel': 4}
OUTAGE_SLACK_S = 2  # For the clients to notice.


def described(what, origin):
    return f'{what!r:.200}' + (f' at {what.began - origin:.3f}' if hasattr(what, 'began') else '')


def assert_copies_agree(primary, replicas):
    """A budget can still be evicting when the clients rest. The comparison is then repeated."""
    for _ in range(PATIENCE_S):
        evicted = primary.info('stats')['evicted_keys']
        primary.wait_replicated(*replicas, timeout=PATIENCE_S)
        # The digests are cheap, but also differ by keys that are about to expire.
        if len({repr([node.call('DEBUG', 'DIGEST'), node.call('FUNCTION', 'LIST')]) for node in (primary, *replicas)}) == 1:
            return
        data, *copies = map(contents.read, (primary, *replicas))
        if evicted == primary.info('stats')['evicted_keys']:
            break
        time.sleep(1)
    for replica, copy in zip(replicas, copies):
        contents.assert_equal(data, copy, f'the replica {replica} of {primary}')


class Checks:
    def __init__(self, trial):
        self.trial, self.setup, self.events, self.round = trial, trial.setup, trial.events, trial.round
        self.deployment = trial.deployment
        self.losses = self.round.losses = Losses(trial)

    def all(self):
        for check in (self.lists, self.replication, self.banks, self.untouched_keys, self.errors, self.waits, self.service,
                      self.fencing, self.roles, self.copies, self.last_copies, self.budgets):
            yield from check()

    def owner(self, tag):
        return self.deployment.shard_of[tag][0]

    # -- data --

    def lost(self, tag, values):
        """A violation for those of the lost values that no documented fault explains."""
        receipts = [self.trial.receipts[value] for value in values if value in self.trial.receipts]
        if receipts := [receipt for receipt in receipts if not self.losses.is_allowed(tag, receipt)]:
            first, last = receipts[0], receipts[-1]
            kind = 'confirmed' if any(receipt.is_confirmed for receipt in receipts) else 'acknowledged'
            yield Violation(f'{kind} writes are lost', f'{len(receipts)} to {tag}: by {first.node} at '
                            f'{first.time - self.trial.began:.3f}, to {last.node} at {last.time - self.trial.began:.3f}')

    def lists(self):
        for (tag, key), earlier in self.trial.lists.items():
            final = self.trial.lists[tag, key] = self.owner(tag).call('LRANGE', key, 0, -1)
            if key != self.round.list_key(tag):
                yield from self.lost(tag, sorted(set(earlier) - set(final), key=int))
                if final != earlier[:len(final)] and not self.losses.is_possible(tag, self.setup.is_confirming):
                    yield Violation('the list of an earlier round has changed', f'{key}: {earlier[-5:]} became {final[-5:]}')
                continue
            found = list(anomalies(self.round.histories[tag], final))
            yield from self.lost(tag, [what.value for kind, what in found if kind == 'lost'])
            has_exact_reads = self.setup.is_confirming and self.setup.kind == 'cluster'
            allowed = ASYNCHRONOUS if self.losses.is_possible(tag, has_exact_reads) else ['lost']
            for kind, what in found:
                if kind not in allowed:
                    yield Violation(kind, f'{key}: {described(what, self.trial.began)}')

    def replication(self):
        """The replicas had each write when they were bound to have it, although no crash may have come to show that."""
        tag = self.round.focus[0]
        primary, *replicas = shard = self.round.shard_of[tag]
        receipts = [self.trial.receipts[each.value] for each in self.round.histories[tag]
                    if getattr(each, 'outcome', None) == ACKNOWLEDGED]
        for asked, answered, lengths in self.round.inspections:
            if (self.events.select(Effect.CHANGES | Effect.RESYNC, shard, last=answered)
                    or self.events.select(Effect.MEMBERS, last=answered)  # A new replica counts, and is not inspected.
                    or any(sample.asked <= answered + SAMPLE_S and not sample.is_linked
                           for replica in replicas for sample in replica.samples)):
                return
            # The in-sync set keeps its last replica while that one makes progress.
            is_guarded = not self.events.select(Effect.FAULT & ~Effect.SLOW, last=answered)
            for receipt in receipts:
                if receipt.length <= min(lengths) or receipt.time > asked:
                    continue
                detail = f'{primary} acknowledged {receipt.length} appends by {receipt.time - self.trial.began:.3f}; ' \
                         f'{replicas} had {lengths} at {asked - self.trial.began:.3f}'
                if receipt.is_confirmed and is_guarded and receipt.length > max(lengths):
                    yield Violation('a write is confirmed that no replica has', detail)
                elif receipt.waited_for == 'WAIT' and receipt.waited_until < asked:
                    yield Violation('WAIT counts a replica that lacks the write', detail)
                elif receipt.time + IN_FLIGHT_S < asked and self.losses.is_on_its_way(primary, receipt.time, answered):
                    yield Violation('a healthy replica does not get acknowledged writes', detail)

    def may_lose_old_keys(self, tag):
        return self.losses.is_allowed(tag, Receipt(None, self.trial.filled_at[tag], self.setup.is_confirming))

    def banks(self):
        for tag in self.deployment.tags:
            may_lose = self.losses.is_possible(tag, self.setup.is_confirming)
            # Accounts that move one by one can return to different moments.
            is_checked = not (may_lose and self.events.select(Effect.MOVES_KEYS))
            yield from (violation for each, violation in self.round.wrong_sums if each == tag and is_checked)
            with self.owner(tag).connect() as connection:
                balances = connection.call_all(bank.audit(tag))[-1]
            try:
                count = bank.count_transfers(balances, tag)
            except AssertionError as error:
                count = None
                if is_checked:
                    yield Violation('a transfer is not whole', str(error))
            least = self.trial.transfer_counts[tag] + self.round.transfers[tag, ACKNOWLEDGED]
            most = least + self.round.transfers[tag, UNKNOWN]
            if not may_lose and (count is None or not least <= count <= most):
                yield Violation('transfers are lost or repeated', f'{tag} has {count}, and not {least} to {most}')
            self.trial.transfer_counts[tag] = count

    def untouched_keys(self):
        for tag in self.deployment.tags:
            found = contents.read(self.owner(tag), tag + b'untouched:*')
            if found != self.trial.untouched[tag]:
                self.trial.transfer_counts[tag] = None
                if not self.may_lose_old_keys(tag):
                    differences = list(contents.differences(self.trial.untouched[tag], found, ()))
                    yield Violation('keys that no client writes are lost or changed', f'{len(differences)}: {differences[0]}')

    def copies(self):
        for primary, *replicas in self.deployment.shards:
            try:
                assert_copies_agree(primary, replicas)
            except AssertionError as error:
                yield Violation('a replica differs from its primary', str(error))

    def last_copies(self):
        """A server without persistence writes no keys to lost+found/."""
        if not (self.setup.option('save') or self.setup.option('appendonly') or 'switch_aof' in self.trial.plan.labels()):
            for node in self.deployment.nodes:
                if names := glob.glob('lost+found/*', root_dir=node.folder):
                    yield Violation('a cache writes to lost+found', f'{node}: {names}')

    def budgets(self):
        """On each node, the use of a budget is the sum of what its keys use, and only the large cache has lost keys."""
        for node in self.deployment.members if self.setup.has_budgets else ():
            with node.connect() as connection:
                keys = connection.call('KEYS', '*queue:*')
                lines = [['READONLY']] * (self.setup.kind == 'cluster') + [['MEMORY', 'USAGE', key] for key in keys]
                *sizes, budgets = connection.call_all([*lines, ['MEMORY', 'BUDGETS']])[-1 - len(keys):]
            budget = pairs(budgets[0]) if budgets else {}
            counted = budget.get(b'keys'), budget.get(b'bytes')
            if budget.get(b'state') != b'counting' and counted != (len(keys), sum(sizes)):
                yield Violation('a budget is missing or miscounted', f'{node}: {budget} for keys of {sizes} bytes')
            for budget in map(pairs, budgets):
                if budget[b'evictions'] and budget[b'pattern'] != b'*cache:*':
                    what = 'protected keys are' if budget[b'action'] == b'refuse' else 'a cache within its budget is'
                    yield Violation(f'{what} evicted', f'{node}: {budget}')

    # -- service --

    def has_timed_out_behind_bulk(self, node, until):
        """Whether a reply of the node has waited in vain for replicas, while earlier writes filled their link."""
        return any(each is node and isinstance(error, ReplyError) and error.code == 'NOREPLICAS'
                   and began + ACK_TIMEOUT_S <= ended <= until + IN_FLIGHT_S
                   and all(self.events.select(effect, None, began, ended) for effect in (Effect.BULK, Effect.LOAD))
                   for each, began, ended, error in self.round.problems)

    def errors(self):
        for node, began, ended, error in self.round.problems:
            code = error.code if isinstance(error, ReplyError) else 'closed'
            if code in ALWAYS_ALLOWED or code == 'ERR' and SPLIT_SCRIPT.search(str(error)):
                continue
            if code in ('NOREPLICAS', 'closed') and self.has_timed_out_behind_bulk(node, ended):
                continue
            if not self.events.select(CAUSES.get(code, Effect.NONE), last=ended):
                text = generalized(str(error).partition(' script:')[0]) if code != 'closed' else 'a closed connection'
                text += ' (during a slot move)' * bool(code == 'OOM' and self.events.select(Effect.MOVES, None, began - 1, ended))
                yield Violation(f'error without a cause: {text}', f'{node} at {ended - self.trial.began:.3f}: {error!r}')

    def waits(self):
        for node, began, ended, command in self.round.waits:
            # The owner of a slot is unknown while a node of its handover is down.
            stalling = STALLING | (Effect.DOWN if self.events.select(Effect.MOVES) else Effect.NONE)
            free_since = max([began, *(event.ended for event in self.events.select(stalling, None, began, ended))])
            if ended - free_since > 2 * self.setup.timeout_s + LONGEST_WAIT_S and node.vanished_at < began - PATIENCE_S:
                yield Violation('a request waits without end',
                                f'{command} on {node} from {began - self.trial.began:.3f}, for {ended - began:.1f} s')

    def lone_fault(self):
        """The round's only event, if it took one node out of a deployment that should survive that."""
        events = self.events.select(Effect.ANY)
        if len(events) != 1 or events[0] not in self.round.outages or self.setup.kind == 'standalone':
            return None
        needed = self.setup.option('min-replicas-to-ack') or self.setup.option('min-replicas-to-write') or 0
        owners = {shard[0]: shard for shard in self.round.shard_of.values()}
        if any(len(shard) < 2 + needed for shard in self.round.shards if events[0].nodes[0] in shard):
            return None
        return events[0] if self.setup.kind == 'sentinel' or len(owners) >= 3 or self.setup.replicas == 2 else None

    def service(self):
        """Each list takes writes again while the fault lasts."""
        if not (event := self.lone_fault()):
            return
        limit_s = OUTAGE_TIMEOUTS[self.setup.kind] * self.setup.timeout_s + OUTAGE_SLACK_S
        for tag in self.round.focus if event.ended - event.began > limit_s else ():
            if not any(event.began < began and ended < event.ended for began, ended, _ in self.round.served[tag]):
                yield Violation('no service while one node is out', f'{tag}, for {event.ended - event.began:.1f} s')

    def fencing(self):
        """A primary of a cluster that is cut off stops within about a node timeout."""
        if (event := self.lone_fault()) and self.setup.kind == 'cluster':
            for tag, served in self.round.served.items():
                last = max((began for began, ended, node in served if node in event.nodes and ended < event.ended),
                           default=-math.inf)
                if last > event.began + 1.5 * self.setup.timeout_s + 1:
                    yield Violation('an isolated primary goes on serving', f'{tag}, for {last - event.began:.1f} s')

    def roles(self):
        """Neither load nor a fault of its replicas deposes a primary."""
        for primary, *replicas in self.round.shards:
            others = [node for node in self.deployment.nodes + self.deployment.sentinels if node not in replicas]
            if not (self.events.select(Effect.FAULT, others) or self.events.select(Effect.CHANGES & ~Effect.DOWN)):
                cause = 'after a fault of a replica' if self.events.select(Effect.FAULT) else 'without a fault'
                for replica in filter(self.losses.was_primary, replicas):
                    if not self.restarted_in_former_role(replica, primary):
                        yield Violation(f'a failover {cause}', f'{replica} took over')

    def restarted_in_former_role(self, replica, primary):
        """A template or an unsaved demotion can make a replica a primary. That is no failover if the real one stays."""
        is_unsaved = (self.setup.kind == 'sentinel' and self.events.select(Effect.DOWN, [replica])
                      and 'CONFIG REWRITE could not write' in replica.log_text())
        return ((is_unsaved or self.events.select(Effect.FRESH_PRIMARY, [replica]))
                and all(sample.is_primary for sample in primary.samples))


def write_durably(shard, tag):
    """Returns whether WAITAOF has found the write on the disks of all nodes of the shard."""
    with shard[0].connect() as connection:
        connection.call('SET', tag + b'last', 1)
        local, replicas = connection.call('WAITAOF', 1, len(shard) - 1, 5000)
    return local == 1 and replicas >= len(shard) - 1


def check_restart_of_all(trial, way):
    """At rest, the files have all that is in memory. A power cut directly follows a write that WAITAOF has confirmed."""
    deployment = trial.deployment
    primaries = [shard[0] for shard in deployment.shards]
    replicas = [node for node in deployment.members if node not in primaries]
    time.sleep(3)  # For `appendfsync everysec`.
    is_logged = all(node.has_aof and node.configured('appendonly') == 'yes' for node in deployment.members)
    is_saved = way == 'stop' and trial.setup.option('save')
    if not (is_logged or is_saved) or way == 'power' and trial.setup.option('appendfsync') == 'no':
        return

    def read_all():
        return {name: value for shard in deployment.shards for name, value in contents.read(shard[0]).items()
                if name[0] == 'library' or b'cache:' not in name[1]}

    tag = trial.round.focus[0]
    if way == 'power' and not write_durably(deployment.shard_of[tag], tag):
        raise Violation('WAITAOF confirms nothing at rest', deployment.describe())
    before = read_all()
    trial.restart_all(deployment.sentinels + replicas + primaries, way)
    deployment.settle()
    try:
        contents.assert_equal(before, read_all(), f'the data after a restart of all nodes ({way})')
    except (AssertionError, ReplyError) as error:  # A key of a slot that has moved is redirected.
        raise Violation('the files differ from the memory', str(error)) from None
