"""The build has exactly the names in tests/data/interfaces, which docs/reference/stability.md promises.

`DUNLIN_RECORD_INTERFACES=1 scripts/test operations` records them anew. It drops a name only if the changelog lists it as removed.
"""
import json
import os
import pathlib
import re

import pytest
import yaml

from harness import DUNLIN_CLI, DUNLIN_SERVER, ROOT, built, is_stand_in, run, wait_for
from json_lines import read_schema
from recorded import data_path
from test_http import metrics
from test_sentinel import add_sentinel
from tls_mode import PLAIN

BENCHMARK = built('tools/benchmark/dunlin-benchmark')
CHECK_AOF, CHECK_RDB = built('tools/check/dunlin-check-aof'), built('tools/check/dunlin-check-rdb')
HOW_TO_RECORD = 'if this is intended, run DUNLIN_RECORD_INTERFACES=1 scripts/test operations'
BUS_ENUMS = {
    'wire/wire.h': ('wire_type', 'wire_message_flag', 'wire_own_flag', 'wire_extension_type', 'wire_data_flag'),
    'agreement/agreement_internal.h': ('log_message',), 'raft/message.h': ('raft_message_type',),
    'raft/entries.h': ('raft_entry_kind',), 'topology/entry.h': ('topology_entry_kind',)}
# The keys of these JSON objects are data.
JSON_MAPS = {'aux', 'databases', 'types', 'module_keys', 'migrating', 'importing'}
# Whether a report has these keys depends on timing.
JSON_BY_CHANCE = re.compile(r'(progress|waiting|message|problem)\.|top\.nodes\.(hit_percent|latency_us)|tests\.series\.')

pytestmark = pytest.mark.skipif(is_stand_in(), reason='these are of Dunlin')


def text_of(path):
    return pathlib.Path(ROOT, path).read_text(encoding='utf-8')


def unannounced(removed, changelog):
    """The names whose last word is not quoted as code under "Removed" in the changelog's newest section."""
    entries = changelog.split('\n## ')[1].partition('\n### Removed\n')[2].split('\n### ')[0]
    words = {word for code in re.findall(r'`([^`]+)`', entries.lower()) for word in re.findall(r'[\w-]+', code)}
    return sorted(name for name in removed if re.findall(r'[\w-]+', name.lower())[-1] not in words)


def expect(kind, names):
    path, names = pathlib.Path(data_path('interfaces', kind + '.txt')), set(names)
    recorded = set(path.read_text(encoding='utf-8').splitlines())
    removed, added = sorted(recorded - names), sorted(names - recorded)
    if os.environ.get('DUNLIN_RECORD_INTERFACES'):
        assert unannounced(removed, text_of('CHANGELOG.md')) == [], 'first list these under "Removed" in CHANGELOG.md'
        path.write_text(''.join(name + '\n' for name in sorted(names)), encoding='utf-8')
    else:
        assert not removed and not added, f'removed: {removed}; added: {added}; {HOW_TO_RECORD}'


def test_a_removal_must_be_in_the_newest_section_of_the_changelog():
    changelog = ('# Changelog\n\n## 2.0\n\n### Removed\n\n`GETSET` and `--cluster-yes`; get a newer client.\n\n'
                 '### Fixed\n\n`maxmemory` holds.\n\n## 1.0\n\n### Removed\n\n`hz`\n')
    removed = ['getset', 'get', 'hz', 'maxmemory', 'dunlin-cli --cluster fix --cluster-yes']
    assert unannounced(removed, changelog) == ['get', 'hz', 'maxmemory']


def keywords(arguments):
    for argument in arguments:
        if argument.get('token'):
            yield argument['token'].upper()
        yield from keywords(argument.get('arguments', []))


def command_names(commands):
    for name, docs in commands.items():
        yield name
        yield from (f'{name} {keyword}' for keyword in keywords(docs.get('arguments', [])))
        yield from command_names(docs.get('subcommands', {}))


def test_commands(lab):
    nodes = lab.node(), add_sentinel(lab).start()
    replies = [run(DUNLIN_CLI, '-p', node.port, '--json', 'COMMAND', 'DOCS').stdout for node in nodes]
    expect('commands', [name for reply in replies for name in command_names(json.loads(reply))])


def test_options():
    names = []
    for mode in [], ['--sentinel']:
        for paragraph in run(DUNLIN_SERVER, '--print-config', *mode).stdout.split('\n\n'):
            text = ' '.join(re.findall(r'^# (.*)', paragraph, re.M))
            for name in re.findall(r'^#([a-z]\S*) ', paragraph, re.M):
                names.append(name)
                names += [alias for listed in re.findall(r'Also called (.*?)\.', text) for alias in listed.split(' and ')]
                names += [f'{name} {choice}' for each in re.findall(r'\. One of (.*?)\.', text) for choice in each.split(', ')]
    expect('options', names)


def described_metrics():
    """The name in INFO, the type and the name in OpenMetrics of each metric, with its section."""
    parts = re.split(r'^## (.*)$', run(DUNLIN_SERVER, '--print-metrics').stdout, flags=re.M)
    return [(section, *(cell.strip(' `') for cell in row))
            for section, text in zip(parts[1::2], parts[2::2])
            for row in re.findall(r'^\|(.*?)\|(.*?)\|.*?\|(.*?)\|', text, re.M)[2:]]


def test_info_fields():
    expect('info', [f'{section}: {field}' for section, field, _, _ in described_metrics() if field])


def test_metrics(lab):
    port = lab.ports.take()
    lab.node({'metrics-port': port})
    described = {name: kind for _, _, kind, name in described_metrics() if name}
    served = {name for name in metrics(port) if not {name, name + '_total', name + '_info'} & set(described)}
    expect('metrics', [*(f'{kind} {name}' for name, kind in described.items()), *(f'served {name}' for name in served)])


def listed_options(text):
    """The options at the start of the lines of a help text, such as "  -4, -6"."""
    return [option for names in re.findall(r'^ {1,2}(-[\w-]+(?:, -[\w-]+)*)', text, re.M) for option in names.split(', ')]


@pytest.fixture(scope='module')
def verb_helps():
    verbs = re.findall(r'^  ([a-z-]+) ', run(DUNLIN_CLI, '--cluster', 'help').stdout, re.M)
    return {f'dunlin-cli --cluster {verb}': run(DUNLIN_CLI, '--cluster', 'help', verb).stdout for verb in verbs}


def test_verbs_and_options_of_the_programs(verb_helps):
    helps = {'dunlin-cli': run(DUNLIN_CLI, '--help').stdout, 'dunlin-benchmark': run(BENCHMARK, '--help').stdout, **verb_helps}
    options = {name: listed_options(text) for name, text in helps.items()}
    examples = {'--option', '--port', '--dir'}
    options['dunlin-server'] = set(re.findall(r'--[a-z-]+', run(DUNLIN_SERVER, '--help').stdout)) - examples
    # The usage of the checkers is that of Redis, and lacks some options.
    for name, source in ('dunlin-check-aof', 'check_aof.c'), ('dunlin-check-rdb', 'check_rdb_program.c'):
        options[name] = re.findall(r'strcmp\(word, "(-[a-z-]+)"\)', text_of('tools/check/' + source))
    expect('programs', [*options, *(f'{name} {option}' for name in options for option in options[name])])


@pytest.fixture
def saved_node(lab):
    node = lab.node({'appendonly': 'yes', **PLAIN})
    node.call('SET', 'key', 'value')
    node.call('SAVE')
    return node


def data_files(node):
    return os.path.join(node.folder, 'dump.rdb'), os.path.join(node.folder, 'appendonlydir', 'appendonly.aof.manifest')


def test_exit_statuses(lab, saved_node, verb_helps):
    dump, manifest = data_files(saved_node)
    cli, benchmark = (DUNLIN_CLI, '-p', saved_node.port), (BENCHMARK, '-p', saved_node.port, '-q', '-c', 1, '-n', 5)
    cases = {
        'dunlin-server, invalid option': (DUNLIN_SERVER, '--no-such-option', 1),
        'dunlin-cli, success': (*cli, 'PING'),
        'dunlin-cli, error reply': (*cli, 'LPOP', 'key'),
        'dunlin-cli, error reply with -e': (*cli, '-e', 'LPOP', 'key'),
        'dunlin-cli, no connection': (DUNLIN_CLI, '-p', lab.ports.take(), 'PING'),
        'dunlin-check-rdb, valid file': (CHECK_RDB, dump),
        'dunlin-check-rdb, invalid file': (CHECK_RDB, manifest),
        'dunlin-check-aof, valid file': (CHECK_AOF, manifest),
        'dunlin-check-aof, invalid file': (CHECK_AOF, saved_node.conf_path),
        'dunlin-benchmark, success': (*benchmark, 'PING'),
        'dunlin-benchmark, stopped by an error': (*benchmark, 'LPOP', 'key'),
        'dunlin-benchmark, counted errors': (*benchmark, '--on-error', 'count', 'LPOP', 'key'),
        'dunlin-benchmark, missed goal': (*benchmark, '--assert', 'errors>1', 'PING')}
    names = [f'{case}: {run(*command, check=False, cwd=lab.folder).returncode}' for case, command in cases.items()]
    saved_node.stop()
    names.append(f'dunlin-server, clean shutdown: {saved_node.process.returncode}')
    for verb, text in verb_helps.items():
        names += [f'{verb}: {status}' for statuses in re.findall(r'^  (\d+(?:, \d+)*)', text.partition('\nExit status:')[2], re.M)
                  for status in statuses.split(', ')]
    expect('exit-statuses', names)


def key_paths(value, path='', enters_lists=True):
    if isinstance(value, list) and enters_lists:
        for item in value:
            yield from key_paths(item, path)
    elif isinstance(value, dict):
        for key, item in value.items():
            name = f'{path}.' * bool(path) + ('*' if path.rpartition('.')[2] in JSON_MAPS else key)
            yield name
            yield from key_paths(item, name, enters_lists)


def test_json_of_the_checkers_and_the_benchmark(saved_node):
    dump, manifest = data_files(saved_node)
    torn = pathlib.Path(saved_node.folder, 'torn.aof')
    torn.write_bytes(b'#TS:1\r\n*1\r\n$4\r\nPING\r\n*1\r\n$4\r\nPI')
    commands = [(CHECK_RDB, '--json', dump), (CHECK_RDB, '--json', manifest), (CHECK_AOF, '--json', manifest),
                (CHECK_AOF, '--json', torn), (BENCHMARK, '-p', saved_node.port, '-c', 1, '-n', 5, '--json', '-', 'PING')]
    expect('json-tools', [f'{os.path.basename(command[0])} {path}' for command in commands
                          for path in key_paths(json.loads(run(*command, check=False).stdout)) if not JSON_BY_CHANCE.match(path)])


def test_json_of_the_verbs(lab):
    """json_lines.py checks all output of the verbs against the documented tables. Those don't list nested keys."""
    program = pathlib.Path(built('tools/cli/dunlin-cli')).read_bytes()
    names = [f'{kind or "*"}.{key}' for kind, keys in read_schema().items() for key in keys
             if key.encode() in program and (kind or '').encode() in program]
    codes = re.findall(r'\[FINDING_\w+\] =\s+\{"([a-z-]+)"', text_of('tools/cluster/plan/finding_text.c'))
    names += [f'problem.code {code}' for code in codes]
    cluster = lab.cluster(3, 0, {'cluster-metadata-log': 'yes', 'maxmemory': '1gb', 'memory-budgets': '"key* 10% refuse"'})
    node = cluster.owner_of(12539)  # That of 'key'.
    node.call('SET', 'key', 'value')
    for verb, *options in (['check'], ['map'], ['top', '--cluster-top-count', 1, '-i', 0.1],
                           *(['info', '--by', subject] for subject in ('key', 'pattern', 'user')),
                           ['rebalance', '--cluster-weight', f'{node.id}=2', '--plan']):
        for line in run(DUNLIN_CLI, '--cluster', verb, node.address, *options, '--json').stdout.splitlines():
            report = json.loads(line)
            nested = [path for path in key_paths(report, report['type']) if path.count('.') > 1]
            names += [path for path in nested if not JSON_BY_CHANCE.match(path)]
    expect('json-verbs', names)


def files_in(folder):
    """Numbers, addresses and node IDs are masked. Empty files are internal markers."""
    return [re.sub(r'(?<=redis-node-).*(?=\.rdb)|(?<=\.)\d+(?=\.)', '*', str(path.relative_to(folder)))
            for path in pathlib.Path(folder).rglob('*') if path.is_file() and (path.stat().st_size or path.suffix == '.aof')]


def test_files(lab):
    """Files that only a fault, a slot migration or a large index creates are named by the tests of those."""
    options = {'appendonly': 'yes', 'save': '3600 1', 'cluster-shared-state': 'yes', 'cluster-secret': 's' * 32}
    cluster = lab.cluster(3, 0, options)
    node = cluster.owner_of(12539)  # That of 'key'.
    wait_for(lambda: node.call('ACL', 'SETUSER', 'reader') == b'OK', 'the shared state accepts a change')
    node.call('CLUSTER', 'CONFIG', 'SET', 'timeout', 3600)
    node.call('SET', 'key', 'value')
    backup = os.path.join(lab.folder, 'backup')
    os.mkdir(backup)
    run(DUNLIN_CLI, '--cluster', 'backup', node.address, backup)
    node.stop()
    of_harness = {os.path.basename(path) for path in (node.conf_path, node.log_path)}
    expect('files', [*(f'dir: {name}' for name in files_in(node.folder) if name not in of_harness),
                     *(f'backup: {name}' for name in files_in(backup))])


def test_bus_messages():
    """The build compiles these enums, whose values are sent to other nodes."""
    names = []
    for header, enums in BUS_ENUMS.items():
        source = re.sub(r'/\*.*?\*/', '', text_of('clusterbus/' + header), flags=re.S)
        for enum in enums:
            value = -1
            for name, given in re.findall(r'(\w+)(?: = ([^,]+))?,', re.search(rf'enum {enum} \{{(.*?)\}}', source, re.S)[1]):
                value = int(given, 0) if given else value + 1
                if not name.endswith('_COUNT'):
                    names.append(f'{enum} {value:#06x} {name}')
    expect('bus', names)


def schema_paths(schema, path=''):
    for key, child in schema.get('properties', {}).items():
        yield path + key
        if isinstance(child, dict):
            yield from schema_paths(child, f'{path}{key}.')


def test_values_of_the_chart():
    defaults = yaml.safe_load(text_of('scripts/kubernetes/chart/values.yaml'))
    schema = json.loads(text_of('scripts/kubernetes/chart/values.schema.json'))
    expect('chart', [*key_paths(defaults, enters_lists=False), *schema_paths(schema)])


def test_each_preview_is_listed_and_marked_under_its_heading():
    docs = pathlib.Path(ROOT, 'docs')
    table = text_of('docs/reference/stability.md').partition('\n## Previews\n')[2]
    listed = {((docs / 'reference' / page).resolve(), anchor) for page, anchor in re.findall(r'\]\(([^)#]+)#?([^)]*)\)', table)}
    marked = {(page.resolve(), re.sub(r'[^\w\- ]', '', heading.lower()).replace(' ', '-') if level != '#' else '')
              for page in docs.rglob('*.md')
              for level, heading in re.findall(r'^(#+) (.*)\n\n\*\*\[Preview\]', page.read_text(encoding='utf-8'), re.M)}
    assert listed and listed == marked
