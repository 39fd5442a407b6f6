"""Examples of the manual run as they are printed, and the README's figures are those of the page of measurements."""
import pathlib
import re

from harness import ROOT
from pages import Terminal, read_sections
from tls_mode import PLAIN

# A row of the README: the heading of the table in performance.md, and the row there.
FIGURES = {
    'Read cache with pipelines of 16: CPU µs a request': ('CPU µs a request, pipelines of 16', 'read cache'),
    'Read cache without pipelining: CPU µs a request': ('CPU µs a request, no pipelining', 'read cache'),
    'Read cache without pipelining: p99, ms': ('p99 ms, no pipelining', 'read cache'),
    'Cache at its limit without pipelining: CPU µs a request': ('CPU µs a request, no pipelining', 'cache at its limit'),
    'Bytes of memory for a small hash': ('resident bytes a key', 'user hashes'),
    'Bytes of memory for a page of text, uncompressed': ('resident bytes a key', 'pages of text'),
}


def read(name):
    return pathlib.Path(ROOT, name).read_text(encoding='utf-8')


def figures_of(name):
    """{(heading, row): {server: figure}} of the page's tables that compare servers."""
    figures = {}
    for table in re.findall(r'(?:^\|.*\n)+', read(name), re.M):
        head, _, *rows = ([cell.strip() for cell in line.split('|')[1:-1]] for line in table.splitlines())
        if head[1] == 'Dunlin':
            figures.update({(head[0], row[0]): dict(zip((cell.split()[0] for cell in head[1:4]), row[1:4])) for row in rows})
    return figures


def test_the_figures_of_the_readme_are_the_measured_ones():
    measured = figures_of('docs/performance.md')
    assert figures_of('README.md') == {('', row): measured[source] for row, source in FIGURES.items()}


def test_the_guide_to_arrays(lab):
    terminal = Terminal(lab)
    terminal.names = {'dunlin-cli': f'dunlin-cli -p {lab.node(PLAIN).port}'}
    blocks = sum(read_sections('guides', 'arrays.md').values(), [])
    assert blocks
    for block in blocks:
        terminal.run(block)


def test_the_first_example_of_monitoring(lab):
    example = re.search(r'(?:^    .*\n)+', read('docs/operations/monitoring.md'), re.M)[0]
    lines = example.replace('9121', str(lab.ports.take())).splitlines()
    assert lab.node(dict(line.split(None, 1) for line in lines)).call('PING') == b'PONG'


def test_no_line_of_configuration_ends_with_a_comment():
    """The server would read the comment as arguments."""
    options = '|'.join(re.findall(r'^\| `([a-z-]+)`', read('docs/reference/options.md'), re.M))
    pages = ['README.md', *pathlib.Path(ROOT, 'docs').rglob('*.md')]
    assert not [(page, line) for page in pages for line in re.findall(rf'^ *(?:{options}) .* # .*', read(page), re.M)]
