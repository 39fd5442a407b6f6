"""Sidekiq, Celery and BullMQ in an unsharded database, on the forwarding port. `scripts/check-deep forwarding` installs them.

A producer enqueues a job for each line of its input. Each job is noted as a file in tried/, acknowledged/ and done/.
"""
import concurrent.futures
import os
import signal
import subprocess
import sys

import pytest

import tls_mode
from forwarding import forwarding_cluster, forwarding_node, join, move_slots, wait_blocked
from harness import DYING_WITH_PARENT, SYSTEM, wait_for

PROGRAMS = os.path.join(SYSTEM, 'programs', 'queues')
QUEUES = {  # The producer and the worker.
    'sidekiq': (['ruby', PROGRAMS + '/sidekiq_jobs.rb'],
                ['sidekiq', '-r', PROGRAMS + '/sidekiq_jobs.rb', '-c', '1', '-q', 'even', '-q', 'odd']),
    'celery': ([sys.executable, '-m', 'celery_jobs'], [sys.executable, '-m', 'celery', '-A', 'celery_jobs', 'worker', '-c', '1']),
    'bullmq': (['node', PROGRAMS + '/bullmq_jobs.js'], ['node', PROGRAMS + '/bullmq_jobs.js', 'work']),
}
OPTIONS = {'cluster-databases': 2, 'cluster-unsharded-databases': 1, 'confirm-writes': 'yes',
           'cluster-forwarding-timeout': 60000, **tls_mode.PLAIN}
SLOT = 13225


class Application:
    def __init__(self, folder, commands, urls):
        self.folder, self.count = folder, 0
        for name in 'tried', 'acknowledged', 'done':
            (folder / name).mkdir()
        self.producer, self.worker = map(self.start, commands, urls)

    def start(self, words, url):
        env = {**os.environ, 'REDIS_URL': url, 'PYTHONPATH': PROGRAMS}
        return subprocess.Popen([*DYING_WITH_PARENT, *words], cwd=self.folder, env=env, stdin=subprocess.PIPE, bufsize=0,
                                start_new_session=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in self.producer, self.worker:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
            process.communicate(timeout=60)

    def jobs(self, state):
        if (self.producer.poll(), self.worker.poll()) != (None, None):
            pytest.fail('the producer or the worker has exited')
        return set(os.listdir(self.folder / state))

    def enqueue(self, count):
        self.producer.stdin.write(b''.join(b'%d\n' % (self.count + i) for i in range(count)))
        self.count += count
        wait_for(lambda: len(self.jobs('tried')) == self.count, 'the producer has tried all jobs', 120)

    def catch_up(self):
        self.enqueue(20)
        assert str(self.count - 1) in self.jobs('acknowledged')
        self.drain()

    def drain(self):
        wait_for(lambda: self.jobs('acknowledged') <= self.jobs('done'), 'all acknowledged jobs are done', 120)


def unsharded_url(node):
    return 'redis://127.0.0.1:%d/1' % node.forwarding_port


def owner_with_replica(cluster):
    cluster.wait_ok()
    owner = cluster.owner_of(SLOT)
    wait_for(lambda: owner.cluster_info()['cluster_shard_in_sync'] == '2', 'the replica is in sync', 60)
    return owner


@pytest.mark.deep
@pytest.mark.parametrize('name', QUEUES)
def test_no_job_is_lost_and_no_worker_exits_in_a_reshard_and_two_crashes(lab, tmp_path, name):
    cluster = forwarding_cluster(lab, 3, 1, OPTIONS, workers=2)
    entry, target, source = (cluster.owner_of(slot) for slot in (0, 8000, SLOT))
    urls = [unsharded_url(node) for node in (entry, source)]
    with Application(tmp_path, QUEUES[name], urls) as application, concurrent.futures.ThreadPoolExecutor() as pool:
        application.catch_up()
        move = pool.submit(move_slots, cluster, source, target, SLOT, SLOT)
        wait_for(lambda: application.enqueue(100) or move.done(), 'the database has moved', 120, every=0)
        move.result()
        application.catch_up()
        assert len(application.jobs('done')) == application.count

        # Sidekiq and Celery lose a job on any server that dies between a BRPOP and its reply. So the worker takes no job at
        # the moment of a crash: at the first it waits for one, and at the second it stands still before a full queue.
        victim = owner_with_replica(cluster)
        wait_blocked(victim, 1)
        victim.kill()
        application.catch_up()
        victim.start()

        victim = owner_with_replica(cluster)
        application.worker.send_signal(signal.SIGSTOP)
        application.enqueue(100)
        more = pool.submit(application.enqueue, 200)
        victim.kill()
        more.result()
        application.worker.send_signal(signal.SIGCONT)
        application.catch_up()


@pytest.mark.deep
@pytest.mark.parametrize('is_unsharded', [False, True], ids=['hash tag', 'unsharded'])
def test_bullmq_has_no_serial_run(lab, tmp_path, is_unsharded):
    node = forwarding_node(lab, {**OPTIONS, 'script-single-slot': 'no' if is_unsharded else 'yes'}, workers=8)
    join([node], [(0, 16383)])
    url = unsharded_url(node) if is_unsharded else 'redis://127.0.0.1:%d/0?queue={jobs}' % node.port
    with Application(tmp_path, QUEUES['bullmq'], [url, url]) as application:
        application.catch_up()
    stats = node.info('stats')
    assert int(stats['script_runs_parallel']) >= 2 * application.count
    assert [int(stats['script_runs_' + kind]) for kind in ('serial', 'exclusive', 'cross_slot')] == [0, 0, 0]
