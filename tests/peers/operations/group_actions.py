"""An operator's procedures on one group. All its processes run before and after each of them."""
import collections
import os
import shutil
import time

import files
from cluster import holds_within
from group import BALLAST_BYTES, DOWN_AFTER_S, NAME
from processes import KILL, TERMINATE, stop

REFUSAL = 'The server does not start'
NOT_LOADED = 'may have been put in place, but is not loaded'  # Only `cp -p` onto the same dump may cause a mere warning.
REMEDIES_MAX = 2  # For the append-only file, and for the replicas.
ELECTION_S = 8 * DOWN_AFTER_S  # Enough for a second attempt after a split vote.
# The batches of parts stop in one order and start in another. After each start come a delay and so many writes to each primary.
Reboot = collections.namedtuple('Reboot', 'way stops starts delay_s write_count')


def move_aof_away(server):
    shutil.rmtree(server.disk / 'appendonlydir')


def follow_remedy(group, server, message):
    """Takes the way out that the operator means. The message must name it."""
    has_aof = server.is_configured('appendonly yes') and 'no' not in server.start_arguments
    if server is group.outsider and 'dbfilename' in message:
        server.configure({'dir': server.disk})
    elif server.restored_by == 'cp -p' and NOT_LOADED in message:
        move_aof_away(server)
        (server.disk / 'dump.rdb').touch()
    elif server.restored_by == 'cp -p' and 'touch dump.rdb' in message:
        (server.disk / 'dump.rdb').touch()
    elif server.restored_by and (has_aof or server.restored_by == 'cp -p') and "move 'appendonlydir' away" in message:
        move_aof_away(server)
    elif server.had_aof and not server.restored_by and not has_aof and 'appendonly yes' in message:
        server.configure({'appendonly': 'yes'})
    else:
        raise AssertionError('refused: %s has no cause or names no remedy: %s' % (server.name, message))
    group.refusal_count += 1


def start(group, parts):
    def objection(node):
        """The log line of a start that needs the operator, or None."""
        group.wait(lambda: not node.is_running() or (node.call('PING') if node in group.sentinels else node.has_loaded()),
                   '%s has started' % node.name, 0.1)
        log = node.log_text()
        lines, log_lengths[node] = log[log_lengths[node]:].splitlines(), len(log)
        is_running = node.is_running()
        line = next((line for line in lines if (NOT_LOADED if is_running else REFUSAL) in line), None)
        assert is_running or line and node.process.returncode == 1, 'refused: %s exits: %s' % (node.name, lines[-2:])
        return line
    log_lengths = {node: len(node.log_text()) for node in group.pick(parts)}
    for node in log_lengths:
        node.boot()
    for node in log_lengths:
        for remedies_left in range(REMEDIES_MAX, -1, -1):
            if not (message := objection(node)):
                break
            assert remedies_left, 'refused: the remedy does not help %s: %s' % (node.name, message)
            node.kill()
            follow_remedy(group, node, message)
            node.boot()


def stop_parts(group, way, parts):
    servers = [part for part in parts if part in group.layout.servers]
    for server in group.pick(servers):
        server.had_aof = server.info('persistence')['aof_enabled'] == '1'
    stop(group, KILL if way == KILL else TERMINATE, [part for part in parts if part not in servers])
    stop(group, way, servers)


def linger(group, plan):
    """A delay never ends during an election, or timing would decide which primary gets the writes."""
    time.sleep(plan.delay_s)
    can_elect = sum(node.is_up() for node in group.sentinels) >= 2 and any(node.is_up() for node in group.servers)
    if plan.delay_s and can_elect and not group.servers[0].is_up():
        holds_within(ELECTION_S, group.primaries)
        time.sleep(DOWN_AFTER_S)  # The other replica and the sentinels learn the result.


def reboot(group, plan, meanwhile=lambda: None):
    """Without a delay, the primary is meant to return before the sentinels miss it."""
    for parts in plan.stops:
        if 'primary' in parts:
            stopped_at = time.monotonic()
        stop_parts(group, plan.way, parts)
    meanwhile()
    for parts in plan.starts:
        if any(node.is_up() for node in group.nodes):
            linger(group, plan)
            group.write_everywhere(plan.write_count if plan.delay_s else 0)
        else:
            stopped_at = time.monotonic()
        start(group, parts)
        if 'primary' in parts and group.sentinels and not plan.delay_s:
            group.was_slow |= time.monotonic() - stopped_at > 0.7 * DOWN_AFTER_S
        group.write_everywhere(min(plan.write_count, 1))
    appoint(group)


def appoint(group):
    """Without sentinels, the operator tells each replica which server to follow."""
    primary, *replicas = group.servers
    for replica in replicas if not group.sentinels else ():
        contact = group.contact(primary, is_for_replica=True)
        if replica.info('replication').get('master_host') != contact[0]:
            group.order(replica, 'REPLICAOF', *contact)
            group.order(replica, 'CONFIG', 'REWRITE')


def stopped_nodes(group, plan):
    return group.pick(part for parts in plan.stops for part in parts)


def create(group):
    for node in group.servers + group.sentinels:
        group.write_template(node, group.servers[0])
    start(group, group.layout.servers)
    group.write()
    start(group, group.layout.sentinels)


def lose_power(group, saving_parts, plan):
    for server in group.pick(saving_parts):
        group.order(server, 'SAVE')
    reboot(group, plan)


def recreate(group, plan, role, loses):
    """The containers start from their template, 'as primaries' or 'in their roles'. `loses` is 'data', 'folder' or None.

    The sentinel beside a fresh primary names that server."""
    def replace_files():
        for node in stopped_nodes(group, plan):
            local = [server for server in group.servers if server.machine == node.machine and role == 'as primaries']
            group.write_template(node, [*local, group.servers[0]][0])
            if loses:
                files.remove(node.disk, loses)
    reboot(group, plan, replace_files)


def change_addresses(group, plan, is_swap):
    """The stopped machines get new addresses, or those of each other. Their names follow them."""
    def move():
        nodes = stopped_nodes(group, plan)
        old = {node.machine: node.host for node in nodes}
        new = dict(zip(old, reversed(old.values()) if is_swap else group.addresses))
        for node in nodes:
            node.move_to(new[node.machine])
            group.hosts_file.assign(node.machine, node.host)
    reboot(group, plan, move)


def fail_over(group):
    primary = group.servers[0]
    group.order(group.sentinels[0], 'SENTINEL', 'FAILOVER', NAME)
    group.wait(lambda: set(group.primaries()) - {primary}, 'a replica is promoted')


def lose_primary_while_replica_lags(group, plan):
    """The second replica cannot log in, and so misses the last writes."""
    primary, current, lagging = group.servers

    def repair():
        lagging.call('CONFIG', 'SET', 'masteruser', '', 'masterauth', group.layout.options['masterauth'])
    lagging.call('CONFIG', 'SET', 'masteruser', 'nobody', 'masterauth', 'wrong')
    lagging.call('CLIENT', 'KILL', 'TYPE', 'master')
    group.write_everywhere(5)
    group.wait(lambda: current.has_caught_up(primary), 'the first replica follows')
    reboot(group, plan, repair)


def set_persistence(group, options):
    for server in group.servers:
        for name, value in options.items():
            group.order(server, 'CONFIG', 'SET', name, value)
    group.wait(lambda: not any(server.is_rewriting() for server in group.servers), 'the append-only files are written')


def change_persistence(group, options, where, plan):
    """`where` is 'CONFIG SET', 'CONFIG REWRITE' after that, or 'file'. The servers restart afterwards."""
    def edit():
        for server in group.servers if where == 'file' else ():
            server.configure(options)
    if where != 'file':
        set_persistence(group, options)
    for server in group.servers if where == 'CONFIG REWRITE' else ():
        group.order(server, 'CONFIG', 'REWRITE')
    if where != 'CONFIG SET':
        group.layout.options.update(options)
    group.write()
    reboot(group, plan, edit)


def align_persistence(group):
    """A remedy or a restore may have left a server with another `appendonly` than the operator wants."""
    wanted = group.layout.options['appendonly']
    for server in group.servers:
        if server.call('CONFIG', 'GET', 'appendonly')[1].decode() != wanted:
            set_persistence(group, {'appendonly': wanted})
        if bool(server.is_configured('appendonly yes')) != (wanted == 'yes'):
            group.order(server, 'CONFIG', 'REWRITE')


def save_and_back_up(group):
    """Timing decides which servers have a dump from a synchronisation. Afterwards all have the same one, or a cache has none."""
    primary = group.servers[0]
    if group.layout.can_save:
        for server in group.servers:
            group.order(server, 'SAVE')
        folder = group.backup_folder / str(len(group.backups))
        folder.mkdir(parents=True)
        group.wait(lambda: files.copy(primary.disk, folder, 'data'), 'no file vanishes during the copy')
        if group.layout.options['appendonly'] == 'no':
            shutil.rmtree(folder / 'appendonlydir', ignore_errors=True)
        group.backups.append((folder, primary.read()))
    for server in group.servers if group.layout.is_cache else ():
        (server.disk / 'dump.rdb').unlink(missing_ok=True)


def move(source, target):
    shutil.move(shutil.copy2(source, '%s.new' % target), target)


COPY_COMMANDS = {'cp': shutil.copy, 'cp -p': shutil.copy2, 'mv': move}


def backup_of_age(group, age):
    return group.backups[max(len(group.backups) - 1 - age, 0)]


def restore(group, age, mistake, command, when, aof, plan):
    """Puts a backup on the primary, 'before' or 'after' its stop. The age 0 is that of the latest backup.

    `aof` says what the operator does about an append-only file: 'switch off', 'remove', 'restore too' or 'forget'."""
    primary, (folder, saved) = group.servers[0], backup_of_age(group, age)

    def put_dump():
        COPY_COMMANDS[command](folder / 'dump.rdb', primary.disk / 'dump.rdb')

    def while_stopped():
        if when == 'after':
            put_dump()
        if aof in ('remove', 'restore too'):
            move_aof_away(primary)
        if aof == 'restore too' and (folder / 'appendonlydir').exists():
            shutil.copytree(folder / 'appendonlydir', primary.disk / 'appendonlydir', copy_function=COPY_COMMANDS[command])
        primary.start_arguments = ('--appendonly', 'no') if aof == 'switch off' else ()
        primary.restored_by, group.live = command, set(saved)
    if mistake:
        primary.call(mistake)
        group.wait(group.is_replicated, 'the replicas follow')
    if when == 'before':
        put_dump()
    reboot(group, plan, while_stopped)
    primary.restored_by, primary.start_arguments = None, ()


def refresh(group, count, way, is_production_busy):
    """A test server copies production again and again, and is used and restarted in between."""
    server, production = group.servers[0], group.outsider
    group.write_template(production, production, {'save': '', 'appendonly': 'no', 'repl-diskless-sync-delay': 0})
    start(group, ['outsider'])
    production.add_ballast()
    for number in range(count):
        if is_production_busy or not number:
            group.write_to(production, next(group.numbers))
        group.order(server, 'REPLICAOF', production.host, production.port)
        group.wait(lambda: server.has_caught_up(production), 'refused: the server copies production')
        group.order(server, 'REPLICAOF', 'NO', 'ONE')
        group.order(server, 'SET', 'test data', os.urandom(BALLAST_BYTES))
        group.write()
        group.order(server, 'SAVE')
        if way:
            reboot(group, Reboot(way, [['primary']], [['primary']], 0, 0))
    stop(group, KILL, ['outsider'])


def start_neighbour(group, save):
    """A second server without a password starts in the primary's folder."""
    options = {'dir': group.servers[0].disk, 'save': save, 'appendonly': 'no', 'requirepass': ''}
    group.write_template(group.outsider, group.outsider, options)
    group.outsider.password = None
    start(group, ['outsider'])
    group.outsider_values = group.outsider.read()
    stop(group, KILL, ['outsider'])
