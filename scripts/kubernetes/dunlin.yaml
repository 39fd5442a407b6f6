# A Dunlin cluster of three shards with a replica each, without Helm (docs/guides/kubernetes.md):
#
#   kubectl create secret generic dunlin --from-literal=password="$(openssl rand -hex 16)"
#   kubectl apply -f dunlin.yaml
#
# Rendered from chart/ by scripts/kubernetes/render. Change the chart, not this file.
---
# Source: dunlin/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: dunlin
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
spec:
  podSelector:
    matchLabels: {app: dunlin}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 6379}, {port: 16379}]
      from:
        - podSelector:
            matchLabels: {app: dunlin}
    - ports: [{port: 6379}]
      from:
        - podSelector:
            matchLabels: {app: dunlin-job}
        - namespaceSelector: {}
    - ports: [{port: 9121}]
      from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring

---
# Source: dunlin/templates/budgets.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dunlin-shard-0
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
spec:
  # Not maxUnavailable, which Kubernetes would subtract from the size of the whole StatefulSet.
  minAvailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: dunlin, dunlin/shard: "0"}
---
# Source: dunlin/templates/budgets.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dunlin-shard-1
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
spec:
  # Not maxUnavailable, which Kubernetes would subtract from the size of the whole StatefulSet.
  minAvailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: dunlin, dunlin/shard: "1"}
---
# Source: dunlin/templates/budgets.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dunlin-shard-2
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
spec:
  # Not maxUnavailable, which Kubernetes would subtract from the size of the whole StatefulSet.
  minAvailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: dunlin, dunlin/shard: "2"}
---
# Source: dunlin/templates/budgets.yaml
# For pods whose shard is not known. One may go if that holds for all of them, and otherwise none.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dunlin
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: dunlin}
    matchExpressions: [{key: dunlin/shard, operator: NotIn, values: ["0","1","2"]}]

---
# Source: dunlin/templates/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: dunlin
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
automountServiceAccountToken: false
---
# Source: dunlin/templates/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: dunlin-spread
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
automountServiceAccountToken: false
---
# Source: dunlin/templates/configmap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: dunlin
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
data:
  dunlin.conf: |
    dir /data
    appendonly yes
    metrics-port 9121
    cluster-enabled yes
    cluster-seeds dunlin
    cluster-node-timeout 5000
    cluster-metadata-log yes
    confirm-writes yes
    masteruser default
    repl-diskless-sync-delay 0
    shutdown-on-sigterm failover
  shape.conf: |
    cluster-bootstrap-expect 6
    cluster-bootstrap-replicas 1
  access: |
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
  api: |
    # shellcheck shell=sh
    # Functions for the Kubernetes API. They fail in a container without a token.
    ACCOUNT=/var/run/secrets/api

    # Takes a path below the namespace, such as pods/NAME, and options of curl. Prints the reply on one line.
    api() (
        [ -f $ACCOUNT/token ] || exit
        case $KUBERNETES_SERVICE_HOST in *:*) host="[$KUBERNETES_SERVICE_HOST]" ;; *) host=$KUBERNETES_SERVICE_HOST ;; esac
        case $1 in statefulsets*) group=apis/apps ;; endpointslices*) group=apis/discovery.k8s.io ;; *) group=api ;; esac
        url="https://$host:$KUBERNETES_SERVICE_PORT/$group/v1/namespaces/$POD_NAMESPACE/$1"
        shift
        # The API server indents its replies to the user agent curl.
        echo "Authorization: Bearer $(cat $ACCOUNT/token)" |
            curl -fsSg -m 10 --connect-timeout 3 -A dunlin --noproxy '*' --cacert $ACCOUNT/ca.crt -H @- "$url" "$@"
    )

    # Takes a path and a merge patch.
    api_patch() {
        api "$1" -X PATCH -H 'Content-Type: application/merge-patch+json' -d "$2" >/dev/null
    }

    # Takes a reply and a name. Prints the first text or number of that name, or nothing.
    field() {
        printf %s "$1" | grep -o "\"$2\":\"\{0,1\}[^\",{}]*" | sed -n '1s/^[^:]*:"\{0,1\}//p'
    }

    # Pods can't read their node's labels, but the EndpointSlices of the service have the zone of each pod's node.
    # Writes the file `zone`. The status is 2 while the slices lack this pod.
    find_zone() {
        [ "${ZONE_LOOKUP:-}" = true ] && [ -f $ACCOUNT/token ] && [ ! -f zone ] || return 0
        slices=$(api "endpointslices?labelSelector=kubernetes.io/service-name=$SERVICE") || return 1
        endpoint=$(printf %s "$slices" | tr '[' '\n' | grep -F -m 1 "\"nodeName\":\"$NODE_NAME\"") || return 2
        field "$endpoint" zone >./zone
    }

    # Writes the file `external`: the address of this pod's own service. A load balancer may get it late, or get another.
    find_external() {
        [ -n "${EXTERNAL_TYPE:-}" ] || return 0
        host=${EXTERNAL_DOMAIN:+$POD_NAME.$EXTERNAL_DOMAIN}
        port=6379
        if [ "$EXTERNAL_TYPE" = NodePort ]; then
            host=${host:-$HOST_IP}
            port=$((FIRST_NODE_PORT + ${POD_NAME##*-}))
            [ "$FIRST_NODE_PORT" != 0 ] || port=$(field "$(api "services/$POD_NAME-external")" nodePort)
        elif [ -z "$host" ]; then
            ingress=$(api "services/$POD_NAME-external" | grep -o '"ingress":\[{[^}]*') || return
            host=$(field "$ingress" hostname)
            host=${host:-$(field "$ingress" ip)}
        fi
        [ -n "$host" ] && [ -n "$port" ] && echo "$host:$port" >external
    }
  archives: |
    # shellcheck shell=sh
    # Functions for the archives in a bucket. Each installation has its own, in $BUCKET/archive/INSTALLATION.
    # An archive has a folder for each generation, named by the time at which it began (docs/internals/spec/archive.md).
    # A moment needs its generation, and may need the one before and the one after.

    # Takes a time as `date` reads it, and prints it as the name of a generation.
    generation_at() {
        date -d "$1" -u +%Y%m%dT%H%M%SZ
    }

    # Takes a duration such as 7d, and optionally the Unix time from which it counts back.
    generation_ago() {
        case $1 in *s) unit=1 ;; *m) unit=60 ;; *h) unit=3600 ;; *) unit=86400 ;; esac
        generation_at "@$((${2:-$(date -d now +%s)} - ${1%?} * unit))"
    }

    # Takes an installation. Prints its generations, the oldest first.
    list_generations() {
        folders=$(rclone lsf --dirs-only --dir-slash=false "$BUCKET/archive/$1") || return
        echo "$folders" | grep -x "$NAME_PATTERN" | sort
    }

    # Takes generations. Prints those whose names may be later than their beginnings. Names never go back, so after the
    # archiver's clock was ahead they lie in the future, and each is one second after the one before.
    doubtful_generations() {
        echo "$1" | awk -v now="$(generation_at now)" 'NF {
            second = substr($0, 10, 2) * 3600 + substr($0, 12, 2) * 60 + substr($0, 14, 2)
            if (NR > 1 && second == (previous_second + 1) % 86400) print previous "\n" $0
            else if ($0 > now) print
            previous = $0; previous_second = second
        }' | uniq
    }

    # Takes an installation. Prints the name and the beginning of each generation, the oldest first.
    # A generation with a doubtful name began no later than the bucket received its first log file.
    date_generations() {
        names=$(list_generations "$1") || return
        first_logs=$(doubtful_generations "$names" | sed 's|$|/00000001.log|')
        uploads=
        [ -z "$first_logs" ] || uploads=$(echo "$first_logs" | TZ=UTC rclone lsf --recursive --files-only --files-from-raw - \
            --no-traverse --use-server-modtime --format pt "$BUCKET/archive/$1") || return
        for name in $names; do
            uploaded=$(echo "$uploads" | sed -n "/^$name/ { s/.*;//; s/[-:]//g; s/ /T/; s/\$/Z/; p; }")
            echo "$name $(printf '%s\n' "$name" "${uploaded:-$name}" | sort | head -n 1)"
        done
    }

    # Takes the output of date_generations and two times. Prints the generations that the moments between these times need.
    needed_generations() {
        echo "$1" | awk -v from="$2" -v to="$3" 'NF { names[NR] = $1; first += $2 <= from; last += $2 <= to }
            END { for (i = first - 1; i <= last + 1; i++) if (i in names) print names[i] }'
    }

    # Only the bucket's files and the time decide, so the loss of the archiver's volume deletes nothing.
    # Nor does a clock that jumps ahead: the earlier of this pod's and a server's counts.
    expire_generations() {
        all=$(date_generations "$INSTALLATION") || return
        server_time=$(/etc/dunlin/cli -t 10 -h "$SERVICE" TIME | grep -m 1 -xE '[0-9]+') || return
        oldest=$({ generation_ago "$KEEP"; generation_ago "$KEEP" "$server_time"; } | sort | head -n 1)
        kept=$(needed_generations "$all" "$oldest" "$oldest" | head -n 1)
        for each in $(echo "$all" | awk -v kept="$kept" '$1 < kept { print $1 }'); do
            rclone delete "$BUCKET/archive/$INSTALLATION/$each" --rmdirs || return
            echo "Deleted the generation $each from the bucket."
        done
    }

    # Takes a path below the current folder. With several, rclone would go on after a failure and leave a hole in the bucket.
    upload_file() {
        rclone copyto "$1" "$BUCKET/archive/$INSTALLATION/$1" --no-update-modtime --contimeout 10s --timeout 1m
    }

    # The archiver's copy command. It moves the finished files to the bucket, and leaves the newest log file for a restart.
    upload_archive() {
        cd "$DUNLIN_ARCHIVE" || return
        # The log files are listed first and sent last, so the bucket has every snapshot that one of them names.
        logs=$(find . -ignore_readdir_race -name '*.log' -printf '%P\n' | sort)
        snapshots=$(find . -ignore_readdir_race -name '*.rdb' -printf '%P\n')
        for each in $snapshots; do
            upload_file "$each" || return
            rm -f "$each"
        done
        newest=$(echo "$logs" | tail -n 1)
        for each in $logs; do
            [ -e "$each.sent" ] || upload_file "$each" || return
            if [ "$each" = "$newest" ]; then touch "$each.sent"; else rm -f "$each" "$each.sent"; fi
        done
        printf '%s\n' *Z | awk -v current="${newest%/*}" '$0 < current' | xargs -r rmdir --ignore-fail-on-non-empty
    }

    # Takes the archiver's folder. With the newest log file of the bucket, a new pod goes on where the last one has stopped.
    fetch_newest_log() {
        all=$(list_generations "$INSTALLATION") || return
        for each in $(echo "$all" | sort -r); do
            files=$(rclone lsf --files-only "$BUCKET/archive/$INSTALLATION/$each") || return
            newest=$(echo "$files" | grep '\.log$' | sort | tail -n 1)
            [ -n "$newest" ] || continue
            rclone copyto "$BUCKET/archive/$INSTALLATION/$each/$newest" "$1/$each/$newest.partial" &&
                mv "$1/$each/$newest.partial" "$1/$each/$newest"
            return
        done
    }

    refuse_archive() {
        fail "$1 Name an installation in restore.installation, or another place in restore.s3. These installations have an archive here:
    ${installations:-none}"
    }

    # Sets $candidates to the installations that $MADE_BY means, as in restore.sh.
    find_archives() {
        [ -n "$BUCKET" ] || fail "An archive is in a bucket: set backup.s3 or restore.s3."
        installations=$(rclone lsf --dirs-only --dir-slash=false "$BUCKET/archive")
        case ${MADE_BY:-own} in
        any) candidates=$(echo "$installations" | grep .) || refuse_archive "There is no archive." ;;
        own) candidates=$(echo "$installations" | grep -xF "$INSTALLATION") || refuse_archive "This installation has no archive here." ;;
        *) candidates=$(echo "$installations" | grep -xF "$MADE_BY") || refuse_archive "$MADE_BY has no archive here." ;;
        esac
    }

    # Takes an installation, two times, a folder, and optionally a pattern of files to leave out.
    fetch_generations() {
        all=$(date_generations "$1")
        # The newest comes first. The archiver may begin another meanwhile, and the end of the one before it must not be missing then.
        for each in $(needed_generations "$all" "$2" "$3" | sort -r); do
            rclone copy "$BUCKET/archive/$1/$each" "$4/$each" --transfers 16 ${5:+--exclude "$5"}
        done
    }

    # Takes an installation and a folder with some of its generations. Each snapshot becomes a sparse file of its size, so that
    # `history` sees which are missing or cut short.
    make_snapshot_placeholders() {
        for each in "$2"/*Z; do
            [ -d "$each" ] || continue
            files=$(rclone lsf --files-only --format sp --separator ' ' --include '*.rdb' "$BUCKET/archive/$1/${each##*/}") || return
            echo "$files" | while read -r size name; do [ -z "$name" ] || truncate -s "$size" "$each/$name"; done
        done
    }

    # Takes a time or an event as `--cluster restore` does, and a folder for the generations that it needs.
    fetch_moment() {
        moment=$(generation_at "$(echo "${1%@*}" | sed 's/^[0-9.]*$/@&/; s/^latest$/9999-01-01/')") ||
            fail "$1 is neither a time, such as 2027-01-31T12:00:00Z, nor an event that the Job history has listed."
        find_archives
        # The installation that replaces a lost one has an archive too, which begins after the moment.
        begun=
        for candidate in $candidates; do
            all=$(date_generations "$candidate")
            [ -z "$(echo "$all" | awk -v moment="$moment" 'NF && $2 <= moment')" ] || begun=${begun:+$begun }$candidate
        done
        chosen=${begun:-$candidates}
        [ "$(echo "$chosen" | wc -w)" = 1 ] || refuse_archive "It is unclear which archive is meant."
        echo "Restoring from the archive of $chosen"
        fetch_generations "$chosen" "$moment" "$moment" "$2"
    }
  cli: |
    #!/bin/sh
    # dunlin-cli with the release's password and certificates.
    if [ -z "${DUNLIN_NO_LOGIN:-}" ]; then
        DUNLINCLI_AUTH=$(tr -d '\r\n' <"/var/run/secrets/auth/${DUNLIN_PASSWORD_KEY:-password}")
        export DUNLINCLI_AUTH
    fi
    tls=${DUNLIN_TLS_FOLDER:-/var/run/secrets/tls}
    if [ -f "$tls/tls.crt" ]; then set -- --tls --cacert "$tls/ca.crt" --cert "$tls/tls.crt" --key "$tls/tls.key" "$@"; fi
    exec dunlin-cli "$@"
  configure: |
    #!/bin/sh
    # Writes the pod's dunlin.conf into memory: the Secret's lines, then the options.
    set -eu
    # shellcheck source=/dev/null
    . /etc/dunlin/api

    sh /etc/dunlin/rejoin
    umask 077
    cd /run/dunlin/
    # Behind a service mesh the API may be out of reach until the proxy runs. The container `access` asks again.
    for _ in $(seq 30); do
        if find_zone || [ $? != 2 ]; then break; fi
        sleep 1
    done
    find_external || echo "The external address is not known yet." >&2

    cat /etc/dunlin/shape.conf >shape.conf
    sh /etc/dunlin/access >access.conf
    sh /etc/dunlin/options >pod.conf
    cp pod.conf applied.conf
    cat access.conf pod.conf >dunlin.conf
  follow: |
    #!/bin/sh
    # Runs beside each server. At its start, and when the Secret or the users change, it applies them to all running nodes.
    # It also gives its own server changed options, and labels its pod with its shard for the disruption budgets.
    # shellcheck source=/dev/null
    set -eu
    . /etc/dunlin/api
    . /etc/dunlin/members
    trap 'exit 0' TERM
    umask 077
    cd /run/dunlin/
    kept=/data/access.conf

    pause() {
        sleep "$1" &
        wait $!
    }

    # The next pod must know which users to delete, but not their passwords. Shared state outlasts a restart, so there it needs
    # the old password of `default` and the old cluster-secret to put new ones in their place.
    keep_former() {
        awk -v is_shared="$is_shared" 'tolower($1) == "user" { print $1, $2 } is_shared && /^(requirepass|cluster-secret) /' \
            former.conf >$kept.new && sync $kept.new && mv $kept.new $kept
    }

    # For a restart of the server's container.
    write_config() {
        cat access.conf pod.conf >dunlin.new && mv dunlin.new dunlin.conf
    }

    read_wanted() {
        sh /etc/dunlin/access >access.new || return
        cat access.new /etc/dunlin/dunlin.conf >wanted.conf
        cat former.conf access.conf wanted.conf | awk '!seen[$0]++' >former.new
        mv former.new former.conf
        keep_former
        mv access.new access.conf && write_config
    }

    # The service's name may lack this pod for some seconds.
    apply() {
        DUNLIN_NO_LOGIN=yes /etc/dunlin/cli -t 2 --cluster set-access "$SERVICE:6379" 127.0.0.1:6379 \
            --cluster-config wanted.conf --cluster-former-config former.conf
    }

    # Options of another revision may not suit this server, and its pod is about to be replaced.
    read_options() {
        chart=/etc/dunlin/${version##*[[:space:]]}
        [ "$(cat "$chart/revision" 2>/dev/null)" = "$REVISION" ] || return 0
        sh /etc/dunlin/options "$chart" >pod.new || return
        cmp -s pod.new pod.conf || { dunlin-server --print-config pod.new >/dev/null && mv pod.new pod.conf && write_config; }
    }

    # The options come last, since they tell the Job `reshape` that this pod is done. A node that is down does not hold them up.
    follow() {
        read_options || return
        status=0
        result=$({ read_wanted || { echo "[ERR] The users stay as they are."; false; } && apply; } 2>&1) || status=1
        echo "$result"
        if echo "$result" | grep -F '[ERR]' | grep -qv 'Some nodes were left out'; then grep -qi '^ *aclfile ' pod.conf || return; fi
        cmp -s pod.conf applied.conf || sh /etc/dunlin/reconfigure || return
        return $status
    }

    # Prints the label's value as JSON. Shards are numbered in the order of their slots. A cluster that was reshaped by hand may not
    # fit the budgets and the Role. Then no pod has a number, so that all fall under the common budget.
    shard_number() {
        members | awk 'NR == FNR { shape[$1] = $2; pods = shape["cluster-bootstrap-expect"]; next }
            $3 == "primary" { slots[$4]; shards++ } $3 == "replica" { replicas++ } $5 == "myself" && $4 != "-" { own = $4 }
            { sub(/.*-/, "", $1); added += $1 + 0 >= pods }
            END { for (slot in slots) rank += slot + 0 < own + 0
                fits = !added && replicas && shards * (shape["cluster-bootstrap-replicas"] + 1) <= pods
                print fits && own != "" ? "\"" rank + 0 "\"" : "null" }' /etc/dunlin/shape.conf -
    }

    # A pod drops an outdated number at once and takes the new one two rounds later, so that no budget counts pods of two shards.
    label_pod() {
        # shellcheck disable=SC3013 # Debian's shell has -nt. The server writes nodes.conf at each change of the cluster.
        if [ "$label" != null ] && [ "$label" = "$seen_number" ] && [ asked -nt /data/nodes.conf ] && [ $((round % 10)) != 0 ]; then
            return
        fi
        : >asked
        number=$(shard_number)
        [ "$number" = "$seen_number" ] || seen_number=$number seen_round=$round
        [ $((round - seen_round)) -ge 2 ] || number=null
        [ "$number" != "$label" ] || return 0
        api_patch "pods/$POD_NAME" "{\"metadata\": {\"labels\": {\"dunlin/shard\": $number}}}" && label=$number
    }

    # An ordinary failover ends within these rounds.
    watch_cache() {
        [ "$(timeout 20 /etc/dunlin/cli CLUSTER INFO 2>&1 | grep -c 'cluster_state:ok\|cluster_slots_ok:16384')" != 2 ] || whole_round=$round
        [ $((round - whole_round)) -ge 3 ] || return 0
        whole_round=$round
        timeout 600 sh /etc/dunlin/refill &
        wait $!
    }

    [ -f former.conf ] || cat $kept >former.conf 2>/dev/null || true
    applied='' told='' is_shared='' label=null seen_number='' round=0 whole_round=0
    [ ! -f asked ] || label=unknown # This container has restarted.
    if grep -qi '^ *cluster-shared-state.*yes' pod.conf; then is_shared=yes; fi
    while :; do
        if [ -z "$is_shared" ] && [ -f /data/nodes.conf.shared ]; then
            is_shared=yes
            keep_former || true
        fi
        round=$((round + 1))
        find_zone || true
        if [ ! -f external ] || [ $((round % 10)) = 0 ]; then find_external || true; fi
        version=$(for file in zone external; do [ ! -s $file ] || { read -r line <$file; echo "$line"; }; done
            exec readlink /var/run/secrets/auth/..data /etc/dunlin/..data)
        if [ "$version" != "$applied" ]; then
            if output=$(follow 2>&1); then
                applied=$version
                cp wanted.conf former.conf
                keep_former || true
            fi
            [ "$output" = "$told" ] && [ "$version" != "$applied" ] || printf '%s %s\n' "$(date -u +%FT%TZ)" "$output"
            told=$output
        fi
        [ "$LABELS_POD" != true ] || label_pod || true
        [ "$IS_CACHE" != true ] || watch_cache || true
        pause 3
    done
  job: |
    # shellcheck shell=sh
    # Functions for the scripts of all Jobs.
    trap 'exit 143' TERM # Process 1 would ignore it.
    # shellcheck source=/dev/null
    . /etc/dunlin/members

    fail() {
        echo "$@" >&2
        exit 1
    }

    # The addresses of the pods in the wanted shape.
    pods() {
        seq 0 $((SHARDS * (REPLICAS + 1) - 1)) | sed "s/.*/$SERVICE-&.$SERVICE:6379/"
    }

    refuses_key() {
        for address in $(getent ahosts "$SERVICE" | awk '$2 == "STREAM" { print $1 }'); do
            if DUNLIN_PASSWORD_KEY=$1 timeout 3 /etc/dunlin/cli -h "$address" PING 2>&1 | grep -q WRONGPASS; then return; fi
        done
        return 1
    }

    # A new pod sees a changed Secret at once, and the running ones a minute or two later.
    wait_for_password() {
        for try in $(seq 90); do
            refuses_key password || return 0
            if [ -s /var/run/secrets/auth/previous-password ] && ! refuses_key previous-password; then
                export DUNLIN_PASSWORD_KEY=previous-password
                return
            fi
            [ "$try" != 1 ] || echo "Waiting until the pods have taken up the Secret's password."
            sleep 2
        done
        echo "Pods refuse the Secret's password. Put the one that they have into its key previous-password." >&2
    }

    # Changes when the kubelet delivers another password or certificate.
    secrets_checksum() {
        cat /var/run/secrets/auth/*password /var/run/secrets/tls/* /var/run/secrets/standby-*/* 2>/dev/null | sha256sum
    }
  leave: |
    #!/bin/sh
    # Runs before a pod stops, and its server waits for it. If the StatefulSet has shrunk without the Job `prepare`, the pods that go
    # hand their slots over now. If they can't, the StatefulSet gets its size back (adr/0168).
    # In a rollout or a rollback, the last copy of a shard waits until another one is ready.
    # shellcheck source=/dev/null
    set -eu
    . /etc/dunlin/job
    . /etc/dunlin/api
    start=$(date +%s)
    first=$SERVICE-0.$SERVICE

    # Takes a percentage of the grace period.
    seconds_until() {
        echo $((start + GRACE_SECONDS * $1 / 100 - $(date +%s)))
    }

    # Sets $count. A size of 0 stops the whole cluster, and leaves no pod to take slots.
    is_removed() {
        stateful_set=$(api "statefulsets/$SERVICE" --retry 2) || return
        count=$(field "$stateful_set" replicas)
        [ "$count" -gt 0 ] && [ "${POD_NAME##*-}" -ge "$count" ]
    }

    is_member() {
        members | grep -q ' primary '
    }

    # The controller may delete pods before it publishes the new revision.
    # When an unfinished rollout is rolled back, both revisions of the StatefulSet are the earlier one. Only the pod has another.
    is_rollout() {
        sleep 2
        stateful_set=$(api "statefulsets/$SERVICE") && [ "$(field "$stateful_set" replicas)" -gt 0 ] || return
        wanted=$(field "$stateful_set" updateRevision)
        [ "$(field "$stateful_set" currentRevision)" = "$wanted" ] || return 0
        own_pod=$(api "pods/$POD_NAME" --retry 2) && [ "$(field "$own_pod" controller-revision-hash)" != "$wanted" ]
    }

    # Prints the other pods of this pod's shard. Replicas restart first, so it prints none for a replica whose primary is up.
    partners() {
        members | awk '$5 == "myself" { own = $4; next } { pods[$4] = pods[$4] " " $1 } $3 == "primary" && $5 == "up" { served[$4] }
            END { if (own != "-" && !(own in served)) print pods[own] }'
    }

    # Takes a percentage of the grace period, at which the wait ends.
    wait_for_other_copy() {
        while others=$(partners) && [ -n "$others" ] && [ "$(seconds_until "$1")" -gt 0 ]; do
            # After a shrink the Role no longer names the pods that were to go, but the service's endpoints list them.
            ready=$(api "endpointslices?labelSelector=kubernetes.io/service-name=$SERVICE" | tr '[' '\n' | grep '"serving":true,"terminating":false') || true
            for pod in $others; do
                case $ready in *"\"$pod\""*) return ;; esac
            done
            [ -n "${has_waited:-}" ] || echo "This pod has the last copy of its shard. It waits until one of these is ready:$others"
            has_waited=yes
            sleep 1
        done
    }

    if ! { is_removed && is_member; }; then
        ! is_rollout || wait_for_other_copy 65 # The rest of the grace period is for the final save.
        exit 0
    fi
    size=$(($(members | sed -n 's/^[^ ]*-\([0-9]\{1,\}\) .*/\1/p' | sort -n | tail -n 1) + 1))
    REPLICAS=$(field "$stateful_set" dunlin/replicas-per-shard)
    SHARDS=$((count / (REPLICAS + 1)))
    echo "The StatefulSet has shrunk to $count pods, and this one is still a member."
    while [ $((count % (REPLICAS + 1))) = 0 ] && left=$(seconds_until 65) && [ "$left" -gt 0 ] && is_member && is_removed; do
        # The last pod works for all. Status 143 means that a Job has taken over.
        if members | grep -v ' down$' | tail -n 1 | grep -q ' myself$' && ! is_reshaping -h "$first"; then
            # shellcheck disable=SC2046 # One argument for each pod.
            timeout -k 5 "$left" /etc/dunlin/cli --cluster reshape $(pods) --cluster-masters "$SHARDS" --cluster-replicas "$REPLICAS" \
                --cluster-wait 30 || [ $? = 143 ] || break
        fi
        sleep 2
    done
    is_member || exit 0

    echo "The pods that go were not emptied, so the StatefulSet gets its $size pods back."
    if is_removed; then
        api_patch "statefulsets/$SERVICE/scale" "{\"spec\": {\"replicas\": $size}}"
        # A run that went on would forget the pods while they restart. This name counts as a newer run, which ends it.
        timeout 3 /etc/dunlin/cli -h "$first" SUBSCRIBE __dunlin__:reshape:9 >/dev/null || true
    fi
    while is_reshaping -h "$first" && [ "$(seconds_until 75)" -gt 0 ]; do sleep 1; done
    wait_for_other_copy 90
  members: |
    # shellcheck shell=sh
    # Functions that ask the cluster about its members.

    # Takes options of dunlin-cli. Prints a line for each member: POD ID ROLE SHARD STATE.
    # ROLE is primary, replica or spare. SHARD is the lowest slot of its shard, or -. STATE is myself, up or down.
    members() {
        timeout 20 /etc/dunlin/cli -t 3 "$@" CLUSTER NODES 2>/dev/null | awk 'length($1) == 40 && $3 !~ /handshake/ {
            pod = $2; if (!sub(/^[^,]*,/, "", pod)) pod = "-"; sub(/\..*/, "", pod)
            pods[$1] = pod; primaries[$1] = $4 == "-" ? $1 : $4
            states[$1] = $3 ~ /myself/ ? "myself" : $3 ~ /fail/ ? "down" : "up"
            if ($9 ~ /^[0-9]/) slots[$1] = $9 + 0
        } END { for (id in pods) {
            primary = primaries[id]; serves = primary in slots
            print pods[id], id, primary != id ? "replica" : serves ? "primary" : "spare", serves ? slots[primary] : "-", states[id]
        } }' | sort -V
    }

    # Takes a pod and an option. Prints nothing if the pod does not answer.
    option_of() {
        timeout 10 /etc/dunlin/cli -t 3 -h "$1.$SERVICE" CONFIG GET "$2" 2>/dev/null | sed -n 2p
    }

    # Takes a pod. CONFIG may be renamed, so this reads CLUSTER INFO.
    machine_of() {
        timeout 10 /etc/dunlin/cli -t 3 -h "$1.$SERVICE" CLUSTER INFO 2>/dev/null | tr -d '\r' | sed -n 's/^cluster_machine://p'
    }

    # Takes options of dunlin-cli. True while `prepare` or `reshape` runs.
    is_reshaping() {
        timeout 20 /etc/dunlin/cli -t 3 "$@" PUBSUB CHANNELS '__dunlin__:reshape:*:*' 2>/dev/null | grep -q reshape:
    }

    # Prints a line for each machine whose loss would stop the cluster.
    single_points() {
        /etc/dunlin/cli --cluster check "$SERVICE:6379" 2>&1 | grep -o 'The loss of machine .*'
    }
  options: |
    #!/bin/sh
    # Prints the options of this pod: what only the pod knows, then the chart's and the user's lines. Runs in /run/dunlin.
    set -eu
    chart=${1:-/etc/dunlin}
    percent=$(cat "$chart/maxmemory-percent")

    echo "cluster-announce-hostname $POD_NAME.$SERVICE.$POD_NAMESPACE.svc.$CLUSTER_DOMAIN"
    echo "cluster-announce-human-nodename $POD_NAME"
    # Behind a service mesh, a connection's source is the proxy.
    [ -z "${POD_IP:-}" ] || printf '%s-announce-ip %s\n' cluster "$POD_IP" replica "$POD_IP"
    [ ! -f zone ] || sed -n 's/^./availability-zone &/p' zone
    [ ! -f external ] || echo "cluster-announce-external $(cat external)"
    echo "cluster-announce-deployment $REVISION-$PLACEMENT-$RUNTIME-$(cat "$chart/settings")"
    echo "cluster-announce-machine $NODE_NAME"
    echo "maxmemory $percent%"
    cat shape.conf "$chart/dunlin.conf"
  reconfigure: |
    #!/bin/sh
    # Gives the running server the options in which pod.conf differs from applied.conf, in one CONFIG SET. Runs in /run/dunlin.
    set -eu

    # One line for each option. The server resolves aliases and repeated lines, and prints defaults as `#name value`, or `#name ...`.
    values_of() {
        all=$(dunlin-server --print-config "$1")
        printf '%s\n' "$all" | awk '/^#?[a-z]/ {
            if (sub(/^#/, "")) sub(/ \.\.\.$/, " unset")
            name = $1; sub(/^[^ ]* /, "")
            values[name] = values[name] (count[name]++ ? " " : "") $0
        } END { for (name in values) if (name != "user") print name, values[name] ~ /^"/ ? values[name] : "\"" values[name] "\"" }'
    }

    # Reads lines of names and values. Prints the server's reply.
    set_options() {
        { printf 'CONFIG SET '; tr '\n' ' '; echo; } | timeout 60 /etc/dunlin/cli 2>&1 || true
    }

    values_of applied.conf >applied.values
    values_of pod.conf >pod.values
    changes=$(grep -vxFf applied.values pod.values) || true
    if [ -n "$changes" ]; then
        reply=$(printf %s "$changes" | set_options)
        # At its start the server lowers maxclients to its limit of files. CONFIG SET only names that number.
        case $reply in *"'maxclients'"*'try with '*)
            echo "maxclients is lowered to ${reply##* }."
            reply=$(printf %s "$changes" | sed "s/^maxclients .*/maxclients ${reply##* }/" | set_options)
            ;;
        esac
        [ "$reply" = OK ] || { echo "The server has not taken the new options: $reply"; exit 1; }
        echo "Options set: $(printf '%s\n' "$changes" | cut -d ' ' -f 1 | sort | xargs)"
    fi
    cp pod.conf applied.conf
  refill: |
    #!/bin/sh
    # For a cache without volumes, whose pods return as new nodes. Once every pod runs, a member that none of them is will never return.
    # So this ends the wait for its vote and gives its slots, empty, to the new nodes.
    # shellcheck source=/dev/null
    set -eu
    . /etc/dunlin/job
    REPLICAS=$(awk '$1 == "cluster-bootstrap-replicas" { print $2 }' /etc/dunlin/shape.conf)
    SHARDS=$(($(awk '$1 == "cluster-bootstrap-expect" { print $2 }' /etc/dunlin/shape.conf) / (REPLICAS + 1)))

    # Takes a pod and a command.
    ask() (
        host=$1.$SERVICE
        shift
        timeout 20 /etc/dunlin/cli -t 3 -h "$host" "$@"
    )

    take_over() {
        printf 'CONFIG SET cluster-allow-data-loss yes\nCLUSTER FAILOVER TAKEOVER\nCONFIG SET cluster-allow-data-loss no\n' | ask "$1"
        sleep 2 # The others hear of it.
    }

    # The first pod works for all.
    table=$(members)
    [ "$(echo "$table" | awk '$5 != "down" { print $5; exit }')" = myself ] || exit 0

    # The ConfigMap's shape may be behind, so the pods that the members name count, too.
    names=$({ pods | cut -d . -f 1; echo "$table" | awk '$1 != "-" { print $1 }'; } | sort -u)
    ids=$(for pod in $names; do ask "$pod" CLUSTER MYID 2>/dev/null | grep -x '[0-9a-f]\{40\}' || exit; done) || exit 0
    down=$(for pod in $names; do members -h "$pod.$SERVICE"; done | awk '$5 == "down" { print $2 }' | sort -u)
    # Pods that run but can't reach each other have another fault.
    ! echo "$down" | grep -qxF "$ids" || exit 0
    [ -n "$down" ] || ! ask "$POD_NAME" CLUSTER INFO | grep -q 'cluster_id:0\|cluster_slots_assigned:16384' || exit 0

    echo "Pods have returned without their data. The cluster goes on without the nodes that they were."
    for pod in $names; do
        if members -h "$pod.$SERVICE" | awk '$3 == "primary" && $5 == "down" { lost[$4] } $5 == "myself" { own = $4 } END { exit !(own in lost) }'; then
            take_over "$pod"
        fi
    done
    for pod in $names; do
        if [ "$(ask "$pod" CLUSTER INFO | grep -c 'cluster_log_state:on\|cluster_log_has_leader:0')" = 2 ] &&
            ! ask "$pod" ROLE | grep -qx slave; then take_over "$pod"; fi
    done
    for pod in $names; do
        for id in $down; do echo "CLUSTER FORGET $id"; done | ask "$pod" >/dev/null
    done
    # shellcheck disable=SC2046 # One argument for each pod.
    exec /etc/dunlin/cli --cluster ensure $(pods) --cluster-masters "$SHARDS" --cluster-replicas "$REPLICAS" --cluster-allow-few-masters \
        --cluster-fix-with-unreachable-masters --cluster-yes --cluster-wait 30
  rejoin: |
    #!/bin/sh
    # Runs in the data folder, before the server. A pod that was down when a shrink removed it could not be emptied. With its old
    # files it would stay outside the cluster, or bring deleted keys back. So they are put aside, and it joins as a new node.
    # In any doubt they stay.
    set -eu
    first=$SERVICE-0.$SERVICE
    id=$(awk '$3 ~ /myself/ { print $1 }' nodes.conf 2>/dev/null) || exit 0
    members=$(timeout 3 /etc/dunlin/cli -h "$first" CLUSTER NODES 2>/dev/null | grep -o '^[0-9a-f]\{40\}') || exit 0
    case $members in *"$id"*) exit 0 ;; esac

    # True when every member's reply to CLUSTER $1 has the text $2.
    all_say() {
        replies=$(timeout 30 /etc/dunlin/cli --cluster call "$first:6379" CLUSTER "$1") &&
            [ "$(echo "$replies" | grep -c "$2")" = "$(echo "$members" | wc -l)" ]
    }

    # It is the same cluster, it serves all slots, and none of its members knows this node.
    { grep -qF "$members" nodes.conf && all_say INFO cluster_slots_ok:16384 && all_say NODES myself; } || exit 0
    case $replies in *"$id"*) exit 0 ;; esac

    aside=removed-$id
    mkdir -p "$aside"
    rm -f access.conf
    find . -mindepth 1 -maxdepth 1 ! -name nodes.conf ! -name 'removed-*' ! -name lost+found -exec mv -t "$aside" {} +
    mv nodes.conf "$aside" # Last, so that an interrupted run is repeated.
    echo "The cluster has removed this node. Its old files are in /data/$aside, which you may delete."
  store: |
    # shellcheck shell=sh
    # Functions for the places of backups: `.` is the volume, and any other place is a path for rclone, such as $BUCKET.
    # A backup is a folder named TIME-INSTALLATION, and an installation is NAMESPACE.NAME.CLUSTER_ID (adr/0165).
    # Up to 0.3.0 the folder's name was only the time.
    NAME_PATTERN='[0-9]\{8\}T[0-9]\{6\}Z'
    if [ -f /var/run/secrets/s3/ca.crt ]; then export RCLONE_CA_CERT=/var/run/secrets/s3/ca.crt; fi

    # Sets $INSTALLATION, and $NODE_IDS to the cluster's members. The cluster id is 0 if the nodes have agreed on none.
    identify_installation() {
        # The service's name may lead to a pod that has not joined yet.
        for _ in 1 2 3 4 5; do
            answer=$(printf 'CLUSTER INFO\nCLUSTER NODES\n' | /etc/dunlin/cli -t 10 -h "$SERVICE") || true
            CLUSTER_ID=$(echo "$answer" | sed -n 's/^cluster_id:\([0-9]*\).*/\1/p')
            [ "${CLUSTER_ID:=0}" = 0 ] || break
        done
        NODE_IDS=$(echo "$answer" | grep -o '^[0-9a-f]\{40\}') || true
        INSTALLATION=${POD_NAMESPACE:-default}.$SERVICE.$CLUSTER_ID
    }

    # The complete backups of a place, of all installations, the newest first.
    list_backups() {
        if [ "$1" = . ]; then
            files=$(printf '%s\n' */manifest.json)
        else
            files=$(rclone lsf --recursive --max-depth 2 --files-only "$1") || return
        fi
        printf '%s\n' "$files" | sed -n "s|^\($NAME_PATTERN\(-[a-z0-9.-]*\)\{0,1\}\)/manifest.json$|\1|p" | sort -r
    }

    # Takes a place, and the path of a file in it.
    read_file() {
        if [ "$1" = . ]; then cat "$2"; else rclone cat "$1/$2"; fi
    }

    # Takes the start of a path. Sets $folder to a new folder, which is deleted when the script ends.
    make_scratch_folder() {
        folder=$(mktemp -d "$1.XXXXXX.download")
        trap 'rm -rf "$folder"' EXIT
    }

    # Takes the name of a backup.
    has_cluster_id() {
        case $1 in *Z | *.0) return 1 ;; esac
    }

    # Takes a text and node ids, one on each line.
    names_a_node() {
        [ -n "$2" ] && echo "$1" | grep -qF "$2"
    }

    # The complete backups of a place that this installation has made, the newest first. Without a cluster id, the node ids decide.
    own_backups() {
        names=$(list_backups "$1") || return
        for each in $names; do
            if has_cluster_id "$each" && [ "$CLUSTER_ID" != 0 ]; then
                [ "${each#*-}" = "$INSTALLATION" ] || continue
            else
                manifest=$(read_file "$1" "$each/manifest.json") || return
                names_a_node "$manifest" "$NODE_IDS" || continue
            fi
            echo "$each"
        done
    }

    # Takes a manifest's text. Those of 0.2.0 don't count their keys.
    has_keys() {
        case $1 in *'"keys":'[1-9]*) ;; *'"keys":0'*) return 1 ;; esac
    }

    # Takes a place and optionally some of its backups, the newest first. Prints the newest one that has keys, or nothing.
    newest_with_keys() {
        names=${2-$(list_backups "$1")} || return
        for each in $names; do
            manifest=$(read_file "$1" "$each/manifest.json") || return
            if has_keys "$manifest"; then
                echo "$each"
                return
            fi
        done
    }

    # Takes a place and the name of the new backup. Prints this installation's other backups that are beyond $KEEP.
    expired_backups() {
        own=$(own_backups "$1") || return
        echo "$own" | grep -vxF "$2" | tail -n "+$KEEP"
    }

    # Takes a backup's folder, a place for rclone, and the backup's name. Then deletes the expired and the interrupted ones there.
    # The manifest is copied last and deleted first, so that half a backup never looks complete.
    copy_backup() {
        for filter in --exclude --include; do
            rclone copy "$1" "$2/$3" $filter /manifest.json
            rclone check --download "$1" "$2/$3" $filter /manifest.json
        done
        expired=$(expired_backups "$2" "$3")
        folders=$(rclone lsf --dirs-only --dir-slash=false "$2")
        complete=$(list_backups "$2")
        interrupted=$(echo "$folders" | grep -vxF "$complete" |
            awk -v name="$3" -v own="-$INSTALLATION" '$0 < name && substr($0, 17) == own && own !~ /\.0$/')
        for old in $expired $interrupted; do
            rclone delete "$2/$old" --include /manifest.json
            rclone delete "$2/$old"
            [ ! -d "$2/$old" ] || rmdir "$2/$old"
        done
    }
  users: ""
  maxmemory-percent: "75"
  settings: "db51c728"
  has-cluster-secret: "true"
  persistence: "10737418240 "
  revision: "dc1316c92570"

---
# Source: dunlin/templates/backup.yaml
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: dunlin-backups
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 10Gi}
---
# Source: dunlin/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: dunlin
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [dunlin], verbs: [get]}
  - {apiGroups: [""], resources: [pods], resourceNames: ["dunlin-0","dunlin-1","dunlin-2","dunlin-3","dunlin-4","dunlin-5"], verbs: [get, patch]}
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [dunlin], verbs: [patch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list]}
---
# Source: dunlin/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: dunlin-spread
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [dunlin], verbs: [get]}
  - {apiGroups: [""], resources: [pods], resourceNames: ["dunlin-0","dunlin-1","dunlin-2","dunlin-3","dunlin-4","dunlin-5"], verbs: [get, patch]}
  - {apiGroups: [""], resources: [pods/eviction], resourceNames: ["dunlin-0","dunlin-1","dunlin-2","dunlin-3","dunlin-4","dunlin-5"], verbs: [create]}
---
# Source: dunlin/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: dunlin
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: dunlin}
subjects:
  - {kind: ServiceAccount, name: dunlin}
---
# Source: dunlin/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: dunlin-spread
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: dunlin-spread}
subjects:
  - {kind: ServiceAccount, name: dunlin-spread}

---
# Source: dunlin/templates/services.yaml
# The names of the pods. They must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: dunlin
  labels:
    app: dunlin
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: dunlin}
  ports:
    - {name: clients, port: 6379, appProtocol: tcp}
    - {name: bus, port: 16379, appProtocol: tcp}
    - {name: metrics, port: 9121}
---
# Source: dunlin/templates/services.yaml
# One stable address for a client's first connection, served by the pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: dunlin-client
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
spec:
  selector: {app: dunlin}
  ports:
    - {name: clients, port: 6379, appProtocol: tcp}

---
# Source: dunlin/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dunlin
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
  annotations:
    dunlin/replicas-per-shard: "1"
spec:
  serviceName: dunlin
  replicas: 6
  # The first start needs all pods at once. Updates still replace one at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: dunlin}
  template:
    metadata:
      labels:
        app: dunlin
        app.kubernetes.io/instance: dunlin
        app.kubernetes.io/name: dunlin
      annotations:
        checksum/config: 36e7766a16e2545f15ccfb196a60a8e4c359853cd544c18553b59a0a72fc293d
        kubectl.kubernetes.io/default-container: dunlin
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 999
        runAsNonRoot: true
        runAsUser: 999
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: dunlin
      terminationGracePeriodSeconds: 120
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: dunlin}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: dunlin}
      initContainers:
        - name: configure
          image: localhost/dunlin:0.10.0
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          command: [sh, /etc/dunlin/configure]
          workingDir: /data
          env:
            - {name: REVISION, value: "dc1316c92570"}
            - {name: PLACEMENT, value: "75b2a0de"}
            - {name: RUNTIME, value: "668d94ec"}
            - {name: SERVICE, value: dunlin}
            - {name: CLUSTER_DOMAIN, value: cluster.local}
            - {name: ZONE_LOOKUP, value: "true"}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          # The server's own, so that this container changes neither the pod's limits nor its QoS class.
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 100m
          volumeMounts:
            - {name: chart, mountPath: /etc/dunlin, readOnly: true}
            - {name: auth, mountPath: /var/run/secrets/auth, readOnly: true}
            - {name: run, mountPath: /run/dunlin}
            - {name: data, mountPath: /data}
            - {name: api, mountPath: /var/run/secrets/api, readOnly: true}
      containers:
        - name: dunlin
          image: localhost/dunlin:0.10.0
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          command: [dunlin-server, /run/dunlin/dunlin.conf]
          # Services send new connections for a moment longer. The container `access` holds the lock while the pod has slots to give away.
          lifecycle:
            preStop:
              exec: {command: [sh, -c, sleep 3; flock /run/dunlin/leave.lock true]}
          ports:
            - {name: clients, containerPort: 6379}
            - {name: bus, containerPort: 16379}
            - {name: metrics, containerPort: 9121}
          # /livez also answers while a large data set loads.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A rollout may delete every unready pod at once, so a healthy pod must stay ready while others are missing.
          readinessProbe:
            httpGet: {path: "/readyz?mode=rollout", port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 100m
          volumeMounts:
            - {name: chart, mountPath: /etc/dunlin, readOnly: true}
            - {name: auth, mountPath: /var/run/secrets/auth, readOnly: true}
            - {name: run, mountPath: /run/dunlin}
            - {name: data, mountPath: /data}
        - name: access
          image: localhost/dunlin:0.10.0
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          command: [sh, /etc/dunlin/follow]
          lifecycle:
            preStop:
              exec: {command: [sh, -c, flock /run/dunlin/leave.lock sh /etc/dunlin/leave >/proc/1/fd/1 2>&1]}
          env:
            - {name: REVISION, value: "dc1316c92570"}
            - {name: PLACEMENT, value: "75b2a0de"}
            - {name: RUNTIME, value: "668d94ec"}
            - {name: SERVICE, value: dunlin}
            - {name: CLUSTER_DOMAIN, value: cluster.local}
            - {name: ZONE_LOOKUP, value: "true"}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: GRACE_SECONDS, value: "120"}
            - {name: LABELS_POD, value: "true"}
            - {name: IS_CACHE, value: ""}
          resources:
            requests: {cpu: 10m}
            limits: {memory: 64Mi}
          volumeMounts:
            - {name: chart, mountPath: /etc/dunlin, readOnly: true}
            - {name: auth, mountPath: /var/run/secrets/auth, readOnly: true}
            - {name: run, mountPath: /run/dunlin}
            - {name: data, mountPath: /data}
            - {name: api, mountPath: /var/run/secrets/api, readOnly: true}
      volumes:
        - name: chart
          configMap: {name: dunlin, defaultMode: 0555}
        - name: auth
          secret: {secretName: "dunlin", defaultMode: 0440, optional: false}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 4Mi}
        - name: api
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}

---
# Source: dunlin/templates/backup.yaml
# Most storage classes bind a claim when a pod first uses it, and `helm install --wait` waits for that.
apiVersion: batch/v1
kind: Job
metadata:
  # A Job can't be changed, so another content needs another name.
  name: dunlin-backup-volume-230e4cc0
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
spec:
  # No ttlSecondsAfterFinished: a tool that keeps the release in sync would run the Job again and again.
  template:
    metadata:
      labels:
        app: dunlin-job
        app.kubernetes.io/instance: dunlin
        app.kubernetes.io/name: dunlin
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 999
        runAsNonRoot: true
        runAsUser: 999
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: check
          image: localhost/dunlin:0.10.0
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          command:
            - sh
            - -c
            - |
              . /etc/dunlin/job
              . /etc/dunlin/store
              test -w /backups
          env:
            - {name: SERVICE, value: dunlin}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: BUCKET, value: ""}
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 10m
              memory: 64Mi
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: chart, mountPath: /etc/dunlin, readOnly: true}
            - {name: auth, mountPath: /var/run/secrets/auth, readOnly: true}
            - {name: backups, mountPath: /backups}
      volumes:
        - name: chart
          configMap: {name: dunlin, defaultMode: 0555}
        - name: auth
          secret: {secretName: "dunlin", defaultMode: 0440, optional: false}
        - name: backups
          persistentVolumeClaim: {claimName: "dunlin-backups"}

---
# Source: dunlin/templates/backup.yaml
apiVersion: batch/v1
kind: CronJob
metadata:
  name: dunlin-backup
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
  annotations:
    argocd.argoproj.io/ignore-healthcheck: "true"
    argocd.argoproj.io/sync-wave: "2"
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A Job that can't start would hold back all later ones.
      activeDeadlineSeconds: 21600
      template:
        metadata:
          labels:
            app: dunlin-job
            app.kubernetes.io/instance: dunlin
            app.kubernetes.io/name: dunlin
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            fsGroup: 999
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 999
            runAsNonRoot: true
            runAsUser: 999
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: backup
              image: localhost/dunlin:0.10.0
              imagePullPolicy: IfNotPresent
              securityContext:
                allowPrivilegeEscalation: false
                capabilities:
                  drop:
                  - ALL
                readOnlyRootFilesystem: true
              command:
                - sh
                - -c
                - |
                  . /etc/dunlin/job
                  . /etc/dunlin/store
                  # Writes a backup to the volume. With a bucket, the volume is only scratch space, and the backup is copied to $BUCKET.
                  # The place loses this installation's oldest backups once it has the new one, verified.
                  set -eu
                  cd /backups

                  # Takes a place and a title.
                  report() {
                      own=$(own_backups "$1")
                      all=$(list_backups "$1")
                      others=$(echo "$all" | grep -vxF "$own" | grep -vxF "$name" | sort | xargs)
                      [ -z "$others" ] || echo "Left alone, since other installations made them: $others"
                      echo "$2: $(printf '%s\n' "$own" "$name" | sort -u | xargs)"
                  }

                  wait_for_password
                  identify_installation
                  name=$(date -u +%Y%m%dT%H%M%SZ)-$INSTALLATION
                  # Installations may share the volume. No Job runs for a day.
                  find . -maxdepth 1 \( -name "*Z-$INSTALLATION.partial" -o -mtime +0 \( -name '*Z*.partial' -o -name '*Z*.download' \) \) -exec rm -rf {} +
                  # After backup.keep was lowered, a full volume has room again.
                  [ -n "$BUCKET" ] || for old in $(expired_backups . "$name" | tail -n +2); do rm -r "$old"; done
                  mkdir "$name.partial"
                  trap 'rm -rf "$name.partial"' EXIT
                  set -- --cluster-pause "$PAUSE_MS" --cluster-no-note
                  [ -z "$BUCKET" ] || set -- "$@" --cluster-local-users
                  /etc/dunlin/cli --cluster backup "$SERVICE:6379" "$name.partial" "$@"

                  if ! has_keys "$(cat "$name.partial/manifest.json")"; then
                      older=$(newest_with_keys "${BUCKET:-.}")
                      if [ -n "$older" ]; then
                          echo "The cluster has no keys, so this backup is not kept. The newest one with keys is $older."
                          exit 0
                      fi
                  fi

                  if [ -z "$BUCKET" ]; then
                      mv -T "$name.partial" "$name"
                      sync .
                      expired=$(expired_backups . "$name")
                      for old in $expired; do rm -r "$old"; done
                      report . Backups
                  else
                      # The Job is not repeated after this status. Each try could cost the bucket an older backup.
                      trap 'rm -rf "$name.partial"; echo "The work in the bucket has failed." >&2; exit 3' EXIT
                      copy_backup "$name.partial" "$BUCKET" "$name"
                      report "$BUCKET" "In the bucket"
                      trap 'rm -rf "$name.partial"' EXIT
                  fi

                  # For the alert about old backups, which must also notice a copy that fails.
                  /etc/dunlin/cli --cluster call "$SERVICE:6379" CLUSTER NOTEBACKUP --cluster-only-masters >/dev/null || true
              env:
                - {name: SERVICE, value: dunlin}
                - {name: KEEP, value: "4"}
                - {name: PAUSE_MS, value: "0"}
                - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
                - {name: BUCKET, value: ""}
              resources:
                limits:
                  memory: 1Gi
                requests:
                  cpu: 10m
                  memory: 64Mi
              terminationMessagePolicy: FallbackToLogsOnError
              volumeMounts:
                - {name: chart, mountPath: /etc/dunlin, readOnly: true}
                - {name: auth, mountPath: /var/run/secrets/auth, readOnly: true}
                - {name: backups, mountPath: /backups}
          volumes:
            - name: chart
              configMap: {name: dunlin, defaultMode: 0555}
            - name: auth
              secret: {secretName: "dunlin", defaultMode: 0440, optional: false}
            - name: backups
              persistentVolumeClaim: {claimName: "dunlin-backups"}
---
# Source: dunlin/templates/backup.yaml
# Never runs by itself: kubectl create job restore --from cronjob/dunlin-restore
apiVersion: batch/v1
kind: CronJob
metadata:
  name: dunlin-restore
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
  annotations:
    argocd.argoproj.io/ignore-healthcheck: "true"
spec:
  schedule: "0 0 31 2 *"
  suspend: true
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        metadata:
          labels:
            app: dunlin-job
            app.kubernetes.io/instance: dunlin
            app.kubernetes.io/name: dunlin
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            fsGroup: 999
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 999
            runAsNonRoot: true
            runAsUser: 999
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: restore
              image: localhost/dunlin:0.10.0
              imagePullPolicy: IfNotPresent
              securityContext:
                allowPrivilegeEscalation: false
                capabilities:
                  drop:
                  - ALL
                readOnlyRootFilesystem: true
              command:
                - sh
                - -c
                - |
                  . /etc/dunlin/job
                  . /etc/dunlin/store
                  # Loads a backup from the bucket, or else from the volume, into the running cluster, which may have another shape.
                  # $MADE_BY says whose backups count for `latest`: own, an installation, or any (the place must have those of only one).
                  # With $AT or $BEFORE it loads a moment of that installation's archive instead.
                  # shellcheck source=/dev/null
                  set -eu
                  . /etc/dunlin/archives
                  cd /backups
                  place=${BUCKET:-.}

                  # Only shared state keeps restored users through a restart.
                  can_share() {
                      ! grep -qi '^ *cluster-shared-state.*no' /etc/dunlin/dunlin.conf &&
                          { [ "$(cat /etc/dunlin/has-cluster-secret)" = true ] || [ -f /var/run/secrets/tls/tls.crt ]; }
                  }

                  refuse() {
                      fail "$1 Name a backup in restore.backup, an installation (what follows the time in a name) in restore.installation," \
                          "or another place in restore.s3 or restore.existingClaim. These backups exist here:
                  ${all:-none}"
                  }

                  # Refuses unless one installation has made all backups of the place. Where a name has no cluster id, a common node shows that.
                  require_one_installation() {
                      newest=$(echo "$all" | head -n 1)
                      for each in $all; do
                          if has_cluster_id "$each" && has_cluster_id "$newest"; then
                              [ "${each#*-}" != "${newest#*-}" ] || continue
                          else
                              nodes=$(read_file "$place" "$each/nodes.json")
                              newest_nodes=$(read_file "$place" "$newest/nodes.json")
                              ! names_a_node "$nodes" "$(echo "$newest_nodes" | grep -ow '[0-9a-f]\{40\}')" || continue
                          fi
                          refuse "Several installations have made backups here, so it is unclear which is the latest."
                      done
                  }

                  # Sets $BACKUP to the name of a backup that exists.
                  choose_backup() {
                      all=$(list_backups "$place")
                      if [ "$BACKUP" = latest ]; then
                          case ${MADE_BY:-own} in
                          own)
                              candidates=$(own_backups "$place")
                              missing="This installation, $INSTALLATION, has made no backup here."
                              ;;
                          any)
                              require_one_installation
                              candidates=$all missing="There is no backup."
                              ;;
                          *) candidates=$(echo "$all" | awk -v id="$MADE_BY" 'substr($0, 18) == id') missing="$MADE_BY has made no backup here." ;;
                          esac
                          [ -n "$candidates" ] || refuse "$missing"
                          BACKUP=$(newest_with_keys "$place" "$candidates")
                          [ -n "$BACKUP" ] || BACKUP=$(echo "$candidates" | head -n 1)
                      elif [ -n "$BUCKET" ] || [ ! -d "$BACKUP" ]; then
                          echo "$all" | grep -qxF "$BACKUP" || refuse "There is no such backup."
                      fi
                  }

                  # A Job's environment may be set by hand, past the chart's schema. A mistyped PLAN must not write.
                  for flag in "PLAN=$PLAN" "PARTIAL=$PARTIAL"; do
                      case ${flag#*=} in true | false) ;; *) fail "$flag is neither true nor false." ;; esac
                  done
                  wait_for_password
                  identify_installation

                  set -- --cluster-restore-on-conflict "$ON_CONFLICT" --cluster-yes ${MATCH:+--cluster-match "$MATCH"}
                  [ -z "${SLOTS:-}" ] || set -- "$@" --cluster-restore-slots "$SLOTS"
                  # A file would vanish with the pod.
                  if [ "$ON_CONFLICT" = skip ]; then set -- "$@" --cluster-skipped-file -; fi
                  if [ "$PLAN" = true ]; then set -- "$@" --plan; fi
                  if [ "$PARTIAL" = true ]; then set -- "$@" --cluster-restore-partial; fi
                  if [ -n "$AT$BEFORE" ]; then
                      [ "$BACKUP" = latest ] || fail "Set only one of AT, BEFORE and BACKUP."
                      make_scratch_folder "$(generation_at now)"
                      export TMPDIR="$PWD/$folder"
                      fetch_moment "${AT:-$BEFORE}" "$folder"
                      set -- "$@" ${AT:+--at "$AT"} ${BEFORE:+--before "$BEFORE"}
                  else
                      choose_backup
                      folder=$BACKUP
                      if [ -n "$BUCKET" ]; then
                          make_scratch_folder "$BACKUP"
                          rclone copy "$BUCKET/$BACKUP" "$folder"
                      fi
                      # The backup's password for `default` would lock out the replicas and the Jobs.
                      set -- "$@" --cluster-keep-users
                      # If the cluster's own backup has further users, they were removed on purpose.
                      if [ -z "$MATCH${SLOTS:-}" ] && can_share && ! names_a_node "$(cat "$folder/manifest.json")" "$NODE_IDS"; then
                          set -- "$@" --cluster-start-sharing
                      fi
                      echo "Restoring $BACKUP"
                  fi
                  /etc/dunlin/cli --cluster restore "$SERVICE:6379" "$folder" "$@" &
                  trap 'kill $!; wait; exit 143' TERM
                  wait $!
              env:
                - {name: SERVICE, value: dunlin}
                - {name: AT, value: ""}
                - {name: BACKUP, value: "latest"}
                - {name: BEFORE, value: ""}
                - {name: MADE_BY, value: "own"}
                - {name: MATCH, value: ""}
                - {name: ON_CONFLICT, value: "fail"}
                - {name: PARTIAL, value: "false"}
                - {name: PLAN, value: "false"}
                - {name: SLOTS, value: ""}
                - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
                - {name: BUCKET, value: ""}
              resources:
                limits:
                  memory: 1Gi
                requests:
                  cpu: 10m
                  memory: 64Mi
              terminationMessagePolicy: FallbackToLogsOnError
              volumeMounts:
                - {name: chart, mountPath: /etc/dunlin, readOnly: true}
                - {name: auth, mountPath: /var/run/secrets/auth, readOnly: true}
                - {name: backups, mountPath: /backups}
          volumes:
            - name: chart
              configMap: {name: dunlin, defaultMode: 0555}
            - name: auth
              secret: {secretName: "dunlin", defaultMode: 0440, optional: false}
            - name: backups
              persistentVolumeClaim: {claimName: "dunlin-backups"}
---
# Source: dunlin/templates/spread.yaml
apiVersion: batch/v1
kind: CronJob
metadata:
  name: dunlin-spread
  labels:
    app.kubernetes.io/instance: dunlin
    app.kubernetes.io/name: dunlin
  annotations:
    argocd.argoproj.io/ignore-healthcheck: "true"
    argocd.argoproj.io/sync-wave: "2"
spec:
  schedule: "*/2 * * * *"
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      backoffLimit: 0
      # A Job that can't start or end would hold back all later ones.
      activeDeadlineSeconds: 1800
      template:
        metadata:
          labels:
            app: dunlin-job
            app.kubernetes.io/instance: dunlin
            app.kubernetes.io/name: dunlin
        spec:
          restartPolicy: Never
          serviceAccountName: dunlin-spread
          affinity:
            podAntiAffinity:
              preferredDuringSchedulingIgnoredDuringExecution:
              - podAffinityTerm:
                  labelSelector:
                    matchLabels:
                      app: dunlin
                  topologyKey: kubernetes.io/hostname
                weight: 1
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            fsGroup: 999
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 999
            runAsNonRoot: true
            runAsUser: 999
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: spread
              image: localhost/dunlin:0.10.0
              imagePullPolicy: IfNotPresent
              securityContext:
                allowPrivilegeEscalation: false
                capabilities:
                  drop:
                  - ALL
                readOnlyRootFilesystem: true
              command:
                - sh
                - -c
                - |
                  . /etc/dunlin/job
                  # If the loss of one machine would stop the cluster, moves pods to an emptier machine, and spreads replicas and primaries (adr/0168).
                  # This Job's pod avoids the servers as they avoid each other. So its own machine is where an evicted pod would go.
                  # shellcheck source=/dev/null
                  set -eu
                  . /etc/dunlin/api
                  today=$(date -u +%F)

                  finish() {
                      echo "$@"
                      exit 0
                  }

                  # Takes a pod as the API has sent it.
                  is_ready() {
                      [ -z "$(field "$1" deletionTimestamp)" ] && printf %s "$1" | grep -q '"type":"Ready",[^}]*"status":"True"'
                  }

                  # In the rollback of an unfinished rollout, the revisions are equal while pods are still being replaced.
                  is_at_rest() {
                      stateful_set=$(api "statefulsets/$SERVICE") &&
                          [ "$(field "$stateful_set" readyReplicas)" = "$(field "$stateful_set" replicas)" ] &&
                          [ "$(field "$stateful_set" updatedReplicas)" = "$(field "$stateful_set" replicas)" ] &&
                          [ "$(field "$stateful_set" currentRevision)" = "$(field "$stateful_set" updateRevision)" ] && ! is_reshaping -h "$SERVICE"
                  }

                  # The pods of machines that have at least two more than this one, the best first: a pod beside its partner, then one of a full machine.
                  candidates() {
                      members -h "$SERVICE" | while read -r pod _ _ shard _; do
                          echo "$pod $shard $(machine_of "$pod")"
                      done | awk -v here="$NODE_NAME" '{ shards[$1] = $2; machines[$1] = $3; pods[$3]++; copies[$3, $2]++ }
                          END { for (pod in shards) if (pods[machines[pod]] >= pods[here] + 2)
                              print copies[machines[pod], shards[pod]] - copies[here, shards[pod]], pods[machines[pod]], pod }' |
                          sort -k 1,1nr -k 2,2nr | cut -d ' ' -f 3
                  }

                  # Fails if no pod can move.
                  move_a_pod() {
                      for pod in $(candidates); do
                          before=$(api "pods/$pod") || continue # The Role lacks pods that were added by hand.
                          [ "$(field "$before" dunlin/stayed)" != "$today" ] || continue
                          is_at_rest || finish "The cluster is changing. The next run goes on."
                          echo "Evicting $pod from $(field "$before" nodeName), since $NODE_NAME has fewer pods."
                          # The disruption budget answers 429 until a pod that has just returned has its label.
                          api "pods/$pod/eviction" --retry 10 --retry-delay 3 -H 'Content-Type: application/json' \
                              -d "{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$pod\"}}" >/dev/null || return
                          for _ in $(seq 0 2 "$WAIT_SECONDS"); do
                              sleep 2
                              after=$(api "pods/$pod" 2>/dev/null) || continue
                              if is_ready "$after" && is_at_rest; then break; fi
                          done
                          is_ready "$after" || fail "$pod has not become ready again."
                          [ "$(field "$after" nodeName)" = "$(field "$before" nodeName)" ] || return 0
                          echo "$pod has returned to its machine, perhaps for its volume. It is left alone for today."
                          api_patch "pods/$pod" "{\"metadata\": {\"annotations\": {\"dunlin/stayed\": \"$today\"}}}"
                      done
                      return 1
                  }

                  is_at_rest || finish "A pod is not ready, or the cluster is changing."
                  wait_for_password
                  single_points || finish "No machine is a single point of failure."
                  # The lock of `prepare` and `reshape`, under a name that counts as the oldest: they wait for the step that is running.
                  for address in $(pods | head -n 3); do
                      /etc/dunlin/cli -h "${address%:*}" SUBSCRIBE __dunlin__:reshape:0 >/dev/null 2>&1 &
                  done
                  for _ in $(pods); do move_a_pod || break; done
                  is_at_rest || finish "The cluster is changing. The next run goes on."
                  single_points >/dev/null || finish "No machine is a single point of failure."
                  set -- --cluster-spread-replicas --cluster-spread-primaries
                  # With this threshold no slot moves.
                  exec /etc/dunlin/cli --cluster rebalance "$SERVICE:6379" "$@" --cluster-threshold 10000000 --cluster-yes \
                      --cluster-wait "$WAIT_SECONDS"
              env:
                - {name: SERVICE, value: dunlin}
                - {name: REPLICAS, value: "1"}
                - {name: SHARDS, value: "3"}
                - {name: WAIT_SECONDS, value: "600"}
                - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
                - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
              resources:
                limits:
                  memory: 1Gi
                requests:
                  cpu: 10m
                  memory: 64Mi
              terminationMessagePolicy: FallbackToLogsOnError
              volumeMounts:
                - {name: chart, mountPath: /etc/dunlin, readOnly: true}
                - {name: auth, mountPath: /var/run/secrets/auth, readOnly: true}
                - {name: api, mountPath: /var/run/secrets/api, readOnly: true}
          volumes:
            - name: api
              projected:
                sources:
                  - serviceAccountToken: {path: token}
                  - configMap: {name: kube-root-ca.crt}
            - name: chart
              configMap: {name: dunlin, defaultMode: 0555}
            - name: auth
              secret: {secretName: "dunlin", defaultMode: 0440, optional: false}
# sha256 0f589b0ab58c49be167a85e7ad3f3db7e558ac856f5182b3d70e9cac716e40e9
