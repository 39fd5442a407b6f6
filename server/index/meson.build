index_sources = files(
  'index.c', 'inspect.c', 'lapsed_keys.c', 'removal.c', 'segment.c', 'vector/saved_graph.c',
  'match/evaluate.c', 'match/lists.c', 'match/matcher.c', 'match/plan.c', 'match/positions.c', 'match/ranking.c',
  'match/score.c', 'match/statistics.c',
  'query/attributes.c', 'query/explain.c', 'query/markup.c', 'query/operators.c', 'query/query.c', 'query/ranges.c',
  'query/scanner.c', 'query/terms.c', 'query/word_filter.c',
  'store/dictionary.c', 'store/documents.c', 'store/name_table.c', 'store/ordered_set.c', 'store/postings.c',
  'text/analyzer.c', 'text/pattern.c', 'text/stem_cache.c', 'text/stemmer.c', 'text/tokenizer.c')
index_needs = [arena_dep, expression_dep, geohash_dep, leaf_tree_dep, schema_dep, vector_dep, stemmer_dep, utf8proc_dep, xxhash_dep]
index_lib = static_library('index', index_sources, dependencies: index_needs)
index_dep = declare_dependency(link_with: index_lib, dependencies: index_needs)

if criterion_dep.found()
  unit = executable(
    'index_test', 'fixture.c', 'index_test.c', 'segment_test.c', 'match/matcher_test.c', 'match/scan_test.c', 'query/query_test.c',
    'vector/saved_graph_test.c', 'store/postings_test.c', dependencies: [index_dep, criterion_dep])
  test('index', unit, suite: ['unit', 'index'], timeout: 120)
endif

if get_option('fuzzers')
  foreach name, folder : {'query_fuzz': 'query', 'analyzer_fuzz': 'text', 'statistics_fuzz': 'match', 'saved_graph_fuzz': 'vector'}
    executable(
      name, folder / name + '.c', 'fixture.c', dependencies: index_dep,
      c_args: '-fsanitize=fuzzer', link_args: '-fsanitize=fuzzer')
  endforeach
endif
