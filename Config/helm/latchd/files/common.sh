#!/bin/sh
# Goes before the scripts of a container. They stand in the pod's template, so a pod keeps those that it began with.
# They also run in the image of 0.4. Kubernetes turns two dollar signs into one, so they have none.
set -eu
trap 'exit 143' TERM
export LC_ALL=C
: "${TUNING=}" "${RULES=}" "${FORMER_RULES=}" "${ISSUER=}"

refuse() {
    printf 'Refused: ' >&2
    printf '%s\n' "$@" >&2
    exit 78
}

# api PATH [OPTION...]: calls the API server, and sets $status and $answer.
api() {
    case $1 in
        statefulsets/*) url=apis/apps/v1 ;;
        certificates/*) url=apis/cert-manager.io/v1 ;;
        *) url=api/v1 ;;
    esac
    host=$KUBERNETES_SERVICE_HOST
    case $host in *:*) host="[$host]" ;; esac
    url=https://$host:$KUBERNETES_SERVICE_PORT/$url/namespaces/$NAMESPACE/$1
    shift
    answer=$(echo "Authorization: Bearer $(cat /account/token)" | curl --silent --show-error --globoff --noproxy '*' \
        --max-time 5 --cacert /account/ca.crt --header @- --write-out '\n%{http_code}' "$@" "$url") || true
    status=$(printf '%s\n' "$answer" | tail -n 1)
}

# get PATH: reads an object for `field`, and returns whether it exists. A new account gets its rights a moment later.
get() {
    for _ in 1 2 3 4 5; do
        api "$1?pretty=true"
        case $status in 200) return ;; 404) return 1 ;; esac
        sleep 1
    done
    refuse "this pod cannot read $1 from the API server." "$answer"
}

# field KEY: prints the first such value of the last answer.
field() { printf '%s\n' "$answer" | sed -nE "s|^ *\"$1\" ?: \"?([^\",]*)\"?,?\$|\\1|p" | sed -n 1p; }

pod_of() { echo "$NAME-$(($1 - 1))"; }

# probe NODE PATH [OPTION...]
probe() {
    url=$(pod_of "$1").$NAME-nodes.$NAMESPACE.svc:7501/$2
    shift 2
    curl -q --silent --fail --noproxy '*' --max-time 3 --output /dev/null "$@" "$url"
}

is_ready() { probe 1 readyz --connect-to ::127.0.0.1:; }

# ready_nodes COUNT
ready_nodes() {
    for each in $(seq "$1"); do
        if probe "$each" readyz; then echo "$each"; fi &
    done
    wait
}

# may_stop COUNT NODE...: returns whether a cluster of so many pods can spare the nodes, and sets $cause.
may_stop() {
    count=$1 code=0
    shift
    cause=$(latchctl members ok-to-stop "$@" --wait 5s 2>&1) || code=$?
    case $code in 0 | 3) return ;; 4) return 1 ;; esac
    # There is no majority, or this pod cannot ask: its certificate is refused, or its image lacks the command.
    voters=$(latchctl members 2> /dev/null | sed -n 's/^Voters: \([0-9]*\).*/\1/p')
    count=${voters:-$count}
    before=$(ready_nodes "$count")
    # A node's own readiness shows a majority also while no name resolves.
    if [ -n "${own:-}" ] && is_ready; then before=$(printf '%s\n' "$before" "$own" | sort -u); fi
    after=$(echo "$before" | grep -vxF "$(printf '%s\n' "$@")" || true)
    cause="Too few other pods are ready."
    [ "$before" = "$after" ] || [ "$(echo "$after" | wc -w)" -gt $((count / 2)) ]
}

# configure NODE TUNING FILE: writes a node's file, checks it, and sets $cause.
# shellcheck disable=SC2034
configure() {
    if [ -n "${LATCHCTL_TLS:-}" ]; then security="tls: /tls/node-$1"; else security="insecure: true"; fi
    printf '%s\n' "node: $1" "$security" "$CONFIGURATION" "$2" > "$3"
    cause=$(latchd --config "$3" --check 2>&1)
}
