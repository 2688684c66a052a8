#!/bin/sh
# Gives a node's pod its own file, and with tls.ownKeyOnly its own key. prepare.sh follows.
node=$((${POD##*-} + 1)) kept=/var/lib/latchd/tuning.yaml
ln -sf /chart/stopped /etc/latchd/stopped

if [ "${LATCHCTL_TLS:-}" = /tls/own ]; then
    install -d -m 700 "/tls/node-$node"
    install -m 600 "/keys/node-$node"/* "/tls/node-$node"
    ln -sfn "node-$node" /tls/own
fi

if configure "$node" "$TUNING" "/etc/latchd/$POD.yaml"; then
    # A full disk must not keep the node from starting.
    if printf '%s\n' "$TUNING" > "$kept.new" && sync "$kept.new"; then mv -f "$kept.new" "$kept"; fi
elif [ "$node" = "$REPLICAS" ] || [ ! -d /var/lib/latchd/data ]; then
    # A rollout begins with the last pod, and stops here.
    refuse "the value config has a mistake." "${cause:-}"
else
    # Kubernetes gives the new values to an evicted pod too. The majority needs this one.
    printf '%s\n' "The value config has a mistake, so this node starts without the change." "$cause" >&2
    configure "$node" "$(cat "$kept" 2> /dev/null)" "/etc/latchd/$POD.yaml" || refuse "$cause"
fi
