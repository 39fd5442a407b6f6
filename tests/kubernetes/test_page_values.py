"""The chart takes the values that the manual prints, in `yaml` blocks and after `--set`. Needs Helm but no Kubernetes."""
import re
import shlex
import sys

import pytest

from images import ROOT, run
from lab import CHART

sys.path.append(str(ROOT / 'tests' / 'system'))

from pages import read_blocks  # noqa: E402


@pytest.mark.parametrize('page', sorted(ROOT.glob('docs/[go]*/*kubernetes*.md')), ids=lambda page: '-'.join(page.parts[-2:]))
def test_the_values_render(page, tmp_path):
    """A command's file of values is the last `yaml` block before it, or else that of a release with the guide's bucket."""
    values = tmp_path / 'values.yaml'
    guide = read_blocks('docs/guides/kubernetes.md')
    values.write_text(next(block.text for block in guide if block.section == 'Backups in a bucket'))
    for block in read_blocks(page):
        if block.language == 'yaml' and not block.mark:
            values.write_text(block.text)
            run('helm', 'template', 'dunlin', CHART, '-f', values)
        for command in re.findall(r'helm (?:install|upgrade) .*', block.text.replace('\\\n', '')):
            words = shlex.split(command, comments=True)
            settings = [f'{flag}={value}' for flag, value in zip(words, words[1:]) if flag.startswith('--set')]
            run('helm', 'template', 'dunlin', CHART, *settings, *['-f', values] * ('-f' in words))


def test_the_values_of_a_deployment_give_its_configuration(tmp_path):
    """The chart has ports, a folder and secrets of its own, and computes maxmemory from the pod's limit."""
    own = re.compile('dir|port|requirepass|masterauth|cluster-secret|cluster-forwarding-port|maxmemory')
    blocks = read_blocks('docs/guides/deployment.md')
    assert [block.language for block in blocks] == 4 * ['conf', 'yaml']
    for conf, values in zip(blocks[::2], blocks[1::2]):
        (tmp_path / 'values.yaml').write_text(values.text)
        text = run('helm', 'template', 'dunlin', CHART, '-f', tmp_path / 'values.yaml', '-s', 'templates/configmap.yaml')
        rendered = {line.strip() for line in text.splitlines()}
        wanted = {line for line in conf.text.splitlines() if not own.fullmatch(line.split()[0])}
        assert wanted <= rendered and ('confirm-writes yes' in wanted) == ('confirm-writes yes' in rendered)
