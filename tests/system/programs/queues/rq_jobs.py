"""RQ for test_shared_cluster.py: a worker with the argument "work", else a producer."""
import os
import pathlib
import sys

from redis import Redis, RedisError
from rq import Queue, Worker


def note(name):
    pathlib.Path('done', name).touch()


def produce(queue):
    for name in map(str.strip, sys.stdin):
        try:
            queue.enqueue('rq_jobs.note', name)
            pathlib.Path('acknowledged', name).touch()
        except RedisError as error:
            print(error)
        pathlib.Path('tried', name).touch()


if __name__ == '__main__':
    connection = Redis.from_url(os.environ['REDIS_URL'])
    if sys.argv[1:] == ['work']:
        Worker(['default'], connection=connection).work()
    else:
        produce(Queue(connection=connection))
