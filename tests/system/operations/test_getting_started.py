"""The commands of docs/getting-started.md print what the page shows, from the first to the last."""
import re

from harness import wait_for
from pages import Terminal, read_sections, runs_in

PAGE = read_sections('getting-started.md')
PORTS = ['6379', '6380', *(str(port) for port in range(7001, 7007))]
# A reader is slower than a server that starts or synchronises. The test repeats these commands instead.
READS = re.compile(r'\b(PING|GET|INFO)\b')


def test_the_page_is_followed(lab):
    terminal = Terminal(lab)
    terminal.names = {port: str(lab.ports.take()) for port in PORTS}
    try:
        for command, expected in (step for blocks in PAGE.values() for block in blocks for step in block):
            servers = terminal.servers()
            follow = terminal.watch if READS.search(command) else terminal.run
            follow([(command, expected)])
            if 'SHUTDOWN' in command:
                wait_for(lambda: not all(runs_in(*server) for server in servers.items()), 'a server has ended', 60)
        wait_for(lambda: not terminal.servers(), 'all servers have ended', 60)
    finally:
        terminal.close()
