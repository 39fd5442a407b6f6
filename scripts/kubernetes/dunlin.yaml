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
    app.kubernetes.io/name: dunlin
    app.kubernetes.io/instance: "dunlin"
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
# Source: dunlin/templates/statefulset.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dunlin
  labels:
    app.kubernetes.io/name: dunlin
    app.kubernetes.io/instance: "dunlin"
spec:
  # A primary and its replica must not go together.
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: dunlin}

---
# Source: dunlin/templates/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: dunlin
  labels:
    app.kubernetes.io/name: dunlin
    app.kubernetes.io/instance: "dunlin"
automountServiceAccountToken: false
---
# Source: dunlin/templates/configmap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: dunlin
  labels:
    app.kubernetes.io/name: dunlin
    app.kubernetes.io/instance: "dunlin"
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
  cli: |
    #!/bin/sh
    # dunlin-cli with the release's password and certificates.
    if [ -z "${DUNLIN_NO_LOGIN:-}" ]; then
        DUNLINCLI_AUTH=$(tr -d '\r\n' <"/var/run/secrets/auth/${DUNLIN_PASSWORD_KEY:-password}")
        export DUNLINCLI_AUTH
    fi
    tls=/var/run/secrets/tls
    if [ -f $tls/tls.crt ]; then set -- --tls --cacert $tls/ca.crt --cert $tls/tls.crt --key $tls/tls.key "$@"; fi
    exec dunlin-cli "$@"
  configure: |
    #!/bin/sh
    # Writes the pod's dunlin.conf into memory: the Secret's lines, what only the pod knows, then the chart's and the user's lines.
    set -eu

    # Pods can't read their node's labels, but the EndpointSlices of the service have the zone of each pod's node.
    find_zone() {
        account=/var/run/secrets/zone
        [ -f $account/token ] || return 0
        case $KUBERNETES_SERVICE_HOST in *:*) host="[$KUBERNETES_SERVICE_HOST]" ;; *) host=$KUBERNETES_SERVICE_HOST ;; esac
        url="https://$host:$KUBERNETES_SERVICE_PORT/apis/discovery.k8s.io/v1/namespaces/$POD_NAMESPACE/endpointslices"
        failures=0
        for _ in $(seq 30); do
            slices=$(echo "Authorization: Bearer $(cat $account/token)" | curl -fsSg -m 3 --noproxy '*' --cacert $account/ca.crt -H @- \
                "$url?pretty=false&labelSelector=kubernetes.io/service-name=$SERVICE") || failures=$((failures + 1))
            endpoint=$(printf %s "$slices" | tr '[' '\n' | grep -F -m 1 "\"nodeName\":\"$NODE_NAME\"") && {
                printf '%s\n' "$endpoint" | sed -n 's/.*"zone":"\([^"]*\)".*/\1/p'
                return
            }
            [ $failures -lt 3 ] || break
            sleep 1
        done
        echo "The zone is not known, so this pod is paired by its machine only." >&2
    }

    zone=$(find_zone)
    sh /etc/dunlin/rejoin
    umask 077
    cd /run/dunlin/
    sh /etc/dunlin/access >access.conf
    {
        echo "cluster-announce-hostname $POD_NAME.$SERVICE.$POD_NAMESPACE.svc.$CLUSTER_DOMAIN"
        echo "cluster-announce-human-nodename $POD_NAME"
        [ -z "$zone" ] || echo "availability-zone $zone"
        if dunlin-server --print-config | grep -q cluster-announce-machine; then
            echo "cluster-announce-machine $NODE_NAME"
            echo "maxmemory $MAXMEMORY_PERCENT%"
        else
            # Version 0.1.0, which a rollback may bring back, knows none of these.
            sed -i '/^cluster-secret /d' access.conf
            echo "maxmemory $((MEMORY_LIMIT * MAXMEMORY_PERCENT / 100))"
        fi
        cat /etc/dunlin/shape.conf
        if dunlin-server --print-config | grep -q confirm-writes; then
            cat /etc/dunlin/dunlin.conf
        else
            echo "This version has no confirm-writes: its replication is asynchronous." >&2
            sed '/^confirm-writes /d' /etc/dunlin/dunlin.conf
        fi
    } >pod.conf
    cat access.conf pod.conf >dunlin.conf
  follow: |
    #!/bin/sh
    # Runs beside each server. At its start, and when the Secret or the users change, it applies them to all running nodes.
    set -eu
    trap 'exit 0' TERM
    umask 077
    cd /run/dunlin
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

    # Also writes dunlin.conf, for a restart of the server's container.
    read_wanted() {
        sh /etc/dunlin/access >access.new || return
        cat access.new /etc/dunlin/dunlin.conf >wanted.conf
        cat former.conf access.conf wanted.conf | awk '!seen[$0]++' >former.new
        mv former.new former.conf
        keep_former
        if cmp -s access.new access.conf; then return; fi
        cat access.new pod.conf >dunlin.new && mv dunlin.new dunlin.conf && mv access.new access.conf
    }

    # The service's name may lack this pod for some seconds.
    apply() {
        DUNLIN_NO_LOGIN=yes /etc/dunlin/cli -t 2 --cluster set-access "$SERVICE:6379" 127.0.0.1:6379 \
            --cluster-config wanted.conf --cluster-former-config former.conf
    }

    if ! dunlin-cli --cluster help | grep -q set-access; then
        echo "This image can't apply a changed Secret. Upgrade it before you change a password."
        while :; do pause 3600; done
    fi

    [ -f former.conf ] || cat $kept >former.conf 2>/dev/null || true
    applied=
    told=
    is_shared=
    if grep -qi '^ *cluster-shared-state.*yes' pod.conf; then is_shared=yes; fi
    while :; do
        if [ -z "$is_shared" ] && [ -f /data/nodes.conf.shared ]; then
            is_shared=yes
            keep_former || true
        fi
        version=$(readlink /var/run/secrets/auth/..data /etc/dunlin/..data)
        if [ "$version" != "$applied" ]; then
            if output=$({ read_wanted && apply; } 2>&1); then
                applied=$version
                cp wanted.conf former.conf
                keep_former || true
            fi
            [ "$output" = "$told" ] && [ "$version" != "$applied" ] || printf '%s %s\n' "$(date -u +%FT%TZ)" "$output"
            told=$output
        fi
        pause 3
    done
  job: |
    # shellcheck shell=sh
    # Functions for the scripts of all Jobs.
    trap 'exit 143' TERM # Process 1 would ignore it.

    fail() {
        echo "$@" >&2
        exit 1
    }

    # The image may be that of an earlier release.
    cli_has() {
        dunlin-cli --cluster help | grep -q -- "$1"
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
  users: ""
  has-cluster-secret: "true"
  persistence: "10737418240 "

---
# Source: dunlin/templates/backup.yaml
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: dunlin-backups
  labels:
    app.kubernetes.io/name: dunlin
    app.kubernetes.io/instance: "dunlin"
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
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
    app.kubernetes.io/name: dunlin
    app.kubernetes.io/instance: "dunlin"
rules:
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list]}
---
# Source: dunlin/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: dunlin
  labels:
    app.kubernetes.io/name: dunlin
    app.kubernetes.io/instance: "dunlin"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: dunlin}
subjects:
  - {kind: ServiceAccount, name: dunlin}

---
# Source: dunlin/templates/services.yaml
# The names of the pods. They must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: dunlin
  labels:
    app.kubernetes.io/name: dunlin
    app.kubernetes.io/instance: "dunlin"
    app: dunlin
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: dunlin}
  ports:
    - {name: clients, port: 6379}
    - {name: bus, port: 16379}
    - {name: metrics, port: 9121}
---
# Source: dunlin/templates/services.yaml
# One stable address for a client's first connection, served by the pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: dunlin-client
  labels:
    app.kubernetes.io/name: dunlin
    app.kubernetes.io/instance: "dunlin"
spec:
  selector: {app: dunlin}
  ports:
    - {name: clients, port: 6379}

---
# Source: dunlin/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dunlin
  labels:
    app.kubernetes.io/name: dunlin
    app.kubernetes.io/instance: "dunlin"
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
        app.kubernetes.io/name: dunlin
        app.kubernetes.io/instance: "dunlin"
        app: dunlin
      annotations:
        kubectl.kubernetes.io/default-container: dunlin
        checksum/config: 54218c3091dffa265e5051d1d518ae9c62645f15b2d94b4e221d8e0b8d383a10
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
      terminationGracePeriodSeconds: 60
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
          image: localhost/dunlin:0.3.0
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
            - {name: SERVICE, value: dunlin}
            - {name: CLUSTER_DOMAIN, value: cluster.local}
            - {name: MAXMEMORY_PERCENT, value: "75"}
            - {name: MEMORY_LIMIT, valueFrom: {resourceFieldRef: {containerName: dunlin, resource: limits.memory}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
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
            - {name: zone, mountPath: /var/run/secrets/zone, readOnly: true}
      containers:
        - name: dunlin
          image: localhost/dunlin:0.3.0
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          command: [dunlin-server, /run/dunlin/dunlin.conf, --pidfile, /run/dunlin/4a4fdfb25f6b-75b2a0de-668d94ec.pid]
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
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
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
          image: localhost/dunlin:0.3.0
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          command: [sh, /etc/dunlin/follow]
          env:
            - {name: SERVICE, value: dunlin}
          resources:
            requests: {cpu: 10m}
            limits: {memory: 64Mi}
          volumeMounts:
            - {name: chart, mountPath: /etc/dunlin, readOnly: true}
            - {name: auth, mountPath: /var/run/secrets/auth, readOnly: true}
            - {name: run, mountPath: /run/dunlin}
            - {name: data, mountPath: /data}
      volumes:
        - name: chart
          configMap: {name: dunlin, defaultMode: 0555}
        - name: auth
          secret: {secretName: "dunlin", defaultMode: 0440, optional: false}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 4Mi}
        - name: zone
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 600}
              - configMap: {name: kube-root-ca.crt}
  volumeClaimTemplates:
    - metadata: {name: data}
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
  name: dunlin-backup-volume-cf9fe2aa
  labels:
    app.kubernetes.io/name: dunlin
    app.kubernetes.io/instance: "dunlin"
spec:
  # No ttlSecondsAfterFinished: a tool that keeps the release in sync would run the Job again and again.
  template:
    metadata:
      labels:
        app.kubernetes.io/name: dunlin
        app.kubernetes.io/instance: "dunlin"
        app: dunlin-job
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
          image: localhost/dunlin:0.3.0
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
    app.kubernetes.io/name: dunlin
    app.kubernetes.io/instance: "dunlin"
  annotations:
    # Argo CD counts a CronJob whose last run failed as degraded, and ends a sync there. So nothing may follow this wave.
    argocd.argoproj.io/sync-wave: "2"
    argocd.argoproj.io/ignore-healthcheck: "true"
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
            app.kubernetes.io/name: dunlin
            app.kubernetes.io/instance: "dunlin"
            app: dunlin-job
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
              image: localhost/dunlin:0.3.0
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
                  # Writes a backup to the volume. With a bucket, the volume is only scratch space, and the backup is copied to $BUCKET and $SECOND_COPY.
                  # Each place loses this installation's oldest backups once it has the new one, verified.
                  set -eu
                  cd /backups

                  # This installation's backups in a place that are beyond $KEEP.
                  expired_backups() {
                      own=$(own_backups "$1") || return
                      echo "$own" | grep -vxF "$name" | tail -n "+$KEEP"
                  }

                  # The manifest is copied last and deleted first, so that half a backup never looks complete.
                  copy_to() {
                      for filter in --exclude --include; do
                          rclone copy "$name.partial" "$1/$name" $filter /manifest.json
                          rclone check --download "$name.partial" "$1/$name" $filter /manifest.json
                      done
                      expired=$(expired_backups "$1")
                      folders=$(rclone lsf --dirs-only --dir-slash=false "$1")
                      complete=$(list_backups "$1")
                      interrupted=$(echo "$folders" | grep -vxF "$complete" |
                          awk -v name="$name" -v own="-$INSTALLATION" '$0 < name && substr($0, 17) == own && own !~ /\.0$/')
                      for old in $expired $interrupted; do
                          rclone delete "$1/$old" --include /manifest.json
                          rclone delete "$1/$old"
                          [ ! -d "$1/$old" ] || rmdir "$1/$old"
                      done
                  }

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
                  mkdir "$name.partial"
                  trap 'rm -rf "$name.partial"' EXIT
                  set -- --cluster-pause "$PAUSE_MS"
                  [ -z "$BUCKET" ] || set -- "$@" --cluster-local-users
                  if cli_has --cluster-no-note; then set -- "$@" --cluster-no-note; fi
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
                      expired=$(expired_backups .)
                      for old in $expired; do rm -r "$old"; done
                      report . Backups
                  else
                      # The Job is not repeated after this status. Each try could cost the bucket an older backup.
                      trap 'rm -rf "$name.partial"; echo "$failure" >&2; exit 3' EXIT
                      failure="The work in the bucket has failed."
                      copy_to "$BUCKET"
                      report "$BUCKET" "In the bucket"
                      failure="The backup is in the bucket, but the copy to backup.existingClaim has failed."
                      if [ -n "${SECOND_COPY:-}" ]; then
                          export RCLONE_METADATA=true # The users' file stays private.
                          copy_to "$SECOND_COPY"
                          sync -f "$SECOND_COPY"
                      fi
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
    app.kubernetes.io/name: dunlin
    app.kubernetes.io/instance: "dunlin"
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
            app.kubernetes.io/name: dunlin
            app.kubernetes.io/instance: "dunlin"
            app: dunlin-job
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
              image: localhost/dunlin:0.3.0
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
                  set -eu
                  cd /backups
                  place=${BUCKET:-.}

                  # Only shared state keeps restored users through a restart.
                  can_share() {
                      ! grep -qi '^ *cluster-shared-state.*no' /etc/dunlin/dunlin.conf && cli_has --cluster-start-sharing &&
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

                  wait_for_password
                  identify_installation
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

                  folder=$BACKUP
                  if [ -n "$BUCKET" ]; then
                      folder=$(mktemp -d "$BACKUP.XXXXXX.download")
                      trap 'rm -rf "$folder"' EXIT
                      rclone copy "$BUCKET/$BACKUP" "$folder"
                  fi

                  set -- --cluster-restore-on-conflict "$ON_CONFLICT" --cluster-yes
                  if [ "$PLAN" = true ]; then set -- "$@" --plan; fi
                  if [ "$PARTIAL" = true ]; then set -- "$@" --cluster-restore-partial; fi
                  # The backup's password for `default` would lock out the replicas and the Jobs.
                  if cli_has --cluster-keep-users; then set -- "$@" --cluster-keep-users; fi
                  # If the cluster's own backup has further users, they were removed on purpose.
                  if can_share && ! names_a_node "$(cat "$folder/manifest.json")" "$NODE_IDS"; then set -- "$@" --cluster-start-sharing; fi
                  echo "Restoring $BACKUP"
                  /etc/dunlin/cli --cluster restore "$SERVICE:6379" "$folder" "$@" &
                  trap 'kill $!; wait; exit 143' TERM
                  wait $!
              env:
                - {name: SERVICE, value: dunlin}
                - {name: BACKUP, value: "latest"}
                - {name: MADE_BY, value: "own"}
                - {name: ON_CONFLICT, value: "fail"}
                - {name: PARTIAL, value: "false"}
                - {name: PLAN, value: "false"}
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
# sha256 a96d9b1c17b0f0d470bd199445c5db9c39a3c15e492a7ebaba0b30088c24d44f
