"""usage: name_server.py TOKEN CA-FILE

In place of CoreDNS and external-dns: the A records of services, pods and node ports. It forwards nothing.
Like CoreDNS, it shuffles the addresses of each answer.
"""
import contextlib
import json
import random
import socket
import ssl
import struct
import sys
import time
import urllib.request

SLICES = 'https://10.96.0.1/apis/discovery.k8s.io/v1/endpointslices'
SERVICES = 'https://10.96.0.1/api/v1/services'
NODE_PORTS = '192.168.77.1'
LIFETIME_S = 10800
SHUFFLER = random.Random(1)


def read_records(opener, token):
    def read(url):
        request = urllib.request.Request(url + '?resourceVersion=0', headers={'Authorization': 'Bearer ' + token})
        return json.load(opener.open(request, timeout=3))['items']
    records = {}
    for item in read(SLICES):
        service = '%s.%s.svc.cluster.local' % (item['metadata']['labels']['kubernetes.io/service-name'],
                                               item['metadata']['namespace'])
        for endpoint in item.get('endpoints') or []:
            if endpoint['conditions'].get('ready'):
                for name in service, endpoint.get('hostname', '') + '.' + service:
                    records.setdefault(name, []).extend(endpoint['addresses'])
    for item in read(SERVICES):
        if item['spec']['clusterIP'] != 'None':
            records['%(name)s.%(namespace)s.svc.cluster.local' % item['metadata']] = [item['spec']['clusterIP']]
        if name := item['metadata'].get('annotations', {}).get('external-dns.alpha.kubernetes.io/hostname'):
            records[name] = [NODE_PORTS]
    return records


def answer(question, records):
    at, labels = 12, []
    while question[at]:
        labels.append(question[at + 1:at + 1 + question[at]].decode())
        at += 1 + question[at]
    found = records.get('.'.join(labels).lower())
    addresses = found if found and question[at + 1:at + 3] == b'\0\1' else []
    addresses = SHUFFLER.sample(addresses, len(addresses))
    head = question[:2] + struct.pack('>5H', 0x8580 if found else 0x8583, 1, len(addresses), 0, 0) + question[12:at + 5]
    return head + b''.join(b'\xc0\x0c' + struct.pack('>HHIH', 1, 1, 5, 4) + socket.inet_aton(one) for one in addresses)


def main(token, ca_file):
    context = ssl.create_default_context(cafile=ca_file)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind(('10.244.0.1', 53))
    server.settimeout(5)
    records, read_at, end = {}, 0, time.monotonic() + LIFETIME_S
    while time.monotonic() < end:
        with contextlib.suppress(OSError):
            question, asker = server.recvfrom(512)
            if time.monotonic() - read_at > 2:
                records, read_at = read_records(opener, token), time.monotonic()
            server.sendto(answer(question, records), asker)


if __name__ == '__main__':
    main(*sys.argv[1:])
