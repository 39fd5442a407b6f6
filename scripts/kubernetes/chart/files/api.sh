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
