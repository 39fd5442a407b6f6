"""An archiver, and the verbs that read its folder."""
import os
import pathlib
import subprocess
import time

import harness
from harness import DUNLIN_CLI, wait_for
from json_lines import read_lines


def moment():
    """A time for --at that is after all earlier writes, and before all later ones."""
    time.sleep(0.011)
    now = time.time()
    time.sleep(0.011)
    return '%.3f' % now


class Archive:
    """Records `source` for the time of a `with` block."""

    def __init__(self, lab, source, *options, env=None):
        self.env = env
        self.folder, self.scratch, self.log = (pathlib.Path(lab.folder, name) for name in ('archive', 'scratch', 'archiver.log'))
        self.words = [DUNLIN_CLI, '--cluster', 'archive', source.address, self.folder, *options]
        os.makedirs(self.scratch, exist_ok=True)

    def __enter__(self):
        with open(self.log, 'w') as log:
            self.process = subprocess.Popen([*harness.DYING_WITH_PARENT, *self.words], stdout=log, stderr=log, env=self.env)
        try:
            wait_for(lambda: 'is restorable' in self.log.read_text(), 'the archive is restorable', timeout=60)
        except BaseException:
            self.process.kill()
            raise
        return self

    def __exit__(self, *_):
        self.process.terminate()
        assert self.process.wait(60) == 0, self.log.read_text()

    def verb(self, *words, status=0):
        done = harness.run(DUNLIN_CLI, '--cluster', *words, check=False, env={'TMPDIR': str(self.scratch)})
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout if '--json' in words else done.stdout + done.stderr

    def history(self, kind, *options):
        return [each for each in read_lines(self.verb('history', self.folder, '--json', *options)) if each['type'] == kind]

    def restore(self, target, *options, status=0):
        return self.verb('restore', target.address, self.folder, *options, status=status)
