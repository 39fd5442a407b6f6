/* Situations, and the way from each to the wanted cluster. */
#include <stdio.h>

#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "tools/cluster/plan/ensure_plan.h"

#define NODES_MAX 8u
#define EVERYBODY "abcdefgh"

/* One node: a letter, used for its whole id. Node i has port 7000 + i on host "h". */
struct row {
    char id;
    const char *knows; /* Letters; itself always. NULL: it does not answer. */
    char replicates;   /* 0: it is a primary. */
    int first;         /* Its slots; last 0: none. */
    int last;
    const char *marks; /* w wanted, k has keys, f failed, e has an epoch. NULL: "w". */
    const char *zone;
};

struct situation {
    const char *name;
    struct row rows[NODES_MAX];
    struct ensure_wish wish;
    enum ensure_verdict verdict;
    const char *plan; /* "kind node[other][ slots]; ..." */
};

#define FRESH(letter)                                                                              \
    { .id = letter, .knows = "" }
#define NODE(letter, known, ...)                                                                   \
    { .id = letter, .knows = known, __VA_ARGS__ }

static const struct situation situations[] = {
    {"nothing exists",
     {FRESH('a'), FRESH('b'), FRESH('c'), FRESH('d'), FRESH('e'), FRESH('f')},
     {.primaries = 3, .replicas = 1},
     ENSURE_PLANNED,
     "set-epoch a; set-epoch b; set-epoch c; add-slots a 0-5460; add-slots b 5461-10922; "
     "add-slots c 10923-16383; meet ba; meet ca; meet da; meet ea; meet fa; wait-join a; "
     "replicate da; replicate eb; replicate fc; "},
    {"a node does not answer yet, and nothing is begun without it",
     {FRESH('a'), FRESH('b'), NODE('c', NULL)},
     {.primaries = 3},
     ENSURE_WAITING,
     ""},
    {"fewer nodes than wanted", {FRESH('a'), FRESH('b')}, {.primaries = 3}, ENSURE_WAITING, ""},
    {"ended after the first slots were given",
     {NODE('a', "", .last = 5460, .marks = "we"), NODE('b', "", .marks = "we"),
      NODE('c', "", .marks = "we"), FRESH('d')},
     {.primaries = 3},
     ENSURE_PLANNED,
     "add-slots b 5461-10922; add-slots c 10923-16383; meet ba; meet ca; meet da; wait-join a; "
     "replicate da; "},
    {"ended after all slots were given, by somebody who gives no epochs first",
     {NODE('a', "", .last = 5460), NODE('b', "", .first = 5461, .last = 10922),
      NODE('c', "", .first = 10923, .last = 16383)},
     {.primaries = 3},
     ENSURE_PLANNED,
     "set-epoch a; set-epoch b; set-epoch c; meet ab; meet cb; wait-join b; "},
    {"ended after the first two have met",
     {NODE('a', "b", .last = 5460, .marks = "we"),
      NODE('b', "a", .first = 5461, .last = 10922, .marks = "we"),
      NODE('c', "", .first = 10923, .last = 16383, .marks = "we")},
     {.primaries = 3},
     ENSURE_PLANNED,
     "meet ca; wait-join a; "},
    {"ended when not all had heard of each other",
     {NODE('a', "bc", .last = 5460, .marks = "we"),
      NODE('b', "a", .first = 5461, .last = 10922, .marks = "we"),
      NODE('c', "", .first = 10923, .last = 16383, .marks = "we")},
     {.primaries = 3},
     ENSURE_PLANNED,
     "meet ca; wait-join a; "},
    {"ended before the last replicas were made",
     {NODE('a', EVERYBODY, .last = 5460), NODE('b', EVERYBODY, .first = 5461, .last = 10922),
      NODE('c', EVERYBODY, .first = 10923, .last = 16383), NODE('d', EVERYBODY, .replicates = 'b'),
      NODE('e', EVERYBODY), NODE('f', EVERYBODY)},
     {.primaries = 3, .replicas = 1},
     ENSURE_PLANNED,
     "replicate ea; replicate fc; "},
    {"all is there",
     {NODE('a', EVERYBODY, .last = 5460, .marks = "wk"),
      NODE('b', EVERYBODY, .first = 5461, .last = 10922, .marks = "wk"),
      NODE('c', EVERYBODY, .first = 10923, .last = 16383, .marks = "wk"),
      NODE('d', EVERYBODY, .replicates = 'a', .marks = "wk"),
      NODE('e', EVERYBODY, .replicates = 'b', .marks = "wk"),
      NODE('f', EVERYBODY, .replicates = 'c', .marks = "wk")},
     {.primaries = 3, .replicas = 1},
     ENSURE_DONE,
     ""},
    {"a former primary has yet to hear of its successor",
     {NODE('a', EVERYBODY, .last = 5460), NODE('b', EVERYBODY, .first = 5461, .last = 10922),
      NODE('c', EVERYBODY, .first = 10923, .last = 16383), NODE('d', EVERYBODY, .last = 5460)},
     {.primaries = 3},
     ENSURE_WAITING,
     ""},
    {"a member that nobody wants stays",
     {NODE('a', EVERYBODY, .last = 5460), NODE('b', EVERYBODY, .first = 5461, .last = 10922),
      NODE('c', EVERYBODY, .first = 10923, .last = 16383), NODE('d', EVERYBODY, .marks = "")},
     {.primaries = 3},
     ENSURE_DONE,
     ""},
    {"a primary lost its data and id, and its replica took over",
     {NODE('a', NULL, .marks = "f"),
      NODE('b', EVERYBODY, .first = 5461, .last = 10922, .marks = "wk"),
      NODE('c', EVERYBODY, .first = 10923, .last = 16383, .marks = "wk"),
      NODE('d', EVERYBODY, .last = 5460, .marks = "wk"), FRESH('g')},
     {.primaries = 3},
     ENSURE_PLANNED,
     "forget ba; forget ca; forget da; meet gb; wait-join b; replicate gb; "},
    {"a primary is dead and its replica will take over",
     {NODE('a', NULL, .last = 5460, .marks = ""),
      NODE('b', EVERYBODY, .first = 5461, .last = 10922, .marks = "wk"),
      NODE('c', EVERYBODY, .first = 10923, .last = 16383, .marks = "wk"),
      NODE('d', EVERYBODY, .replicates = 'a', .marks = "wk"), FRESH('g')},
     {.primaries = 3},
     ENSURE_WAITING,
     ""},
    {"a primary without replica lost its data and id",
     {NODE('a', NULL, .last = 5460, .marks = "f"),
      NODE('b', EVERYBODY, .first = 5461, .last = 10922, .marks = "wk"),
      NODE('c', EVERYBODY, .first = 10923, .last = 16383, .marks = "wk"), FRESH('g')},
     {.primaries = 3},
     ENSURE_WAITING,
     ""},
    {"the same, and its slots may be given up",
     {NODE('a', NULL, .last = 5460, .marks = "f"),
      NODE('b', EVERYBODY, .first = 5461, .last = 10922, .marks = "wk"),
      NODE('c', EVERYBODY, .first = 10923, .last = 16383, .marks = "wk"), FRESH('g')},
     {.primaries = 3, .gives_up_the_lost = true},
     ENSURE_PLANNED,
     "forget ba; forget ca; add-slots g 0-5460; meet gb; wait-join b; "},
    {"a dead replica is replaced",
     {NODE('a', EVERYBODY, .last = 5460, .marks = "wk"),
      NODE('b', EVERYBODY, .first = 5461, .last = 10922, .marks = "wk"),
      NODE('c', EVERYBODY, .first = 10923, .last = 16383, .marks = "wk"),
      NODE('d', EVERYBODY, .replicates = 'a', .marks = "wk"),
      NODE('e', NULL, .replicates = 'b', .marks = "f"),
      NODE('f', EVERYBODY, .replicates = 'c', .marks = "wk"), FRESH('g')},
     {.primaries = 3, .replicas = 1},
     ENSURE_PLANNED,
     "forget ae; forget be; forget ce; forget de; forget fe; meet ga; wait-join a; "
     "replicate gb; "},
    {"a primary without a replica gets one of those that have two",
     {NODE('a', EVERYBODY, .last = 5460, .marks = "wk"),
      NODE('b', EVERYBODY, .first = 5461, .last = 10922, .marks = "wk"),
      NODE('c', EVERYBODY, .first = 10923, .last = 16383, .marks = "wk"),
      NODE('d', EVERYBODY, .replicates = 'a', .marks = "wk"),
      NODE('e', EVERYBODY, .replicates = 'a', .marks = "wk"),
      NODE('f', EVERYBODY, .replicates = 'c', .marks = "wk")},
     {.primaries = 3, .replicas = 1},
     ENSURE_PLANNED,
     "replicate eb; "},
    {"one more primary than before",
     {NODE('a', EVERYBODY, .last = 5460, .marks = "wk"),
      NODE('b', EVERYBODY, .first = 5461, .last = 10922, .marks = "wk"),
      NODE('c', EVERYBODY, .first = 10923, .last = 16383, .marks = "wk"), FRESH('d')},
     {.primaries = 4},
     ENSURE_PLANNED,
     "meet da; wait-join a; move-slots bd 5461-6826; move-slots cd 10923-12287; "
     "move-slots ad 0-1364; "},
    {"one address of a cluster that is fine is enough",
     {NODE('a', EVERYBODY, .last = 5460, .marks = "wk"),
      NODE('b', EVERYBODY, .first = 5461, .last = 10922, .marks = "k"),
      NODE('c', EVERYBODY, .first = 10923, .last = 16383, .marks = "k")},
     {0},
     ENSURE_DONE,
     ""},
    {"slots of a node that only the tool can't reach are not given up",
     {NODE('a', NULL, .last = 5460, .marks = ""),
      NODE('b', EVERYBODY, .first = 5461, .last = 10922, .marks = "wk"),
      NODE('c', EVERYBODY, .first = 10923, .last = 16383, .marks = "wk"), FRESH('g')},
     {.primaries = 3, .gives_up_the_lost = true},
     ENSURE_WAITING,
     ""},
    {"a node of another cluster",
     {NODE('a', "bc", .last = 5460, .marks = "wk"),
      NODE('b', "ac", .first = 5461, .last = 10922, .marks = "wk"),
      NODE('c', "ab", .first = 10923, .last = 16383, .marks = "wk"), NODE('d', "e", .last = 8000),
      NODE('e', "d", .first = 8001, .last = 16383, .marks = "")},
     {.primaries = 3},
     ENSURE_REFUSED,
     ""},
    {"a node with keys of its own",
     {NODE('a', "", .last = 5460, .marks = "wk"),
      NODE('b', "", .first = 5461, .last = 10922, .marks = "wk"), FRESH('c')},
     {.primaries = 3},
     ENSURE_REFUSED,
     ""},
    {"slots without owner beside keys are a case for fix",
     {NODE('a', EVERYBODY, .last = 5460, .marks = "wk"),
      NODE('b', EVERYBODY, .first = 5461, .last = 10922, .marks = "wk"),
      NODE('c', EVERYBODY, .first = 10924, .last = 16383, .marks = "wk")},
     {.primaries = 3},
     ENSURE_WAITING,
     ""},
    {"zones: primaries and copies apart",
     {NODE('a', "", .zone = "x"), NODE('b', "", .zone = "x"), NODE('c', "", .zone = "y"),
      NODE('d', "", .zone = "y"), NODE('e', "", .zone = "z"), NODE('f', "", .zone = "z")},
     {.primaries = 3, .replicas = 1},
     ENSURE_PLANNED,
     "set-epoch a; set-epoch c; set-epoch e; add-slots a 0-5460; add-slots c 5461-10922; "
     "add-slots e 10923-16383; meet ba; meet ca; meet da; meet ea; meet fa; wait-join a; "
     "replicate bc; replicate de; replicate fa; "},
    {"a creation refuses nodes that are in use",
     {NODE('a', "b", .last = 5460), NODE('b', "a", .marks = ""), FRESH('c')},
     {.primaries = 3, .is_new = true},
     ENSURE_REFUSED,
     ""},
};

static struct cluster_node *make_node(const struct row *row, size_t index, bool is_myself) {
    const char *marks = row->marks == NULL ? "w" : row->marks;
    struct cluster_node *node = mem_alloc_zero(sizeof(*node));
    memset(node->id, row->id, NODE_ID_LEN);
    snprintf(node->host, sizeof(node->host), "h");
    if (row->zone != NULL) snprintf(node->zone, sizeof(node->zone), "%s", row->zone);
    node->port = (int)(7000 + index);
    node->is_myself = is_myself;
    node->is_reachable = row->knows != NULL;
    node->is_replica = row->replicates != 0;
    if (node->is_replica) memset(node->primary_id, row->replicates, NODE_ID_LEN);
    node->is_failed = strchr(marks, 'f') != NULL;
    node->config_epoch = strchr(marks, 'e') != NULL || strchr(marks, 'k') != NULL ? index + 1 : 0;
    for (int slot = row->first; slot <= row->last && row->last > 0; slot++)
        slot_set_add(&node->slots, (unsigned)slot);
    return node;
}

static void render(const struct plan *plan, struct buffer *out) {
    for (size_t i = 0; i < plan->count; i++) {
        const struct step *step = &plan->items[i];
        buffer_append_format(out, "%s %c", step_kind_name(step->kind), step->node->id[0]);
        if (step->other != NULL) buffer_append_u8(out, (uint8_t)step->other->id[0]);
        if (!slot_set_is_empty(&step->slots)) buffer_append_u8(out, ' ');
        slot_set_append_runs(&step->slots, false, out);
        buffer_append_text(out, "; ");
    }
    buffer_append_u8(out, 0);
}

static void play(const struct situation *situation) {
    struct ensure_node nodes[NODES_MAX] = {0};
    struct node_list views[NODES_MAX] = {0};
    size_t count = 0;
    while (count < NODES_MAX && situation->rows[count].id != 0)
        count++;
    for (size_t i = 0; i < count; i++) {
        const struct row *row = &situation->rows[i];
        const char *marks = row->marks == NULL ? "w" : row->marks;
        for (size_t k = 0; k < count && row->knows != NULL; k++) {
            bool is_known = k == i || strchr(row->knows, situation->rows[k].id) != NULL;
            if (is_known) node_list_take(&views[i], make_node(&situation->rows[k], k, k == i));
        }
        nodes[i] = (struct ensure_node){
            .node = make_node(row, i, true),
            .view = row->knows == NULL ? NULL : &views[i],
            .is_wanted = strchr(marks, 'w') != NULL,
            .has_keys = strchr(marks, 'k') != NULL,
        };
    }
    struct plan plan = {0};
    struct buffer why = {0};
    struct buffer text = {0};
    enum ensure_verdict verdict = ensure_plan(nodes, count, &situation->wish, &plan, &why);
    render(&plan, &text);
    cr_expect_str_eq((const char *)text.data, situation->plan, "%s: %s", situation->name,
                     (const char *)text.data);
    cr_expect_eq(verdict, situation->verdict, "%s: %d, %.*s", situation->name, verdict,
                 BYTES_PRINTED(buffer_view(&why)));
    bool needs_reason = verdict == ENSURE_WAITING || verdict == ENSURE_REFUSED;
    cr_expect_eq(why.len > 0, needs_reason, "%s", situation->name);
    plan_deinit(&plan);
    buffer_deinit(&why);
    buffer_deinit(&text);
    for (size_t i = 0; i < count; i++) {
        cluster_node_destroy(nodes[i].node);
        node_list_deinit(&views[i]);
    }
}

Test(ensure, finds_the_way_from_every_situation) {
    for (size_t i = 0; i < ARRAY_COUNT(situations); i++)
        play(&situations[i]);
}
