#!/usr/bin/python3
"""usage: tests/peers/compare.py [--seconds N] [--seed N] SERVER...

Other servers of the Redis family beside Dunlin, each given by the path of its binary (valkey-server 8 and 9, redis-server
7 and 8, ...). With each of them data of every type go both ways, by replication, as dump files and as DUMP payloads: what
the other side then holds must be the same, field by field. Fields of hashes have deadlines where both know them.
With Valkey and Redis 8 a full synchronisation must also end while more is written than the primary may buffer.

It says what it did with each server; its status is 0 when nothing differed.

With Valkey 9.1 as the primary a field of `hash:copy` or `hash:moved` may be left on the replica: Valkey's own replicas keep
it as well (docs/reference/compatibility.md).
"""
import argparse
import os
import random
import shutil
import sys
import time

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'system')]

import harness  # noqa: E402
import relay  # noqa: E402
from resp import ReplyError  # noqa: E402
from values import DATABASES, fill, picture, time_fields, write_some  # noqa: E402

OPTIONS = {'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0, 'repl-ping-replica-period': 1}


def knows(node, *commands):
    return None not in node.call('COMMAND', 'INFO', *commands)


def brief(value):
    text = repr(value)
    return text if len(text) < 100 else text[:60] + '...%d more' % (len(text) - 60)


def first_difference(left, right):
    """Down to the member of a collection."""
    if isinstance(left, (tuple, list)) and isinstance(right, type(left)) and len(left) == len(right):
        return next(first_difference(one, other) for one, other in zip(left, right) if one != other)
    if isinstance(left, dict) and isinstance(right, dict):
        name = next(name for name in [*left, *right] if left.get(name) != right.get(name))
        return '%s: %s' % (brief(name), first_difference(left.get(name), right.get(name)))
    return '%s / %s' % (brief(left), brief(right))


def expect_same(what, source, target, is_timed):
    """Keys and fields expire meanwhile, on either side of a look at both."""
    for _ in range(20):
        left, right = picture(source, is_timed), picture(target, is_timed)
        wrong = [key for key in sorted(set(left) | set(right)) if left.get(key) != right.get(key)]
        if not wrong:
            print('  %-24s same, %d keys' % (what, len(left)))
            return True
        time.sleep(0.25)
    print('  %-24s %d keys DIFFER' % (what, len(wrong)))
    for key in wrong[:4]:
        print('    %s %s' % (key, first_difference(left.get(key), right.get(key))))
    return False


def replicate(source, target, seconds, draw, is_timed):
    target.call('REPLICAOF', '127.0.0.1', source.port)
    harness.wait_for(lambda: target.info('replication').get('master_link_status') == 'up', 'the link is up', 60)
    good = expect_same('full synchronisation', source, target, is_timed)
    has_redis_replica = {'dunlin_version', 'valkey_version'}.isdisjoint(target.info('server'))
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        write_some(source, draw, is_timed, has_redis_replica)
    source.wait_replicated(target, timeout=30)
    good = expect_same('stream', source, target, is_timed) and good
    if int(source.info('stats')['sync_full']) != 1:
        print('  the link did not last: %s full synchronisations' % source.info('stats')['sync_full'])
        good = False
    target.call('REPLICAOF', 'NO', 'ONE')
    return good


def hand_over_file(source, target, is_timed):
    source.call('SAVE')
    shutil.copy(os.path.join(source.folder, 'dump.rdb'), os.path.join(target.folder, 'dump.rdb'))
    target.call('DEBUG', 'RELOAD', 'NOSAVE')
    return expect_same('dump file', source, target, is_timed)


def hand_over_payloads(source, target, is_timed):
    target.call('FLUSHALL')
    for db in DATABASES:
        with source.connect(timeout=30) as giver, target.connect(timeout=30) as taker:
            giver.call('SELECT', db)
            taker.call('SELECT', db)
            for key in giver.call('KEYS', '*'):
                payload, expires = giver.call('DUMP', key), giver.call('PEXPIRETIME', key)
                if payload is not None:
                    taker.call('RESTORE', key, max(expires, 0), payload, 'ABSTTL')
    return expect_same('DUMP and RESTORE', source, target, is_timed)


def synchronise_under_writes(lab, binary, is_from_peer, options):
    """Over two connections, with a password, and with a replica that has its snapshot late."""
    options = {**OPTIONS, 'repl-backlog-size': '1mb', 'client-output-buffer-limit': 'replica 2mb 0 0', **options}
    peer, ours = lab.node(options, binary=binary), lab.node(options, workers=2)
    source, target = (peer, ours) if is_from_peer else (ours, peer)
    source.call('ACL', 'SETUSER', 'copier', 'on', '>secret', '+psync', '+sync', '+replconf', '+ping')
    target.call('CONFIG', 'SET', 'masteruser', 'copier', 'masterauth', 'secret',
                'client-output-buffer-limit', 'replica 256mb 0 0')
    relay.fill(source)
    with relay.Relay(lab, source) as proxy:
        proxy.hold_snapshot_of(target)
        # While these servers load from a connection that stands still, they read nothing else.
        proxy.write(2 if 'repl-diskless-load' in options and not is_from_peer else 80)
        proxy.released.set()
        harness.wait_for(lambda: target.info('replication')['master_link_status'] == 'up', 'the link is up')
        proxy.write(4)
        source.wait_replicated(target)
        harness.wait_for(lambda: 'state=online' in source.info('replication')['slave0'], 'the replica is online')
        good = expect_same('second connection', source, target, False) and source.info('stats')['sync_full'] == '1'
    peer.stop()
    ours.stop()
    return good


def compare_channels(lab, binary, version):
    is_valkey = 'valkey_version' in version
    if int(version['valkey_version' if is_valkey else 'redis_version'].split('.')[0]) < 8:
        return True
    good = True
    for is_from_peer in (True, False):
        cells = [{}, {'repl-diskless-load': 'swapdb'}] + ([] if is_from_peer else [{'repl-diskless-sync': 'no'}])
        for options in cells:
            print(' %s it under writes %s' % ('from' if is_from_peer else 'to', options or ''))
            dual = {'dual-channel-replication-enabled': 'yes'} if is_valkey else {}
            good = synchronise_under_writes(lab, binary, is_from_peer, {**options, **dual}) and good
    return good


def compare(lab, binary, arguments):
    peer = lab.node(OPTIONS, binary=binary)
    version = peer.info('server')
    print('%s (%s)' % (binary, version.get('valkey_version') or version['redis_version']))
    good = True
    is_timed = knows(peer, 'hexpire') and knows(lab.node(), 'hexpire')
    for direction in ('from', 'to'):
        for dialect in ('valkey', 'redis') if is_timed else ('valkey',):
            ours = lab.node({**OPTIONS, 'rdb-dialect': dialect}, workers=2)
            peer.call('FLUSHALL')
            source, target = (peer, ours) if direction == 'from' else (ours, peer)
            print(' %s it%s' % (direction, ', rdb-dialect %s' % dialect if is_timed else ''))
            draw = random.Random(arguments.seed)
            fill(source)
            if is_timed:
                time_fields(source)
            peer.call('CONFIG', 'RESETSTAT')
            good = replicate(source, target, arguments.seconds, draw, is_timed) and good
            # Files and payloads are in one dialect: the peer reads its own.
            is_own = not is_timed or direction == 'from' or (dialect == 'valkey') == ('valkey_version' in version)
            if is_own:
                good = hand_over_file(source, target, is_timed) and good
                good = hand_over_payloads(source, target, is_timed) and good
            ours.stop()
    peer.stop()
    return compare_channels(lab, binary, version) and good


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument('--seconds', type=float, default=5, help='how long is written while a link is up')
    parser.add_argument('--seed', type=int, default=1)
    parser.add_argument('servers', nargs='+')
    arguments = parser.parse_args()
    lab = harness.Lab(harness.Ports(), 'peers')
    failed = True
    try:
        results = [compare(lab, binary, arguments) for binary in arguments.servers]
        failed = not all(results)
    finally:
        lab.close(failed)
        if failed:
            print('The folders of the servers are in %s' % lab.folder)
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
