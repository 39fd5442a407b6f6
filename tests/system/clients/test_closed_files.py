"""Programs that are started without standard input, output or error, or whose output goes to a full disk."""
import os
import random
import subprocess

import pytest

from harness import DUNLIN_CLI, DUNLIN_SERVER, wait_for

DEVIL = 'hello\r\nSET stolen 1\r\n'


def run(command, **words):
    done = subprocess.run(['sh', '-c', command], capture_output=True, text=True, timeout=30,
                          env=dict(os.environ, cli=DUNLIN_CLI, server=DUNLIN_SERVER, **words))
    return done.returncode, done.stdout, done.stderr


@pytest.mark.parametrize('closed', ['>&-', '<&- >&-', '2>&- >&-', '<&- >&- 2>&-'])
def test_no_reply_goes_back_as_a_command(lab, closed):
    """A connection that got the number of standard output would receive all that is printed."""
    node = lab.node()
    node.call('SET', 'text', DEVIL)
    assert run('"$cli" -p "$port" GET text ' + closed, port=str(node.port))[0] == 0
    assert run('"$cli" -p "$port" --scan ' + closed, port=str(node.port))[0] == 0
    assert node.call('EXISTS', 'stolen') == 0


def test_a_connection_is_no_standard_input(lab):
    node = lab.node()
    assert run('"$cli" -p "$port" <&-', port=str(node.port)) == (0, '', '')


def test_a_server_without_output_keeps_its_files(lab):
    """What it logs must not go into a file or a connection of its own."""
    port = lab.ports.take()
    folder = os.path.join(lab.folder, 'silent')
    os.mkdir(folder)
    command = 'exec "$server" --port "$port" --dir "$folder" --appendonly yes --save "" <&- >&- 2>&-'
    with subprocess.Popen(['sh', '-c', command], env=dict(os.environ, server=DUNLIN_SERVER, port=str(port),
                                                          folder=folder)) as process:
        try:
            wait_for(lambda: run('"$cli" -p "$port" PING', port=str(port))[1] == 'PONG\n', 'the server answers')
            for number in range(3):
                assert os.readlink('/proc/%d/fd/%d' % (process.pid, number)) == '/dev/null'
        finally:
            process.kill()


def test_a_part_of_the_output_is_not_taken_for_the_whole(lab):
    node = lab.node()
    node.call('SET', 'key', 'value')
    lost = 'Error: a part of the output could not be written\n'
    for words in ('--scan', 'GET key', '--raw GET key'):
        assert run('"$cli" -p "$port" %s >/dev/full' % words, port=str(node.port)) == (1, '', lost), words
    node.call('SET', 'key', random.randbytes(9000))
    status, _, err = run('ulimit -f 1; exec "$cli" -p "$port" --rdb "$file"', port=str(node.port),
                         file=os.path.join(lab.folder, 'x.rdb'))
    assert status == 1 and 'File too large' in err
    assert not os.path.exists(os.path.join(lab.folder, 'x.rdb'))
    assert run('"$cli" -p "$port" --scan | :', port=str(node.port))[2] == ''
