#!/bin/sh
# The preStop hook: the node of a deleted pod serves on until the cluster can spare it.
own=$((${POD##*-} + 1))

# Sets $ahead to the nodes whose pods were deleted before this one. Ends the hook if the operator wants it to stop.
look() {
    ahead='' line='' stays=''
    api "configmaps/$NAME?pretty=true"
    case ${status:-} in
        200) ;;
        401 | 404) exit 0 ;; # The release is uninstalled.
        *) return ;;
    esac
    case $(field stopped) in *"$POD"*) exit 0 ;; esac
    for node in 1 2 3 4 5 6 7; do
        api "pods/$(pod_of "$node")?pretty=true"
        [ "$status" != 404 ] || continue
        end=$(field deletionTimestamp)
        if [ -n "$end" ]; then
            line="$line $(($(date -d "$end" +%s) - $(field deletionGracePeriodSeconds))):$node"
        elif [ "$(field phase)" != Pending ]; then
            stays=yes
        fi
    done
    # All nodes that run are to stop.
    [ -n "$stays" ] || [ "$(echo "$line" | wc -w)" -le 1 ] || exit 0
    ahead=$(echo "$line" | tr ' ' '\n' | sort | sed -n "/:$own\$/q; s/.*://p")
}

has_turn() {
    may_stop "$REPLICAS" "$own" || return
    # A node that does not work goes at once: those ahead may wait for its repair.
    # shellcheck disable=SC2086
    [ -z "$ahead" ] || ! is_ready || may_stop "$REPLICAS" "$own" $ahead
}

# Deletions have whole seconds. After one second, all pods see the same order.
while sleep 1; do
    look
    if has_turn; then exit 0; fi
    # Kubernetes shows no output of a hook, so this goes to the container's log.
    if [ -z "${told:-}" ] && [ -w /proc/1/fd/2 ]; then
        echo "This pod waits until the cluster can spare it. ${cause:-}" \
            "If new values mend a pod that is not ready, delete that pod." >> /proc/1/fd/2 || true
    fi
    told=yes
done
