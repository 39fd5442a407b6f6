"""The rules of clusterbus/README.md that the compiler can't check. scripts/tidy.py runs them.

- Only its owner writes a field. A struct belongs to the submodule that declares it, unless an "Owner:" comment in it names
  another directory or file for the fields that follow.
- Only gossip/ reads the failure detector's record, and only agreement/ asks whether there is a metadata log.
- A predicate takes a const bus, so it can't send, save or change a state.
- The README lists exactly the invariants that the code asserts.
"""
import glob
import os
import re
from collections.abc import Iterator
from typing import NamedTuple

SUBMODULES = ('gossip/', 'slots/', 'election/', 'bootstrap/', 'agreement/')
SEPARATE = ('raft/', 'topology/', 'wire/')  # They never see a struct bus.
LOADER = 'nodes_conf.c'  # It restores the state of all submodules, before the first step.

# A pattern, the files that may have it, and what the others should use.
RESTRICTED = (
    (r'->liveness\b', ('gossip/', 'view.c'), 'use a query of gossip/detector.h'),
    (r'node_is\([^;{]*?, [A-Z_ |]*BUS_NODE_(SUSPECTED|FAILED)', ('invariants.c',), 'these flags are never set: use node_state'),
    (r'\bstatus\.generation\b|\bbus_has_log\(', ('agreement/', 'core/consensus.h', 'bus.h', 'invariants.c', LOADER),
     'use consensus_of'),
    (r'\bbool (\w+_)?(is|are|was|has|have|may|can|must|should|needs|lacks|awaits)_\w+\(struct bus \*', (),
     'a predicate takes a const bus'),
)

CHAIN = r'(?<![\w.>])(\w+)((?:(?:->|\.)\w+|\[[^\]]*\])+)'
MUTATORS = r'mem(?:cpy|set|move)|rng_hex|slot_(?:bits|set)_(?:add|remove)\w*|buffer_(?:append|clear)\w*'
WRITES = (CHAIN + r'\s*(?:[-+*/|&^]?=(?!=)|\+\+|--)', r'(?:\+\+|--)' + CHAIN, r'\b(?:%s)\(&?' % MUTATORS + CHAIN,
          r'(?<!const )\b(?:struct \w+|uint\d+_t|bool) \*\w+ =\s+&' + CHAIN)
NODE_LOOP = re.compile(r'FOR_EACH_(?:NODE|OTHER_NODE|REPLICA) \((\w+),')

Problem = tuple[str, int, str]


class Field(NamedTuple):
    struct: str  # The struct that it is, or points to; '' for other types.
    owner: str  # '' if anyone may write it.


Structs = dict[str, dict[str, Field]]


def read_structs(sources: dict[str, str]) -> Structs:
    structs: Structs = {}
    for path, text in sources.items():
        for name, body in re.findall(r'^struct (\w+) \{[^\n]*\n(.*?)^\}', text, re.M | re.S):
            owner = next((folder for folder in SUBMODULES if path.startswith(folder)), '')
            fields = structs.setdefault(name, {})
            for comment, declaration in re.findall(r'(/\*.*?\*/)|([^;/]+);', body, re.S):
                if named := re.fullmatch(r'/\* Owner: (\S+) \*/', comment):
                    owner = named[1]
                kind = re.match(r'\s*(?:const )?struct (\w+)', declaration)
                for field in re.findall(r'(\w+)(?:\[[^\]]*\])?\s*(?:,|$)', declaration):
                    fields[field] = Field(kind[1] if kind else '', owner)
    return structs


def struct_of(variable: str, code: str) -> str:
    """The struct of the last declaration of that variable in the code; '' if there is none."""
    found = [(match.start(), match[1]) for match in re.finditer(r'struct (\w+) (?:\*(?:const )?)*%s\b' % variable, code)]
    found += [(match.start(), 'node') for match in NODE_LOOP.finditer(code) if match[1] == variable]
    return max(found)[1] if found else ''


def owner_of(structs: Structs, struct: str, steps: str) -> str:
    """Who may write the end of a chain such as `->gossip->data.origin`. A field that is embedded by value stays with the owner of
    the struct around it, unless it has an owner itself."""
    owner = ''
    for operator, name in re.findall(r'(->|\.)(\w+)', re.sub(r'\[[^\]]*\]', '', steps)):
        field = structs.get(struct, {}).get(name)
        if field is None:
            break
        owner = field.owner if operator == '->' else field.owner or owner
        struct = field.struct
    return owner


def check_file(path: str, text: str, structs: Structs) -> Iterator[tuple[int, str]]:
    """Yields the offset and the text of each problem."""
    code = re.sub(r'/\*.*?\*/|"(?:\\.|[^"\\\n])*"', lambda match: re.sub(r'[^\n]', ' ', match[0]), text, flags=re.S)
    for pattern, allowed, advice in RESTRICTED:
        if not path.startswith(allowed):
            yield from ((match.start(), advice) for match in re.finditer(pattern, code))
    for match in (match for pattern in WRITES for match in re.finditer(pattern, code)):
        function = code[code.rfind('\n}\n', 0, match.start()) + 1:match.start()]
        owner = owner_of(structs, struct_of(match[1], function), match[2])
        if '->' in match[2] and not path.startswith(owner) and path != LOADER:
            yield match.start(), 'only clusterbus/%s may write %s%s' % (owner, match[1], match[2])


def check_sources(sources: dict[str, str], readme: str) -> list[Problem]:
    structs = read_structs(sources)
    problems = [('clusterbus/' + path, text.count('\n', 0, offset) + 1, what)
                for path, text in sources.items() for offset, what in check_file(path, text, structs)]
    asserted = set(re.findall(r'\bINVARIANT\(\s*(\d+),', ''.join(sources.values())))
    listed = set(re.findall(r'^\| (\d+) \|', readme.partition('\n## Invariants')[2], re.M))
    return problems + [('clusterbus/README.md', 0, 'invariant %s is not both listed and asserted' % number)
                       for number in sorted(asserted ^ listed)]


def read_sources(root: str) -> tuple[dict[str, str], str]:
    """The code of the bus without its tests, by path within clusterbus/, and the README."""
    def read(path: str) -> str:
        with open(os.path.join(root, 'clusterbus', path), encoding='utf-8') as source:
            return source.read()
    paths = sorted(glob.glob('**/*.[ch]', root_dir=os.path.join(root, 'clusterbus'), recursive=True))
    code = [path for path in paths if not path.startswith(SEPARATE) and not re.search(r'_test\.c|_fuzz\.c|^test_', path)]
    return {path: read(path) for path in code}, read('README.md')
