#include "server/resp/loans.h"

#include "server/base/ledger.h"

enum { FIRST_CAP = 4 };

static void drop_sent(struct loans *loans) {
    if (loans->first == 0) return;
    loans->count -= loans->first;
    memmove(loans->items, loans->items + loans->first, loans->count * sizeof(*loans->items));
    loans->first = 0;
}

void loans_take(struct loans *loans, const struct loan *loan) {
    if (loans->first > loans->count / 2) drop_sent(loans);
    if (loans->count == loans->cap) {
        loans->cap = loans->cap == 0 ? FIRST_CAP : 2 * loans->cap;
        loans->items =
            ledger_realloc(LEDGER_CLIENTS, loans->items, loans->cap * sizeof(*loans->items));
    }
    loans->items[loans->count++] = *loan;
    loans->unsent_bytes += loan->bytes.len;
    loans->kept_bytes += loan->bytes.len;
}

int loans_gather(const struct loans *loans, size_t from, size_t end, struct iovec *out, int cap) {
    int count = 0;
    for (uint32_t next = loans->first; count < cap && from < end; count++) {
        size_t stop = next < loans->count ? loans->items[next].position : end;
        if (stop > end) stop = end;
        struct bytes piece = from < stop ? bytes_of(loans->buffer->data + from, stop - from)
                                         : loans->items[next++].bytes;
        out[count] = (struct iovec){(void *)piece.data, piece.len};
        from = stop;
    }
    return count;
}

size_t loans_advance(struct loans *loans, size_t from, size_t sent_bytes) {
    while (loans->first < loans->count && from + sent_bytes > loans->items[loans->first].position) {
        struct loan *loan = &loans->items[loans->first];
        sent_bytes -= loan->position - from;
        from = loan->position;
        size_t len = sent_bytes < loan->bytes.len ? sent_bytes : loan->bytes.len;
        sent_bytes -= len;
        loans->unsent_bytes -= len;
        loan->bytes = bytes_from(loan->bytes, len);
        if (loan->bytes.len > 0) break;
        loan->give_back(loan->owner);
        loans->first++;
        loans->kept_bytes = loans->unsent_bytes;
    }
    return from + sent_bytes;
}

void loans_shift(struct loans *loans, size_t count) {
    for (uint32_t i = loans->first; i < loans->count; i++)
        loans->items[i].position -= count;
}

void loans_make_way(struct loans *loans, size_t position, size_t count) {
    for (uint32_t i = loans->count; i > loans->first && loans->items[i - 1].position > position;
         i--)
        loans->items[i - 1].position += count;
}

void loans_truncate(struct loans *loans, size_t len) {
    while (loans->count > loans->first && loans->items[loans->count - 1].position >= len) {
        const struct loan *loan = &loans->items[--loans->count];
        loans->unsent_bytes -= loan->bytes.len;
        loans->kept_bytes -= loan->bytes.len;
        loan->give_back(loan->owner);
    }
    if (loans->cap == 0 || loans->count > loans->first) return;
    ledger_free(LEDGER_CLIENTS, loans->items);
    *loans = (struct loans){.buffer = loans->buffer};
}
