"""Two installations as source and standby. Each follower reaches the other one only through its forwarding Service."""
from lab import wait_for
from test_changes import SMALL

FOLLOWER = 'deploy/dunlin-follower'
TAGS = 'abc'  # One in each shard.
# Takes a follower's pod and addresses. The lab enforces no NetworkPolicy.
DROP_PACKETS = '''
pid=$(pgrep -f '^/bin/sh /etc/follower/standby' | sed 's|.*|/proc/&/root/etc/hosts|' | xargs -r grep -lsF "$0" | cut -d/ -f3)
nsenter --target "${pid%%[!0-9]*}" --net nft "add table ip site; add chain ip site out { type filter hook output priority 0; };
    add rule ip site out ip daddr { $1 } drop"
'''


def forwarded(site, *words):
    return site.cli('-p', 6380, *words, check=False)


def write(site, step):
    assert [forwarded(site, 'RPUSH', tag, step).isdigit() for tag in TAGS] == [True] * 3, step


def wait_steps(site, *steps):
    """Lists show a write that is skipped or repeated."""
    wait_for(lambda: all(tuple(forwarded(site, 'LRANGE', tag, 0, -1).split()) == steps for tag in TAGS),
             '%s has %s' % (site.name, steps), 120)


def wait_read_only(site):
    wait_for(lambda: all('READONLY' in forwarded(site, 'DEL', '{%s}absent' % tag) for tag in TAGS), 'writes are refused', 120)


def hide_pods(source, standby):
    def running():
        return [pod['metadata']['name'] for pod in source.poll('api', 'pods?labelSelector=app=dunlin-follower')['items']
                if pod['status']['phase'] == 'Running']
    follower, = wait_for(running, 'the follower runs', 120)
    source.lab.run('sh', '-ec', DROP_PACKETS, follower, ', '.join(pod['status']['podIP'] for pod in standby.pods()))


def start_follower(source, standby):
    source.kubectl('create', 'secret', 'generic', 'standby', '--from-literal=password=' + standby.secret())
    source.upgrade('standby.address=dunlin-forwarding.%s.svc:6379' % standby.name, 'standby.auth.existingSecret=standby')
    hide_pods(source, standby)


def run_verb(source, verb):
    source.kubectl('exec', FOLLOWER, '--', '/etc/follower/standby', verb)


def test_a_standby_follows_and_takes_over(space, spaces):
    east, west = sites = space, spaces(space.name + '-west')
    for site in sites:
        site.install(*SMALL, 'shards=3', 'replicasPerShard=0', 'forwarding.enabled=true', password='word-of-' + site.name)
        site.wait_shape(3, 0)
    servers = [site.identities() for site in sites]

    write(east, 'copied')
    start_follower(east, west)
    wait_steps(west, 'copied')
    write(east, 'followed')
    wait_steps(west, 'copied', 'followed')
    wait_read_only(west)

    east.delete_pods('-l', 'app=dunlin-follower')
    hide_pods(east, west)
    write(east, 'resumed')
    wait_steps(west, 'copied', 'followed', 'resumed')

    run_verb(east, 'switchover')
    write(west, 'switched')
    wait_read_only(east)
    start_follower(west, east)
    steps = 'copied', 'followed', 'resumed', 'switched'
    wait_steps(east, *steps)

    run_verb(west, 'switchover')
    write(east, 'returned')
    wait_read_only(west)
    wait_steps(west, *steps, 'returned')

    run_verb(east, 'promote')
    write(east, 'unlinked')
    write(west, 'promoted')
    wait_for(lambda: 'ended with status 1' in east.kubectl('logs', FOLLOWER).partition('was promoted')[2],
             'the next follower refuses', 120)
    wait_steps(east, *steps, 'returned', 'unlinked')
    wait_steps(west, *steps, 'returned', 'promoted')
    assert [site.identities() for site in sites] == servers
