#!/bin/sh
# Helm runs this with the new image and values before an upgrade or a rollback, and changes nothing if it fails.

# A node with other names or certificates would not find the others again.
check_identity() { # READY-NODE
    if probe "$1" livez --retry 2 --proto-default https --insecure; then had=/tls/admin; else had=''; fi
    [ "$had" = "${LATCHCTL_TLS:-}" ] || refuse "nodes with and without certificates refuse each other." \
        "To change tls.source, put all pods into stoppedPods with it, delete them, and empty the list again."
    if [ -n "$ISSUER" ]; then
        get "certificates/$NAME-admin" || true
        answer=$(printf '%s\n' "$answer" | sed -n '/^ *"issuerRef"/,/}/p')
        kind=$(field kind)
        [ "${kind:-Issuer}/$(field name)" = "$ISSUER" ] || refuse "certificates of $ISSUER would split the cluster." \
            "If it has the present CA, upgrade with skipCheck=true. Else put all pods into stoppedPods, and delete them."
    fi
    # `status` asks each node only once, and a busy machine may miss all answers.
    for _ in 1 2 3; do
        answer=$(latchctl status --json 2> errors) || true
        if field cluster | grep -qvx null; then break; fi
        sleep 1
    done
    [ "$(field cluster)" != "$CLUSTER" ] || return 0
    field cluster | grep -qvx null ||
        refuse "pods are ready, but none answers to $NAME-admin. Mend that Secret." "$(latchctl members 2>&1)"
    refuse "a cluster keeps its name. Set cluster: $(field cluster)"
}

check_start() { # READY-NODE
    case $LISTEN in
        0.0.0.0) probe "$1" livez --retry 2 --ipv4 || refuse 'the pods have no IPv4. Set listen: "[::]"' ;;
        *) [ -e /proc/net/if_inet6 ] || refuse "the pods have no IPv6. Set listen: 0.0.0.0" ;;
    esac
    get "pods/$(pod_of "$1")" || true
    # The pod's own user stands less deep than that of a container, which may be a sidecar.
    owner=$(printf '%s\n' "$answer" | sed -nE 's/^ {6}"runAsUser": ([0-9]+).*/\1/p')
    [ -z "$owner" ] || printf '%s\n' "$answer" | grep -qw "\"runAsUser\": $(id -u)" ||
        refuse "the data belongs to user $owner, and not to $(id -u)." \
            "Keep that user. Or upgrade with skipCheck=true, and replace the volume of each pod when it fails."
    [ -n "${LATCHCTL_TLS:-}" ] && [ -z "$ISSUER" ] || return 0
    for node in $(seq "$REPLICAS"); do
        secret="the Secret $NAME-node-$node"
        cause=$(latchctl cert check "/tls/node-$node" 2>&1) || refuse "$secret is missing, or cannot be used." "$cause"
        echo "$cause" | grep -qiF "spiffe://$CLUSTER/node/$node," || refuse "$secret is not for this node." "$cause"
        cause=$(latchctl members --tls "/tls/node-$node" --endpoints "$endpoints" 2>&1) ||
            refuse "the nodes do not accept $secret. Make it with their CA." "$cause"
    done
}

check_size() {
    members=$(latchctl members 2>&1) || refuse "the cluster does not name its voters." "$members"
    beyond=$(echo "$members" | sed -nE "s/^ *([$((REPLICAS + 1))-9]) +voter +$NAME-.*/\\1/p" | sort -u | xargs)
    [ -z "$beyond" ] || refuse "replicas: $REPLICAS would stop the voters $beyond for good." \
        "First: latchctl members size $REPLICAS && latchctl members remove $beyond"
}

# Kubernetes replaces the pods from the last to the first, and waits at one that is not ready.
check_rollout() {
    for node in $(seq $((pods < REPLICAS ? pods : REPLICAS)) -1 1); do
        echo "$ready" | grep -qx "$node" || return 0
        get "pods/$(pod_of "$node")" || return 0
        [ "$(field checksum/pod)" = "$POD_CHECKSUM" ] || may_stop "$pods" "$node" ||
            refuse "this change restarts $(pod_of "$node"), and the cluster cannot spare node $node now." "$cause" \
                "Repeat it when all pods are ready, and that cause has passed." \
                "If only new values mend a pod, upgrade with skipCheck=true, and delete each pod that is not ready."
    done
}

check_rights() {
    plan && ! cmp -s list old || return 0
    [ -z "$(both list withheld)" ] || refuse "rules has lines that were taken away:" "$(both list withheld)" \
        "Delete them, or give them back first with: latchctl access allow" \
        "$(without now old | without - list | sed '1i Also add these, or the change removes them:')"
}

get "configmaps/$NAME" || true
present_rules=$(field rules)
# `kubectl apply` runs all hooks, but it makes no rollback.
[ "$1" = check ] || [ -n "$(field meta.helm.sh/release-name)" ] || exit 0
# Helm leaves a refused rollback pending.
[ "$1" = check ] || trap '[ $? = 0 ] || echo "Helm now takes no upgrade until a rollback passes." \
    "To change nothing, roll back to the newest revision that was not refused."' EXIT

configure 1 "$TUNING" config || refuse "the value config has a mistake." "$cause"
[ -z "$RULES" ] || read_list

# There is nothing to protect without a majority, or if the operator stops it.
if [ "$STOPPED" -le $((REPLICAS / 2)) ] && get "statefulsets/$NAME"; then
    pods=$(field replicas) present_pod=$(field checksum/pod)
    # An election is no lost majority.
    ready=$(ready_nodes "$pods")
    if [ "$(echo "$ready" | wc -w)" != "$pods" ]; then
        may_stop "$pods" "$pods" || case $cause in
            "Not now: data files are gone"*) refuse "a restart would lose the state. Make a backup first." "$cause" ;;
        esac
        ready=$(ready_nodes "$pods")
    fi
    if [ -n "$ready" ]; then
        first=$(echo "$ready" | sort | sed -n 1p)
        endpoints=$(for node in $ready; do echo "$(pod_of "$node").$NAME-nodes.$NAMESPACE.svc:7401"; done | paste -sd ,)
        check_identity "$first"
        if [ "$present_pod" != "$POD_CHECKSUM" ]; then
            [ "$pods" -le "$REPLICAS" ] || check_size
            check_start "$first"
            check_rollout
        fi
        if [ "$1" = check ] && [ -n "$RULES" ]; then check_rights; fi
    elif get "statefulsets/$NAME" && seen=$(field readyReplicas) && [ "${seen:-0}" -gt $((pods / 2)) ] &&
        [ "$present_pod" != "$POD_CHECKSUM" ]; then
        refuse "Kubernetes shows $seen ready pods, but this one reaches none. Look at DNS and network policies." \
            "If the pods have just failed, repeat the change."
    fi
fi
if [ "$1" = rollback ] && [ -n "$RULES" ] && [ "$present_rules" != "$RULES_CHECKSUM" ]; then
    remember rollback "rollback: '$RULES_CHECKSUM'"
fi
echo "The change may go on."
