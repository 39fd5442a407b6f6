#!/usr/bin/python3
"""usage: scripts/split_brain.py [--server PROGRAM] [--cut SECONDS] [--lag SECONDS] [--acks REPLICAS] [--before SECONDS]

Cuts a network in two and counts what was acknowledged and what is left. On one side stay the primary, a sentinel and a
client; on the other two replicas, two sentinels and a client. Both clients write all the time, the first to the primary that
it knows, the second to the one that the sentinels name. The cut lasts at least --cut seconds, and until the new primary
takes writes and the old one takes none. docs/reference/durability.md has the figures. Needs root, ip and redis-py.
"""
import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time

PORT, SENTINEL_PORT, NAME = 6379, 26379, 'mymaster'
LONGEST_S = 60
ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))

WRITER = '''
import json, os, redis, redis.sentinel, sys, time
way, host, port, mark, stop = sys.argv[1:6]
if way == 'direct':
    client = redis.Redis(host, int(port), socket_timeout=1)
else:
    client = redis.sentinel.Sentinel([(host, int(port)), (host, int(port) + 1)], socket_timeout=1).master_for(%r, socket_timeout=1)
acknowledged, number = [], 0
while not os.path.exists(stop):
    number += 1
    try:
        client.set('%%s:%%d' %% (mark, number), 1)
        primary = host if way == 'direct' else client.connection_pool.master_address[0]
        acknowledged.append((number, time.time(), primary))
    except redis.RedisError:
        time.sleep(0.01)
    time.sleep(0.001)
print(json.dumps(acknowledged))
''' % NAME


class Site:
    """A machine: a network of its own, with a cable to the other one."""

    def __init__(self, address):
        self.address = address
        self.holder = subprocess.Popen(['unshare', '-n', 'sleep', 'infinity'])
        self.started = []
        wait_for(lambda: os.readlink('/proc/%d/ns/net' % self.holder.pid) != os.readlink('/proc/self/ns/net'), 'it has a network')

    def words(self, *words):
        return ['nsenter', '-t', str(self.holder.pid), '-n', '--', *map(str, words)]

    def run(self, *words):
        return subprocess.run(self.words(*words), check=True, capture_output=True, text=True).stdout

    def start(self, *words, **popen):
        self.started.append(subprocess.Popen(self.words(*words), **popen))
        return self.started[-1]

    def ask(self, port, *words):
        """The reply as text; empty while nobody listens."""
        words = self.words('redis-cli', '-h', self.address, '-p', port, *words)
        return subprocess.run(words, capture_output=True, text=True).stdout

    def close(self):
        for process in [*self.started, self.holder]:
            process.kill()
            process.wait()


def connect(left, right):
    subprocess.run(['ip', 'link', 'add', 'cable', 'netns', str(left.holder.pid), 'type', 'veth', 'peer', 'name', 'cable',
                    'netns', str(right.holder.pid)], check=True)
    for site in left, right:
        site.run('ip', 'addr', 'add', site.address + '/24', 'dev', 'cable')
        for device in 'lo', 'cable':
            site.run('ip', 'link', 'set', device, 'up')


def wait_for(claim, what):
    deadline = time.monotonic() + LONGEST_S
    while not claim():
        if time.monotonic() > deadline:
            sys.exit('after %d s still not: %s' % (LONGEST_S, what))
        time.sleep(0.1)


def start_server(site, port, program, folder, lag_s, *more):
    folder = os.path.join(folder, '%s-%d' % (site.address, port))
    os.makedirs(folder)
    site.start(program, '--port', port, '--bind', site.address, '--dir', folder, '--save', '3600 1', '--protected-mode', 'no',
               '--min-replicas-to-write', 1, '--min-replicas-max-lag', lag_s, '--repl-diskless-sync-delay', 0, *more,
               stdout=subprocess.DEVNULL)


def start_sentinel(site, program, folder, port, primary):
    path = os.path.join(folder, 'sentinel-%d-%s.conf' % (port, site.address))
    with open(path, 'w') as file:
        file.write('port %d\nbind %s\nprotected-mode no\nsentinel monitor %s %s %d 2\n'
                   'sentinel down-after-milliseconds %s 2000\n' % (port, site.address, NAME, primary, PORT, NAME))
    site.start(program, path, '--sentinel', stdout=subprocess.DEVNULL)


def takes_writes(site):
    """Whether the old primary does. A sentinel pauses it, or it has noticed that its replicas are gone."""
    info = site.ask(PORT, 'info').split()
    return 'paused_actions:write' not in info and 'min_slaves_good_slaves:0' not in info


def has_new_writes(site):
    """Whether a replica on this side has been promoted and has accepted a client's write since."""
    for port in PORT, PORT + 1:
        if 'role:master' in site.ask(port, 'info', 'replication'):
            before = site.ask(port, 'dbsize')
            time.sleep(0.1)
            return site.ask(port, 'dbsize') != before
    return False


def drill(program, options, folder):
    cut_s, lag_s, acks = options.cut, options.lag, options.acks
    left, right = Site('10.9.0.1'), Site('10.9.0.2')
    stop = os.path.join(folder, 'stop')
    try:
        connect(left, right)
        durability = ('--min-replicas-to-ack', acks) if acks else ()
        start_server(left, PORT, program, folder, lag_s, *durability)
        for port in PORT, PORT + 1:
            start_server(right, port, program, folder, lag_s, '--replicaof', left.address, PORT, *durability)
        wait_for(lambda: left.ask(PORT, 'info', 'replication').count('state=online') == 2, 'the replicas follow')
        start_sentinel(left, program, folder, SENTINEL_PORT, left.address)
        for i in range(2):
            start_sentinel(right, program, folder, SENTINEL_PORT + i, left.address)
        sentinels = (left, SENTINEL_PORT), (right, SENTINEL_PORT), (right, SENTINEL_PORT + 1)
        wait_for(lambda: all('slaves=2,sentinels=3' in site.ask(port, 'info', 'sentinel') for site, port in sentinels),
                 'all know each other')
        writers = [site.start(sys.executable, '-c', WRITER, *words, stop, stdout=subprocess.PIPE, text=True)
                   for site, words in ((left, ('direct', left.address, PORT, 'old')),
                                       (right, ('sentinel', right.address, SENTINEL_PORT, 'new')))]
        wait_for(lambda: all(len(right.ask(port, 'keys', mark + ':*').split()) > 0
                             for port in (PORT, PORT + 1) for mark in ('old', 'new')), 'both clients write')
        time.sleep(options.before)
        left.run('ip', 'link', 'set', 'cable', 'down')
        cut_at = time.time()
        time.sleep(cut_s)
        wait_for(lambda: not takes_writes(left), 'the old primary takes no writes')
        wait_for(lambda: has_new_writes(right), 'the new primary takes writes')
        healed_at = time.time()
        left.run('ip', 'link', 'set', 'cable', 'up')
        wait_for(lambda: 'role:slave' in left.ask(PORT, 'info', 'replication') and
                 'master_link_status:up' in left.ask(PORT, 'info', 'replication'), 'the old primary follows')
        open(stop, 'w').close()
        acknowledged = [json.loads(writer.communicate(timeout=LONGEST_S)[0]) for writer in writers]
        host, port = right.ask(SENTINEL_PORT, 'sentinel', 'get-master-addr-by-name', NAME).split()
        assert host == right.address
        figures = count(acknowledged, set(right.ask(port, 'keys', '*').split()), cut_at, healed_at, right.address)
        for line in left.ask(PORT, 'info', 'stats').splitlines():
            if line.startswith('lost_found_commands:'):
                figures['old']['writes saved in lost+found'] = int(line.split(':')[1])
        return figures
    finally:
        left.close()
        right.close()


def count(acknowledged, kept, cut_at, healed_at, new_primary):
    """Both clients write to the old primary until the cut, so both can lose writes that it had not yet replicated."""
    figures = {}
    for mark, writes in zip(('old', 'new'), acknowledged):
        during = [(number, at) for number, at, _ in writes if cut_at <= at < healed_at]
        lost = [primary for number, _, primary in writes if '%s:%d' % (mark, number) not in kept]
        figures[mark] = {'acknowledged': len(writes), 'during the cut': len(during), 'lost': len(lost),
                         'acknowledged by the new primary': sum(primary == new_primary for _, _, primary in writes),
                         'of these lost': lost.count(new_primary),
                         'taken for, in seconds': round(max((at for _, at in during), default=cut_at) - cut_at, 1),
                         'longest pause, in seconds': gap([at for _, at, _ in writes], cut_at)}
    return figures


def gap(times, cut_at):
    """The longest time without an acknowledgement that ended after the cut."""
    return round(max((b - a for a, b in zip(times, times[1:]) if b >= cut_at), default=0), 1)


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument('--server', default=os.path.join(ROOT, 'build', 'server', 'dunlin-server'))
    parser.add_argument('--cut', type=int, default=20)
    parser.add_argument('--lag', type=int, default=10)
    parser.add_argument('--acks', type=int, default=0, help='min-replicas-to-ack, which only Dunlin has')
    parser.add_argument('--before', type=int, default=5)
    options = parser.parse_args()
    folder = tempfile.mkdtemp(prefix='split-brain-')
    try:
        print(json.dumps(drill(shutil.which(options.server), options, folder), indent=2))
    finally:
        shutil.rmtree(folder)


if __name__ == '__main__':
    main()
