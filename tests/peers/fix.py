#!/usr/bin/python3
"""usage: tests/peers/fix.py SERVER CLI [SERVER CLI]...

Other servers of the Redis family and their command line clients, each given by the path of its binary. A cluster is broken in every way of tests/system/cluster-tool/test_cluster_fix.py and repaired, with `--cluster fix`

  - of the other tool on Dunlin's nodes,
  - of dunlin-cli on the other nodes,

and must then be in order, with all its keys. It says how many runs of the tool that took; its status is 0 when all went well.
"""
import os
import sys

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'system')]

import harness  # noqa: E402
import test_cluster_fix as cases  # noqa: E402

RUNS_MAX = 5


def is_in_order(cluster):
    """Nodes need a moment to agree about what a repair has changed."""
    def is_clean():
        return harness.run(harness.DUNLIN_CLI, '--cluster', 'check', cluster.nodes[0].address, check=False).returncode == 0
    try:
        return harness.wait_for(is_clean, 'the check is clean', timeout=5, every=0.2)
    except AssertionError:
        return False


def repair(cluster, tool, keys):
    """The number of runs that it took; 0 when the cluster is still not in order."""
    for count in range(1, RUNS_MAX + 1):
        done = cases.fix(cluster.nodes[0], tool=tool)
        if is_in_order(cluster):
            cases.expect_in_order(cluster, keys, done.stdout)
            return count
    print(done.stdout, done.stderr)
    return 0


def go_through(what, server, tool):
    lab = harness.Lab(harness.Ports(), 'peers-fix')
    try:
        cluster = cases.new_cluster(lab, server)
        breaker, keys, is_good = cases.Breaker(cluster), [], True
        for breakage in cases.BREAKAGES:
            keys += breakage(breaker)
            count = repair(cluster, tool, keys)
            print('  %-32s %-40s %s' % (what, breakage.__name__, '%d run(s)' % count if count else 'NOT REPAIRED'))
            is_good = is_good and count > 0
        return is_good
    finally:
        lab.close(False)


def main():
    paths = sys.argv[1:]
    if len(paths) < 2 or len(paths) % 2:
        sys.exit(__doc__)
    is_good = True
    for server, tool in zip(paths[::2], paths[1::2]):
        print(server, tool)
        is_good &= go_through('its tool on our nodes', harness.DUNLIN_SERVER, tool)
        is_good &= go_through('our tool on its nodes', server, harness.DUNLIN_CLI)
    sys.exit(0 if is_good else 1)


if __name__ == '__main__':
    main()
