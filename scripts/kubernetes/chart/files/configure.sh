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
