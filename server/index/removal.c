/* Documents that are removed later: those of expired keys, and marked ones.
 *
 * Removing one document takes a search in the postings of each of its terms. If many are marked, a *purge* is
 * cheaper: it filters all postings once, and then drops the rows. Meanwhile their bodies may name terms that have gone.
 */
#include "server/base/mem.h"
#include "server/index/index.h"
#include "server/index/lapsed_keys.h"
#include "server/index/store/contents.h"

enum {
    PURGED_MIN = 256,
    PURGED_SHARE_MIN = 16, /* Filtering so many documents is cheaper than removing one. */
    STEP_BLOCKS = 64,
    STEP_ROWS = 16,
};

/* -- Marks -- */

void index_mark_expired(struct index *index, struct bytes key) {
    struct marks *marks = &index->marks;
    uint32_t number = documents_find(&index->documents, key);
    if (number == NO_NUMBER) return;
    if (number / PAGE_DOCUMENTS >= marks->page_count) {
        uint32_t count = documents_page_count(&index->documents);
        marks->all.pages = mem_realloc(marks->all.pages, count * sizeof(struct page_bits));
        memset(marks->all.pages + marks->page_count, 0,
               (count - marks->page_count) * sizeof(struct page_bits));
        marks->page_count = count;
    }
    documents_hide(&index->documents, number, &marks->all);
}

void marks_deinit(struct marks *marks) {
    mem_free(marks->all.pages);
    mem_free(marks->purge.documents.pages);
    *marks = (struct marks){0};
}

void index_unmark(struct index *index, uint32_t number) {
    struct marks *marks = &index->marks;
    page_set_remove(marked_documents(index), number);
    page_set_remove(marks->purge.documents, number);
    marks->all.total_length -= documents_row(&index->documents, number)->length;
    if (--marks->all.count == 0) marks_deinit(marks);
}

/* -- Purges -- */

static void begin_purge(struct marks *marks) {
    size_t size = marks->page_count * sizeof(struct page_bits);
    marks->purge = (struct purge){
        .documents = {memcpy(mem_alloc(size), marks->all.pages, size), marks->page_count}};
}

static void purge_postings(struct purge *purge, struct dictionary *dictionary) {
    for (unsigned i = 0; i < STEP_BLOCKS; i++) {
        uint32_t term = name_table_next(&dictionary->terms, purge->term);
        if (term != purge->term) purge->document = 0;
        purge->term = term;
        if (term == NO_NUMBER) return;
        dictionary_purge_block(dictionary, term, purge->documents, &purge->document);
        if (purge->document != NO_NUMBER) continue;
        purge->term++;
        purge->document = 0;
    }
}

static void purge_rows(struct purge *purge, struct index *index) {
    unsigned count = STEP_ROWS;
    for (size_t i = 0; i < index->schema->field_count; i++)
        if (index->fields[i].vectors != NULL) count = 1; // Its graph has to be repaired.
    for (; count > 0; count--) {
        purge->document = page_set_next(purge->documents, purge->document);
        if (purge->document == NO_NUMBER) {
            mem_free(purge->documents.pages);
            *purge = (struct purge){0};
            return;
        }
        index_remove_row(index, purge->document);
    }
}

static void remove_marked(struct index *index) {
    struct marks *marks = &index->marks;
    if (marks->purge.term == NO_NUMBER) return purge_rows(&marks->purge, index);
    if (marks->purge.documents.pages != NULL)
        return purge_postings(&marks->purge, &index->dictionary);
    if (marks->all.count >= PURGED_MIN &&
        marks->all.count >= index->documents.rows.count / PURGED_SHARE_MIN)
        return begin_purge(marks);
    marks->cursor = page_set_next(marked_documents(index), marks->cursor);
    if (marks->cursor == NO_NUMBER) marks->cursor = page_set_next(marked_documents(index), 0);
    index_remove(index, document_key(documents_row(&index->documents, marks->cursor)));
}

/* -- Expired keys -- */

/* Takes the next document whose key has expired from a cursor over `expiries`. NO_NUMBER at the end. */
static uint32_t next_expired(const struct index *index, struct ordered_cursor *cursor,
                             int64_t now_ms) {
    while (cursor->item != NULL) {
        const struct range_entry entry = *(const struct range_entry *)cursor->item;
        if ((int64_t)entry.key > now_ms) break;
        ordered_cursor_next(cursor);
        if (documents_row(&index->documents, entry.document)->expiry_kind == EXPIRY_OF_KEY)
            return entry.document;
    }
    return NO_NUMBER;
}

void index_hide_expired(struct index *overlay, int64_t now_ms) {
    struct ordered_cursor cursor;
    ordered_set_seek(&overlay->base->expiries, &(struct range_entry){0}, &cursor);
    for (uint32_t number; (number = next_expired(overlay->base, &cursor, now_ms)) != NO_NUMBER;)
        documents_hide(&overlay->base->documents, number, &overlay->hidden);
}

bool index_remove_expired(struct index *index, int64_t now_ms, struct lapsed_keys **lapsed) {
    if (index->marks.all.count > 0) {
        remove_marked(index);
        return true;
    }
    struct ordered_cursor cursor;
    ordered_set_seek(&index->expiries, &(struct range_entry){0}, &cursor);
    uint32_t number = next_expired(index, &cursor, now_ms);
    if (number == NO_NUMBER) return false;
    struct bytes key = document_key(documents_row(&index->documents, number));
    lapsed_keys_add(lapsed, key, now_ms, index->documents.rows.seed);
    return index_remove(index, key);
}
