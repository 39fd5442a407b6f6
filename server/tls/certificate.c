/* What people and the log want to know of certificates and of OpenSSL's errors. */
#include <stdio.h>
#include <string.h>
#include <time.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "server/tls/tls_internal.h"

static int64_t unix_time(const ASN1_TIME *time) {
    struct tm parts;
    return ASN1_TIME_to_tm(time, &parts) == 1 ? (int64_t)timegm(&parts) : 0;
}

void tls_certificate_read(X509 *certificate, struct tls_certificate *out) {
    *out = (struct tls_certificate){
        .not_before_s = unix_time(X509_get0_notBefore(certificate)),
        .not_after_s = unix_time(X509_get0_notAfter(certificate)),
    };
    BIGNUM *serial = ASN1_INTEGER_to_BN(X509_get0_serialNumber(certificate), NULL);
    char *digits = serial == NULL ? NULL : BN_bn2hex(serial);
    if (digits != NULL) snprintf(out->serial, sizeof(out->serial), "%s", digits);
    OPENSSL_free(digits);
    BN_free(serial);
}

const char *tls_reason(unsigned long error) {
    if (ERR_SYSTEM_ERROR(error)) return strerrordesc_np(ERR_GET_REASON(error));
    bool is_other_kind =
        (ERR_GET_LIB(error) == ERR_LIB_PEM && ERR_GET_REASON(error) == PEM_R_NO_START_LINE) ||
        (ERR_GET_LIB(error) == ERR_LIB_OSSL_DECODER && ERR_GET_REASON(error) == ERR_R_UNSUPPORTED);
    if (is_other_kind) return "nothing of this kind is in it";
    if (ERR_GET_REASON(error) == ERR_R_INTERRUPTED_OR_CANCELLED) return "it needs a passphrase";
    const char *reason = ERR_reason_error_string(error);
    return reason == NULL ? "unknown error" : reason;
}

/* Copies a text that has no zero bytes in it and fits. A name with one would look like another. */
static bool copy_text(const ASN1_STRING *text, char *out, size_t cap) {
    unsigned char *utf8 = NULL;
    int len = ASN1_STRING_to_UTF8(&utf8, text);
    bool is_good = len >= 0 && (size_t)len < cap && memchr(utf8, 0, (size_t)len) == NULL;
    if (is_good) memcpy(out, utf8, (size_t)len + 1);
    OPENSSL_free(utf8);
    return is_good;
}

bool tls_certificate_common_name(const X509 *certificate, char *out, size_t cap) {
    const X509_NAME *subject = X509_get_subject_name(certificate);
    int index = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
    if (index < 0) return false;
    return copy_text(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, index)), out, cap);
}

bool tls_certificate_uri(const X509 *certificate, unsigned index, char *out, size_t cap) {
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    const GENERAL_NAME *uri = NULL;
    for (int i = 0; i < sk_GENERAL_NAME_num(names) && uri == NULL; i++) {
        if (sk_GENERAL_NAME_value(names, i)->type == GEN_URI && index-- == 0)
            uri = sk_GENERAL_NAME_value(names, i);
    }
    bool is_found = uri != NULL && copy_text(uri->d.uniformResourceIdentifier, out, cap);
    GENERAL_NAMES_free(names);
    return is_found;
}

static bool is_for(X509 *certificate, struct bytes name) {
    char text[256];
    name = tls_name_without_root(name);
    if (name.len >= sizeof(text)) return false;
    bytes_to_text(name, text, sizeof(text));
    return X509_check_host(certificate, text, 0, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS, NULL) == 1 ||
           X509_check_ip_asc(certificate, text, 0) == 1;
}

bool tls_certificate_has_name(X509 *certificate, const char *names) {
    for (names += strspn(names, " "); *names != '\0'; names += strspn(names, " ")) {
        size_t len = strcspn(names, " ");
        if (is_for(certificate, bytes_of(names, len))) return true;
        names += len;
    }
    return false;
}
