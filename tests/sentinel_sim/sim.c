#include "tests/sentinel_sim/sim.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/base/words.h"
#include "tests/sentinel_sim/sim_internal.h"

/* ---- Trace and failures ---- */

void sim_trace(struct sim *sim, uint32_t machine, const char *format, ...) {
    char *line = sim->trace[sim->trace_count++ % TRACE_LINES];
    bool is_sentinel = machine < sim->options.sentinel_count;
    int len = snprintf(line, TRACE_CAP, "%8.3f %s%u ", (double)sim->now_ms / 1000,
                       is_sentinel ? "s" : "n",
                       is_sentinel ? machine : machine - sim->options.sentinel_count);
    va_list args;
    va_start(args, format);
    vsnprintf(line + len, TRACE_CAP - (size_t)len, format, args);
    va_end(args);
    if (sim->options.prints_trace) fprintf(stderr, "%s\n", line);
}

void sim_fail(struct sim *sim, const char *format, ...) {
    if (sim->is_broken) return;
    sim->is_broken = true;
    va_list args;
    va_start(args, format);
    vsnprintf(sim->failure, sizeof(sim->failure), format, args);
    va_end(args);
    sim_trace(sim, 0, "FAILURE %s", sim->failure);
}

const char *sim_failure_view(const struct sim *sim) {
    return sim->failure;
}

void sim_print_trace(const struct sim *sim) {
    uint64_t first = sim->trace_count > TRACE_LINES ? sim->trace_count - TRACE_LINES : 0;
    for (uint64_t i = first; i < sim->trace_count; i++)
        fprintf(stderr, "%s\n", sim->trace[i % TRACE_LINES]);
}

void sim_print_state(struct sim *sim) {
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        const struct data_node *node = &sim->nodes[i];
        fprintf(stderr, "node %u: %s, follows %d, %s, data %u:%llu, saved %u:%llu\n", i,
                node->is_up ? "up" : "down", (int)node->follows, node->is_linked ? "linked" : "cut",
                node->data.branch, (unsigned long long)node->data.offset, node->saved_data.branch,
                (unsigned long long)node->saved_data.offset);
    }
    static const char *const questions[] = {"PRIMARY " SHARD_NAME, "REPLICAS " SHARD_NAME,
                                            "FAILOVER-STATUS " SHARD_NAME};
    for (uint32_t i = 0; i < sim->options.sentinel_count; i++)
        for (size_t j = 0; j < ARRAY_COUNT(questions) && sim->machines[i].sentinel != NULL; j++)
            fprintf(stderr, "sentinel %u, %s\n%s\n", i, questions[j],
                    sim_command(sim, i, questions[j]));
}

struct sim_counts sim_counts_view(const struct sim *sim) {
    return sim->counts;
}

uint64_t sim_now_ms(const struct sim *sim) {
    return sim->now_ms;
}

/* ---- Events ---- */

static bool is_before(const struct event *a, const struct event *b) {
    return a->at_ms != b->at_ms ? a->at_ms < b->at_ms : a->order < b->order;
}

void sim_add_event(struct sim *sim, struct event event) {
    if (sim->heap_len == sim->heap_cap) {
        sim->heap_cap = sim->heap_cap == 0 ? 256 : sim->heap_cap * 2;
        sim->heap = mem_realloc(sim->heap, sim->heap_cap * sizeof(struct event));
    }
    event.order = sim->next_order++;
    uint32_t i = sim->heap_len++;
    for (; i > 0 && is_before(&event, &sim->heap[(i - 1) / 2]); i = (i - 1) / 2)
        sim->heap[i] = sim->heap[(i - 1) / 2];
    sim->heap[i] = event;
}

static struct event take_event(struct sim *sim) {
    struct event first = sim->heap[0];
    struct event last = sim->heap[--sim->heap_len];
    uint32_t i = 0;
    for (;;) {
        uint32_t child = i * 2 + 1;
        if (child >= sim->heap_len) break;
        if (child + 1 < sim->heap_len && is_before(&sim->heap[child + 1], &sim->heap[child]))
            child++;
        if (!is_before(&sim->heap[child], &last)) break;
        sim->heap[i] = sim->heap[child];
        i = child;
    }
    if (sim->heap_len > 0) sim->heap[i] = last;
    return first;
}

bool sim_happens(struct sim *sim, uint32_t permille) {
    return permille > 0 && rng_below(&sim->rng, 1000) < permille;
}

bool sim_reaches(const struct sim *sim, uint32_t a, uint32_t b) {
    return sim->machines[a].island == sim->machines[b].island;
}

uint32_t sim_machine_of_node(const struct sim *sim, uint32_t node) {
    return sim->options.sentinel_count + node;
}

static bool is_sentinel(const struct sim *sim, uint32_t machine) {
    return machine < sim->options.sentinel_count;
}

bool sim_is_running(const struct sim *sim, uint32_t machine) {
    bool is_up = is_sentinel(sim, machine)
                     ? sim->machines[machine].sentinel != NULL
                     : sim->nodes[machine - sim->options.sentinel_count].is_up;
    return is_up && sim->machines[machine].paused_until_ms <= sim->now_ms;
}

/* ---- Sentinels ---- */

static struct sentinel_now now_of(const struct sim *sim) {
    return (struct sentinel_now){.mono_ms = START_MONO_MS + sim->now_ms,
                                 .wall_ms = START_WALL_MS + sim->now_ms};
}

/* The file is written aside and renamed: a crash leaves the old one or the new one. */
static void begin_save(struct sim *sim, uint32_t number, uint64_t revision) {
    struct machine *machine = &sim->machines[number];
    buffer_clear(&machine->pending);
    sentinel_write_lines(machine->sentinel, &machine->pending);
    machine->pending_revision = revision;
    uint64_t wait_ms =
        sim->has_faults && sim_happens(sim, 10) ? 2000 : 1 + rng_below(&sim->rng, 10);
    sim_add_event(sim, (struct event){.at_ms = sim->now_ms + wait_ms,
                                      .type = EVENT_SAVED,
                                      .machine = number,
                                      .life = machine->life});
}

static void on_saved(struct sim *sim, uint32_t number) {
    struct machine *machine = &sim->machines[number];
    bool is_saved = !sim_happens(sim, sim->save_failure_permille);
    if (is_saved) {
        buffer_clear(&machine->durable);
        buffer_append_bytes(&machine->durable, buffer_view(&machine->pending));
    }
    sim_step(sim, number,
             &(struct sentinel_input){.type = SENTINEL_INPUT_SAVED,
                                      .revision = machine->pending_revision,
                                      .is_saved = is_saved});
}

/* "*3\r\n:1\r\n$40\r\n<id>\r\n:7\r\n": the one shape that sentinels read. */
static void answer_peer(struct sim *sim, uint32_t number, const struct ask *ask, const char *text) {
    int is_down = 0;
    int len = 0;
    char leader[SENTINEL_ID_LENGTH + 1] = "";
    long long epoch = 0;
    if (sscanf(text, "*3\r\n:%d\r\n$%d\r\n%40s\r\n:%lld\r\n", &is_down, &len, leader, &epoch) !=
        4) {
        sim_fail(sim, "odd answer: %s", text);
        return;
    }
    if (strcmp(leader, "*") != 0) check_vote(sim, number, (uint64_t)epoch, leader);
    const struct sentinel_reply items[] = {
        {.kind = SENTINEL_REPLY_INTEGER, .integer = is_down},
        {.kind = SENTINEL_REPLY_TEXT, .text = bytes_of_text(leader)},
        {.kind = SENTINEL_REPLY_INTEGER, .integer = epoch},
    };
    net_reply(sim, ask->conn, ask->tag,
              &(struct sentinel_reply){
                  .kind = SENTINEL_REPLY_ARRAY, .items = items, .count = ARRAY_COUNT(items)});
}

/* Client 0 is the operator. */
static void on_answer(struct sim *sim, uint32_t number, const struct sentinel_effect *effect) {
    struct machine *machine = &sim->machines[number];
    if (effect->client == 0) {
        snprintf(machine->answer, sizeof(machine->answer), "%s", (const char *)effect->text.data);
        return;
    }
    for (uint32_t i = 0; i < machine->ask_count; i++) {
        struct ask ask = machine->asks[i];
        if (ask.client != effect->client) continue;
        machine->asks[i] = machine->asks[--machine->ask_count];
        answer_peer(sim, number, &ask, (const char *)effect->text.data);
        return;
    }
}

static void run_effects(struct sim *sim, uint32_t number) {
    struct machine *machine = &sim->machines[number];
    for (size_t i = 0; i < machine->effects.count; i++) {
        const struct sentinel_effect *effect = &machine->effects.list[i];
        switch (effect->type) {
        case SENTINEL_EFFECT_PERSIST:
            begin_save(sim, number, effect->revision);
            break;
        case SENTINEL_EFFECT_CONNECT:
            net_dial(sim, number, effect);
            break;
        case SENTINEL_EFFECT_CLOSE:
            net_close_link(sim, number, effect->link);
            break;
        case SENTINEL_EFFECT_SEND:
            net_send(sim, number, effect);
            break;
        case SENTINEL_EFFECT_ANSWER:
            on_answer(sim, number, effect);
            break;
        case SENTINEL_EFFECT_EVENT:
            sim_trace(sim, number, "%s %s", effect->name, (const char *)effect->text.data);
            check_event(sim, number, effect);
            break;
        case SENTINEL_EFFECT_LOG:
            sim_trace(sim, number, "%s", (const char *)effect->text.data);
            break;
        default:
            break;
        }
    }
}

/* Effects are carried out when the step is over, and bring about no other step at once. */
void sim_step(struct sim *sim, uint32_t number, const struct sentinel_input *input) {
    struct machine *machine = &sim->machines[number];
    if (machine->sentinel == NULL || sim->is_broken) return;
    sim->counts.steps++;
    sentinel_step(machine->sentinel, input, now_of(sim), &machine->rng, &machine->effects);
    run_effects(sim, number);
}

/* Cuts a file into the words behind "sentinel". */
static struct sentinel_line *cut_lines(struct bytes file, struct words *words, size_t *out_count) {
    struct sentinel_line *lines = NULL;
    size_t count = 0;
    while (file.len > 0) {
        const uint8_t *newline = memchr(file.data, '\n', file.len);
        size_t len = (size_t)(newline - file.data);
        lines = mem_realloc(lines, (count + 1) * sizeof(*lines));
        enum status status = words_split(&words[count], bytes_of(file.data, len), 16);
        ASSERT(status == STATUS_OK && words[count].count > 1);
        lines[count] = (struct sentinel_line){words[count].items + 1, words[count].count - 1};
        count++;
        file = bytes_from(file, len + 1);
    }
    *out_count = count;
    return lines;
}

#define LINES_MAX 64u

static void start_sentinel(struct sim *sim, uint32_t number) {
    struct machine *machine = &sim->machines[number];
    struct words words[LINES_MAX] = {{0}};
    struct sentinel_options options = {.port = SENTINEL_PORT};
    struct sentinel_line *lines =
        cut_lines(buffer_view(&machine->durable), words, &options.line_count);
    options.lines = lines;
    size_t bad_line = 0;
    const char *error = "";
    machine->life++;
    machine->ask_count = 0;
    enum status status = sentinel_create(&options, now_of(sim), &machine->rng, &machine->effects,
                                         &machine->sentinel, &bad_line, &error);
    if (status != STATUS_OK)
        sim_fail(sim, "sentinel %u can't read line %zu of its file: %s", number, bad_line, error);
    for (size_t i = 0; i < options.line_count; i++)
        words_deinit(&words[i]);
    mem_free(lines);
    if (status != STATUS_OK) return;
    run_effects(sim, number);
    sim_add_event(sim, (struct event){.at_ms = sim->now_ms + 1 + rng_below(&sim->rng, 100),
                                      .type = EVENT_TICK,
                                      .machine = number,
                                      .life = machine->life});
}

void sim_crash_sentinel(struct sim *sim, uint32_t number) {
    struct machine *machine = &sim->machines[number];
    if (machine->sentinel == NULL) return;
    sim_trace(sim, number, "crash");
    sim->counts.crashes++;
    sentinel_destroy(machine->sentinel);
    machine->sentinel = NULL;
    machine->life++;
    if (machine->pending.len > 0 && sim_happens(sim, 500)) {
        buffer_clear(&machine->durable);
        buffer_append_bytes(&machine->durable, buffer_view(&machine->pending));
    }
    buffer_clear(&machine->pending);
    net_on_crash(sim, number);
}

void sim_restart_sentinel(struct sim *sim, uint32_t number) {
    if (sim->machines[number].sentinel != NULL) return;
    sim_trace(sim, number, "restart");
    start_sentinel(sim, number);
}

/* ---- Data nodes ---- */

void sim_crash_node(struct sim *sim, uint32_t node) {
    if (!sim->nodes[node].is_up) return;
    uint32_t machine = sim_machine_of_node(sim, node);
    sim_trace(sim, machine, "crash");
    sim->counts.crashes++;
    sim->nodes[node].is_up = false;
    sim->machines[machine].life++;
    net_on_crash(sim, machine);
}

void sim_restart_node(struct sim *sim, uint32_t node, bool keeps_data) {
    if (sim->nodes[node].is_up) return;
    uint32_t machine = sim_machine_of_node(sim, node);
    sim_trace(sim, machine, keeps_data ? "restart" : "restart without data");
    if (!keeps_data) sim->nodes[node].saved_data = (struct history){0};
    data_node_start(&sim->nodes[node], sim->now_ms, &sim->rng);
    if (sim->nodes[node].follows == NOBODY && sim->nodes[node].data.branch != 0)
        become_primary(sim, node);
}

void sim_start_unrelated(struct sim *sim, uint32_t number, uint64_t key_count, bool is_named) {
    struct data_node *node = &sim->nodes[number];
    ASSERT(!node->is_up && sim->branch_count < BRANCHES_MAX);
    node->installation += SIM_NODES_MAX;
    node->has_other_config = true;
    node->is_unrelated = !is_named;
    node->saved_follows = NOBODY;
    sim->branches[sim->branch_count] = (struct branch){.owner = number};
    node->saved_data = (struct history){.branch = sim->branch_count++, .offset = key_count};
    sim_restart_node(sim, number, true);
}

void sim_reset_node(struct sim *sim, uint32_t number, bool is_primary, bool is_recreated) {
    struct data_node *node = &sim->nodes[number];
    ASSERT(!node->is_up);
    sim_trace(sim, sim_machine_of_node(sim, number), "gets its template");
    node->saved_follows = is_primary || number == 0 ? NOBODY : 0;
    if (is_recreated) node->installation += SIM_NODES_MAX;
}

void sim_restore_node(struct sim *sim, uint32_t number, uint64_t key_count) {
    struct data_node *node = &sim->nodes[number];
    ASSERT(!node->is_up && sim->branch_count < BRANCHES_MAX);
    sim->branches[sim->branch_count] = (struct branch){.owner = number};
    node->saved_data = (struct history){.branch = sim->branch_count++, .offset = key_count};
    node->saved_follows = NOBODY;
    data_node_start(node, sim->now_ms, &sim->rng);
    node->is_restored = true;
}

/* ---- Faults ---- */

void sim_cut_off(struct sim *sim, uint32_t sentinels, uint32_t nodes) {
    uint32_t machines = sentinels | nodes << sim->options.sentinel_count;
    for (uint32_t i = 0; i < sim->options.sentinel_count + sim->options.node_count; i++)
        sim->machines[i].island = machines >> i & 1;
    sim_trace(sim, 0, "cut off: sentinels %x, nodes %x", sentinels, nodes);
}

static void restart_later(struct sim *sim, uint32_t machine) {
    sim_add_event(sim, (struct event){.at_ms = sim->now_ms + 100 + rng_below(&sim->rng, 15000),
                                      .type = EVENT_RESTART,
                                      .machine = machine,
                                      .life = sim->machines[machine].life});
}

static void crash_one(struct sim *sim, uint32_t machine) {
    if (is_sentinel(sim, machine))
        sim_crash_sentinel(sim, machine);
    else
        sim_crash_node(sim, machine - sim->options.sentinel_count);
    restart_later(sim, machine);
}

static void restart(struct sim *sim, uint32_t machine) {
    if (is_sentinel(sim, machine)) {
        sim_restart_sentinel(sim, machine);
        return;
    }
    uint32_t node = machine - sim->options.sentinel_count;
    if (sim->options.has_templates && !sim->nodes[node].is_up && sim_happens(sim, 500)) {
        bool is_primary = sim->nodes[node].priority != 0 && sim_happens(sim, 700);
        sim_reset_node(sim, node, is_primary, sim_happens(sim, 500));
    }
    sim_restart_node(sim, node, !sim_happens(sim, 200));
}

static void pause_one(struct sim *sim, uint32_t machine) {
    uint64_t duration_ms = 100 + rng_below(&sim->rng, 8000);
    sim_trace(sim, machine, "stands still for %llu ms", (unsigned long long)duration_ms);
    sim->machines[machine].paused_until_ms = sim->now_ms + duration_ms;
}

static void fault(struct sim *sim) {
    if (!sim->has_faults) return;
    uint32_t machine_count = sim->options.sentinel_count + sim->options.node_count;
    uint32_t machine = (uint32_t)rng_below(&sim->rng, machine_count);
    switch (rng_below(&sim->rng, 6)) {
    case 0:
    case 1:
        crash_one(sim, machine);
        break;
    case 2:
        pause_one(sim, machine);
        break;
    case 3:
        sim_cut_off(sim, (uint32_t)rng_next(&sim->rng), (uint32_t)rng_next(&sim->rng));
        break;
    case 4:
        sim_cut_off(sim, 0, 0);
        break;
    default: /* The primary: what a sentinel is for. */
        if (sim_primary(sim) != NOBODY) crash_one(sim, sim_machine_of_node(sim, sim_primary(sim)));
        break;
    }
    sim_add_event(sim, (struct event){.at_ms = sim->now_ms + 500 + rng_below(&sim->rng, 12000),
                                      .type = EVENT_FAULT});
}

void sim_set_faults(struct sim *sim, bool are_on) {
    sim->has_faults = are_on;
    sim->save_failure_permille = are_on ? 20 : 0;
    sim->delay_max_ms = are_on ? 1 + (uint32_t)rng_below(&sim->rng, 200) : 5;
    if (are_on) {
        sim_add_event(sim, (struct event){.at_ms = sim->now_ms + 1, .type = EVENT_FAULT});
        return;
    }
    sim_cut_off(sim, 0, 0);
    for (uint32_t i = 0; i < sim->options.sentinel_count + sim->options.node_count; i++) {
        sim->machines[i].paused_until_ms = 0;
        restart(sim, i);
    }
}

/* ---- The world ---- */

static void on_tick(struct sim *sim, uint32_t number) {
    struct machine *machine = &sim->machines[number];
    uint64_t at_ms = machine->paused_until_ms;
    if (at_ms <= sim->now_ms) {
        sim_step(sim, number, &(struct sentinel_input){.type = SENTINEL_INPUT_TICK});
        at_ms = sim->now_ms + machine->effects.tick_after_ms;
    }
    sim_add_event(
        sim, (struct event){
                 .at_ms = at_ms, .type = EVENT_TICK, .machine = number, .life = machine->life});
}

/* What could not arrive when it was due. */
static void on_world(struct sim *sim) {
    nodes_tick(sim);
    for (uint32_t i = 0; i < sim->conn_count; i++)
        if (sim->conns[i].requests.first != NULL || sim->conns[i].replies.first != NULL)
            net_pump(sim, i);
    sim_add_event(sim, (struct event){.at_ms = sim->now_ms + WORLD_TICK_MS, .type = EVENT_WORLD});
}

static void run_event(struct sim *sim, const struct event *event) {
    bool is_of_machine =
        event->type != EVENT_PUMP && event->type != EVENT_WORLD && event->type != EVENT_FAULT;
    if (is_of_machine && sim->machines[event->machine].life != event->life) return;
    switch (event->type) {
    case EVENT_TICK:
        on_tick(sim, event->machine);
        break;
    case EVENT_PUMP:
        net_pump(sim, event->conn);
        break;
    case EVENT_DIALLED:
        net_on_dialled(sim, event->conn);
        break;
    case EVENT_SAVED:
        on_saved(sim, event->machine);
        break;
    case EVENT_RESTART:
        restart(sim, event->machine);
        break;
    case EVENT_FAULT:
        fault(sim);
        break;
    case EVENT_WORLD:
        on_world(sim);
        break;
    }
}

bool sim_run(struct sim *sim, uint64_t duration_ms) {
    uint64_t end_ms = sim->now_ms + duration_ms;
    while (!sim->is_broken && sim->heap[0].at_ms <= end_ms) {
        struct event event = take_event(sim);
        sim->now_ms = event.at_ms;
        run_event(sim, &event);
    }
    if (!sim->is_broken) sim->now_ms = end_ms;
    return !sim->is_broken;
}

bool sim_run_until_agreed(struct sim *sim, uint64_t limit_ms) {
    for (uint64_t ran_ms = 0; ran_ms < limit_ms; ran_ms += 500) {
        if (!sim_run(sim, 500)) return false;
        if (check_agreement(sim)) return true;
    }
    return false;
}

/* ---- The operator ---- */

const char *sim_command(struct sim *sim, uint32_t number, const char *line) {
    struct machine *machine = &sim->machines[number];
    struct words words = {0};
    enum status status = words_split(&words, bytes_of_text(line), 16);
    ASSERT(status == STATUS_OK && words.count > 0);
    machine->answer[0] = 0;
    machine->is_forced |=
        bytes_equal_text_nocase(words.items[0], "failover") && strstr(line, "COORDINATED") == NULL;
    sim_step(sim, number,
             &(struct sentinel_input){.type = SENTINEL_INPUT_COMMAND,
                                      .resp = 2,
                                      .words = words.items,
                                      .word_count = words.count});
    words_deinit(&words);
    return machine->answer;
}

uint32_t sim_primary(const struct sim *sim) {
    struct buffer info = {0};
    unsigned number = 0;
    for (uint32_t i = 0; i < sim->options.sentinel_count && number == 0; i++) {
        if (sim->machines[i].sentinel == NULL) continue;
        sentinel_write_info(sim->machines[i].sentinel, now_of(sim), &info);
        buffer_append_u8(&info, 0);
        const char *address = strstr((const char *)info.data, "address=");
        if (address == NULL || sscanf(address, "address=" NODE_HOST, &number) != 1) number = 0;
    }
    buffer_deinit(&info);
    return number > 0 ? number - 1 : NOBODY;
}

/* ---- Creation ---- */

static void write_first_file(const struct sim *sim, uint32_t primary, struct buffer *out) {
    const struct sim_options *options = &sim->options;
    buffer_append_format(out, "sentinel monitor " SHARD_NAME " " NODE_HOST " %u %u\n", primary + 1,
                         NODE_PORT, options->sentinel_count / 2 + 1);
    buffer_append_format(out, "sentinel down-after-milliseconds " SHARD_NAME " %llu\n",
                         (unsigned long long)options->down_after_ms);
    buffer_append_format(out, "sentinel failover-timeout " SHARD_NAME " %llu\n",
                         (unsigned long long)options->failover_timeout_ms);
    buffer_append_format(out, "sentinel parallel-syncs " SHARD_NAME " %u\n",
                         options->parallel_syncs);
    buffer_append_format(out, "sentinel fast-failover " SHARD_NAME " %s\n",
                         options->fast_failover ? "yes" : "no");
}

static struct buffer *reset_file(struct sim *sim, uint32_t number, uint32_t primary) {
    struct buffer *file = &sim->machines[number].durable;
    buffer_clear(file);
    write_first_file(sim, primary, file);
    buffer_append_format(file, "sentinel myid %s\n", sim->ids[number]);
    return file;
}

void sim_reset_file(struct sim *sim, uint32_t number) {
    reset_file(sim, number, 0);
}

void sim_write_chart_file(struct sim *sim, uint32_t number, uint32_t primary) {
    struct buffer *file = reset_file(sim, number, primary);
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        buffer_append_format(file, "sentinel known-replica " SHARD_NAME " " NODE_HOST " %u\n",
                             i + 1, NODE_PORT);
    for (uint32_t i = 0; i < sim->options.sentinel_count; i++)
        if (i != number)
            buffer_append_format(file,
                                 "sentinel known-sentinel " SHARD_NAME " " SENTINEL_HOST " %u %s\n",
                                 i + 1, SENTINEL_PORT, sim->ids[i]);
}

static void create_node(struct sim *sim, uint32_t number) {
    struct data_node *node = &sim->nodes[number];
    *node = (struct data_node){.needs_replicas = sim->options.needs_replicas,
                               .installation = number,
                               .priority = 100,
                               .saved_follows = number == 0 ? NOBODY : 0,
                               .hands_over_to = NOBODY};
    if (number > 0 && number + 1 == sim->options.node_count && sim->options.has_unfit_replica)
        node->priority = 0;
    data_node_start(node, 0, &sim->rng);
}

struct sim *sim_create(const struct sim_options *options) {
    ASSERT(options->sentinel_count <= SIM_SENTINELS_MAX && options->node_count <= SIM_NODES_MAX);
    struct sim *sim = mem_alloc_zero(sizeof(*sim));
    sim->options = *options;
    sim->branch_count = 1;
    sim->delay_max_ms = 5;
    sim->trace = mem_alloc_zero(TRACE_LINES * TRACE_CAP);
    sim->votes = mem_alloc(VOTES_MAX * sizeof(*sim->votes));
    rng_seed(&sim->rng, options->seed);
    for (uint32_t i = 0; i < options->node_count; i++)
        create_node(sim, i);
    for (uint32_t i = 0; i < options->sentinel_count; i++) {
        struct machine *machine = &sim->machines[i];
        sentinel_effects_init(&machine->effects);
        rng_seed(&machine->rng, rng_next(&sim->rng));
        rng_hex(&sim->rng, sim->ids[i], SENTINEL_ID_LENGTH);
        sim_reset_file(sim, i);
        start_sentinel(sim, i);
    }
    sim_add_event(sim, (struct event){.at_ms = 1, .type = EVENT_WORLD});
    return sim;
}

void sim_destroy(struct sim *sim) {
    for (uint32_t i = 0; i < sim->options.sentinel_count; i++) {
        struct machine *machine = &sim->machines[i];
        sentinel_destroy(machine->sentinel);
        sentinel_effects_deinit(&machine->effects);
        buffer_deinit(&machine->durable);
        buffer_deinit(&machine->pending);
    }
    net_destroy(sim);
    mem_free(sim->heap);
    mem_free(sim->votes);
    mem_free(sim->trace);
    mem_free(sim);
}
