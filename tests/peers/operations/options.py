"""Draws the options that concern failover and persistence from the server's registry.

A new option whose name matches CONCERNED takes part by itself, with the values that Valkey accepts too.
"""
import fnmatch
import random

from registry import Registry
from resp import ReplyError

NODE_TIMEOUT_S = 2
NO_FAILOVER = 'cluster-replica-no-failover'
FIXED = {
    'cluster-enabled': 'yes', 'protected-mode': 'no',
    # Shorter waits than by default.
    'cluster-node-timeout': NODE_TIMEOUT_S * 1000, 'cluster-blacklist-ttl': 3, 'repl-diskless-sync-delay': 0,
    'shutdown-timeout': 2,
    # The nodes' ids decide which replica migrates, so the two clusters would get different shapes.
    'cluster-migration-barrier': 9,
}
CONCERNED = 'cluster-* repl* dual-channel-* save stop-writes-* rdb* append* *aof-* shutdown-on-*'.split()
NOT_DRAWN = {
    'the test copies these files by name': 'appendfilename appenddirname cluster-config-file',
    'it only makes the test wait': 'rdb-key-save-delay',
    'drawn for each node with the layout': NO_FAILOVER,
}
# Every sequence draws these. A short save interval or validity would let timing decide the outcome.
ALWAYS = {
    'save': ['', '3600 1'],
    'appendonly': ['no', 'no', 'no', 'yes'],
    'cluster-require-full-coverage': ['yes', 'no'],
    'cluster-replica-validity-factor': [0, 10, 10, 1000],
    'requirepass': ['', '', 'secret'],
}
SIGNALS = dict.fromkeys(('shutdown-on-sigterm', 'shutdown-on-sigint'), ['save', 'nosave', 'now', 'force'])
SHARE_DRAWN = 0.2  # Of the other options; the rest keep their defaults.


def accepts(node, name, value):
    try:
        return node.call('CONFIG', 'SET', name, value)
    except ReplyError as error:
        return 'immutable' in str(error) and value in ('yes', 'no')


def common_values(valkey):
    """{option: values} that Dunlin and this running node of Valkey both accept."""
    left_out = {*FIXED, *ALWAYS, *' '.join(NOT_DRAWN.values()).split()}
    return {name: accepted for name, values in {**Registry().values, **SIGNALS}.items()
            if name not in left_out and any(fnmatch.fnmatchcase(name, pattern) for pattern in CONCERNED)
            and (accepted := [value for value in values if accepts(valkey, name, value)])}


def draw_options(seed, values):
    """Each option has a generator of its own, so a seed keeps its meaning when the registry grows."""
    drawn = {}
    for name, choices in {**ALWAYS, **values}.items():
        generator = random.Random(f'{seed} {name}')
        if name in ALWAYS or generator.random() < SHARE_DRAWN:
            drawn[name] = generator.choice(choices)
    return drawn
