"""The parser of JSON text: beside Python's, its errors, and in pieces."""
import json
import math
import pathlib
import random
import struct

import pytest

from harness import StartFailed
from resp import ReplyError

CHARACTERS = ['a', 'plain text, and more', 'é', '語', '😀', '\x7f', *r'\" \\ \/ \b \f \n \r \t \u0000 \u00E9 \ud83d\uDE00'.split()]
DAMAGE = [b'', rb'\ud800', rb'\udc00', b'\xed\xa0\x80', b'NaN',
          *(bytes([byte]) for byte in b'"\\,:[]{}0-+.eu \n\f\0\x80\xc0\xf4')]


@pytest.fixture(scope='module')
def call(module_lab):
    with module_lab.node().connect() as connection:
        yield connection.call


def draw_string(length):
    return '"%s"' % ''.join(random.choices(CHARACTERS, k=length))


def draw_text(depth):
    kind, count = random.randrange(5 if depth else 3), random.randrange(5)
    if kind == 0:
        text = random.choice(['true', 'false', 'null'])
    elif kind == 1:
        text = draw_string(count)
    elif kind == 2:
        whole, fraction = (random.getrandbits(random.choice([1, 10, 53, 64, 65, 130])) for _ in range(2))
        text = random.choice(['', '-']) + str(whole) + random.choice(['', f'.{fraction:03}'])
        text += random.choice(['', '', 'e5', f'E{random.randint(-340, 260):+}'])
    elif kind == 3:
        text = '[%s]' % ','.join(draw_text(depth - 1) for _ in range(count))
    else:
        text = '{%s}' % ', '.join(draw_string(random.randrange(3)) + ':' + draw_text(depth - 1) for _ in range(count))
    return text.join(random.choices(['', '', ' ', '\r\n\t'], k=2))


def meaning(text):
    """What Python reads, with the range of a document's numbers and without lone surrogates. None: the text is invalid."""
    def double(digits):
        if not math.isfinite(float(digits)):
            raise ValueError(digits)
        return float(digits)

    def integer(digits):
        return int(digits) if -2 ** 63 <= int(digits) < 2 ** 64 and digits != '-0' else double(digits)

    try:
        json.dumps(json.loads(text.decode(), object_pairs_hook=list), ensure_ascii=False).encode()
        return json.dumps(json.loads(text.decode(), parse_float=double, parse_constant=double, parse_int=integer)).split(',')
    except ValueError:
        return None


@pytest.mark.parametrize('count', [3000, pytest.param(60000, marks=pytest.mark.deep)])
def test_texts_mean_what_they_do_in_python(call, count):
    for _ in range(count):
        text = draw_text(3).encode()
        for _ in range(random.randrange(3)):
            at = random.randint(0, len(text))
            text = text[:at] + random.choice(DAMAGE) + text[at + random.choice([0, 0, 1, 1, 999]):]
        if meaning(text) is None:
            with pytest.raises(ReplyError, match='at offset'):
                call('JSON.SET', 'k', '$', text)
        else:
            call('JSON.SET', 'k', '$', text)
            assert meaning(call('JSON.GET', 'k')) == meaning(text), text


def test_an_error_names_cause_and_place(call):
    for before, after, cause in [
        (b'{"a":1,', b'}', 'trailing comma'), (b'[\n 1,\n ', b']', 'trailing comma'), (b'', b'\xef\xbb\xbf1', 'byte order mark'),
        (b'"K', b'\xf6ln"', 'Latin-1'), (b'', '1'.encode('utf-16'), 'UTF-16'), (b'["a', b'', 'inside a string'),
        (b'"a', b'\n"', 'control character'), (b'{', b"'a':1}", 'double quotes'), (b'{"a"', b'1}', 'colon'),
        (b'[1 ', b'2]', 'comma or ]'), (b'[1', b'', 'end of the text'), (b'{}', b'}', 'after the value'),
        (b'[', b'01]', 'leading zero'), (b'[1.', b']', 'digit'), (b'[', b'NaN]', 'NaN'), (b'[', b'1e999]', 'out of range'),
        (b'"', rb'\x"', 'escape'), (b'"', rb'\ud800"', 'surrogate'), (b'1 ', b'// one', 'comments'), (b'', b'True', 'a value'),
    ]:
        lines = before.split(b'\n')
        with pytest.raises(ReplyError, match=cause) as error:
            call('JSON.SET', 'k', '$', before + after)
        assert f'offset {len(before)} (line {len(lines)} column {len(lines[-1]) + 1})' in str(error.value)


def with_dump(lab, documents):
    """`documents` maps a letter to the version of an encoding and an RDB string."""
    node = lab.node(start=False)
    keys = [b'\x07\x01%b\x81\x45\xe2\x52\x38\xdf\x91\x2c%c\x05%b\0' % (key, *value) for key, value in documents.items()]
    pathlib.Path(node.folder, 'dump.rdb').write_bytes(b'REDIS0011' + b''.join(keys) + b'\xff' + bytes(8))
    return node


def compressed(call, data):
    call('SET', 's', data)
    string = call('DUMP', 's')[1:-10]
    assert string[0] == 0xc3
    return string


def test_long_documents_are_loaded_in_pieces(lab, call):
    values = [draw_text(3) for _ in range(4000)] + ['{%s:%s}' % (draw_string(30000), draw_string(150000)), '0.' + '3' * 150000]
    text = ('[%s]' % ','.join(values)).encode()
    name, numbers = '語' * 99999, [number / 4 for number in range(50000)]
    string = struct.pack('>BI', 0x7a, 3 * len(name)) + name.encode()
    cbor = b'\xa1%b\x82%b\xd8\x55\x5a%b%b' % (string, string, struct.pack('>I', 200000), struct.pack('<50000f', *numbers))
    node = with_dump(lab, {b'p': (3, struct.pack('>BI', 0x80, len(text)) + text), b'z': (3, compressed(call, text)),
                           b'c': (4, compressed(call, cbor)), b'i': (3, b'\xc0\x07')}).start()
    node.call('JSON.SET', 'k', '$', text)
    assert [meaning(node.call('JSON.GET', key)) for key in 'pzk'] == [meaning(text)] * 3
    assert [json.loads(node.call('JSON.GET', key)) for key in 'ci'] == [{name: [name, numbers]}, 7]


def test_a_load_names_cause_and_place(lab, call):
    node = with_dump(lab, {b'k': (3, compressed(call, b'[' + b'1,' * 50000 + b']'))})
    with pytest.raises(StartFailed):
        node.start()
    assert 'at offset 100001: a trailing comma' in node.log_text()
