/* dunlin-benchmark: how fast a server answers, and how evenly. */
#include <stdio.h>
#include <sys/resource.h>
#include <unistd.h>

#include "server/base/standard_files.h"
#include "tools/benchmark/session.h"
#include "tools/client/input.h"
#include "tools/client/interrupt.h"

static bool append_stdin(struct word_list *words) {
    struct buffer text = {0};
    bool is_read = input_read_all(STDIN_FILENO, "standard input", &text);
    if (is_read) word_list_append(words, buffer_view(&text));
    buffer_deinit(&text);
    return is_read;
}

/* Opens the connections and waits until the program is killed. */
static void idle(struct session *session) {
    const struct benchmark_options *options = &session->options;
    printf("Creating %d idle connections and waiting forever (Ctrl+C when done)\n",
           (int)options->client_count);
    fflush(stdout);
    struct buffer error = {0};
    load_hold(&session->target.nodes[0], tls_options_client(&options->tls),
              (uint32_t)options->client_count, buffer_view(&session->target.setup), &error);
    session_fail(session, (const char *)error.data);
    buffer_deinit(&error);
}

/* Prints the primaries of the cluster, in the form of redis-benchmark or valkey-benchmark. */
static void show_cluster(const struct session *session) {
    const struct profile *profile = session->options.profile;
    const struct target *target = &session->target;
    printf("Cluster has %u %s nodes:\n\n", target->primary_count, profile->primary);
    for (uint32_t i = 0; i < target->primary_count; i++) {
        if (profile->is_valkey) {
            printf("Node %u(%s): ", i, profile->primary_title);
        } else {
            printf("%s %u: ", profile->primary_title, i);
        }
        printf("%s %s\n", target->ids[i], target->nodes[i].name);
    }
    printf("\n");
}

static int run_session(struct session *session) {
    struct benchmark_options *options = &session->options;
    struct buffer error = {0};
    struct buffer notes = {0};
    bool is_found = tls_options_open(&options->tls, &error) &&
                    target_find(options, &session->target, &error, &notes);
    session_print(stderr, &notes);
    if (!is_found) {
        buffer_append_u8(&error, '\n');
        session_print(stderr, &error);
        return SESSION_FAILED;
    }
    if (options->client_count < session->target.primary_count) {
        session_fail(session, "There are fewer clients (-c) than nodes");
        return SESSION_FAILED;
    }
    /* A cluster gets a thread for each node, as it always did. */
    if (options->is_cluster && options->thread_count == 0) {
        options->thread_count = session->target.primary_count;
    }
    if (options->is_cluster && !options->is_csv && !session_prints_json(session)) {
        show_cluster(session);
    }
    if (options->closes_connections) {
        fprintf(stderr, "WARNING: Keepalive disabled. You probably need 'echo 1 > "
                        "/proc/sys/net/ipv4/tcp_tw_reuse' for Linux and 'sudo sysctl -w "
                        "net.inet.tcp.msl=1000' for Mac OS X in order to use a lot of "
                        "clients/requests\n");
    }
    session_prepare(session);
    if (options->stdin_is_last_argument && !append_stdin(&options->words)) return SESSION_FAILED;
    if (options->only_idles) {
        idle(session);
        return session->status;
    }
    interrupt_watch(); // From here on there are results to be shown.
    if ((options->preloads || options->only_preloads) && !session_preload(session))
        return SESSION_FAILED;
    if (options->only_preloads) return session->status;
    while (session_run(session) && options->loops)
        continue;
    session_write_files(session);
    return interrupt_is_requested() ? interrupt_status() : session->status;
}

/* Every connection needs a file descriptor: raises the limit as far as allowed. */
static void raise_file_limit(void) {
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
    limit.rlim_cur = limit.rlim_max;
    (void)setrlimit(RLIMIT_NOFILE, &limit); // Without it, opening too many says so.
}

int main(int argc, char **argv) {
    standard_files_open();
    struct session session = {0};
    struct buffer text = {0};
    struct buffer notes = {0};
    raise_file_limit();
    enum benchmark_parse parsed =
        benchmark_options_parse(argc, argv, &session.options, &text, &notes);
    session_print(stderr, &notes);
    session_print(stdout, &text);
    int status = parsed == BENCHMARK_PARSE_OK    ? run_session(&session)
                 : parsed == BENCHMARK_PARSE_END ? SESSION_FINE
                                                 : SESSION_FAILED;
    session_deinit(&session);
    return status;
}
