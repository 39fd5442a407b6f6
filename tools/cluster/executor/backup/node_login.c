#include "tools/cluster/executor/backup/node_login.h"

#include "tools/cluster/executor/backup/backup_folder.h"
#include "tools/cluster/executor/nodes/query.h"

bool node_login_read(struct client *client, struct node_login *out, struct buffer *why) {
    if (query_option(client, "masteruser", &out->user, why) != QUERY_OK ||
        query_option(client, "masterauth", &out->password, why) != QUERY_OK)
        return false;
    struct buffer field = {0};
    enum query_status status = query_option(client, "tls-auth-clients-user", &field, why);
    out->uses_certificate = status == QUERY_OK && out->password.len == 0 &&
                            !bytes_equal_text(buffer_view(&field), "off");
    buffer_deinit(&field);
    return status == QUERY_OK || status == QUERY_ABSENT;
}

void node_login_deinit(struct node_login *login) {
    buffer_deinit(&login->user);
    buffer_deinit(&login->password);
}

struct bytes node_login_user(const struct node_login *login) {
    return login->user.len > 0 && login->password.len > 0 ? buffer_view(&login->user)
                                                          : BYTES_LITERAL("default");
}

bool user_rules_accept(const struct bytes *rules, size_t count, struct bytes password) {
    char hash[SHA256_TEXT_LEN + 1];
    bool is_on = false;
    bool has_password = false;
    bool takes_any = false;
    backup_digest(password, hash);
    for (const struct bytes *rule = rules; rule < rules + count; rule++) {
        bool resets = bytes_equal_text_nocase(*rule, "reset");
        bool is_nopass = bytes_equal_text_nocase(*rule, "nopass");
        bool is_plain = bytes_start_with(*rule, ">") || bytes_start_with(*rule, "<");
        bool is_hashed = bytes_start_with(*rule, "#") || bytes_start_with(*rule, "!");
        if (bytes_equal_text_nocase(*rule, "on")) is_on = true;
        if (resets || bytes_equal_text_nocase(*rule, "off")) is_on = false;
        if (resets || is_nopass || bytes_equal_text_nocase(*rule, "resetpass")) {
            has_password = false;
            takes_any = is_nopass;
        } else if (is_plain || is_hashed) {
            bool adds = rule->data[0] == '>' || rule->data[0] == '#';
            if (bytes_equal(bytes_from(*rule, 1), is_plain ? password : bytes_of_text(hash)))
                has_password = adds;
            takes_any &= !adds;
        }
    }
    return is_on && (takes_any || (has_password && password.len > 0));
}
