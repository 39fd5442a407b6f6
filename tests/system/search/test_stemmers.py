"""Nodes name their stemmer, and `check` warns when they differ. FT.INFO names documents whose language has none."""
from harness import DUNLIN_CLI, Cluster, run
from searching import as_dict, count, info

# A libstemmer whose stems are the first three bytes of a word.
LIBRARY = """
static const char *languages[] = {"english", 0};
const char **sb_stemmer_list(void) { return languages; }
void *sb_stemmer_new(const char *language, const char *encoding) { return languages; }
const char *sb_stemmer_stem(void *stemmer, const char *word, int size) { return word; }
int sb_stemmer_length(void *stemmer) { return 3; }
void sb_stemmer_delete(void *stemmer) {}
"""


def test_check_warns_until_all_nodes_have_the_same_stemmer(lab, tmp_path, monkeypatch):
    (tmp_path / 'stemmer.c').write_text(LIBRARY)
    run('cc', '-shared', '-fPIC', '-o', tmp_path / 'libstemmer.so.0d', tmp_path / 'stemmer.c')
    calm = {'cluster-node-timeout': 15000}
    first, second = lab.cluster_node(calm), lab.cluster_node(calm)
    with monkeypatch.context() as patch:
        patch.setenv('LD_LIBRARY_PATH', str(tmp_path), prepend=':')
        odd = lab.cluster_node(calm)
    cluster = Cluster([first, second, odd]).create(0)
    assert first.info()['search_stemmer'] == second.info()['search_stemmer'] != odd.info()['search_stemmer']
    assert 'libstemmer' not in open(f'/proc/{first.process.pid}/maps').read(), 'a server without an index unloads the library'
    check = (DUNLIN_CLI, '--cluster', 'check', first.address)
    warning, = (line for line in run(*check).stdout.splitlines() if 'different stemmers' in line)
    assert odd.address in warning
    assert '"stemmer-mix"' in run(*check, '--json').stdout
    odd.restart()
    cluster.wait_ok()
    assert 'stemmer' not in run(*check).stdout


def test_a_document_in_an_unknown_language_is_indexed_and_shows_in_the_errors(lab):
    cluster = lab.cluster(3, 0)
    first, second, third = cluster.nodes
    third.call('HSET', 'a', 'language', 'klingon', 't', 'running')
    first.call('FT.CREATE', 'i', 'LANGUAGE_FIELD', 'language', 'SCHEMA', 't', 'TEXT')
    assert count(first, 'run') == 1
    for key, language in ('b', 'chinese'), ('{b}1', 'German'), ('{b}2', ''):
        first.call('HSET', key, 'language', language, 't', 'run')
    errors = as_dict(info(second)['Index Errors'])
    assert (errors['indexing failures'], errors['last indexing error key']) == (2, b'b') and count(first, 'run') == 4
    assert b'LANGUAGE_FIELD' in errors['last indexing error']
