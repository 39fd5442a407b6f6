#!/bin/sh
# dunlin-cli with the release's password and certificates.
DUNLINCLI_AUTH=$(tr -d '\r\n' </var/run/secrets/auth/password)
export DUNLINCLI_AUTH
tls=/var/run/secrets/tls
if [ -f $tls/tls.crt ]; then set -- --tls --cacert $tls/ca.crt --cert $tls/tls.crt --key $tls/tls.key "$@"; fi
exec dunlin-cli "$@"
