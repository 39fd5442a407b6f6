"""One Kubernetes for all tests, and a namespace for each. docs/internals/testing.md says what they need."""
import os
import re
import shutil

import pytest

import images
from lab import TOOLS, Lab, Namespace


@pytest.fixture(scope='session')
def lab():
    missing = [tool for tool in TOOLS if not shutil.which(tool)]
    assert not missing, 'not in PATH: ' + ' '.join(missing)
    assert os.geteuid() == 0 and os.path.isdir('/sys/fs/cgroup/memory'), 'the node needs root and cgroup v1'
    assert 'DUNLIN_PREVIOUS' in os.environ, 'set DUNLIN_PREVIOUS to a folder with the programs of the previous release'
    lab = Lab([images.pause(), images.previous(os.environ['DUNLIN_PREVIOUS']),
               images.dunlin('new', os.environ.get('DUNLIN_IMAGE_PROGRAMS'))])
    try:
        lab.wait_ready()
        yield lab
    finally:
        lab.close()


@pytest.fixture
def space(lab, request):
    space = Namespace(lab, re.sub('[^a-z]+', '-', request.node.name[5:35]).strip('-'))
    yield space
    space.close()
