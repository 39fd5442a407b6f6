"""usage: lab.py COMMAND...

Drives the Kubernetes of control_plane.sh: commands inside its namespaces, machines, volumes, Helm releases and a writer.
As a program it keeps that Kubernetes up while COMMAND runs, so that several processes of pytest can share it.
"""
import base64
import contextlib
import json
import os
import pathlib
import select
import shutil
import signal
import subprocess
import sys
import time

import images
from images import FOLDER, ROOT

HERE = pathlib.Path(__file__).resolve().parent
CHART = ROOT / 'scripts' / 'kubernetes' / 'chart'
TOOLS = ('kube-apiserver', 'kube-controller-manager', 'kube-scheduler', 'kubelet', 'kubectl', 'etcd', 'helm', 'containerd', 'ctr',
         'runc', 'buildah', 'mmdebstrap', 'catatonit', 'openssl', 'ip', 'nsenter', 'prometheus', 'rclone', 'weed',
         'kube-proxy', 'nft', 'curl', 'pgrep')
OUTSIDE = 'nsenter', '--net=/run/netns/outside'
# Many installations share a machine.
MODEST = 'image.pullPolicy=Never,resources.requests.cpu=20m,resources.requests.memory=32Mi'
RARELY = 'spread.schedule=@yearly'
LIMIT_S = 600


def wait_for(claim, what, limit_s=LIMIT_S):
    end = time.monotonic() + limit_s
    while not (result := claim()):
        assert time.monotonic() < end, 'not within %d s: %s' % (limit_s, what)
        time.sleep(2)
    return result


def remove_cgroups(groups):
    left = [group for group in groups if os.path.exists(group)]
    for group in left:
        subprocess.run(['find', group, '-depth', '-type', 'd', '-delete'], capture_output=True, timeout=60)
    return not left


@contextlib.contextmanager
def running_lab():
    missing = [tool for tool in TOOLS if not shutil.which(tool)]
    assert not missing, 'not in PATH: ' + ' '.join(missing)
    assert os.geteuid() == 0 and os.path.isdir('/sys/fs/cgroup/memory'), 'the machines need root and cgroup v1'
    assert 'DUNLIN_PREVIOUS' in os.environ, 'set DUNLIN_PREVIOUS to a folder with the programs of the previous release'
    archives = [images.pause(), images.previous(os.environ['DUNLIN_PREVIOUS']),
                images.dunlin('new', os.environ.get('DUNLIN_IMAGE_PROGRAMS'))]
    shutil.rmtree(Lab.state, ignore_errors=True)
    (FOLDER / 'writes.txt').unlink(missing_ok=True)
    Lab.state.mkdir()
    with open(Lab.state / 'lab.log', 'w') as log:
        process = subprocess.Popen([HERE / 'control_plane.sh', Lab.state, *archives], env=Lab.environment,
                                   stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        lab = Lab(process.pid)
        wait_for(lambda: (lab.state / 'up').exists() or process.poll() is not None, 'Kubernetes has started')
        assert process.poll() is None, (lab.state / 'lab.log').read_text()
        wait_for(lambda: lab.run('kubectl', 'get', 'nodes', check=False).count(' Ready ') == 4, 'the machines are ready')
        lab.create({'apiVersion': 'storage.k8s.io/v1', 'kind': 'StorageClass', 'provisioner': 'kubernetes.io/no-provisioner',
                    'metadata': {'name': name, 'annotations': {'storageclass.kubernetes.io/is-default-class': is_default}},
                    'volumeBindingMode': 'WaitForFirstConsumer', 'allowVolumeExpansion': True}
                   for name, is_default in (('network', 'true'), ('local', 'false')))
        yield lab
    finally:
        process.kill()
        process.wait(30)
        wait_for(lambda: remove_cgroups((Lab.state / 'cgroups').read_text().split()), 'all its processes have ended', 120)


class Lab:
    state = FOLDER / 'lab'
    environment = {**{name: os.environ[name] for name in ('PATH', 'CNI_PATH') if name in os.environ}, 'HOME': str(state),
                   'KUBECONFIG': str(state / 'kubeconfig'), 'AWS_EC2_METADATA_DISABLED': 'true', 'GOGC': '200', 'GOMAXPROCS': '1'}

    def __init__(self, pid):
        self.pid = pid

    def switch(self, machine, position):
        self.run(HERE / 'machine.sh', position, self.state, machine[-1])

    def inside(self, *words):
        first = pathlib.Path('/proc/{0}/task/{0}/children'.format(self.pid)).read_text().split()[0]
        return ['nsenter', '--target', first, '--net', '--mount', '--pid', '--uts', '--ipc', '--cgroup', *map(str, words)]

    def run(self, *words, stdin='', check=True):
        done = subprocess.run(self.inside(*words), input=stdin, env=self.environment, capture_output=True, text=True,
                              timeout=2 * LIMIT_S)
        assert done.returncode == 0 or not check, '%s\n%s%s' % (words, done.stdout, done.stderr)
        return done.stdout if check else done.stdout + done.stderr

    @contextlib.contextmanager
    def server(self, program, *words):
        """Runs a program in the lab's network, which has no route to the outside."""
        with open(self.state / (program + '.log'), 'w') as log:
            process = subprocess.Popen(self.inside(program, *words), env=self.environment, stdin=subprocess.DEVNULL,
                                       stdout=log, stderr=log, start_new_session=True)
        try:
            yield
        finally:
            # nsenter passes no signal on, and must live to collect its child.
            for child in pathlib.Path('/proc/{0}/task/{0}/children'.format(process.pid)).read_text().split():
                os.kill(int(child), signal.SIGKILL)
            process.wait(60)

    def create(self, items):
        self.run('kubectl', 'create', '--validate=false', '-f', '-',
                 stdin=json.dumps({'apiVersion': 'v1', 'kind': 'List', 'items': list(items)}))

    def add_volumes(self, count, machines=(None,)):
        """Empty folders of root for claims to bind to: so many on each of these machines, or so many that any can mount."""
        volumes = []
        for machine in count * machines:
            folder = self.state / 'volumes' / ('v' + os.urandom(6).hex())
            folder.mkdir()
            term = {'key': 'kubernetes.io/hostname',
                    **({'operator': 'In', 'values': [machine]} if machine else {'operator': 'Exists'})}
            spec = {'capacity': {'storage': '10Gi'}, 'accessModes': ['ReadWriteOnce'], 'local': {'path': str(folder)},
                    'storageClassName': 'local' if machine else 'network',
                    'nodeAffinity': {'required': {'nodeSelectorTerms': [{'matchExpressions': [term]}]}}}
            volumes.append({'apiVersion': 'v1', 'kind': 'PersistentVolume', 'metadata': {'name': folder.name}, 'spec': spec})
        self.create(volumes)


class Namespace:
    """Under Pod Security `restricted`. Its Helm release is called dunlin."""

    def __init__(self, lab, name, machines='single'):
        self.lab, self.name = lab, name
        self.writer = None
        lab.add_volumes(16)
        lab.create([{'apiVersion': 'v1', 'kind': 'Namespace', 'metadata': {
            'name': name, 'labels': {'pod-security.kubernetes.io/enforce': 'restricted'},
            'annotations': {'scheduler.alpha.kubernetes.io/node-selector': 'machines=' + machines}}}])
        wait_for(lambda: 'default' in self.kubectl('get', 'serviceaccounts'), 'pods can be made')

    def close(self):
        if self.writer:
            self.writer.communicate(timeout=LIMIT_S)
        self.lab.run('kubectl', 'delete', 'namespace', self.name, '--wait=false')

    def describe(self):
        print(self.kubectl('get', 'pods,jobs,pvc,pdb', '-L', 'dunlin/shard'),
              self.kubectl('get', 'events', '--field-selector', 'type=Warning')[-3000:],
              self.kubectl('logs', '-l', 'app', '--all-containers', '--prefix', '--tail', '20', check=False))
        for pod in self.pods():
            if any(status['restartCount'] for status in pod['status'].get('containerStatuses', [])):
                name = pod['metadata']['name']
                print(name, 'before its restart:', self.kubectl('logs', name, '--previous', '--tail', '20', check=False))

    def kubectl(self, *words, **options):
        return self.lab.run('kubectl', '-n', self.name, *words, **options)

    def helm(self, *words, limit_s=LIMIT_S, **options):
        return self.lab.run('helm', '-n', self.name, *words, '--timeout', '%ds' % limit_s, **options)

    def install(self, *settings, chart=CHART, flags=('--wait',), password=None):
        if password:
            self.kubectl('create', 'secret', 'generic', 'dunlin', '--from-literal=password=' + password)
        self.helm('install', 'dunlin', chart, *flags, *('--set=' + one for one in (MODEST, RARELY, *settings)))

    def upgrade(self, *settings, flags=(), **options):
        return self.helm('upgrade', 'dunlin', CHART, '--wait', '--reuse-values', '--disable-openapi-validation', *flags,
                         *('--set=' + one for one in settings), **options)

    def refusal(self, *settings):
        """The output of an upgrade that must fail before it touches a pod or their configuration."""
        def state():
            return self.identities(), self.get('statefulset', 'dunlin')['spec'], self.get('configmap', 'dunlin')['data']
        before = state()
        output = self.upgrade(*settings, check=False)
        assert 'UPGRADE FAILED' in output and state() == before, output
        return output

    def identities(self):
        return {pod['metadata']['name']: pod['metadata']['uid'] for pod in self.pods()}

    def delete_pods(self, *words):
        """Waits by the pods' uids, since kubectl's own wait can hang when a new pod takes the name of a deleted one."""
        def uids():
            return {'pod/' + pod['metadata']['name']: pod['metadata']['uid'] for pod in self.poll('api', 'pods')['items']}
        before = uids()
        names = self.kubectl('delete', 'pods', *words, '--wait=false', '-o', 'name').split()
        deleted = {before.get(name) for name in names} - {None}
        assert deleted, words
        wait_for(lambda: deleted.isdisjoint(uids().values()), 'the deleted pods are gone')

    def may_evict(self, pod):
        eviction = {'apiVersion': 'policy/v1', 'kind': 'Eviction', 'metadata': {'name': 'dunlin-%d' % pod}}
        url = '/api/v1/namespaces/%s/pods/dunlin-%d/eviction?dryRun=All' % (self.name, pod)
        output = self.kubectl('create', '--raw', url, '-f', '-', stdin=json.dumps(eviction), check=False)
        assert 'Success' in output or 'disruption budget' in output, output
        return 'Success' in output

    def patch_secret(self, keys):
        self.kubectl('patch', 'secret', 'dunlin', '-p', json.dumps({'stringData': keys}))

    def wait_rollout(self):
        self.kubectl('rollout', 'status', 'statefulset', 'dunlin', '--timeout=%ds' % LIMIT_S)

    def logins(self, user, password):
        """The first words of the pods' replies."""
        return {self.kubectl('exec', name, '--', 'env', 'DUNLIN_NO_LOGIN=yes', '/etc/dunlin/cli', 'AUTH', user, password,
                             check=False).split()[0] for name in self.identities()}

    def get(self, *words):
        return json.loads(self.kubectl('get', *words, '-o', 'json'))

    def poll(self, group, path):
        """As get(), without the start of kubectl."""
        token = (self.lab.state / 'tokens.csv').read_text().split(',')[0]
        return json.loads(self.lab.run('curl', '-fsS', '--cacert', self.lab.state / 'cert.pem', '--oauth2-bearer', token,
                                       'https://10.96.0.1/%s/v1/namespaces/%s/%s' % (group, self.name, path)))

    def pods(self):
        return self.poll('api', 'pods?pretty=false&labelSelector=app=dunlin')['items']

    def has_active_job(self):
        return any(job['status'].get('active') for job in self.poll('apis/batch', 'jobs')['items'])

    def secret(self, key='password'):
        return base64.b64decode(self.get('secret', 'dunlin')['data'][key]).decode()

    def cli(self, *words, pod=0, **options):
        return self.lab.run(HERE / 'pod_cli.sh', self.name, 'dunlin-%d' % pod, *words, **options).strip()

    def members(self):
        """The rows of CLUSTER NODES."""
        lines = self.cli('CLUSTER', 'NODES', check=False).splitlines()
        return [row for row in map(str.split, lines) if row and len(row[0]) == 40]

    def primaries(self):
        """The numbers of the pods with slots."""
        return sorted(int(row[1].split(',dunlin-')[1].split('.')[0]) for row in self.members() if len(row) > 8)

    def wait_shape(self, shards, replicas):
        def has_shape():
            pods = self.pods()
            ready = [pod for pod in pods if 'deletionTimestamp' not in pod['metadata'] and
                     any(one['type'] == 'Ready' and one['status'] == 'True' for one in pod['status'].get('conditions', []))]
            rows = self.members() if ready == pods else []
            counts = [sum(other[3] == row[0] for other in rows) for row in rows if len(row) > 8]
            is_well = not any('fail' in row[2] or row[7] != 'connected' for row in rows)
            return is_well and counts == [replicas] * shards and len(rows) == len(ready) == len(pods) == shards * (replicas + 1)
        wait_for(has_shape, '%d shards with %d replicas' % (shards, replicas), 300)

    def run_job(self, name, succeeds=True):
        """Runs a CronJob now. Returns its output."""
        self.kubectl('delete', 'job', name, '--ignore-not-found', '--cascade=foreground')
        self.kubectl('create', 'job', name, '--from', 'cronjob/dunlin-' + name)
        return self.wait_job(name, succeeds)

    def wait_job(self, name, succeeds=True):
        conditions = wait_for(lambda: self.poll('apis/batch', 'jobs/' + name)['status'].get('conditions'), 'the job has ended')
        output = self.kubectl('logs', 'job/' + name)
        assert (conditions[-1]['type'] in ('Complete', 'SuccessCriteriaMet')) == succeeds, output
        return output

    def start_writer(self, *ca_file, outside=None):
        """It is in no pod, so it resolves only complete names. With an address in `outside` it has no route to the pods."""
        seed = outside or 'dunlin.%s.svc.cluster.local:6379' % self.name
        words = self.lab.inside(*(OUTSIDE if outside else ()), sys.executable, HERE / 'writer.py', seed, self.secret(), *ca_file)
        self.writer = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def check_writes(self, step, line=''):
        self.writer.stdin.write(line + '\n')
        self.writer.stdin.flush()
        assert select.select([self.writer.stdout], [], [], LIMIT_S)[0], 'the writer does not answer'
        report = json.loads(self.writer.stdout.readline())
        with open(FOLDER / 'writes.txt', 'a') as table:
            print(time.strftime('%T'), step, report, file=table)
        return report

    def expect_no_loss(self, step, line=''):
        report = self.check_writes(step, line)
        assert report['written'] > 0 and report['lost'] == 0, (step, report)
        return report


if __name__ == '__main__':
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with running_lab() as shared:
        sys.exit(subprocess.call(sys.argv[1:], env={**os.environ, 'DUNLIN_LAB': str(shared.pid)}))
