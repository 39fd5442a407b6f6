"""Searches for faults between features in simulated deployments. docs/internals/fault-search.md is the manual."""
import os
import sys

from world import native

os.environ.pop('DUNLIN_TLS', None)
sys.path += [str(native.ROOT / 'tests' / folder) for folder in ('together', 'system', 'random')]
