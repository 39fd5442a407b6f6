"""Celery for test_job_queues.py: the task of a worker, and as a program a producer."""
import os
import pathlib
import sys

from celery import Celery
from kombu.exceptions import OperationalError

app = Celery('celery_jobs', broker=os.environ['REDIS_URL'])


@app.task(name='note')
def note(name):
    pathlib.Path('done', name).touch()


if __name__ == '__main__':
    for name in map(str.strip, sys.stdin):
        try:
            note.delay(name)
            pathlib.Path('acknowledged', name).touch()
        except OperationalError as error:
            print(error)
        pathlib.Path('tried', name).touch()
