#include "server/admin/admin_internal.h"

void admin_time(struct command_context *context) {
    int64_t now_us = context_time_us(context);
    reply_array(context->reply, 2);
    reply_bulk_integer(context->reply, now_us / 1000000);
    reply_bulk_integer(context->reply, now_us % 1000000);
}
