"""What charts, operators and scripts do with redis-cli --cluster, as shell scripts: the calls they make, in their
order of words, and the parsing that they do with what comes back. The tool is Dunlin's under the name redis-cli."""
import os
import subprocess

import pytest

from harness import DUNLIN_CLI, Cluster, wait_for

PASSWORD = 'pass word'


@pytest.fixture
def shell(lab):
    """Runs a script; a failing line ends it, and so does a name that was not set."""
    programs = os.path.join(lab.folder, 'bin')
    os.makedirs(programs)
    os.symlink(os.path.abspath(DUNLIN_CLI), os.path.join(programs, 'redis-cli'))

    def run(script, stdin=subprocess.DEVNULL, timeout=120, **variables):
        environment = {'PATH': programs + ':/usr/bin:/bin', 'LC_ALL': 'C', **{k: str(v) for k, v in variables.items()}}
        done = subprocess.run(['bash', '-eu', '-c', script], env=environment, stdin=stdin,
                              capture_output=True, text=True, timeout=timeout)
        assert done.returncode == 0, 'status %d\n%s%s' % (done.returncode, done.stdout, done.stderr)
        return done.stdout
    return run


def start(lab, count):
    options = {'requirepass': '"%s"' % PASSWORD, 'masterauth': '"%s"' % PASSWORD}
    return [lab.cluster_node(options) for _ in range(count)]


def names(nodes):
    return {'N%d' % i: node.address for i, node in enumerate(nodes)}


# Beginnings that the scripts share.
READY = '''
for node in $NODES; do
  until [ "$(redis-cli -h "${node%:*}" -p "${node##*:}" -a "$PW" --no-auth-warning ping)" = PONG ]; do sleep 0.1; done
done
'''
HEALTHY = '''
healthy() {  # Exactly three good findings and no bad one, and the sentence about the slots.
  local out; out=$(redis-cli --cluster check "$1" -a "$PW" --no-auth-warning) || return 1
  [ "$(grep -o '\\[OK\\]' <<<"$out" | wc -l)" = 3 ] && ! grep -q '\\[ERR\\]' <<<"$out" && grep -q 'All 16384 slots covered' <<<"$out"
}
until_healthy() { for _ in $(seq 100); do healthy "$1" && return; sleep 0.2; done; return 1; }
'''


def test_a_chart_creates_a_cluster_and_adds_nodes_to_it(lab, shell):
    nodes = start(lab, 8)
    out = shell(READY + '''
        export REDISCLI_AUTH="$PW"
        yes yes | redis-cli --cluster create $N0 $N1 $N2 $N3 $N4 $N5 --cluster-replicas 1 --cluster-yes
        check=$(redis-cli --cluster check $N0)
        if [[ $check =~ "All 16384 slots covered" ]]; then echo "Cluster correctly created"; else exit 1; fi
        while ! redis-cli --cluster add-node $N6 $N0; do sleep 1; done
        while ! redis-cli --cluster add-node $N7 $N0 --cluster-slave; do sleep 1; done
        new=$(redis-cli -h "${N6%:*}" -p "${N6##*:}" cluster myid)  # Its small weight only saves the test time.
        while ! redis-cli --cluster rebalance $N0 --cluster-use-empty-masters --cluster-weight $new=0.02; do
          redis-cli --cluster fix $N0 --cluster-yes
        done
        redis-cli -h "${N0%:*}" -p "${N0##*:}" role | head -1
        redis-cli -h "${N0%:*}" -p "${N0##*:}" cluster info | grep cluster_state | tr -d '[:space:]'
    ''', NODES=' '.join(node.address for node in nodes), PW=PASSWORD, **names(nodes))
    assert 'Cluster correctly created' in out and out.endswith('master\ncluster_state:ok')


def test_an_operator_that_counts_findings(lab, shell):
    nodes = start(lab, 5)
    out = shell(READY + HEALTHY + '''
        redis-cli --cluster create $N0 $N1 $N2 --cluster-yes -a "$PW"
        until_healthy $N0
        redis-cli --cluster add-node $N3 $N0 --cluster-slave -a "$PW"
        redis-cli --cluster add-node $N4 $N0 -a "$PW"
        until_healthy $N0
        cli() { redis-cli -h "${N0%:*}" -p "${N0##*:}" -a "$PW" --no-auth-warning "$@"; }
        # CLUSTER NODES as a table with blanks between its columns.
        id_of() { cli cluster nodes | while IFS=' ' read -r id address flags rest; do
            [[ $address == "$1@"* ]] && [ "$(tr -cd , <<<"$address" | wc -c)" -le 1 ] && echo "$id"; done || true; }
        first=$(id_of $N0); last=$(id_of $N4)
        redis-cli --cluster reshard $N0 --cluster-from $first --cluster-to $last --cluster-slots 12 --cluster-yes -a "$PW" | grep -c '^ *Moving slot'
        until_healthy $N0
        redis-cli --cluster reshard $N0 --cluster-from $last --cluster-to $first --cluster-slots 12 --cluster-yes -a "$PW" >/dev/null
        redis-cli --cluster rebalance $N0 -a "$PW" >/dev/null
        redis-cli -a "$PW" --cluster del-node $N0 $last
        until_healthy $N0
        replica=$(cli info replication | tr -d '\\r' | grep '^connected_slaves:' | cut -d: -f2); echo "replicas $replica"
        redis-cli -h "${N3%:*}" -p "${N3##*:}" -a "$PW" --no-auth-warning cluster failover
    ''', NODES=' '.join(node.address for node in nodes), PW=PASSWORD, **names(nodes))
    assert '[OK] New node added correctly.' in out and 'CLUSTER RESET SOFT' in out
    assert '\nreplicas 1\nOK\n' in out


def test_an_operator_that_scales_in(lab, shell):
    nodes = start(lab, 5)
    out = shell(READY + '''
        export REDISCLI_AUTH="$PW"
        redis-cli --cluster create $N0 $N1 $N2 --cluster-yes >/dev/null
        port=${N0##*:}
        good() { local out; out=$(redis-cli --cluster check $N0 -p $port -a "$PW") || return 1
            [[ $out == *"All 16384 slots covered"* ]] && ! grep -qE '\\[ERR\\]|The following slots are open|in (importing|migrating) state' <<<"$out"; }
        until good; do sleep 0.2; done
        redis-cli --cluster add-node $N3 $N0 >/dev/null
        primary=$(redis-cli -p $port cluster nodes | awk -v a="$N3@" 'index($2, a) == 1 && $3 ~ /master/ { print $1 }')
        redis-cli --cluster add-node $N4 $N0 --cluster-slave --cluster-master-id $primary | tail -1
        until good; do sleep 0.2; done
        redis-cli --cluster reshard $N0 --cluster-from all --cluster-to $primary --cluster-slots 9 --cluster-yes >/dev/null
        redis-cli -p $port cluster nodes | awk -v id=$primary '$1 == id { for (i = 9; i <= NF; i++) printf "%s ", $i; print "" }' | wc -w
        redis-cli --cluster rebalance $N0 --cluster-weight $primary=0 --cluster-yes -a "$PW" >/dev/null
        until good; do sleep 0.2; done
        redis-cli --cluster del-node $N0 $primary | tail -1
        until good; do sleep 0.2; done
    ''', NODES=' '.join(node.address for node in nodes), PW=PASSWORD, **names(nodes))
    lines = out.splitlines()
    assert lines[0] == '[OK] New node added correctly.' and lines[1] == '3'  # Three runs of three slots.
    assert lines[2] == '>>> Sending CLUSTER RESET SOFT to the deleted node.'


def test_open_slots_are_fixed_with_a_stream_of_yes(lab, shell):
    nodes = start(lab, 3)
    shell(READY + HEALTHY + '''
        export REDISCLI_AUTH="$PW"
        redis-cli --cluster create $N0 $N1 $N2 --cluster-yes >/dev/null
        until_healthy $N0
        open() { redis-cli -p ${N0##*:} cluster setslot 7 migrating $(redis-cli -p ${N1##*:} cluster myid); }
        open; ! healthy $N0
        for _ in $(seq 128); do echo yes; done | redis-cli --cluster fix $N0 -p ${N0##*:} --cluster-yes
        until_healthy $N0
        open; yes yes | redis-cli --cluster fix $N0 --cluster-yes
        until_healthy $N0
        open; redis-cli --cluster fix $N0 --cluster-yes -a "$PW"
        until_healthy $N0
    ''', NODES=' '.join(node.address for node in nodes), PW=PASSWORD, **names(nodes))


def test_scripts_that_cut_the_check_apart(lab, shell):
    cluster = lab.cluster(3, 1)
    out = shell('''
        check=$(redis-cli --cluster check $N0)
        grep 'slots |' <<<"$check" | awk -F'|' '{ gsub(/[^0-9]/, "", $2); gsub(/[^0-9]/, "", $3); print $2, $3 }' | sort
        grep -c '^M:' <<<"$check"; grep -c '^S:' <<<"$check"
        sed -n 's/^M: \\([0-9a-f]*\\) \\(.*\\)$/\\1 \\2/p' <<<"$check" | sort
        redis-cli --cluster call $N0 --cluster-only-masters dbsize | tail -n +2 | cut -d' ' -f2 | sort -u
        redis-cli --cluster check $N0 </dev/null | grep -o 'slots covered'
        redis-cli --cluster check $N0 <&- | grep -o 'slots covered'
    ''', **names(cluster.nodes)).splitlines()
    assert out[:3] == ['5461 1', '5461 1', '5462 1'] and out[3:5] == ['3', '3']
    assert out[5:8] == sorted('%s %s' % (node.id, node.address) for node in cluster.primaries())
    assert [line for line in out[8:] if line] == ['0', 'slots covered', 'slots covered']


def test_a_start_script_needs_one_call(lab, shell):
    """Each pod runs the same lines, before and after it is restarted."""
    nodes = start(lab, 6)
    words = {'NODES': ' '.join(node.address for node in nodes), 'PW': PASSWORD}
    script = 'export REDISCLI_AUTH="$PW"; redis-cli --cluster ensure $NODES --cluster-masters 3 --cluster-replicas 1'
    assert '[OK] The cluster is as wanted' in shell(script, **words)
    assert 'nothing to do' in shell(script, **words)
    nodes[0].restart()
    assert '[OK] The cluster is as wanted' in shell(script, **words)
    cluster = Cluster(nodes)
    for node in nodes:
        with node.connect() as connection:
            connection.call('AUTH', PASSWORD)
            wait_for(lambda: b'cluster_state:ok' in connection.call('CLUSTER', 'INFO'), 'the cluster is up')
    assert len(cluster.nodes) == 6
