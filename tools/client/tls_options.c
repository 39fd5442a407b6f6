#include "tools/client/tls_options.h"

#include "server/base/mem.h"

struct tls_stream *client_tls_connect(const struct client_tls *tls, int fd, const char *host) {
    const char *name = tls->name == NULL ? host : tls->name;
    return tls_stream_connect(tls->context, fd, name, tls->checks_name);
}

bool tls_options_open(struct tls_options *options, struct buffer *error) {
    if (!options->is_wanted) return true;
    struct tls_settings settings = {
        .certificate_file = options->certificate_file,
        .key_file = options->key_file,
        .ca_file = options->ca_file,
        .trusts_system_cas = true,
        .ca_folder = options->ca_folder,
        .ciphers = options->ciphers,
        .cipher_suites = options->cipher_suites,
        .peer_check = options->is_unchecked ? TLS_PEER_UNCHECKED : TLS_PEER_REQUIRED,
    };
    char reason[1024];
    options->client = (struct client_tls){
        .context = tls_context_create_client(&settings, reason, sizeof(reason)),
        .name = options->name,
        .checks_name = options->checks_name && !options->is_unchecked,
    };
    if (options->client.context != NULL) return true;
    buffer_append_format(error, "TLS: %s", reason);
    return false;
}

const struct client_tls *tls_options_client(const struct tls_options *options) {
    return options->client.context == NULL ? NULL : &options->client;
}

void tls_options_deinit(struct tls_options *options) {
    tls_context_unref(options->client.context);
    options->client.context = NULL;
    mem_free(options->name);
    options->name = NULL;
}
