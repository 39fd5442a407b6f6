/* ensure: from whatever there is to the wanted cluster. */
#include "server/base/mem.h"
#include "tools/cluster/executor/executor.h"
#include "tools/cluster/executor/nodes/entry.h"
#include "tools/cluster/executor/shape/reach.h"
#include "tools/cluster/plan/ensure_plan.h"
#include "tools/cluster/verbs/verbs.h"

int executor_ensure(struct executor *executor, size_t count, const struct bytes *words) {
    const struct cluster_options *options = &executor->context->options;
    if (options->is_exact && options->primaries == 0) {
        report_error(
            &executor->report,
            "[ERR] --cluster-exact needs --cluster-masters: the number of shards to end with.\n");
        return CLUSTER_FAILED;
    }
    struct address *addresses = mem_alloc_zero(count * sizeof(*addresses));
    struct ensure_wish wish = {
        .primaries = (size_t)options->primaries,
        .replicas = (size_t)options->replicas,
        .threshold = options->threshold,
        .allows_few = options->allows_few_primaries,
        .is_exact = options->is_exact,
        .gives_up_the_lost = options->fixes_with_unreachable,
    };
    int status = CLUSTER_FAILED;
    if (executor_parse_addresses(executor, count, words, addresses)) {
        status = executor_reach(executor, addresses, count, true, &wish);
    }
    mem_free(addresses);
    return status;
}
