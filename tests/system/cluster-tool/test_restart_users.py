"""--cluster restart keeps ACL users, lists changed options, and lets its command outlast a first Ctrl-C."""
import os
import pathlib

import pytest

from harness import DUNLIN_CLI, DUNLIN_SERVER, REDIS_SERVER, wait_for
from terminal import Terminal
from test_cluster_verbs import expect
from test_rolling_restart import BY_NODE, CALM, Operator

APP = 'app on >secret ~app:* %R~shared:* &news +@read +@write -del (~other:* +get)'


def shard(lab, options=None, **kwargs):
    primary, replica = nodes = [lab.cluster_node({**CALM, **(options or {})}, **kwargs) for _ in range(2)]
    primary.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    expect('wait', primary.address)
    expect('add-node', replica.address, primary.address, '--cluster-slave')
    expect('wait', primary.address)
    return nodes


def test_a_node_reports_unsaved_changes_of_users(lab):
    path = pathlib.Path(lab.folder, 'users.acl')
    path.write_text('user app on >secret ~* +get\n')
    with_file, plain = lab.node({'aclfile': path}), lab.node({'user': 'app on >secret ~* +get', 'requirepass': '""'})
    for node, steps in [(with_file, [('ACL SETUSER app +set', 1), ('CONFIG REWRITE', 1), ('ACL SAVE', 0), ('ACL DELUSER app', 1),
                                     ('ACL LOAD', 0)]),
                        (plain, [('ACL SETUSER app >secret', 0), ('ACL SETUSER new', 1), ('ACL DELUSER new', 0),
                                 ('ACL SETUSER app off', 1), ('CONFIG REWRITE', 0)])]:
        for command, is_unsaved in [('PING', 0), *steps]:
            node.call(*command.split())
            assert node.info('stats')['acl_unsaved_changes'] == str(is_unsaved), command


def test_unsaved_users_are_refused_and_a_loss_stops_every_run(lab):
    primary, replica = nodes = shard(lab)
    operator = Operator(lab, nodes)
    for node in nodes:
        node.call('ACL', 'SETUSER', *APP.split())
        node.call('CONFIG', 'SET', 'maxmemory', 1 << 30)
    for more in ' --plan', '':
        assert 'would drop the unsaved changes of users on 2 node(s)' in operator.run(BY_NODE + more, status=1)
    assert not operator.turns
    output = operator.run(BY_NODE + ' --cluster-force', status=1)
    assert f"Option maxmemory of {replica.address} has changed from '{1 << 30}' to '0'" in output
    assert output.count('*** Option') == 1
    for more in ' --cluster-force', ' --plan', ' --cluster-changed-users other':
        output += operator.run(BY_NODE + more, status=1)
    assert output.count(f"{replica.address} have changed with its restart: user 'app' is missing") == 4
    assert operator.turns == [[1]] and primary.role() == 'master'
    replica.call('ACL', 'SETUSER', *APP.split())
    for node in nodes:
        node.call('CONFIG', 'REWRITE')
    assert '[OK] 2 of 2' in operator.run(BY_NODE)
    assert operator.turns == [[1], [0]] and all(b'app' in node.call('ACL', 'USERS') for node in nodes)


@pytest.mark.parametrize('change, found', [('resetpass >newer', 'has other passwords'), ('~more:*', 'has other rights')])
def test_a_change_that_redis_has_not_saved_stops_the_run(lab, change, found):
    """The nodes return as Dunlin, which prints the same rules in other words."""
    nodes = shard(lab, {'user': [APP, APP.replace('app on', 'kept on')]}, binary=REDIS_SERVER)
    for node in nodes:
        node.call('ACL', 'SETUSER', 'app', *change.split())
    operator = Operator(lab, nodes)
    output = operator.run(BY_NODE, status=1)
    assert 'may have changes of ACL users' in output and f"user 'app' {found}" in output and "'kept'" not in output
    assert operator.turns == [[1]] and nodes[1].binary == DUNLIN_SERVER
    assert '[OK] 2 of 2' in operator.run(BY_NODE + ' --cluster-changed-users other,app')


def test_a_replica_that_lacks_a_user_does_not_take_over(lab):
    primary, _ = nodes = shard(lab)
    primary.call('ACL', 'SETUSER', *APP.split())
    primary.call('CONFIG', 'REWRITE')
    operator = Operator(lab, nodes)
    for more, turns in ('', []), (' --cluster-force', [[1]]):
        assert "has other users: user 'app' is missing" in operator.run(BY_NODE + more, status=1)
        assert operator.turns == turns and primary.role() == 'master'


def test_the_loss_of_the_tools_own_user_stops_the_run_at_once(lab):
    nodes = shard(lab)
    for node in nodes:
        node.call('ACL', 'SETUSER', 'admin', 'on', '>secret', '~*', '&*', '+@all', '-acl|list')
    operator, line = Operator(lab, nodes), BY_NODE + ' --user admin -a secret --no-auth-warning'
    assert 'ACL LIST failed: NOPERM' in operator.run(line, status=1) and not operator.turns
    assert 'may not have been saved' in operator.run(line + ' --cluster-force', status=1) and operator.turns == [[1]]


@pytest.mark.parametrize('interrupts', [1, 2])
@pytest.mark.real_kernel('a controlling terminal')
def test_only_a_second_ctrl_c_ends_the_command(lab, interrupts):
    nodes, folder = shard(lab), pathlib.Path(lab.folder)
    prompt = 'echo $$ >child; echo asking; read answer </dev/tty; echo "$answer" >answer'
    words = [DUNLIN_CLI, '--cluster', 'restart', nodes[0].address, '--cluster-state-dir', 'none',
             '--cluster-exec', f"cd {folder}; sh -c '{prompt}'; touch finished"]
    with Terminal(words, {'PATH': os.environ['PATH']}) as terminal:
        terminal.expect(b'asking')
        terminal.type(b'\x03', b'A second interrupt')
        terminal.type(b'yes\n' if interrupts == 1 else b'\x03', b'The restart has stopped')
        assert terminal.end() == 130
    if interrupts == 1:
        assert (folder / 'answer').read_text() == 'yes\n' and (folder / 'finished').exists()
    else:
        child = pathlib.Path('/proc', (folder / 'child').read_text().strip(), 'cmdline')
        wait_for(lambda: not child.exists() or not child.read_bytes(), 'the child of the command has ended')
        assert not (folder / 'finished').exists()
