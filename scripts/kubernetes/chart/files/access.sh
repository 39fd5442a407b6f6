#!/bin/sh
# Prints the lines of dunlin.conf that come from the Secret: passwords, users and the cluster-secret.
set -eu
cd /var/run/secrets/auth
# The kubelet replaces this link, so all keys are read from one version of the Secret.
[ ! -d ..data ] || cd -P ..data

# A key's text in quotes with every byte escaped, so that any password is one word.
quoted() {
    text=$([ ! -f "$2" ] || tr -d '\r\n' <"$2")
    [ -n "$text" ] || { echo "The Secret's key $2 is missing or empty. See auth in the chart's values." >&2; exit 1; }
    printf '"%s%s"' "$1" "$(printf %s "$text" | od -An -v -tx1 | tr -d '\n' | sed 's/ /\\x/g')"
}

password=$(quoted '' password)
if [ -s previous-password ]; then
    previous=$(quoted '' previous-password)
    # The server takes the last requirepass. set-access logs in with any.
    printf 'requirepass %s\n' "$previous"
    grep -qi '^ *user  *default ' /etc/dunlin/dunlin.conf ||
        printf 'user default on ">%s ">%s ~* &* +@all\n' "${previous#?}" "${password#?}"
fi
printf 'requirepass %s\nmasterauth %s\n' "$password" "$password"

while read -r name rules; do
    [ -n "$name" ] || continue
    own=$(quoted '>' "user-$name")
    printf 'user %s on %s %s\n' "$name" "$own" "$rules"
done </etc/dunlin/users

[ "$(cat /etc/dunlin/has-cluster-secret)" = true ] || exit 0
if [ -s cluster-secret ]; then
    secret=$(quoted '' cluster-secret)
else
    # The password lets a client read the secret, so the two change together.
    secret=$(printf 'cluster-secret %s' "$password" | sha256sum | cut -d ' ' -f 1)
fi
printf 'cluster-secret %s\n' "$secret"
