"""redis-py with default settings for test_planned_load.py. It works until its input ends, and prints a report."""
import json
import select
import sys
import time

import redis

client = redis.Redis('127.0.0.1', int(sys.argv[1]), db=1)
report = {'client': 'redis-py ' + redis.__version__, 'errors': [], 'rounds': 0, 'longest_ms': 0, 'slow': []}


def expect(wanted, function, *arguments):
    began = time.monotonic()
    try:
        if (reply := function(*arguments)) != wanted:
            report['errors'].append('%s: %r instead of %r' % (function.__name__, reply, wanted))
    except redis.RedisError as error:
        report['errors'].append('%s: %r' % (function.__name__, error))
    took_ms = round((time.monotonic() - began) * 1000)
    report['longest_ms'] = max(report['longest_ms'], took_ms)
    if took_ms > 150:
        report['slow'].append([round(time.time(), 2), took_ms])


def check_and_set():
    with client.pipeline() as batch:
        batch.watch('py:watched')
        value = int(batch.get('py:watched') or 0)
        batch.multi()
        batch.set('py:watched', value + 1).execute()
    return value + 1


digest = client.script_load("return redis.call('INCR', KEYS[1])")
print('ready', flush=True)
while not select.select([sys.stdin], [], [], 0.002)[0]:
    report['rounds'] += 1
    expect(report['rounds'], check_and_set)
    expect(report['rounds'], client.evalsha, digest, 1, 'py:scripted')
    expect(True, lambda: client.wait(1, 5) >= 0)
print(json.dumps([report]))
