"""Runs the commands of the manual's Kubernetes pages as they are printed."""
import sys

from images import ROOT

sys.path.append(str(ROOT / 'tests' / 'system'))

from pages import read_blocks, read_sections, shows  # noqa: E402

RUNBOOKS = read_sections('operations', 'kubernetes-runbooks.md')
# The `sh` blocks of the other pages, by the title of their section.
SCRIPTS = {}
for found in read_blocks('docs/guides/kubernetes.md') + read_blocks('docs/operations/kubernetes.md'):
    if found.language != 'yaml' and not found.mark:
        SCRIPTS.setdefault(found.section, []).append(found.text)


def run_script(space, script, names=None):
    """`names` maps the page's placeholders to the test's values."""
    for name, value in (names or {}).items():
        assert name in script
        script = script.replace(name, value)
    follow(space, [(script, [])])


def follow(space, block, machine='node1'):
    """With the test's namespace as the current one."""
    config = space.lab.state / (space.name + '.kubeconfig')
    config.write_text((space.lab.state / 'kubeconfig').read_text())
    space.lab.run('kubectl', '--kubeconfig', config, 'config', 'set-context', '--current', '--namespace', space.name)
    for command, expected in block:
        output = space.lab.run('env', '-C', ROOT, 'KUBECONFIG=%s' % config, 'bash', '-euo', 'pipefail', '-c',
                               command.replace('node1', machine))
        assert shows(output, [line.replace('node1', machine) for line in expected]), command + '\n' + output
