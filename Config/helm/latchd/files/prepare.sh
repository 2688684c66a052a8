#!/bin/sh
# Prepares a pod's volume. latchd then starts with --join, which never founds a cluster.
#
# An empty volume cannot tell a first start from a loss, and silent peers cannot either. So the ConfigMap $FOUNDERS
# records the one volume that may bootstrap for each pod. The chart does not render it, so no upgrade or sync resets it.
set -eu
trap 'exit 143' TERM
cd /var/lib/latchd

# record WRITER DATA [OPTION]: adds DATA to the ConfigMap, all or nothing, and prints the HTTP status.
# This is a server-side apply. It gives 409 if another writer has set one of the keys to another value.
record() {
    host=$KUBERNETES_SERVICE_HOST
    case $host in *:*) host="[$host]" ;; esac
    url=https://$host:$KUBERNETES_SERVICE_PORT/api/v1/namespaces/$NAMESPACE/configmaps/$FOUNDERS
    : > /tmp/answer
    echo "Authorization: Bearer $(cat /account/token)" | curl --silent --show-error --globoff --noproxy '*' \
        --max-time 5 --cacert /account/ca.crt --header @- --header 'Content-Type: application/apply-patch+yaml' \
        --request PATCH --data "{apiVersion: v1, kind: ConfigMap, metadata: {name: '$FOUNDERS'}, data: {$2}}" \
        --output /tmp/answer --write-out '%{http_code}' "$url?fieldManager=$1${3:-}"
}

give_up() {
    echo "The API server did not write the ConfigMap $FOUNDERS, so this pod tries again. $(cat /tmp/answer)" >&2
    exit 69
}

# Creates the data. No peer reaches the node meanwhile, so it promises nothing while the ticket exists.
bootstrap() {
    sed -E '/^(listen|status):/s/0\.0\.0\.0|\[::\]/127.0.0.1/g' "/etc/latchd/$POD.yaml" > /tmp/alone.yaml
    latchd --config /tmp/alone.yaml --bootstrap &
    until curl -q --silent --fail --noproxy '*' --max-time 5 --output /dev/null http://127.0.0.1:7501/livez; do
        kill -0 $! 2>/dev/null || { wait $!; exit 70; }
        sleep 0.2
    done
    kill $!
    wait $!
}

if [ -s /etc/latchd/stopped ]; then
    # Somebody may restore a backup now. Empty volumes must not found a cluster beside it, now or later.
    case $(record closer "size: closed" "&force=true") in 200 | 201) ;; *) give_up ;; esac
    if grep -qx "$POD" /etc/latchd/stopped; then echo "This pod waits while it is in stoppedPods."; fi
    while grep -qx "$POD" /etc/latchd/stopped; do sleep 1; done
elif [ -d data ] && [ ! -e ticket ]; then
    # This only replaces a deleted ConfigMap. A node with data starts without an answer too.
    record closer "size: closed" > /dev/null || true
else
    # The ticket lets this volume ask again after a crash.
    [ -s ticket ] || cat /proc/sys/kernel/random/uuid > ticket
    sync ticket .
    ticket=$(cat ticket)
    # The size keeps out pods that are added later: four new ones would be a majority of seven.
    case $(record "$ticket" "size: '$REPLICAS', $POD: '$ticket'") in
        200 | 201) bootstrap ;;
        409) echo "The cluster was founded before, so this node joins it. If most volumes are lost, it waits for you:" \
            "see Disaster recovery in Docs/Kubernetes.md." ;;
        *) give_up ;;
    esac
fi
rm -f ticket
sync .
