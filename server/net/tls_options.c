/* The tls-* options. They are a part of the network's, and applied with them. */
#include <string.h>

#include "server/net/network.h"

static const struct option_choice peer_checks[] = {
    {"no", TLS_PEER_UNCHECKED},
    {"yes", TLS_PEER_REQUIRED},
    {"optional", TLS_PEER_OPTIONAL},
    {NULL, 0},
};

static const struct option_choice certificate_users[] = {
    {"CN", CERTIFICATE_COMMON_NAME},
    {"URI", CERTIFICATE_URI},
    {"off", CERTIFICATE_NO_USER},
    {NULL, 0},
};

static const struct option_choice kernel_uses[] = {{"no", 0}, {"yes", 1}, {"auto", 2}, {NULL, 0}};

/* Text that could match no certificate would cut the server off from all others. */
static bool check_peer_names(const char *names, struct buffer *error) {
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.: ";
    bool is_blank = names[0] != '\0' && names[strspn(names, " ")] == '\0';
    if (!is_blank && names[strspn(names, allowed)] == '\0') return true;
    buffer_append_text(error,
                       "must be host names or addresses, separated by spaces; a leading dot, "
                       "as in .example.com, stands for all names below a domain");
    return false;
}

const struct option tls_option_rows[] = {
    {
        .name = "tls-port",
        .field = OPTION_UINT(struct network_options, tls.port),
        .range = {.initial = 0, .min = 0, .max = 65535},
        .live = true,
        .doc = "Port for TLS client connections, in addition to `port` or, with `port 0`, instead "
               "of it. 0 disables it. Requires a certificate, and also a CA unless "
               "tls-auth-clients is no.",
    },
    {
        .name = "tls-cert-file",
        .field = OPTION_STRING(struct network_options, tls.certificate_file),
        .live = true,
        .doc = "Certificate of this server (PEM), with its chain.",
    },
    {
        .name = "tls-key-file",
        .field = OPTION_STRING(struct network_options, tls.key_file),
        .live = true,
        .doc = "Private key of tls-cert-file (PEM).",
    },
    {
        .name = "tls-key-file-pass",
        .field = OPTION_STRING(struct network_options, tls.key_passphrase),
        .live = true,
        .secret = true,
        .doc = "Passphrase of tls-key-file, if it has one.",
    },
    {
        .name = "tls-client-cert-file",
        .field = OPTION_STRING(struct network_options, tls.client_certificate_file),
        .live = true,
        .doc = "Client certificate that the server presents on outgoing connections. If empty, "
               "tls-cert-file is used.",
    },
    {
        .name = "tls-client-key-file",
        .field = OPTION_STRING(struct network_options, tls.client_key_file),
        .live = true,
        .doc = "Private key of tls-client-cert-file (PEM).",
    },
    {
        .name = "tls-client-key-file-pass",
        .field = OPTION_STRING(struct network_options, tls.client_key_passphrase),
        .live = true,
        .secret = true,
        .doc = "Passphrase of tls-client-key-file, if it has one.",
    },
    {
        .name = "tls-dh-params-file",
        .field = OPTION_STRING(struct network_options, tls.dh_params_file),
        .live = true,
        .doc = "Parameters for Diffie-Hellman key exchange (PEM), which only old clients use. If "
               "empty, they are chosen to match the key size.",
    },
    {
        .name = "tls-ca-cert-file",
        .field = OPTION_STRING(struct network_options, tls.ca_file),
        .live = true,
        .doc = "Certificates of the certificate authorities (CAs) that are trusted when verifying "
               "clients and other servers.",
    },
    {
        .name = "tls-ca-cert-dir",
        .field = OPTION_STRING(struct network_options, tls.ca_folder),
        .live = true,
        .doc = "Directory of trusted CA certificates, prepared with `openssl rehash`.",
    },
    {
        .name = "tls-auth-clients",
        .field = OPTION_ENUM(struct network_options, tls.auth_clients),
        .choices = peer_checks,
        .range = {.initial = TLS_PEER_REQUIRED},
        .live = true,
        .doc = "Whether clients must present a certificate (mutual TLS). With optional they need "
               "not, but a certificate that they present must be valid. Cluster nodes must always "
               "present one.",
    },
    {
        .name = "tls-auth-clients-user",
        .field = OPTION_ENUM(struct network_options, tls.auth_clients_user),
        .choices = certificate_users,
        .range = {.initial = CERTIFICATE_NO_USER},
        .live = true,
        .doc = "Authenticate a client as the ACL user that its certificate names, by its common "
               "name (CN) or its first URI.",
    },
    {
        .name = "tls-replication",
        .field = OPTION_BOOL(struct network_options, tls.encrypts_replication),
        .live = true,
        .doc = "Use TLS for the connection to the primary and for a sentinel's connections. In a "
               "cluster, also use it for atomic slot migration, queries and forwarding. Requires a "
               "CA.",
    },
    {
        .name = "tls-cluster",
        .field = OPTION_BOOL(struct network_options, tls.encrypts_cluster),
        .live = true,
        .doc = "Use TLS for the cluster bus and for MIGRATE, and reject unencrypted links on the "
               "bus. Requires a CA.",
    },
    {
        .name = "tls-transition",
        .field = OPTION_BOOL(struct network_options, tls.is_in_transition),
        .live = true,
        .doc =
            "For switching TLS on or off without an outage. The bus, the forwarding port and the "
            "external port accept both TLS and plain connections, and `port` may be the same as "
            "tls-port. A cluster node uses TLS to each member that has it.",
    },
    {
        .name = "tls-expected-peer-name",
        .field = OPTION_STRING(struct network_options, tls.peer_names),
        .check = check_peer_names,
        .live = true,
        .multi_word = true,
        .doc = "Names or addresses, one of which another server's certificate must contain. This "
               "is checked on the cluster bus and on every outgoing connection. If empty, any "
               "certificate from the CA is accepted.",
    },
    {
        .name = "tls-protocols",
        .field = OPTION_STRING(struct network_options, tls.protocols),
        .live = true,
        .multi_word = true,
        .doc = "Enabled TLS versions, such as \"TLSv1.2 TLSv1.3\". If empty, those two are enabled "
               "as far as the host's OpenSSL configuration allows.",
    },
    {
        .name = "tls-ciphers",
        .field = OPTION_STRING(struct network_options, tls.ciphers),
        .live = true,
        .doc = "Cipher list for TLS 1.2 and earlier, in OpenSSL's notation. If empty, OpenSSL's "
               "default is used.",
    },
    {
        .name = "tls-ciphersuites",
        .field = OPTION_STRING(struct network_options, tls.cipher_suites),
        .live = true,
        .doc = "Cipher suites for TLS 1.3. If empty, OpenSSL's default is used.",
    },
    {
        .name = "tls-groups",
        .field = OPTION_STRING(struct network_options, tls.groups),
        .live = true,
        .doc = "Named groups for the key exchange of incoming and outgoing connections, such as "
               "X25519:P-256; empty: OpenSSL's default.",
    },
    {
        .name = "tls-prefer-server-ciphers",
        .field = OPTION_BOOL(struct network_options, tls.prefers_server_ciphers),
        .live = true,
        .doc = "Choose the cipher by the server's order of preference instead of the client's.",
    },
    {
        .name = "tls-session-caching",
        .field = OPTION_BOOL(struct network_options, tls.keeps_sessions),
        .range = {.initial = 1},
        .live = true,
        .doc = "Allow TLS session resumption, which saves a reconnecting client most of the cost "
               "of a handshake.",
    },
    {
        .name = "tls-session-cache-size",
        .field = OPTION_UINT(struct network_options, tls.session_cache_size),
        .range = {.initial = 20480, .min = 0, .max = INT32_MAX},
        .live = true,
        .doc = "Number of TLS sessions that are cached for resumption; 0: no limit.",
    },
    {
        .name = "tls-session-cache-timeout",
        .field = OPTION_SECONDS(struct network_options, tls.session_timeout_s),
        .range = {.initial = 300, .min = 0, .max = INT32_MAX},
        .live = true,
        .doc = "Seconds for which a TLS session can be resumed.",
    },
    {
        .name = "tls-handshake-timeout",
        .field = OPTION_SECONDS(struct network_options, tls.handshake_timeout_s),
        .range = {.initial = 10, .min = 1, .max = 3600},
        .doc = "Time limit for a client's TLS handshake, in seconds. It is extended by 25 ms for "
               "each other client that is connecting at the same time.",
    },
    {
        .name = "tls-ktls",
        .field = OPTION_ENUM(struct network_options, tls.kernel),
        .choices = kernel_uses,
        .range = {.initial = 0},
        .live = true,
        .doc = "Use kernel TLS (kTLS) to encrypt outgoing data where the kernel supports it. auto "
               "is the same as yes.",
    },
    {
        .name = "tls-auto-reload-interval",
        .field = OPTION_SECONDS(struct network_options, tls.reload_interval_s),
        .range = {.initial = 10, .min = 0, .max = INT32_MAX},
        .live = true,
        .doc = "Seconds between checks of the files of certificates, keys and CAs, which are "
               "reloaded if one has changed. 0 disables the checks. Open connections are not "
               "affected.",
    },
};
const uint32_t tls_option_count = ARRAY_COUNT(tls_option_rows);
