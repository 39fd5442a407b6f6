"""usage: store.py ACCESS-KEY ADDRESS PORT

A small S3 server. As with KMS encryption, its ETags are no MD5. It also hands out a role's keys.
"""
import email.utils
import hashlib
import http.server
import sys
import threading
import time
import urllib.parse

TOKEN = 'token-of-the-pod'
ROLE_KEY = 'key-of-the-role'
ROLE = f'''<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>{ROLE_KEY}</AccessKeyId>
<SecretAccessKey>word</SecretAccessKey><SessionToken>session</SessionToken><Expiration>2099-01-01T00:00:00Z</Expiration></Credentials>
</AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>'''


class Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def reply(self, status, body=b'', uploaded=None):
        self.send_response(status)
        self.send_header('Content-Length', len(body))
        self.send_header('ETag', '"%s"' % hashlib.sha256(self.path.encode()).hexdigest()[:32])
        self.send_header('Last-Modified', email.utils.formatdate(uploaded, usegmt=True))
        self.end_headers()
        self.wfile.write(b'' if self.command == 'HEAD' else body)

    def list(self, prefix='', delimiter='', **_):
        entries = set()
        for key, body in self.server.objects.items():
            if key.startswith(prefix):
                first, slash, _ = key.removeprefix(prefix).partition('/')
                entries.add(f'<CommonPrefixes><Prefix>{prefix}{first}/</Prefix></CommonPrefixes>' if delimiter and slash else
                            f'<Contents><Key>{key}</Key><Size>{len(body)}</Size></Contents>')
        listing = '<ListBucketResult><IsTruncated>false</IsTruncated>%s</ListBucketResult>' % ''.join(sorted(entries))
        self.reply(200, listing.encode())

    def answer(self):
        url, objects = urllib.parse.urlsplit(self.path), self.server.objects
        key = url.path.removeprefix('/backups').lstrip('/')
        body = self.rfile.read(int(self.headers.get('Content-Length', 0)))
        if self.command == 'POST' and TOKEN.encode() in body:
            self.reply(200, ROLE.encode())
        elif 'Credential=%s/' % self.server.access_key not in self.headers.get('Authorization', ''):
            self.reply(403)
        elif self.command == 'PUT' and key in self.server.refused:
            self.reply(403)
        elif self.command == 'PUT':
            objects[key], self.server.upload_times[key] = body, time.time()
            self.reply(200)
        elif not key:
            self.list(**dict(urllib.parse.parse_qsl(url.query)))
        elif key not in objects:
            self.reply(404)
        elif self.command == 'DELETE':
            del objects[key]
            self.reply(204)
        else:
            self.reply(200, objects[key], self.server.upload_times.get(key))

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = answer


class Store(http.server.HTTPServer):
    """Has one bucket, `backups`, which only `access_key` may use."""

    def __init__(self, access_key, address, port):
        super().__init__((address, int(port)), Handler)
        self.access_key, self.objects, self.refused = access_key, {}, set()
        self.upload_times = {}
        self.endpoint = 'http://%s:%d' % (address, self.server_port)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def folders(self):
        return sorted({key.rsplit('/', 1)[0] for key in self.objects})

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


if __name__ == '__main__':
    with Store(*sys.argv[1:]):
        time.sleep(3600)
