"""Runs the commands of docs/operations/kubernetes-runbooks.md as they are printed."""
import sys

from images import ROOT

sys.path.append(str(ROOT / 'tests' / 'system'))

from pages import read_sections, shows  # noqa: E402

RUNBOOKS = read_sections('operations', 'kubernetes-runbooks.md')


def follow(space, block, machine='node1'):
    """With the test's namespace as the current one."""
    config = space.lab.state / (space.name + '.kubeconfig')
    config.write_text((space.lab.state / 'kubeconfig').read_text())
    space.lab.run('kubectl', '--kubeconfig', config, 'config', 'set-context', '--current', '--namespace', space.name)
    for command, expected in block:
        output = space.lab.run('env', '-C', ROOT, 'KUBECONFIG=%s' % config, 'bash', '-euo', 'pipefail', '-c',
                               command.replace('node1', machine))
        assert shows(output, [line.replace('node1', machine) for line in expected]), command + '\n' + output
