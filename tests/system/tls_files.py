#!/usr/bin/python3
"""usage: tests/system/tls_files.py FOLDER

Makes the certificates that tests of TLS use, good and bad ones, in FOLDER. The build does it for the unit tests; system
tests ask for `folder()`.

  ca, server, client   as scripts/certificates.py makes them; the client's has two URIs, too
  other-ca, stranger   an authority that nobody trusts, and a certificate of it
  expired, future      for localhost, valid until 2001 and from 2090 on
  elsewhere            for the host elsewhere.example only
  locked.key           the server's key under the passphrase `open sesame`
  rsa.key              a key that belongs to none of them
  chain.crt            server certificate of an authority below ca, with that authority's behind it; chain.key
  leaf, middle-ca      such a certificate alone, and that authority
  cas/                 ca.crt as a folder of authorities has it
  dh.pem               Diffie-Hellman parameters
"""
import datetime
import functools
import os
import pathlib
import shutil
import sys
import tempfile
import zlib

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'scripts'))
import certificates as maker  # noqa: E402

PASSPHRASE = 'open sesame'
CLIENT_URI = 'urn:dunlin:client'
SECOND_URI = 'urn:dunlin:second'


def year(number):
    return datetime.datetime(number, 1, 1, tzinfo=datetime.timezone.utc)


make = functools.partial(maker.make, start=year(2020))  # The wall clock of a simulation begins in the past.


def make_folder_of_authorities(folder):
    cas = os.path.join(folder, 'cas')
    os.makedirs(cas, exist_ok=True)
    with open(os.path.join(folder, 'ca.crt')) as source, open(os.path.join(cas, 'ca.crt'), 'w') as copy:
        copy.write(source.read())
    maker.run('openssl', 'rehash', cas)


def make_chain(folder):
    make(folder, 'middle-ca', 'ca', is_authority=True)
    make(folder, 'leaf', 'middle-ca', maker.LOCAL)
    make(folder, 'chain', 'middle-ca', maker.LOCAL)
    with open(os.path.join(folder, 'middle-ca.crt')) as middle, open(os.path.join(folder, 'chain.crt'), 'a') as chain:
        chain.write(middle.read())


def make_all(folder):
    os.makedirs(folder, exist_ok=True)
    make(folder, 'ca')
    make(folder, 'server', 'ca', maker.LOCAL)
    make(folder, 'client', 'ca', ['URI:' + CLIENT_URI, 'URI:' + SECOND_URI])
    make(folder, 'other-ca')
    make(folder, 'stranger', 'other-ca', maker.LOCAL)
    maker.make(folder, 'expired', 'ca', maker.LOCAL, start=year(2000), end=year(2001))
    maker.make(folder, 'future', 'ca', maker.LOCAL, start=year(2090), end=year(2091))
    make(folder, 'elsewhere', 'ca', ['elsewhere.example'])
    make_chain(folder)
    make_folder_of_authorities(folder)
    maker.run('openssl', 'ec', '-aes256', '-passout', 'pass:' + PASSPHRASE, '-in', os.path.join(folder, 'server.key'),
              '-out', os.path.join(folder, 'locked.key'))
    maker.run('openssl', 'genpkey', '-algorithm', 'RSA', '-pkeyopt', 'rsa_keygen_bits:2048', '-out', os.path.join(folder, 'rsa.key'))
    maker.run('openssl', 'genpkey', '-genparam', '-algorithm', 'DH', '-pkeyopt', 'group:ffdhe2048',
              '-out', os.path.join(folder, 'dh.pem'))


@functools.cache
def folder():
    """The files. They are kept between runs, so that a simulation finds the same ones when it is replayed."""
    if 'DUNLIN_TLS_FILES' in os.environ:
        return os.environ['DUNLIN_TLS_FILES']
    version = zlib.crc32(b''.join(pathlib.Path(source).read_bytes() for source in (__file__, maker.__file__)))
    kept = pathlib.Path(__file__).resolve().parents[2] / 'build-logs' / ('tls-files-%d-%08x' % (os.geteuid(), version))
    if not kept.exists():
        kept.parent.mkdir(exist_ok=True)
        made = tempfile.mkdtemp(dir=kept.parent)
        make_all(made)
        try:
            os.rename(made, kept)
        except OSError:  # Another process has been faster.
            shutil.rmtree(made)
    return str(kept)


def path(name):
    return os.path.join(folder(), name)


def server_options(name='server'):
    """Options of a server that shows the certificate NAME and wants one of its clients."""
    return {'tls-cert-file': path(name + '.crt'), 'tls-key-file': path(name + '.key'), 'tls-ca-cert-file': path('ca.crt')}


if __name__ == '__main__':
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    make_all(sys.argv[1])
