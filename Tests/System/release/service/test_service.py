"""Installs the Debian package under a real systemd, and does to its services what administrators do. It needs root."""
import subprocess

import pytest

pytestmark = pytest.mark.full
# OpenSSL asks time(). While /run/clock exists, the answer is that file's date.
CLOCK = """#include <sys/stat.h>
#include <time.h>
time_t time(time_t *result) {
    struct stat file;
    if (stat("/run/clock", &file)) clock_gettime(CLOCK_REALTIME, &file.st_mtim);
    return result ? *result = file.st_mtime : file.st_mtime;
}"""
DATA = "/var/lib/latchd/data"


def late_mount(path):
    return f"mv {path} /srv/late && mkdir {path}", f"mount --bind /srv/late {path}"


# The exit status, the command that brings the cause about, and the one that ends it.
PASSING_CAUSES = {
    "early clock": (78, "touch -d 2001-01-01 /run/clock", "rm /run/clock"),
    "late clock": (78, "touch -d 2200-01-01 /run/clock", "rm /run/clock"),
    "late configuration": (78, *late_mount("/etc/latchd")),
    "late certificates": (78, *late_mount("/etc/latchd/tls")),
    "late state directory": (66, *late_mount("/var/lib/latchd")),
    "late data directory": (73, *late_mount(DATA)),
    "read-only data": (73, f"mount --bind -o ro {DATA} {DATA}", f"mount -o remount,bind,rw {DATA}"),
    "late address": (69, "ip address del 192.0.2.1/32 dev lo", "ip address add 192.0.2.1/32 dev lo"),
    "late name": (69, "sed -i s/one.test/other.test/ /etc/hosts", "sed -i s/other.test/one.test/ /etc/hosts"),
    "port in use": (69, "systemd-run --unit other --socket-property ListenStream=7401 true", "systemctl stop other.socket"),
}


def test_the_service_does_not_run_as_root(system):
    system.soon('[ "$(ps -o user= -C latchd)" = latchd ]')


def test_a_reload_takes_a_setting_and_refuses_a_mistake(system):
    system.run('echo "log: {level: debug}" >> /etc/latchd/latchd.yaml')
    system.soon('systemctl reload latchd && journalctl -u latchd | grep "configuration: log.level debug"')
    system.run("sed -i s/debug/loud/ /etc/latchd/latchd.yaml")
    system.soon("""! systemctl reload latchd && journalctl -u latchd | grep '"loud" is not known' && latchctl status""")


def test_latch_run_outlives_a_killed_node_and_ends_its_command(system):
    system.run("echo 'LATCHCTL_ENDPOINTS=127.0.0.1:7401\nLATCH=worker\nCOMMAND=/bin/sleep 1000' > /etc/latchd/run/worker.env")
    system.soon("systemctl start latch-run@worker && pgrep -x sleep && latchctl get worker")
    system.run('kill -KILL "$(systemctl show -p MainPID --value latchd)"')
    system.soon('[ "$(systemctl show -p NRestarts --value latchd)" = 1 ] && latchctl get worker')
    system.soon("systemctl stop latch-run@worker && ! pgrep -x sleep")


@pytest.mark.parametrize("cause", PASSING_CAUSES)
def test_a_start_fails_and_the_node_comes_back_when_the_cause_has_passed(system, cause):
    status, begin, end = PASSING_CAUSES[cause]
    subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", f"/proc/{system.children()[0]}/root/opt/clock.so"],
                   input=CLOCK, text=True, check=True)
    system.run(f"""set -e; systemctl stop latchd; rm -r {DATA}; systemctl set-environment LD_PRELOAD=/opt/clock.so
        ip address add 192.0.2.1/32 dev lo; echo 192.0.2.1 one.test >> /etc/hosts
        cd /opt; latchctl init service one.test
        sed -i '/^listen:/d; $a listen: {{peer: "one.test:7301"}}' node-1/node1.yaml
        latchd-bootstrap node-1; latchctl run --tls admin before -- true; systemctl stop latchd""")
    system.run(f"{begin} && {{ timeout 60 systemctl start latchd; [ $? = 1 ]; }}")
    system.shows("latchd", f"ExecMainStatus={status}")
    system.run(end)
    system.shows("latchd", "ActiveState=active")
    system.soon("latchctl history --tls /opt/admin before")


def test_a_failed_write_keeps_the_node_down(system):
    system.run(f"""set -e; systemctl stop latchd; mv {DATA} /srv; mkdir {DATA}; mount -t tmpfs -o size=8m none {DATA}
        cp -a /srv/data/. {DATA}; ! cat /dev/zero > {DATA}/ballast; ! systemctl start latchd""")
    system.shows("latchd", "ExecMainStatus=74")
    system.shows("latchd", "ActiveState=failed")


def test_a_failed_bootstrap_names_the_cause_and_only_its_repetition_creates_data(system):
    system.run(f"systemctl stop latchd && rm -r {DATA} && touch {DATA}")
    assert DATA in system.run("timeout 60 latchd-bootstrap; [ $? = 1 ]").stderr
    system.run(f"rm {DATA}")
    system.shows("latchd", "ExecMainStatus=66")
    # An attempt that began without the flag is under way.
    system.run("""mkdir /run/systemd/system/latchd.service.d && cd /run/systemd/system/latchd.service.d && echo '[Service]
        ExecStartPre=sh -c "test -e /run/latchd-start.env || exec sleep 1000"' > slow.conf && systemctl daemon-reload""")
    system.soon("pgrep -x sleep")
    system.run("timeout 60 latchd-bootstrap && latchctl status")


def test_a_machine_without_a_node_skips_the_unit(system):
    system.run(f"systemctl stop latchd && rm -r {DATA} /etc/latchd/latchd.yaml && systemctl start latchd")
    system.shows("latchd", "ConditionResult=no")


def test_the_daily_backup_is_sound(system):
    system.run("echo 'LATCHCTL_ENDPOINTS=127.0.0.1:7401\nLATCHCTL_TLS=' > /etc/latchd/backup.env")
    system.soon('systemctl start latchd-backup && journalctl -u latchd-backup | grep "sound: a backup of service"')


def test_a_node_stops_in_time_stays_down_without_data_and_is_purged(system):
    system.run("systemd-run --quiet --unit=stop --property=RuntimeMaxSec=5 systemctl stop latchd")
    system.soon('[ "$(systemctl is-active latchd)" = inactive ] && ! systemctl is-failed stop')
    system.run("rm -rf /var/lib/latchd/data")
    system.soon("! systemctl start latchd && ! systemctl is-active latchd && journalctl -u latchd | grep -e --join")
    system.run("latchd-bootstrap")
    system.soon("dpkg --purge latchd && ! pgrep -x latchd")
    system.soon('[ -z "$(find /etc/systemd/system -name "latch*")" ]')
