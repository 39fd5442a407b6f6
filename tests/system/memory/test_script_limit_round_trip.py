"""Writing back what CONFIG GET has shown does not turn `auto` into a limit that ends scripts after a write."""
import pathlib

import pytest

from harness import Lab, Node


def rewritten(node: Node, name: str) -> str:
    """Unlike CONFIG GET, the file tells `auto` from a size."""
    node.call('CONFIG', 'REWRITE')
    lines = pathlib.Path(node.conf_path).read_text(encoding='utf-8').splitlines()
    return next(line.split()[1] for line in lines if line.startswith(name))


@pytest.mark.parametrize('name, size', [('script-memory-limit', '512mb'), ('script-load-limit', '1gb')])
def test_a_round_trip_changes_nothing(lab: Lab, name: str, size: str) -> None:
    node = lab.node({name: 'auto'})
    shown = int(node.call('CONFIG', 'GET', name)[1])
    for before, after in (('auto', 'auto'), ('10mb', 'auto'), (size, size)):
        node.call('CONFIG', 'SET', name, before)
        node.call('CONFIG', 'SET', name, shown)
        assert rewritten(node, name) == after
    assert rewritten(lab.node({name: shown}), name) == 'auto'
