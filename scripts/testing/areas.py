"""An area is a folder of tests/system, with the unit tests that concern the same part of the product."""
from collections.abc import Iterable

from results import ROOT

FILES = {path.stem.removeprefix('test_'): path.relative_to(ROOT) for path in ROOT.glob('tests/system/*/test_*.py')}
NAMES = sorted({path.parent.name for path in FILES.values()})
MESON_SUITES = {
    'cli': 'tools',
    'clients': 'net dispatch waiting pubsub',
    'cluster': 'cluster clusterbus forward',
    'memory': 'upkeep compression',
    'operations': 'base config lifecycle metrics observe admin',
    'persistence': 'aof rdb journal',
    'replication': 'replication',
    'replies': 'resp',
    'scripts': 'script',
    'security': 'acl tls',
    'sentinel': 'sentinel',
    'types': 'types generic structs keyspace command',
}


def system_files(names: Iterable[str]) -> list[str]:
    """The paths of the files test_NAME.py."""
    return [str(FILES[name]) for name in names]
