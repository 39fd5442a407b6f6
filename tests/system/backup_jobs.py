"""Runs the chart's CronJobs as processes, against a cluster of processes. Folders stand in for the pod's volumes."""
import datetime
import os
import pathlib
import tempfile

import harness

# Each backup of a test is made a night after the one before. An archive goes by the real time, as its servers do.
CLOCK = '#!/bin/sh\n[ "$1" != -d ] || exec /bin/date "$@"\ncat "%s"\n'
FIRST_NIGHT = datetime.datetime(2027, 1, 1, 3, 17)


def names(place):
    return sorted(path.name for path in place.iterdir())


class Installation:
    """`resources` are the rendered chart. Installations of one lab share its claims, which are folders named after them."""

    def __init__(self, lab, resources, namespace='shop', shards=1):
        self.lab, self.resources, self.namespace = lab, resources, namespace
        self.root = pathlib.Path(lab.folder)
        if shards == 1:
            self.node = lab.cluster_node()
            self.node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
            nodes = [self.node]
        else:
            nodes = lab.cluster(shards, 0).nodes
            self.node = nodes[0]
        harness.wait_for(lambda: all(info['cluster_state'] == 'ok' and info['cluster_id'] != '0'
                                     for info in map(harness.Node.cluster_info, nodes)), 'the cluster has an id')
        self.id = '%s.localhost.%s' % (namespace, self.node.cluster_info()['cluster_id'])

    def folder(self, name):
        (self.root / name).mkdir(exist_ok=True)
        return self.root / name

    def cli(self, *words):
        return harness.run(harness.DUNLIN_CLI, '-c', '-p', self.node.port, *words).stdout.strip()

    def next_night(self):
        clock = self.root / 'clock'
        now = datetime.datetime.strptime(clock.read_text(), '%Y%m%dT%H%M%SZ') if clock.exists() else FIRST_NIGHT
        clock.write_text((now + datetime.timedelta(days=1)).strftime('%Y%m%dT%H%M%SZ'))
        return clock.read_text()

    def back_up_as_030(self, place):
        """Returns the backup's name."""
        folder = place / self.next_night()
        folder.mkdir()
        self.cli('--cluster', 'backup', self.node.address, folder)
        return folder.name

    def resource(self, kind, suffix=''):
        return next(one for one in self.resources if one['kind'] == kind and one['metadata']['name'].endswith(suffix))

    def run(self, job, status=0, **changes):
        """Runs the Job `backup`, `copy`, `history` or `restore` with these changes of its environment. Returns its output."""
        self.next_night()
        spec = self.resource('CronJob', job)['spec']['jobTemplate']['spec']['template']['spec']
        done = harness.run(*self.mount(spec, changes), check=False)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    def mount(self, spec, changes):
        """Makes the volumes of a pod. Returns the command that runs its container."""
        container, = spec['containers']
        pod = pathlib.Path(tempfile.mkdtemp(dir=self.root))
        claims = {volume['name']: volume.get('persistentVolumeClaim', {}).get('claimName') for volume in spec['volumes']}
        mounts = {mount['mountPath']: self.folder(claims[mount['name']] or '%s/%s' % (pod.name, mount['name']))
                  for mount in container['volumeMounts']}

        def localize(text):
            for path, folder in mounts.items():
                text = text.replace(path, str(folder))
            return text.replace(':6379', ':%d' % self.node.port).replace('-h "$', '-p %d -h "$' % self.node.port)

        files = {mounts['/etc/dunlin'] / name: localize(text) for name, text in self.resource('ConfigMap')['data'].items()}
        files[mounts['/var/run/secrets/auth'] / 'password'] = 'word'
        files[pod / 'date'] = CLOCK % (self.root / 'clock')
        for path, text in files.items():
            path.write_text(text)
            path.chmod(0o755)
        (pod / 'dunlin-cli').symlink_to(os.path.abspath(harness.DUNLIN_CLI))
        (pod / 'dunlin-server').symlink_to(os.path.abspath(harness.DUNLIN_SERVER))
        environment = {entry['name']: str(mounts.get(entry['value'], entry['value']))
                       for entry in container['env'] if 'value' in entry}
        environment.update(SERVICE='localhost', POD_NAMESPACE=self.namespace, DUNLIN_NO_LOGIN='yes', RCLONE_CONFIG='/dev/null',
                           AWS_EC2_METADATA_DISABLED='true', HOME=pod, PATH='%s:%s' % (pod, os.environ['PATH']))
        words = ('%s=%s' % pair for pair in {**environment, **changes}.items())
        return ['env', '-i', *words, *map(localize, container['command'])]
