#include <criterion/criterion.h>

#include "server/base/buffer.h"
#include "server/base/words.h"
#include "server/dispatch/module.h"
#include "server/replication/primary/screen.h"
#include "server/script/script.h"
#include "server/types/registry.h"

/* Feeds a PING and the command byte by byte, without the command's last byte. */
static bool passes(const struct command_table *commands, enum replica_kind kind, const char *line) {
    struct words words = {0};
    struct buffer stream = {0};
    struct screen screen = {.commands = commands};
    cr_assert_eq(words_split(&words, bytes_of_text(line), 32), STATUS_OK);
    buffer_append_format(&stream, "*1\r\n$4\r\nPING\r\n\n*%zu\r\n", (size_t)words.count);
    for (size_t i = 0; i < words.count; i++) {
        buffer_append_format(&stream, "$%zu\r\n", words.items[i].len);
        buffer_append_bytes(&stream, words.items[i]);
        buffer_append_text(&stream, "\r\n");
    }
    bool is_fine = true;
    for (size_t i = 0; i + 1 < stream.len; i++)
        is_fine = screen_feed(&screen, kind, bytes_of(stream.data + i, 1));
    buffer_deinit(&stream);
    words_deinit(&words);
    return is_fine;
}

Test(screen, refuses_what_a_kind_lacks_and_nothing_else) {
    static const struct {
        const char *line;
        const char *kinds; /* Who runs it, in the order of enum replica_kind. */
    } cases[] = {
        {"SET ifne ifne", "yyyyy"},
        {"SET k \"*1\\r\\n$5\\r\\nARSET\\r\\n\"", "yyyyy"},
        {"set k \"\" ifne x", "--y-y"},
        {"SET k v IFEQ x", "--yyy"},
        {"BITOP AND one one", "yyyyy"},
        {"BITOP ONE a b", "--y-y"},
        {"XADD acked MINID = 5-1 6-1 acked idmp", "yyyyy"},
        {"XADD s MINID = 5-1 ACKED 6-1 f v", "--y-y"},
        {"ZUNIONSTORE d 2 a count", "yyyyy"},
        {"ZUNIONSTORE d 1 a AGGREGATE COUNT", "--y-y"},
        {"GEOSEARCHSTORE d s BYPOLYGON 3 0 0 1 1 2 0", "---yy"},
        {"HPEXPIREAT h 5 FIELDS 1 f", "-yyyy"},
        {"HSETEX h PXAT 5 FIELDS 1 nx xx", "-yyyy"},
        {"HSETEX h NX FIELDS 1 f v", "---yy"},
        {"HSETEX h FIELDS 1 f v PXAT 5", "--y-y"},
        {"VADD v VALUES 1 1 e", "-yy-y"},
        {"ARSET a 0 x", "--y-y"},
        {"RESTORE k 0 \"\\x00\\x01v\\x0a\\x00checksum\"", "yyyyy"},
        {"RESTORE k 0 \"\\x00\\x01v\\x0e\\x00checksum\"", "--y-y"},
        // A vector set, and a document.
        {"RESTORE k 0 \"\\x07\\x81\\xbd\\xe7\\x2d\\xa2\\xbb\\x1e\\xb4\\x00\\x0a\\x00checksum\"",
         "-yy-y"},
        {"RESTORE k 0 \"\\x07\\x81\\x45\\xe2\\x52\\x38\\xdf\\x91\\x2c\\x00\\x0a\\x00checksum\"",
         "----y"},
        {"FUNCTION RESTORE \"\\xf5\\x01v\\x50\\x00checksum\"", "---yy"},
        {"FUNCTION LOAD \"#!lua name=a long enough\"", "yyyyy"},
    };
    struct command_table *commands = command_table_create();
    registry_add_commands(commands);
    for (const struct command *const *rows = script_module.commands; *rows != NULL; rows++)
        command_table_add(commands, *rows);
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        for (enum replica_kind kind = 0; kind <= REPLICA_KIND_DUNLIN; kind++)
            cr_assert_eq(passes(commands, kind, cases[i].line), cases[i].kinds[kind] == 'y',
                         "%s for kind %d", cases[i].line, (int)kind);
    }
    command_table_destroy(commands);
}
