#!/usr/bin/env bash
# Installs the Debian package in a small Debian with a real systemd, and does to its services what administrators do.
#
# `make service` builds the package first, on Debian 12. The script needs root. The Debian is a folder, which stays for
# the next run; all changes to it are in memory. The script ends the system at its end. `make lan` runs the manual.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

[ "$(id -u)" -eq 0 ] || { echo "service: systemd-nspawn needs root: sudo $0" >&2; exit 77; }
debian=.build/debian
package=.build/package/$(ls -t .build/package | head -n 1)

Tests/System/release/service/debian

systemd-nspawn --quiet -D "$debian" --volatile=overlay --bind-ro="$PWD/$package:/latchd.deb" --private-network \
    --register=no --keep-unit --boot --console=pipe > .build/service.log 2>&1 < /dev/null &
container=$!
trap 'pkill -KILL -P "$container" || true; wait "$container" 2>/dev/null || true' EXIT

inside() { nsenter --all --target "$(pgrep -o -P "$container")" "$@"; }
failed=0
check() { # WHAT COMMAND: the command must succeed inside, at the latest after 15 s
    local end=$((SECONDS + 15)) output
    until output=$(inside sh -c "$2" 2>&1); do
        if [ "$SECONDS" -ge "$end" ]; then
            echo "FAILED: $1"
            printf '%s\n' "    $2" "$output"
            inside journalctl --boot > .build/service.log || true
            failed=$((failed + 1))
            return
        fi
        sleep 0.1
    done
    echo "ok: $1"
}

check "the system is up" '[ -e /latchd.deb ] && systemctl is-system-running | grep -E "running|degraded"'
inside ip link set lo up

check "the package installs, and starts nothing by itself" \
    'dpkg -i /latchd.deb && [ "$(systemctl is-active latchd)" = inactive ]'
inside sh -c 'cat > /etc/latchd/latchd.yaml' <<'YAML'
cluster: service
node: 1
data: /var/lib/latchd/data
members:
  - {id: 1, peer: "127.0.0.1:7301", client: "127.0.0.1:7401"}
YAML
check "latchd-bootstrap starts a new node" 'latchd-bootstrap && latchctl status'
check "the service is not root's" '[ "$(ps -o user= -C latchd)" = latchd ]'

inside sh -c 'echo "log: {level: debug}" >> /etc/latchd/latchd.yaml'
check "a reload takes over a setting" \
    'systemctl reload latchd && journalctl -u latchd | grep "configuration: log.level debug"'
inside sed -i 's/debug/loud/' /etc/latchd/latchd.yaml
check "a reload with a mistake fails, names it, and changes nothing" \
    '! systemctl reload latchd && journalctl -u latchd | grep "\"loud\" is not known" && latchctl status'
inside sed -i 's/loud/info/' /etc/latchd/latchd.yaml

inside sh -c 'mkdir -p /etc/latchd/run; echo LATCHCTL_ENDPOINTS=127.0.0.1:7401 > /etc/latchd/run/worker.env
    printf "LATCH=worker\nCOMMAND=/bin/sleep 1000\n" >> /etc/latchd/run/worker.env'
check "latch-run@ runs its command on the holder" \
    'systemctl start latch-run@worker && pgrep -x sleep && latchctl get worker'
inside sh -c 'kill -KILL "$(systemctl show -p MainPID --value latchd)"'
check "a killed node comes back, with its latches" \
    '[ "$(systemctl show -p NRestarts --value latchd)" = 1 ] && latchctl get worker'
check "the command ends with its service" 'systemctl stop latch-run@worker && ! pgrep -x sleep'

inside sh -c 'printf "LATCHCTL_ENDPOINTS=127.0.0.1:7401\nLATCHCTL_TLS=\n" > /etc/latchd/backup.env'
check "the daily backup is sound" \
    'systemctl start latchd-backup && journalctl -u latchd-backup | grep "sound: a backup of service"'

inside systemd-run --quiet --unit=stop --property=RuntimeMaxSec=5 systemctl stop latchd
check "stopping takes less than 5 s" '[ "$(systemctl is-active latchd)" = inactive ] && ! systemctl is-failed stop'
inside rm -rf /var/lib/latchd/data
check "a node without its data stays down, and says what to do" \
    '! systemctl start latchd && systemctl is-failed latchd && journalctl -u latchd | grep -e --join'
inside latchd-bootstrap > /dev/null
check "a purged package leaves nothing running" 'pgrep -x latchd; dpkg --purge latchd && ! pgrep -x latchd'
check "a purged package leaves no enabled unit" '[ -z "$(find /etc/systemd/system -name "latch*")" ]'

[ "$failed" -eq 0 ] && echo "all is well" || { echo "$failed failed; the journal: .build/service.log"; exit 1; }
