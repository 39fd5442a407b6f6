#include "server/search/indexing/audit.h"

#include "server/base/clock.h"
#include "server/search/indexing/view.h"

enum { NAMED_KEYS_MAX = 10 };

struct audit {
    struct index_view view;
    struct analyzer *analyzer;
    void (*visit)(void *arg, const struct index_document *document);
    void *arg;
};

/* False: memory is short. */
static bool begin(struct audit *audit, struct indexer *indexer, struct live_index *index,
                  enum view_need need) {
    keyspace_settle();
    audit->view = (struct index_view){
        .indexer = indexer,
        .index = index,
        .thread = VIEW_PARKED,
        .now_ms = (int64_t)clock_wall_ms(),
        .need = need,
    };
    return view_open(&audit->view, UINT64_MAX) == VIEW_OK;
}

static bool has_key(const struct index *index, struct bytes key) {
    struct index_entry entry;
    return index_find(index, key, &entry);
}

static void read_key(void *arg, const struct key *key, const struct record *record) {
    const struct audit *audit = arg;
    const struct live_index *index = audit->view.index;
    if (!schema_covers_key(index->schema, key->name)) return;
    struct index_document *document =
        extractor_read(index->extractor, audit->analyzer, &(struct extraction_budget){0},
                       &(struct key_state){key, record, .now_ms = audit->view.now_ms})
            .document;
    if (document != NULL) audit->visit(audit->arg, document);
    index_document_destroy(document);
}

/* Visits the documents that the keys give, whatever the index has. */
static void read_keys(struct audit *audit) {
    const struct live_index *index = audit->view.index;
    audit->analyzer = analyzer_create();
    keyspace_each(databases_whole(index->databases, index->db), read_key, audit);
    analyzer_destroy(audit->analyzer);
}

/* -- verifying -- */

struct comparison {
    const struct live_index *live;
    struct index *fresh;
    struct buffer *out;
    bool lacks_room;
};

static void put_fresh(void *arg, const struct index_document *document) {
    struct comparison *comparison = arg;
    const struct live_index *live = comparison->live;
    bool may_lack_keys = live->skips_old_keys || indexer_slots_left(live) > 0;
    comparison->lacks_room = comparison->lacks_room || !indexer_has_room();
    if (comparison->lacks_room) return;
    if (!may_lack_keys || has_key(live->contents, index_document_key(document)))
        index_put(comparison->fresh, document);
}

static void name_keys_only_in(const struct comparison *comparison, const struct index *one,
                              const struct index *other, const char *verb) {
    struct index_entry entry;
    unsigned named = 0;
    for (uint32_t from = 0; named < NAMED_KEYS_MAX && index_next(one, from, &entry);
         from = entry.number + 1) {
        if (has_key(other, entry.key)) continue;
        buffer_append_format(comparison->out, "index %.*s %s the key %.*s\n",
                             BYTES_PRINTED(comparison->live->schema->name), verb,
                             BYTES_PRINTED(entry.key));
        named++;
    }
}

static void verify_index(struct indexer *indexer, struct live_index *live, struct buffer *out) {
    struct index *fresh = index_create(live->schema, databases_seed(live->databases));
    struct comparison comparison = {.live = live, .fresh = fresh, .out = out};
    struct audit audit = {.visit = put_fresh, .arg = &comparison};
    bool is_open = begin(&audit, indexer, live,
                         indexer_slots_left(live) == 0 ? VIEW_NEEDS_DOCUMENTS : VIEW_NEEDS_NOTHING);
    if (is_open) read_keys(&audit);
    if (!is_open || comparison.lacks_room) {
        buffer_append_format(out, "index %.*s was not compared: a copy does not fit into memory\n",
                             BYTES_PRINTED(live->schema->name));
    } else if (index_digest(fresh) != index_digest(live->contents)) {
        buffer_append_format(out, "index %.*s differs from its keys\n",
                             BYTES_PRINTED(live->schema->name));
        name_keys_only_in(&comparison, fresh, live->contents, "lacks");
        name_keys_only_in(&comparison, live->contents, fresh, "should not have");
    }
    if (is_open) view_close(&audit.view);
    index_destroy(fresh);
}

void audit_verify(void *indexer, struct keyspace *keyspace, void *derived, struct buffer *out) {
    (void)derived;
    struct live_index *index;
    for (size_t i = 0; (index = indexer_at(indexer, i)) != NULL; i++) {
        if (index->db == keyspace_database(keyspace)) verify_index(indexer, index, out);
    }
}

/* -- listing -- */

struct key_visitor {
    void (*visit)(void *arg, struct bytes key);
    void *arg;
};

static void show_key(void *arg, const struct index_document *document) {
    const struct key_visitor *visitor = arg;
    visitor->visit(visitor->arg, index_document_key(document));
}

void audit_each_key(struct indexer *indexer, uint32_t db, const struct schema *schema,
                    void (*visit)(void *arg, struct bytes key), void *arg) {
    struct live_index *index = indexer_find(indexer, db, schema->name);
    if (index == NULL) return;
    struct audit audit = {.visit = show_key, .arg = &(struct key_visitor){visit, arg}};
    begin(&audit, indexer, index, VIEW_NEEDS_NOTHING);
    if (indexer_slots_left(index) > 0) {
        read_keys(&audit);
    } else {
        struct index_entry entry;
        for (uint32_t from = 0; index_next(index->contents, from, &entry); from = entry.number + 1)
            visit(arg, entry.key);
    }
    view_close(&audit.view);
}
