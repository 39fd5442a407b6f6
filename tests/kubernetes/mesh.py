#!/usr/bin/python3 -S
"""A chained CNI plugin that imitates Istio's sidecar for the servers' pods in a namespace whose name contains `mesh`.

Incoming connections are redirected to a proxy in the pod's network, which connects to the original address from 127.0.0.6.
"""
import json
import os
import re
import sys

RULES = ('add table ip mesh; add chain ip mesh incoming { type nat hook prerouting priority -100; }; '
         'add rule ip mesh incoming tcp dport { 6379, 6380, 6381, 16379 } redirect to :15006')


def main():
    command, pid_file = os.environ['CNI_COMMAND'], '/run/mesh-' + os.environ.get('CNI_CONTAINERID', '')
    config, pod = json.load(sys.stdin), os.environ.get('CNI_ARGS', '')
    if command == 'ADD' and re.search('NAMESPACE=[^;]*mesh', pod) and re.search(r'POD_NAME=dunlin-\d', pod):
        import subprocess  # Late, since the plugin runs for every pod.
        enter = 'nsenter', '--net=' + os.environ['CNI_NETNS']
        subprocess.run([*enter, 'nft', RULES], check=True, timeout=60)
        proxy = subprocess.Popen([*enter, sys.executable, os.path.realpath(__file__).replace('mesh.py', 'mesh_proxy.py')],
                                 stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        with open(pid_file, 'w') as file:
            file.write(str(proxy.pid))
    if command == 'ADD':
        print(json.dumps(config['prevResult']))
    if command == 'DEL' and os.path.exists(pid_file):
        with open(pid_file) as file:
            os.unlink(pid_file)
            os.kill(int(file.read()), 9)


if __name__ == '__main__':
    main()
