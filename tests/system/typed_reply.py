"""Replies with their types, as [tag, payload], and how two of them are compared.

The tag is RESP's byte for the type:
  ["+","OK"] ["-","ERR ..."] [":",5] ["$","bulk"] ["$",null] ["*",[...]] ["*",null]
  ["_",null] ["%",[[k,v],...]] ["~",[...]] [",","1.5"] ["#",true] ["(","123"]
  ["=","txt:..."] [">",[...]]
Every string, in commands as in replies, is a byte string with one character per byte (latin-1).
"""
import json
import re
import socket
import ssl


class Closed(Exception):
    """The peer closed the connection."""


class Timeout(Exception):
    """No complete reply within the time limit."""


class BadReply(Exception):
    """Bytes that are not RESP."""


def enc_arg(a):
    if isinstance(a, bytes):
        return a
    return a.encode('latin-1')


def encode(args):
    out = [b'*%d\r\n' % len(args)]
    for a in args:
        b = enc_arg(a)
        out.append(b'$%d\r\n%s\r\n' % (len(b), b))
    return b''.join(out)


class Conn:
    def __init__(self, host, port, timeout=30.0):
        self.host, self.port, self.timeout = host, port, timeout
        self.sock = socket.create_connection((host, port), timeout)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.buf = b''
        self.pos = 0

    def close(self):
        try:
            self.sock.close()
        except OSError:
            pass

    def leave(self):
        """Closes when the server has, so that its next client finds no subscriber or waiter left."""
        try:
            self.sock.shutdown(socket.SHUT_WR)
            self.sock.settimeout(self.timeout)
            for _ in range(1000):
                if not self.sock.recv(1 << 20):
                    break
        except OSError:
            pass
        self.close()

    def send_raw(self, data):
        try:
            self.sock.sendall(data)
        except (BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):
            raise Closed()
        except socket.timeout:
            raise Timeout()

    def send(self, args):
        self.send_raw(encode(args))

    def _fill(self, timeout):
        if self.pos:
            self.buf = self.buf[self.pos:]
            self.pos = 0
        self.sock.settimeout(timeout)
        try:
            d = self.sock.recv(262144)
        except socket.timeout:
            raise Timeout()
        except (ConnectionResetError, BrokenPipeError, ssl.SSLEOFError):
            raise Closed()
        if not d:
            raise Closed()
        self.buf += d

    def _line(self, timeout):
        while True:
            i = self.buf.find(b'\r\n', self.pos)
            if i >= 0:
                ln = self.buf[self.pos:i]
                self.pos = i + 2
                return ln
            self._fill(timeout)

    def _bytes(self, n, timeout):
        while len(self.buf) - self.pos < n + 2:
            self._fill(timeout)
        b = self.buf[self.pos:self.pos + n]
        self.pos += n + 2
        return b

    def read(self, timeout=None, depth=0):
        t = self.timeout if timeout is None else timeout
        if depth > 128:
            raise BadReply('nested too deep')
        ln = self._line(t)
        if not ln:
            raise BadReply('empty line')
        tag = chr(ln[0])
        rest = ln[1:].decode('latin-1')
        try:
            if tag in '+-':
                return [tag, rest]
            if tag == ':':
                return [tag, int(rest)]
            if tag in '$=':
                n = int(rest)
                if n < 0:
                    return [tag, None]
                return [tag, self._bytes(n, t).decode('latin-1')]
            if tag in '*~>':
                n = int(rest)
                if n < 0:
                    return [tag, None]
                return [tag, [self.read(t, depth + 1) for _ in range(n)]]
            if tag in '%|':
                n = int(rest)
                m = [tag, [[self.read(t, depth + 1), self.read(t, depth + 1)] for _ in range(n)]]
                if tag == '|':          # attributes precede the reply proper
                    return self.read(t)
                return m
            if tag == '_':
                return [tag, None]
            if tag == '#':
                return [tag, rest == 't']
            if tag in ',(':
                return [tag, rest]
        except ValueError:
            pass
        raise BadReply('not RESP: %r' % ln[:60])

    def quiet(self, seconds):
        """True when nothing arrives within that time."""
        if self.pos < len(self.buf):
            return False
        try:
            self._fill(seconds)
        except Timeout:
            return True
        return False

    def call(self, *args):
        self.send(args)
        return self.read()


# -- comparing --

def key_of(r):
    return json.dumps(r, sort_keys=True)


def sort_deep(r):
    """A form in which the order of the elements of every aggregate is forgotten."""
    if isinstance(r, list) and len(r) == 2 and isinstance(r[0], str) and isinstance(r[1], list):
        if r[0] == '%':
            return [r[0], sorted([[sort_deep(k), sort_deep(v)] for k, v in r[1]], key=key_of)]
        return [r[0], sorted([sort_deep(x) for x in r[1]], key=key_of)]
    return r


def sort_tokens(r):
    """As sort_deep, and the words inside every string are sorted too (ACL rule lists)."""
    if isinstance(r, list) and len(r) == 2 and isinstance(r[0], str):
        if isinstance(r[1], str):
            return [r[0], sorted(r[1].split())]
        if isinstance(r[1], list):
            if r[0] == '%':
                return [r[0], sorted([[sort_tokens(k), sort_tokens(v)] for k, v in r[1]], key=key_of)]
            return [r[0], sorted([sort_tokens(x) for x in r[1]], key=key_of)]
    return r


def norm_unordered(r):
    if r[0] in ('*', '~', '>', '%') and r[1] is not None:
        return [r[0], sorted(r[1], key=key_of)]
    return r


def norm_pairs(r):
    if r[0] in ('*', '~', '>') and r[1] is not None and len(r[1]) % 2 == 0:
        it = r[1]
        return [r[0], sorted([[it[i], it[i + 1]] for i in range(0, len(it), 2)], key=key_of)]
    return norm_unordered(r)


def number_of(r):
    try:
        if r[0] == ':':
            return r[1]
        if r[0] in ('$', ',', '(', '+') and r[1] is not None:
            return float(r[1])
    except (ValueError, TypeError):
        pass
    return None


def text_of(r):
    if r[0] == '=' and r[1] is not None:
        return r[1][4:]
    if r[0] in '+-$,(' and r[1] is not None:
        return r[1]
    if r[0] == ':':
        return str(r[1])
    return None


def mask(r, path):
    """The reply with the elements at a path replaced; '*' stands for every element, maps count flat."""
    if not path:
        return ['masked', None]
    if not isinstance(r, list) or len(r) != 2 or not isinstance(r[1], list):
        return r
    p, rest = path[0], path[1:]
    if r[0] == '%':
        flat = [x for kv in r[1] for x in kv]
    else:
        flat = list(r[1])
    for i in range(len(flat)):
        if p == '*' or p == i:
            flat[i] = mask(flat[i], rest)
    if r[0] == '%':
        return [r[0], [[flat[i], flat[i + 1]] for i in range(0, len(flat), 2)]]
    return [r[0], flat]


FLOAT = re.compile(r'-?\d+(\.\d+)?(e[+-]?\d+)?', re.I)


def loosen(r):
    """Number texts brought to one form, so that 0.40000000000000002 and 0.4 are the same."""
    if isinstance(r, list) and len(r) == 2 and isinstance(r[0], str):
        if r[0] in ('$', ',') and isinstance(r[1], str) and FLOAT.fullmatch(r[1]) and \
                ('.' in r[1] or 'e' in r[1].lower() or len(r[1]) > 15):
            return [r[0], repr(float(r[1]))]
        if isinstance(r[1], list):
            if r[0] == '%':
                return [r[0], [[loosen(k), loosen(v)] for k, v in r[1]]]
            return [r[0], [loosen(x) for x in r[1]]]
    return r


def matches(step, want, got, loose=False):
    """Whether a reply is as good as the recorded one, or the other server's, in the way that the step says."""
    if loose:
        want, got = loosen(want), loosen(got)
    for p in step.get('mask', ()):
        want, got = mask(want, p), mask(got, p)
    mode = step.get('match', 'exact')
    if mode == 'exact':
        return want == got
    if want[0] != got[0] and mode != 'oneof':
        return False
    if mode == 'unordered':
        return norm_unordered(want) == norm_unordered(got)
    if mode == 'pairs':
        return norm_pairs(want) == norm_pairs(got)
    if mode == 'deep':
        return sort_deep(want) == sort_deep(got)
    if mode == 'tokens':
        return sort_tokens(want) == sort_tokens(got)
    if mode == 'regex':
        t = text_of(got)
        return t is not None and re.search(step['re'], t, re.S) is not None
    if mode == 'range':
        n = number_of(got)
        return n is not None and step['range'][0] <= n <= step['range'][1]
    if mode == 'type':
        if 'len' in step:
            return got[1] is not None and len(got[1]) == step['len']
        return (want[1] is None) == (got[1] is None)
    if mode == 'oneof':
        return any(got == x for x in step['oneof'])
    if mode == 'fields':        # the named fields exist (map, or flat array of pairs)
        return all(f in field_names(got) for f in step['fields'])
    raise ValueError('unknown match mode ' + mode)


def field_names(r):
    if r[1] is None:
        return []
    if r[0] == '%':
        return [text_of(k) for k, _ in r[1]]
    if r[0] == '*':
        return [text_of(r[1][i]) for i in range(0, len(r[1]), 2)]
    return []


def run_scan(c, args):
    """Runs a cursor command to its end; the argument {cursor} is replaced. Gathers the elements,
    each once, sorted: ["*", [...]]; pairs (HSCAN, ZSCAN) become inner arrays."""
    i = args.index('{cursor}')
    name = args[0].upper()
    opts = [x.upper() for x in args]
    pairs = (name == 'ZSCAN' and 'NOSCORES' not in opts) or (name == 'HSCAN' and 'NOVALUES' not in opts)
    cur, seen, rounds = '0', {}, 0
    while True:
        r = c.call(*(args[:i] + [cur] + args[i + 1:]))
        if r[0] != '*' or len(r[1]) != 2:
            return r
        cur = r[1][0][1]
        el = r[1][1][1] or []
        if pairs:
            el = [['*', [el[k], el[k + 1]]] for k in range(0, len(el) - 1, 2)]
        for e in el:
            seen[key_of(e)] = e
        rounds += 1
        if cur == '0' or rounds > 100000:
            break
    return ['*', [seen[k] for k in sorted(seen)]]


def show(r, n=300):
    if r is None:
        return 'none'
    s = json.dumps(r)
    return s if len(s) <= n else s[:n] + '...(%d)' % len(s)


# What OBJECT ENCODING calls a small set: since 7.2 it is a listpack, where 7.0 has a hash table.
SMALL_SET = (['$', 'hashtable'], ['$', 'listpack'])
