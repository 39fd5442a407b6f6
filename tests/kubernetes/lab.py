"""Drives the Kubernetes of node.sh: commands inside its namespaces, volumes, Helm releases and a writer."""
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

from images import FOLDER, ROOT

HERE = pathlib.Path(__file__).resolve().parent
CHART = ROOT / 'scripts' / 'kubernetes' / 'chart'
TOOLS = ('kube-apiserver', 'kube-controller-manager', 'kube-scheduler', 'kubelet', 'kubectl', 'etcd', 'helm', 'containerd', 'ctr',
         'runc', 'buildah', 'mmdebstrap', 'catatonit', 'openssl', 'ip', 'nsenter', 'prometheus', 'rclone', 'weed')
LIMIT_S = 600


def wait_for(claim, what, limit_s=LIMIT_S):
    end = time.monotonic() + limit_s
    while not (result := claim()):
        assert time.monotonic() < end, 'not within %d s: %s' % (limit_s, what)
        time.sleep(2)
    return result


class Lab:
    def __init__(self, archives):
        self.state = FOLDER / 'node'
        shutil.rmtree(self.state, ignore_errors=True)
        self.state.mkdir()
        self.volume_count = 0
        kept = {name: os.environ[name] for name in ('PATH', 'CNI_PATH') if name in os.environ}
        self.environment = {**kept, 'HOME': str(self.state), 'KUBECONFIG': str(self.state / 'kubeconfig')}
        with open(self.state / 'node.log', 'w') as log:
            self.process = subprocess.Popen([HERE / 'node.sh', self.state, *archives], env=self.environment,
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def wait_ready(self):
        wait_for(lambda: (self.state / 'up').exists() or self.process.poll() is not None, 'Kubernetes has started')
        assert self.process.poll() is None, (self.state / 'node.log').read_text()
        wait_for(lambda: ' Ready ' in self.run('kubectl', 'get', 'nodes', check=False), 'the node is ready')

    def close(self):
        self.process.kill()
        self.process.wait(30)
        groups = (self.state / 'cgroups').read_text().split()

        def remove_cgroups():
            left = [group for group in groups if os.path.exists(group)]
            for group in left:
                subprocess.run(['find', group, '-depth', '-type', 'd', '-delete'], capture_output=True, timeout=60)
            return not left
        wait_for(remove_cgroups, 'all processes of the node have ended', 120)

    def inside(self, *words):
        first = pathlib.Path('/proc/{0}/task/{0}/children'.format(self.process.pid)).read_text().split()[0]
        return ['nsenter', '--target', first, '--net', '--mount', '--pid', '--uts', '--ipc', '--cgroup', *map(str, words)]

    def run(self, *words, stdin='', check=True):
        done = subprocess.run(self.inside(*words), input=stdin, env=self.environment, capture_output=True, text=True,
                              timeout=2 * LIMIT_S)
        assert done.returncode == 0 or not check, '%s\n%s%s' % (words, done.stdout, done.stderr)
        return done.stdout if check else done.stdout + done.stderr

    @contextlib.contextmanager
    def server(self, program, *words):
        """Runs a program in the node's network, which has no route to the outside."""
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

    def add_volumes(self, count):
        """Empty folders for claims to bind to."""
        volumes = []
        for self.volume_count in range(self.volume_count + 1, self.volume_count + 1 + count):
            folder = self.state / 'volumes' / str(self.volume_count)
            folder.mkdir()
            folder.chmod(0o777)
            spec = {'capacity': {'storage': '10Gi'}, 'accessModes': ['ReadWriteOnce'], 'hostPath': {'path': str(folder)}}
            volumes.append({'apiVersion': 'v1', 'kind': 'PersistentVolume', 'metadata': {'name': 'v' + folder.name},
                            'spec': spec})
        self.run('kubectl', 'create', '-f', '-', stdin=json.dumps({'apiVersion': 'v1', 'kind': 'List', 'items': volumes}))


class Namespace:
    """Under Pod Security `restricted`. Its Helm release is called dunlin."""

    def __init__(self, lab, name):
        self.lab, self.name = lab, name
        self.writer = None
        lab.add_volumes(16)
        lab.run('kubectl', 'create', 'namespace', name)
        lab.run('kubectl', 'label', 'namespace', name, 'pod-security.kubernetes.io/enforce=restricted')
        wait_for(lambda: 'default' in self.kubectl('get', 'serviceaccounts'), 'pods can be made')

    def close(self):
        if self.writer:
            self.writer.communicate(timeout=LIMIT_S)
        print(self.kubectl('get', 'pods,jobs,pvc'), self.kubectl('get', 'events', '--field-selector', 'type=Warning')[-3000:],
              self.kubectl('logs', '-l', 'app', '--all-containers', '--prefix', '--tail', '20', check=False))
        for pod in self.pods():
            if any(status['restartCount'] for status in pod['status'].get('containerStatuses', [])):
                name = pod['metadata']['name']
                print(name, 'before its restart:', self.kubectl('logs', name, '--previous', '--tail', '20', check=False))
        self.lab.run('kubectl', 'delete', 'namespace', self.name, '--wait=false')

    def kubectl(self, *words, **options):
        return self.lab.run('kubectl', '-n', self.name, *words, **options)

    def helm(self, *words, limit_s=LIMIT_S, **options):
        return self.lab.run('helm', '-n', self.name, *words, '--timeout', '%ds' % limit_s, **options)

    def install(self, *settings, chart=CHART):
        self.helm('install', 'dunlin', chart, '--wait', *('--set=' + one for one in ('image.pullPolicy=Never', *settings)))

    def upgrade(self, *settings, **options):
        return self.helm('upgrade', 'dunlin', CHART, '--wait', '--reuse-values', *('--set=' + one for one in settings), **options)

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

    def pods(self):
        return self.get('pods', '-l', 'app=dunlin')['items']

    def secret(self, key='password'):
        return base64.b64decode(self.get('secret', 'dunlin')['data'][key]).decode()

    def cli(self, *words, pod=0, **options):
        return self.kubectl('exec', 'dunlin-%d' % pod, '--', '/etc/dunlin/cli', *words, **options).strip()

    def members(self):
        """The rows of CLUSTER NODES."""
        lines = self.cli('CLUSTER', 'NODES', check=False).splitlines()
        return [row for row in map(str.split, lines) if row and len(row[0]) == 40]

    def primaries(self):
        """The numbers of the pods with slots."""
        return sorted(int(row[1].split(',dunlin-')[1].split('.')[0]) for row in self.members() if len(row) > 8)

    def wait_shape(self, shards, replicas):
        def has_shape():
            rows, pods = self.members(), self.pods()
            ready = [pod for pod in pods if 'deletionTimestamp' not in pod['metadata'] and
                     any(one['type'] == 'Ready' and one['status'] == 'True' for one in pod['status'].get('conditions', []))]
            counts = [sum(other[3] == row[0] for other in rows) for row in rows if len(row) > 8]
            is_well = not any('fail' in row[2] or row[7] != 'connected' for row in rows)
            return is_well and counts == [replicas] * shards and len(rows) == len(ready) == len(pods) == shards * (replicas + 1)
        wait_for(has_shape, '%d shards with %d replicas' % (shards, replicas), 180)

    def run_job(self, name, succeeds=True):
        """Runs a CronJob now. Returns its output."""
        self.kubectl('delete', 'job', name, '--ignore-not-found', '--cascade=foreground')
        self.kubectl('create', 'job', name, '--from', 'cronjob/dunlin-' + name)
        return self.wait_job(name, succeeds)

    def wait_job(self, name, succeeds=True):
        conditions = wait_for(lambda: self.get('job', name)['status'].get('conditions'), 'the job has ended')
        output = self.kubectl('logs', 'job/' + name)
        assert (conditions[-1]['type'] in ('Complete', 'SuccessCriteriaMet')) == succeeds, output
        return output

    def start_writer(self, *ca_file):
        """It is in no pod, so it resolves only complete names, as a client in another namespace does."""
        service = 'dunlin.%s.svc.cluster.local' % self.name
        words = self.lab.inside(sys.executable, HERE / 'writer.py', service, self.secret(), *ca_file)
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
