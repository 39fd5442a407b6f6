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
    # The cluster bus has no password.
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
  users: ""
  release: "3 1 1"
  configure: |
    #!/bin/sh
    # Writes the pod's dunlin.conf into memory: what only the pod knows, then the chart's lines, which include the user's.
    set -eu

    # A file's text in quotes with every byte escaped, so that any password is one word.
    quoted() {
        text=$([ ! -f "$2" ] || tr -d '\r\n' <"$2")
        [ -n "$text" ] || { echo "The Secret's key ${2##*/} is missing or empty. See auth in the chart's values." >&2; exit 1; }
        printf '"%s%s"' "$1" "$(printf %s "$text" | od -An -v -tx1 | tr -d '\n' | sed 's/ /\\x/g')"
    }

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

    password=$(quoted '' /var/run/secrets/auth/password)
    zone=$(find_zone)
    umask 077
    {
        printf 'requirepass %s\nmasterauth %s\n' "$password" "$password"
        while read -r name rules; do
            [ -n "$name" ] || continue
            password=$(quoted '>' "/var/run/secrets/auth/user-$name")
            printf 'user %s on %s %s\n' "$name" "$password" "$rules"
        done </etc/dunlin/users
        echo "cluster-announce-hostname $POD_NAME.$SERVICE.$POD_NAMESPACE.svc.$CLUSTER_DOMAIN"
        echo "cluster-announce-human-nodename $POD_NAME"
        [ -z "$zone" ] || echo "availability-zone $zone"
        if dunlin-server --print-config | grep -q cluster-announce-machine; then
            echo "cluster-announce-machine $NODE_NAME"
            echo "maxmemory $MAXMEMORY_PERCENT%"
        else
            # Version 0.1.0, which a rollback may bring back, knows neither.
            echo "maxmemory $((MEMORY_LIMIT * MAXMEMORY_PERCENT / 100))"
        fi
        cat /etc/dunlin/shape.conf
        if dunlin-server --print-config | grep -q confirm-writes; then
            cat /etc/dunlin/dunlin.conf
        else
            echo "This version has no confirm-writes: its replication is asynchronous." >&2
            sed '/^confirm-writes /d' /etc/dunlin/dunlin.conf
        fi
    } >/run/dunlin/dunlin.conf
  cli: |
    #!/bin/sh
    # dunlin-cli with the release's password and certificates.
    DUNLINCLI_AUTH=$(tr -d '\r\n' </var/run/secrets/auth/password)
    export DUNLINCLI_AUTH
    tls=/var/run/secrets/tls
    if [ -f $tls/tls.crt ]; then set -- --tls --cacert $tls/ca.crt --cert $tls/tls.crt --key $tls/tls.key "$@"; fi
    exec dunlin-cli "$@"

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
        checksum/config: fc4cac26aa1730447775755f124f6700679f41962405f47ebad339a4f7e32b88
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
          command: [dunlin-server, /run/dunlin/dunlin.conf]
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
      volumes:
        - name: chart
          configMap: {name: dunlin, defaultMode: 0555, optional: false}
        - name: auth
          secret:
            secretName: "dunlin"
            defaultMode: 0440
            optional: false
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
  name: dunlin-backup-volume-1
  labels:
    app.kubernetes.io/name: dunlin
    app.kubernetes.io/instance: "dunlin"
spec:
  ttlSecondsAfterFinished: 600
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
              test -w /backups
          env:
            - {name: SERVICE, value: dunlin}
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
          configMap: {name: dunlin, defaultMode: 0555, optional: false}
        - name: auth
          secret:
            secretName: "dunlin"
            defaultMode: 0440
            optional: false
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
                  #!/bin/sh
                  # Writes a backup into a folder named after the time, then deletes the oldest. Only a complete backup gets such a name.
                  set -eu
                  cd /backups
                  rm -rf ./*.partial
                  name=$(date -u +%Y%m%dT%H%M%SZ)
                  mkdir "$name.partial"
                  /etc/dunlin/cli --cluster backup "$SERVICE:6379" "$name.partial" --cluster-pause "$PAUSE_MS"
                  mv "$name.partial" "$name"
                  sync .
                  printf '%s\n' [0-9]*T*Z | sort -r | tail -n "+$((KEEP + 1))" | xargs -r rm -r
                  echo "Backups:" [0-9]*T*Z
              env:
                - {name: SERVICE, value: dunlin}
                - {name: KEEP, value: "4"}
                - {name: PAUSE_MS, value: "0"}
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
              configMap: {name: dunlin, defaultMode: 0555, optional: false}
            - name: auth
              secret:
                secretName: "dunlin"
                defaultMode: 0440
                optional: false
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
                  #!/bin/sh
                  # Loads a backup into the running cluster, which may have another shape.
                  set -eu
                  cd /backups
                  if [ "$BACKUP" = latest ]; then BACKUP=$(printf '%s\n' [0-9]*T*Z | sort | tail -n 1); fi
                  [ -d "$BACKUP" ] || { echo "There is no such backup. The volume has: $(ls)" >&2; exit 1; }
                  set -- --cluster-restore-on-conflict "$ON_CONFLICT" --cluster-yes
                  if [ "$PLAN" = true ]; then set -- "$@" --plan; fi
                  if [ "$PARTIAL" = true ]; then set -- "$@" --cluster-restore-partial; fi
                  echo "Restoring $BACKUP"
                  exec /etc/dunlin/cli --cluster restore "$SERVICE:6379" "$BACKUP" "$@"
              env:
                - {name: SERVICE, value: dunlin}
                - {name: BACKUP, value: "latest"}
                - {name: ON_CONFLICT, value: "fail"}
                - {name: PARTIAL, value: "false"}
                - {name: PLAN, value: "false"}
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
              configMap: {name: dunlin, defaultMode: 0555, optional: false}
            - name: auth
              secret:
                secretName: "dunlin"
                defaultMode: 0440
                optional: false
            - name: backups
              persistentVolumeClaim: {claimName: "dunlin-backups"}
# sha256 98ff16867c938bd45c6ca35adadfea8c3cb810d7e69f61796dfefc57c3decb97
