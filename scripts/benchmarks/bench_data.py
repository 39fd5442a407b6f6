"""Data for scripts/bench that resembles an application's: words, JSON and random ids, in sizes that spread."""
import pathlib
import random
import re

LICENCES = pathlib.Path('/usr/share/common-licenses')  # English text that every Debian has.
COUNTRIES = 'US DE FR GB IN BR JP CA AU NL ES IT'.split()
AGENTS = ('Mozilla/5.0 (Windows NT 10.0; Win64; x64) Chrome/%d.0', 'Mozilla/5.0 (iPhone; CPU iPhone OS) Safari/%d.1', 'app/4.%d')


class Data:
    """The same seed gives the same data."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        text = ' '.join(path.read_text(errors='replace') for path in sorted(LICENCES.iterdir()) if not path.is_symlink())
        self.dictionary = [word.encode() for word in re.findall('[a-z]+', text.lower())]

    def id(self) -> bytes:
        return b'%016x' % self.random.getrandbits(64)

    def number(self, below: int) -> int:
        return int(self.random.random() * below)

    def time_ms(self) -> int:
        return 1_790_000_000_000 + self.number(10 ** 10)

    def spread(self, median: int) -> int:
        """Log-normal, as most sizes are."""
        return min(1 + int(median * self.random.lognormvariate(0, 0.7)), 10 * median)

    def words(self, count: int) -> bytes:
        return b' '.join(self.random.choices(self.dictionary, k=count))

    def address(self) -> bytes:
        return b'%d.%d.%d.%d' % tuple(self.random.randbytes(4))

    def session(self) -> bytes:
        cart = b','.join(b'{"sku":%d,"qty":%d}' % (self.number(10 ** 6), 1 + self.number(3)) for _ in range(self.number(5)))
        return b'{"user":%d,"name":"%s","csrf":"%s","ip":"%s","agent":"%s","country":"%s","seen":%d,"cart":[%s]}' % (
            self.number(10 ** 7), self.words(2), self.id() + self.id(), self.address(),
            (self.random.choice(AGENTS) % (100 + self.number(40))).encode(), self.random.choice(COUNTRIES).encode(),
            self.time_ms(), cart)

    def page(self) -> bytes:
        paragraphs = b''.join(b'<p>%s.</p>\n' % self.words(self.spread(50)) for _ in range(self.spread(6)))
        return b'<article id="%s"><h1>%s</h1>\n%s</article>' % (self.id(), self.words(5), paragraphs)

    def job(self) -> bytes:
        return b'{"id":"%s","queue":"%s","at":%d,"retry":%d,"args":[%d,"%s"]}' % (
            self.id(), self.random.choice((b'mail', b'default', b'export')), self.time_ms(), self.number(3), self.number(10 ** 7),
            self.words(self.spread(8)))

    def job_fields(self) -> list[bytes | int]:
        fields: list[bytes | int] = [b'name', self.words(1), b'data', self.job(), b'timestamp', self.time_ms(), b'delay', 0,
                                     b'opts', b'{"attempts":%d}' % self.number(5), b'priority', self.number(3)]
        return fields + [b'finishedOn', self.time_ms(), b'returnvalue', self.words(3)] * self.number(2)

    def user_fields(self) -> list[bytes | int]:
        return [b'name', self.words(2), b'email', self.words(1) + b'%d@example.org' % self.number(1000), b'ip', self.address(),
                b'created', self.time_ms(), b'visits', self.number(500), b'country', self.random.choice(COUNTRIES).encode()]

    def event_fields(self) -> list[bytes | int]:
        return [b'type', self.random.choice((b'view', b'click', b'buy')), b'user', self.number(10 ** 7), b'trace', self.id(),
                b'note', self.words(self.spread(4))]

    def scored(self, count: int) -> list[bytes | int]:
        pairs: list[list[bytes | int]] = [[self.number(10 ** 6), b'user:%d' % self.number(10 ** 8)] for _ in range(count)]
        return [word for pair in pairs for word in pair]
