#!/bin/sh
# Runs latchd with tls.ownKeyOnly, and hands it the new certificates that fit its key.
# Others must stay out of its directory, or the container could not start again.
renew() {
    set -- "/certificates/$(readlink /tls/own)"/*.crt
    found=$(cat "$@")
    [ "$found" != "$(cat /tls/own/*.crt)" ] || return 0
    install -D -m 600 -t /tls/next "$@" /tls/own/tls.key || return
    if cause=$(latchctl cert check /tls/next 2>&1); then
        mv -f /tls/next/*.crt /tls/own/
    elif [ "$found" != "${told:-}" ]; then
        told=$found
        echo "The changed Secret is not in use. A new key needs: kubectl rollout restart statefulset $NAME. $cause" >&2
    fi
    rm -r /tls/next
}
renew
read -r process _ < /proc/self/stat
while sleep 10 && kill -0 "$process" 2> /dev/null; do renew; done &
exec latchd --config "/etc/latchd/$POD.yaml" --join
