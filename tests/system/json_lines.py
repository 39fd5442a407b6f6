"""Objects that `dunlin-cli --cluster ... --json` writes, checked against docs/reference/cluster-json.md: the tables there are the schema."""
import json
import os
import re

from harness import ROOT

TIME = re.compile(r'\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$')
CHECKS = {
    'text': lambda value: isinstance(value, str),
    'number': lambda value: isinstance(value, (int, float)) and not isinstance(value, bool),
    'bool': lambda value: isinstance(value, bool),
    'null': lambda value: value is None,
    'any': lambda value: True,
    'object': lambda value: isinstance(value, dict),
    'time': lambda value: isinstance(value, str) and TIME.match(value),
    'slots': lambda value: all(len(run) == 2 and 0 <= run[0] <= run[1] < 16384 for run in value),
    'node': lambda value: set(value) == {'id', 'host', 'port'},
}


def is_of(kind, value):
    if ' or ' in kind:
        return any(is_of(each, value) for each in kind.split(' or '))
    if kind.startswith('list of '):
        return isinstance(value, list) and all(is_of(kind[8:], each) for each in value)
    return bool(CHECKS[kind](value))


def read_schema():
    """{type: {field: (its type, whether it may be absent)}}; what every object has is under None."""
    schema, fields = {}, None
    with open(os.path.join(ROOT, 'docs', 'reference', 'cluster-json.md')) as doc:
        for line in doc:
            title = re.match(r'## (?:`(\S+)`|Every object)', line)
            row = re.match(r'\| `(\w+)` \| ([a-z ]+)(\?)? \|', line)
            if title:
                fields = schema.setdefault(title.group(1), {})
            elif row:
                fields[row.group(1)] = (row.group(2), bool(row.group(3)))
    return schema


def read_lines(text):
    """All objects of a run, each checked."""
    schema, objects = read_schema(), [json.loads(line) for line in text.splitlines()]
    for each in objects:
        assert each['type'] in schema, 'docs/reference/cluster-json.md has no such type: %r' % each
        fields = {**schema[None], **schema[each['type']]}
        for name, (kind, may_be_absent) in fields.items():
            assert may_be_absent or name in each, '%s is missing: %r' % (name, each)
        for name, value in each.items():
            assert name in fields, 'docs/reference/cluster-json.md has no field %s: %r' % (name, each)
            assert is_of(fields[name][0], value), '%s is no %s: %r' % (name, fields[name][0], each)
    assert objects and objects[-1]['type'] == 'result', text
    return objects
