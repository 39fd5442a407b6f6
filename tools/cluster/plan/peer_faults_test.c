/* What `check` and `fix` make of faults that affect only some links or only a replica. */
#include <criterion/criterion.h>

#include "tools/cluster/plan/findings.h"
#include "tools/cluster/plan/fix_plan.h"
#include "tools/cluster/plan/peer_faults.h"

#define A "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
#define B "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
#define C "cccccccccccccccccccccccccccccccccccccccc"
#define INFO "cluster_state:ok\r\n"
#define LINE(id, flags) "cluster_peer_" id ":" flags "\r\n"

static struct node_list three_nodes(const char *replica_marks) {
    struct node_list nodes;
    struct buffer text = {0};
    buffer_append_format(&text,
                         A " a:1@2 master - 0 0 1 connected 0-99\n" B
                           " b:1@2 master - 0 0 2 connected 100-16383\n" C " c:1@2 myself,slave " A
                           " 0 0 1 connected%s\n",
                         replica_marks);
    cr_assert_eq(node_list_parse(buffer_view(&text), &nodes), STATUS_OK);
    buffer_deinit(&text);
    for (size_t i = 0; i < nodes.count; i++) {
        nodes.items[i]->is_reachable = true;
        nodes.items[i]->facts = (struct node_facts){.is_known = true, .is_cluster_up = true};
    }
    return nodes;
}

static void report(struct node_list *nodes, size_t index, const char *info) {
    peer_faults_read(bytes_of_text(info), &nodes->items[index]->facts.peers);
}

/* Expects exactly one finding with the code, and releases the nodes. */
static void expect(struct node_list *nodes, enum finding_code code, bool is_error,
                   const char *start) {
    struct findings findings;
    struct buffer text = {0};
    findings_collect(nodes,
                     &(struct finding_options){.searches_domains = true, .searches_outage = true},
                     &findings);
    cr_assert_eq(findings_count(&findings, code), 1);
    cr_assert_eq(findings_are_clean(&findings), !is_error);
    for (size_t i = 0; i < findings.count; i++)
        if (findings.items[i].code == code) finding_describe(&findings.items[i], &text);
    cr_assert(bytes_start_with(buffer_view(&text), start), "%.*s",
              BYTES_PRINTED(buffer_view(&text)));
    buffer_deinit(&text);
    findings_deinit(&findings);
    node_list_deinit(nodes);
}

Test(peer_faults, a_link_that_both_nodes_report_is_named_once_with_a_third_node) {
    struct node_list nodes = three_nodes("");
    report(&nodes, 0, INFO LINE(B, "unreachable=1,late=0,delays_confirmations=0"));
    report(&nodes, 1, INFO LINE(A, "unreachable=1,late=0,delays_confirmations=0"));
    expect(&nodes, FINDING_CUT_LINK, false, "Node a:1 can't reach b:1, but both reach c:1");
}

Test(peer_faults, a_late_node_is_named_with_all_that_report_it) {
    struct node_list nodes = three_nodes("");
    report(&nodes, 1, INFO LINE(A, "unreachable=0,late=1,delays_confirmations=0"));
    report(&nodes, 2, INFO LINE(A, "unreachable=0,late=1,delays_confirmations=0"));
    expect(&nodes, FINDING_LATE_NODE, false,
           "Node a:1 is slow or loses packets: it often answers late to b:1,c:1");
}

Test(peer_faults, a_duplicate_id_that_one_member_reports_fails_the_check) {
    struct node_list nodes = three_nodes("");
    report(&nodes, 2, INFO LINE(A, "unreachable=0,late=0,delays_confirmations=0,duplicated=1"));
    expect(&nodes, FINDING_DUPLICATE_ID, true, "Node a:1 has the same ID as another process");
}

Test(peer_faults, a_truncated_text_yields_only_whole_ids) {
    const char *info = INFO LINE(C, "unreachable=0,late=0,delays_confirmations=1");
    for (size_t len = 0; len <= strlen(info); len++) {
        struct peer_faults faults;
        peer_faults_read(bytes_of(info, len), &faults);
        cr_assert_eq(faults.count, len >= strlen(INFO "cluster_peer_" C ":"));
    }
}

Test(peer_faults, a_log_that_has_ended_for_good_fails_the_check) {
    struct node_list nodes = three_nodes("");
    nodes.items[1]->facts.has_lost_log = true;
    expect(&nodes, FINDING_LOG_ENDED, true, "The metadata log of b:1 has ended");
}

Test(peer_faults, a_slot_that_is_open_only_on_a_replica_is_closed_at_its_primary) {
    struct node_list nodes = three_nodes(" [6000-<-" B "]");
    struct findings findings;
    findings_collect(&nodes, &(struct finding_options){0}, &findings);
    struct fix_plan fix = {.nodes = &nodes, .findings = &findings};
    fix_plan_open_slots(&fix);
    cr_assert_eq(fix.plan.count, 1);
    cr_assert_eq(fix.plan.items[0].kind, STEP_CLOSE_SLOTS);
    cr_assert_eq(fix.plan.items[0].node, nodes.items[0]);
    cr_assert(slot_set_has(&fix.plan.items[0].slots, 6000));
    plan_deinit(&fix.plan);
    findings_deinit(&findings);
    node_list_deinit(&nodes);
}
