#include "server/base/mem_watch.h"

#include "server/base/check.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"

static _Thread_local struct {
    int64_t step_bytes;
    int64_t began_at; /* Shares of the data account. */
    int64_t asked_until;
    size_t unchecked_bytes;
} watch;

void mem_watch_begin(int64_t held_bytes, size_t step_bytes) {
    watch.step_bytes = (int64_t)step_bytes;
    watch.began_at = watch.asked_until = held_bytes;
}

/* Arrays double, and their spare capacity is not resident. So everything counts twice. */
void mem_watch_allow(size_t bytes) {
    if (watch.step_bytes == 0) return;
    int64_t now = ledger_thread_bytes(LEDGER_DATA);
    int64_t until = now + (now > watch.began_at ? now - watch.began_at : 0) + 2 * (int64_t)bytes;
    if (until > watch.asked_until) watch.asked_until = until;
}

void mem_watch_check(const void *block, size_t size) {
    enum { CHECK_BYTES = 16 << 10 };
    if (LIKELY(watch.step_bytes == 0 || (watch.unchecked_bytes += size) < CHECK_BYTES)) return;
    watch.unchecked_bytes = 0;
    enum ledger_account account = ledger_enter(LEDGER_DATA);
    ledger_leave(account);
    int64_t old_size = (int64_t)mem_usable_size(block);
    int64_t now = ledger_thread_bytes(LEDGER_DATA);
    if (account != LEDGER_DATA || (int64_t)size <= old_size) return;
    // A block from before the command may get spare capacity, too.
    if (old_size > now - watch.began_at) watch.asked_until += old_size;
    bool command_has_asked_for_memory =
        now + (int64_t)size - old_size <= watch.asked_until + watch.step_bytes;
    if (!command_has_asked_for_memory) watch.step_bytes = 0; // The crash report allocates.
    ASSERT(command_has_asked_for_memory);
}
