"""What an operator does to the files of nodes: save, copy, delete and put back."""
import filecmp
import shutil

import values
from processes import KILL, restart, stop

DATA = ('dump.rdb', 'appendonlydir')
PATTERNS = {'data': DATA, 'data and nodes.conf': (*DATA, 'nodes.conf'), 'folder': ('*',)}


def paths(folder, files):
    return [path for pattern in PATTERNS[files] for path in folder.glob(pattern)]


def remove(folder, files):
    for path in paths(folder, files):
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()


def copy(source, target, files, copy_file=shutil.copy2):
    target.mkdir(exist_ok=True)
    remove(target, 'data' if files == 'data' else 'folder')
    for path in paths(source, files):
        if path.is_dir():
            shutil.copytree(path, target / path.name, copy_function=copy_file)
        else:
            copy_file(path, target)
    return True


def wipe(cluster, numbers, files):
    for node in cluster.pick(numbers):
        remove(node.disk, files)
        node.old_dump, node.held = set(), set()


def delete(cluster, numbers):
    stop(cluster, KILL, numbers)
    wipe(cluster, numbers, 'folder')


def restart_without_data(cluster, way, numbers):
    restart(cluster, way, [numbers], meanwhile=lambda: wipe(cluster, numbers, 'data'))


def save(cluster):
    for node in cluster.nodes:
        cluster.order(node, 'SAVE')


def copy_folders(cluster):
    for node in cluster.nodes:
        cluster.wait(lambda: copy(node.disk, node.backup, 'folder'), 'no file vanishes during the copy')
        node.backed_up = node.held & values.in_files(node.backup / node.data_file)


def back_up_running(cluster):
    save(cluster)
    copy_folders(cluster)


def back_up_stopped(cluster, groups):
    restart(cluster, 'SHUTDOWN SAVE', groups, meanwhile=lambda: copy_folders(cluster))


def has_same_dump(node):
    dumps = [folder / 'dump.rdb' for folder in (node.backup, node.disk)]
    return node.data_file == 'dump.rdb' and all(dump.exists() for dump in dumps) and filecmp.cmp(*dumps, shallow=False)


def restore(cluster, files, times, numbers, when, way, groups, missing):
    """Puts the files of these nodes back, with 'old times' or 'new times', 'before' or 'after' the groups stop."""
    # These nodes can't tell the backup from their own files, so they need not keep it if a later state wins.
    unnoticed = set(cluster.pick(numbers)) if way == KILL or files == 'folder' else set()

    def put_back():
        for node in cluster.pick(numbers):
            if when == 'before' and has_same_dump(node):
                unnoticed.add(node)
            copy(node.backup, node.disk, files, shutil.copy2 if times == 'old times' else shutil.copy)

    def while_stopped():
        if when == 'after':
            put_back()
        for node in cluster.pick(numbers):
            node.old_dump = None
    if when == 'before':
        put_back()
    restart(cluster, way, groups, missing, while_stopped)
    for node in cluster.pick(numbers):
        # A replica is expected to replace its files, unless it is configured to keep them.
        node.held = node.backed_up if (node.had_slots or node.keeps_files) and node not in unnoticed else set()
