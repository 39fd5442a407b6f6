"""One Kubernetes for all tests, and a namespace for each. docs/internals/testing.md says what they need."""
import os
import re

import pytest

from lab import Lab, Namespace, running_lab


def pytest_collection_modifyitems(items):
    """The machines' tests start first. A job reserves its next tests early, so short ones lie between the long ones."""
    short = [item for item in items if 'lab' not in item.fixturenames]
    long = sorted((item for item in items if item not in short), key=lambda item: not item.get_closest_marker('xdist_group'))
    items[:] = [item for index, first in enumerate(long) for item in (first, *short[index::len(long)])] or short


@pytest.fixture(scope='session')
def lab():
    if 'DUNLIN_LAB' in os.environ:
        yield Lab(os.environ['DUNLIN_LAB'])
        return
    assert 'PYTEST_XDIST_WORKER' not in os.environ, 'tests that run side by side share one lab: start pytest through lab.py'
    with running_lab() as lab:
        yield lab


@pytest.fixture
def spaces(lab, request):
    """Makes namespaces that end with the test."""
    made, failures = [], request.session.testsfailed

    def make(name, **options):
        made.append(Namespace(lab, name, **options))
        return made[-1]
    yield make
    for space in made:
        if request.session.testsfailed > failures:
            space.describe()
        space.close()


@pytest.fixture
def space(spaces, request):
    return spaces('%s-%s' % (re.sub('[^a-z]+', '-', request.node.name[5:35].lower()).strip('-'), os.urandom(2).hex()))
