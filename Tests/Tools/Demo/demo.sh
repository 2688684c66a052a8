#!/usr/bin/env bash
# Shows latchd at work: three real nodes, three participants with leases, two processes that are killed with kill -9,
# and a hand-over with notice.
#
#   Tests/Tools/Demo/demo.sh .build/debug          the folder with latchd and latchctl
#
# Everything happens on 127.0.0.1 and in a temporary folder, which is removed at the end and after Ctrl-C.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
binaries=$(cd "${1:-$root/.build/debug}" && pwd)
folder=$(mktemp -d "${TMPDIR:-/tmp}/latchd-demo.XXXXXX")
# No step waits for a TTL, so a busy machine costs nobody its lease.
ttl=5m
# The seconds after which a step counts as hung. No result depends on this time, which is below the TTL.
patience=120

declare -A process=()        # name -> pid of everything that was started and still runs
declare -A client_port=() status_port=()
export SWIFT_BACKTRACE=enable=no
# They are for another cluster.
unset LATCHCTL_ENDPOINTS LATCHCTL_TLS

if [ -t 1 ]; then bold=$'\e[1m'; plain=$'\e[0m'; else bold=''; plain=''; fi
step=0
title() { step=$((step + 1)); printf '\n%s%d. %s%s\n' "$bold" "$step" "$*" "$plain"; }
tell() { printf '   %s\n' "$*"; }
indent() { sed 's/^/   /'; }

end() {
    local status=$?
    trap - EXIT INT TERM
    if [ "$status" -ne 0 ] && [ "$status" -ne 130 ]; then
        printf '\nThe demo failed. The last lines of every log:\n' >&2
        tail -n 8 "$folder"/*.log >&2 2>/dev/null || true
    fi
    local name
    # The guard of a killed latchctl would outlive the demo, in search of the nodes. So the last two leave first.
    if [ "$status" -eq 0 ]; then
        for name in carol bob; do
            kill "${process[$name]}" 2>/dev/null || true
            wait "${process[$name]}" || true
            unset "process[$name]"
        done
    fi
    for name in "${!process[@]}"; do kill -9 "${process[$name]}" 2>/dev/null || true; done
    wait 2>/dev/null || true
    rm -rf "$folder"
    exit "$status"
}
trap end EXIT
trap 'exit 130' INT TERM

fail() { printf '   FAILED: %s\n' "$*" >&2; exit 1; }

milliseconds() { echo $(($(date +%s%N) / 1000000)); }

# Repeats a command until it succeeds, and gives up if a process has ended that should run.
await() {
    local deadline=$((SECONDS + patience)) name
    until "$@"; do
        for name in "${!process[@]}"; do
            [ "$name" = "${leaving:-}" ] || kill -0 "${process[$name]}" 2>/dev/null || fail "$name has ended"
        done
        [ "$SECONDS" -lt "$deadline" ] || return 1
        sleep 0.05
    done
}

# Prints a port of 127.0.0.1 on which no process listens. Each call prints another one.
used=" "
free_port() {
    local port
    while :; do
        port=$((20000 + RANDOM % 12000))
        case $used in *" $port "*) continue ;; esac
        if ! (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then
            used="$used$port "
            found_port=$port
            return
        fi
    done
}

latchctl() { "$binaries/latchctl" "$@" --endpoints "$endpoints" --timeout "${patience}s"; }

# Lets participant $2 of latch $1 run the script $3, and waits until it works or stands in the queue.
take_part() {
    "$binaries/latchctl" run "$1" --participant "$2" --ttl "$ttl" --endpoints "$endpoints" --timeout "${patience}s" \
        -- bash "$3" >"$folder/$2.log" 2>&1 &
    process[$2]=$!
    await grep -qsE "^$2 starts|waiting, behind" "$3.steps" "$folder/$2.log" || fail "$2 could not join"
}

# Sets `table` to the status, which fails during an election.
read_status() { table=$(latchctl status 2>/dev/null); }

# Prints the top-level leader_id of `latchctl status --json`, or nothing while there is no healthy leader.
leader() {
    local text
    text=$(latchctl status --json 2>/dev/null) || return 1
    sed -nE 's/^  "leader_id" ?: ?([0-9]+).*/\1/p' <<<"$text"
}

# Sets `holder` and `token` from `latchctl get`.
look() {
    local text
    text=$(latchctl get demo --json 2>/dev/null) || return 1
    holder=$(sed -nE 's/^ *"holder" ?: ?"([^"]*)".*/\1/p' <<<"$text")
    token=$(sed -nE 's/^ *"fencing_token" ?: ?"([0-9]+)".*/\1/p' <<<"$text")
}

# Succeeds if the metrics of node $1 count exactly $2 leases. Sets `leases` to their count.
has_leases() {
    leases=$(
        exec 3<>"/dev/tcp/127.0.0.1/${status_port[$1]}"
        printf 'GET /metrics HTTP/1.1\r\nHost: 127.0.0.1:%s\r\nConnection: close\r\n\r\n' "${status_port[$1]}" >&3
        sed -nE 's/^latchd_leases(\{[^}]*\})? ([0-9]+).*/\2/p' <&3
    ) && [ "$leases" = "$2" ]
}

kill_hard() {
    local pid=${process[$1]}
    unset "process[$1]"
    kill -9 "$pid"
    wait "$pid" 2>/dev/null || true
}

title "Three nodes of one cluster start, each with its own file and its own data"
script=()
for id in 1 2 3; do
    free_port; peer=$found_port
    free_port; client_port[$id]=$found_port
    free_port; status_port[$id]=$found_port
    script+=(-e "s/127\.0\.0\.1:730$id/127.0.0.1:$peer/" -e "s/127\.0\.0\.1:740$id/127.0.0.1:${client_port[$id]}/"
        -e "s/127\.0\.0\.1:750$id/127.0.0.1:${status_port[$id]}/")
done
endpoints="127.0.0.1:${client_port[1]},127.0.0.1:${client_port[2]},127.0.0.1:${client_port[3]}"
for id in 1 2 3; do
    sed "${script[@]}" -e "s|^data: .*|data: $folder/data$id|" "$root/Config/node$id.yaml" >"$folder/node$id.yaml"
    "$binaries/latchd" --config "$folder/node$id.yaml" --bootstrap >"$folder/node$id.log" 2>&1 &
    process[node$id]=$!
    tell "node $id: pid ${process[node$id]}, clients on 127.0.0.1:${client_port[$id]}, page http://127.0.0.1:${status_port[$id]}"
done

has_leader() {
    first_leader=$(leader) && [ -n "$first_leader" ]
}
await has_leader || fail "no leader after $patience seconds"
await read_status || fail "the cluster is not healthy"
indent <<<"$table"

title "Three participants of the latch \"demo\" use latchctl run: alice, bob, carol (TTL $ttl)"
# The kernel's lock on a file would reveal any overlap.
cat >"$folder/job" <<'JOB'
note() { echo "$LATCHD_PARTICIPANT $1 $(($(date +%s%N) / 1000000))" >>"$0.steps"; }
exec 9>>"$0.lock"
flock -n 9 || note overlaps
note starts
exec sleep infinity
JOB
for name in alice bob carol; do
    take_part demo "$name" "$folder/job"
    tell "$name: $(tail -n 1 "$folder/$name.log")"
done
await look || fail "the latch cannot be read"
[ "$holder" = alice ] || fail "alice came first, but the holder is \"$holder\""
first_token=$token
await has_leases "$first_leader" 3 || fail "three participants have ${leases:-no} leases"
tell "Each has a lease, and has called Acquire under it: node $first_leader counts $leases leases (latchd_leases)."
tell "${bold}$holder holds the latch with token $token.${plain}"

await has_leader || fail "no leader after $patience seconds"
title "kill -9 of the Raft leader, node $first_leader (pid ${process[node$first_leader]})"
begin=$(milliseconds)
kill_hard "node$first_leader"
has_new_leader() {
    new_leader=$(leader) && [ -n "$new_leader" ] && [ "$new_leader" != "$first_leader" ]
}
await has_new_leader || fail "no new leader after $patience seconds"
tell "node $new_leader leads, seen after $(($(milliseconds) - begin)) ms (latchctl's own start included)."
await look || fail "the latch cannot be read"
[ "$holder" = alice ] && [ "$token" = "$first_token" ] \
    || fail "the latch changed hands: $holder with token $token, was alice with $first_token"
await has_leases "$new_leader" 3 || fail "node $new_leader counts ${leases:-no} leases, not three"
tell "All $leases leases live on at node $new_leader."
tell "${bold}$holder still holds the latch with token $token: a server's death changes no holder.${plain}"

title "kill -9 of the holder, $holder (pid ${process[alice]})"
begin=$(milliseconds)
kill_hard alice
await grep -q '^bob starts' "$folder/job.steps" || fail "bob did not take over within $patience seconds"
took=$(($(sed -n 's/^bob starts //p' "$folder/job.steps") - begin))
order=$(cut -d ' ' -f 1,2 "$folder/job.steps" | paste -sd ,)
[ "$order" = "alice starts,bob starts" ] || fail "the jobs overlapped: $order"
history=$(latchctl history demo --json)
grep -qE '"crashed" ?: ?true' <<<"$history" || fail "the history does not show a crash: $history"
await look || fail "the latch cannot be read"
[ "$holder" = bob ] || fail "bob waited longest, but the holder is \"$holder\""
[ "$token" -gt "$first_token" ] || fail "the token went from $first_token to $token"
await has_leases "$new_leader" 2 || fail "node $new_leader counts ${leases:-no} leases, not two"
tell "The guard of alice has ended her job and then her lease, so $leases leases are left."
tell "${bold}$holder works with token $token, $took ms after the kill, although the TTL is $ttl.${plain}"
tell "A program with a library gets the same from: latchctl guard --kill-mode mixed -- PROGRAM"
tell "Only the TTL frees the latch if the holder's whole machine dies."
tell "A late request of alice presents $first_token, and a fenced store refuses it: $first_token < $token."

title "The killed node comes back and catches up"
"$binaries/latchd" --config "$folder/node$first_leader.yaml" >>"$folder/node$first_leader.log" 2>&1 &
process[node$first_leader]=$!
disown # its end is ours, and nothing to report
is_back() { read_status && [ "$(grep -cE ' ready$' <<<"$table")" -eq 3 ]; }
await is_back || fail "node $first_leader did not catch up"
indent <<<"$table"
latchctl get demo | indent

title "Why is it so? The history tells, on every node"
latchctl why demo | indent

title "A deployment: the holder of \"service\" is asked to drain, and its successor never works beside it"
# The old worker needs half a second to finish. The kernel's lock on a file would reveal any overlap.
cat >"$folder/worker" <<'WORKER'
note() { echo "$LATCHD_PARTICIPANT $1 $(($(date +%s%N) / 1000000))" >>"$0.steps"; }
exec 9>>"$0.lock"
flock -n 9 || note overlaps
trap 'sleep 0.5; note ends; exit 0' TERM
note starts
while :; do sleep 0.05 & wait; done
WORKER
steps=$folder/worker.steps
for name in old new; do take_part service "$name" "$folder/worker"; done
tell "old works, and new waits. latchctl handover service new --drain 2m"
latchctl handover service new --drain 2m 2>&1 | indent
leaving=old
await grep -q '^new starts' "$steps" || fail "new does not work"
order=$(cut -d ' ' -f 1,2 "$steps" | paste -sd ,)
[ "$order" = "old starts,old ends,new starts" ] || fail "the workers overlapped: $order"
code=0
wait "${process[old]}" || code=$?
unset "process[old]"
[ "$code" = 119 ] || fail "latchctl run of old has ended with $code, not 119"
history=$(latchctl history service --json)
grep -qE '"drain_end" ?: ?"in-time"' <<<"$history" && ! grep -qE '"overlap_bound_ms" ?: ?[1-9]' <<<"$history" \
    || fail "the history does not show a drain in time: $history"
latchctl history service | indent
gap=$(($(sed -n 's/^new starts //p' "$steps") - $(sed -n 's/^old ends //p' "$steps")))
tell "${bold}No overlap: new started $gap ms after old had finished its work.${plain}"
kill "${process[new]}"
wait "${process[new]}" || fail "the new worker did not end well"
unset "process[new]"

# On a terminal, the cluster runs until the user has seen enough.
if [ -t 0 ] && [ -t 1 ]; then
    printf '\n%sThe cluster still runs: look at http://127.0.0.1:%s in a browser. Enter ends it.%s ' \
        "$bold" "${status_port[1]}" "$plain"
    read -r _ || true
fi

printf '\nDone; every process is ended and the data is removed.\n'
