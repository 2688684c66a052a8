#!/bin/sh
# Turns the value `rules` into the cluster's rules. Each file here has rules, one on a line, in latchctl's spelling.
#
# The chart does not render the ConfigMap $NAME-rules, so no upgrade, rollback or sync resets it. It has:
#   list      the list that was applied last
#   withheld  the lines that were taken away. Only latchctl gives them back
#   newest    the time of the cluster's last change of rules. An earlier one shows a restore
#   repair    set during stoppedPods and during a change, so that the list is applied afterwards
#   rollback  the checksum of a list that `helm rollback` brings back
cd /tmp || exit

both() { grep -Fxf "$2" "$1" || true; }
without() { grep -vFxf "$2" "$1" || true; }

# remember WRITER DATA
remember() {
    echo "{apiVersion: v1, kind: ConfigMap, metadata: {name: '$NAME-rules'}, data: {$2}}" > request
    api "configmaps/$NAME-rules?fieldManager=$1&force=true" --request PATCH --data-binary @request \
        --header 'Content-Type: application/apply-patch+yaml'
    case ${status:-} in 200 | 201) ;; *) refuse "the API server did not write $NAME-rules." "${answer:-}" ;; esac
}

# show_rules FILE
show_rules() {
    latchctl access show > shown 2> errors &&
        sed -E '1d; s/("(\\.|[^"\\])*"|[^ "]+) */\1 /g; s/ $//' shown > "$1"
}

# spell TEXT FILE: lets a scratch node on loopback take the rules, so that it finds every mistake that the cluster would.
spell() (
    : > scratch
    latchd --dev --free-ports --json > scratch 2> errors &
    trap 'kill $!; wait' EXIT
    until [ -s scratch ]; do kill -0 $! && sleep 0.1 || exit; done
    unset LATCHCTL_TLS
    LATCHCTL_ENDPOINTS=$(sed 's/.*"endpoint":"\([^"]*\)".*/\1/' scratch)
    export LATCHCTL_ENDPOINTS
    printf '%s\n' "$1" > rules
    latchctl access apply rules --timeout 30s > errors 2>&1 && show_rules "$2"
)

read_list() {
    if [ -n "$FORMER_RULES" ]; then spell "$FORMER_RULES" former || true; fi
    spell "$RULES" list || refuse "the value rules has a mistake." "$(cat errors)"
}

read_log() { latchctl access log > changes 2> errors && newest=$(sed -n 's/^\([0-9][^ ]*\) .*/\1/p' changes | tail -n 1); }

# Writes the files `old`, `now` and `withheld`, and sets $is_due and $is_rollback. Fails if the cluster does not answer.
plan() {
    get "configmaps/$NAME-rules" || true
    show_rules now && read_log || return
    field list | base64 -d > old
    field withheld | base64 -d > held
    [ -s old ] || [ ! -s former ] || cp former old
    sed -n 's/^  - //p' changes > dropped
    is_due=$(field repair) is_rollback=''
    cmp -s list old || is_due=yes
    if ! printf '%s\n' "$(field newest)" "$newest" | sort -C; then
        # A restored cluster lacks the later lines, which nobody took away, and has some that somebody did.
        is_due=yes
        both old dropped | without - now | cat held -
    elif [ -s old ]; then
        cat old held | without - now
    elif [ "$(grep -c '^[0-9]' changes)" -lt 64 ]; then
        both list dropped | without - now
    else
        # The log has forgotten who lost a right.
        without list now
    fi > withheld
    if [ "$(field rollback)" = "$RULES_CHECKSUM" ]; then
        is_rollback=yes
        # A line that only narrows a present right gives nothing back.
        without list now | while read -r who right space latch; do
            latchctl access can --namespace="$space" -- "$who" "$right" "$latch" > /dev/null 2>&1 ||
                printf '%s\n' "$who $right $space $latch"
        done >> withheld
    fi
}

is_current() {
    get "configmaps/$NAME" && [ "$(field rules)" = "$RULES_CHECKSUM" ] && [ -z "$(field stopped)" ]
}

apply_rules() {
    read_list
    while :; do
        if plan; then
            is_current || refuse "the release has other values by now."
            [ -n "$is_due" ] || break
            without list withheld > wanted
            # latchctl takes no empty list, and this line gives nothing.
            [ -s wanted ] || echo 'admin admin * *' > wanted
            # This pod may end before it has recorded the list.
            remember repair 'repair: due'
            if latchctl access apply wanted 2> errors && read_log; then break; fi
        fi
        echo "The rules wait for the cluster. $(cat errors)"
        sleep 1
    done
    both list withheld | sed 's/^/Not in force, because it was taken away: /'
    remember rules "list: '$(base64 -w 0 list)', withheld: '$(sort -u withheld | base64 -w 0)',
        newest: '$newest', repair: ''${is_rollback:+, rollback: none}"
}
