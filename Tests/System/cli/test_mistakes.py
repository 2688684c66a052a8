"""What latchctl says about wrong words, wrong files and wrong certificates."""
import os

import pytest
from harness import PATIENCE, ROOT, free_ports

# Root obeys the modes of files without these capabilities.
OBEDIENT = "setpriv --bounding-set -dac_override,-dac_read_search"
AS_USER = "" if os.geteuid() else OBEDIENT
INIT = "latchctl init shop 127.0.0.1"
CERTIFY = "openssl req -config /dev/null -x509 -subj /CN=other"


@pytest.mark.parametrize(("line", "status", "words"), [
    ("latchctl stauts", 64, "Did you mean status?"),
    ("latchctl __guard", 125, "is for latchctl run alone"),
    ("latchctl __exec", 125, "is for latchctl run alone"),
    # It fits into an argument, but not into a variable.
    ("latchctl run long --participant $(printf %0$((32 * $(getconf PAGESIZE) - 1))d 0) -- true", 125, "cannot start the guard"),
    ("latchctl list --endpoints https://$LATCHCTL_ENDPOINTS", 1, "asks for TLS"),
    ("latchctl access apply missing", 78, "missing: No such file"),
    ("latchctl access log", 0, "There are no changes"),
    ("latchctl backup missing/copy", 1, "missing/copy cannot be written: No such file"),
    ("latchctl backup /dev/ptmx", 1, "no text for a terminal"),
    ("trap '' XFSZ; ulimit -f 1; latchctl doctor --directory .", 1, "cannot write in .: File too large"),
    ("trap 'rm alone' EXIT; cp $(which latchctl) alone; PATH= ./alone config check file", 1, "cannot find latchd"),
    ("latchctl cert client Report --hold report", 64, "Write report."),
    ("latchctl init shop a.invalid b.invalid", 0, "2 nodes, which survive no more failures than 1"),
    (f"{INIT} && rm -r node-1 && {INIT}", 0, "These steps need a running node"),
    (f"{INIT} && rm admin/tls.key && latchctl cert cluster node-1/node1.yaml", 0, "admin is there already, but cannot be used"),
    (f"{INIT} && {CERTIFY} -key ca/ca.key -out ca/ca.crt && latchctl cert client app", 1, "not that of a CA of latchd"),
])
def test_a_mistake_is_named(stage, line, status, words):
    stage.type(line, status, words)


def test_a_signal_ends_the_wait_for_a_missing_command(stage):
    stage.join("awaited")
    run = stage.start("exec latchctl run --retry awaited -- ./missing")
    assert any("outside the queue" in line for line in run.stdout)
    run.terminate()
    assert run.wait(PATIENCE) == 143


def test_a_backup_whose_sync_fails_replaces_nothing(stage):
    stage.type(f"cc -pthread -o disk {ROOT}/Tests/System/harness/disk.c && echo -1 > orders && echo old > copy")
    stage.type("./disk orders latchctl backup copy", 1, "Input/output error")
    assert (stage.folder / "copy").read_text() == "old\n"


def test_a_closed_directory_gets_no_half_of_a_certificate(stage):
    stage.stack.callback(stage.folder.chmod, 0o700)
    stage.type(f"chmod 500 . && {AS_USER} {INIT}", 1, f"cannot write in {stage.folder}: Permission denied")
    stage.type(f"chmod 700 . && {INIT}")
    stage.type(f"umask 277 && {AS_USER} latchctl cert client app", 1, "app/endpoints cannot be written: Permission denied")
    assert not (stage.folder / "app").exists()
    stage.type(f"chmod 500 . && {AS_USER} latchctl cert client app", 1, "app cannot be made: Permission denied")
    stage.type(f"chmod 300 . && {AS_USER} latchctl cert rotate", 1, f"latchctl: {stage.folder}: ")


def test_an_empty_file_of_endpoints_leads_to_no_node(stage):
    stage.type(f"{INIT} && : > admin/endpoints")
    for words in "cert check admin", "list --tls admin":
        stage.type(f"LATCHCTL_ENDPOINTS= latchctl {words}", 1, "admin/endpoints: there is no address")


def test_a_node_needs_a_certificate_for_servers(stage):
    stage.type(f"{INIT} && {CERTIFY} -key node-1/tls.key -CA ca/ca.crt -CAkey ca/ca.key -out node-1/tls.crt "
               "-addext subjectAltName=URI:spiffe://shop/node/1 -addext extendedKeyUsage=clientAuth")
    stage.type("latchctl cert check node-1", 1, "serverAuth")


def test_a_rotation_is_not_finished_beside_a_silent_node_or_an_old_directory(stage):
    finish = f"latchctl cert rotate --finish --endpoints 127.0.0.1:{free_ports(1)[0]}"
    stage.type(f"{INIT} && mkdir saved && cp -r admin saved && latchctl cert rotate")
    stage.type(finish, 1, "a node does not say who needs the old CA")
    stage.type(f"{finish} --force && cp saved/admin/* admin")
    stage.type(f"{finish} --force", 1, "no rotation is under way, but admin has an old CA")


def test_no_answer_is_no_upgrade(stage):
    stage.type(f"latchctl upgrade --endpoints 127.0.0.1:{free_ports(1)[0]}", 1, "NO NODE ANSWERED")


def with_own_mounts(stage, script, options=""):
    unshare = f"unshare --map-root-user --mount {options}"
    if stage.result(f"{unshare} true")[0]:
        pytest.skip("no namespaces")
    return f"{unshare} sh -ec '{script}'"


def test_the_certificate_of_the_installed_node_may_be_closed(stage):
    script = (f"{INIT}; chmod 0 node-1/tls.crt; mount -t tmpfs none /etc; mkdir /etc/latchd; "
              'sed "s,^tls:.*,tls: $PWD/node-1," node-1/node1.yaml > /etc/latchd/latchd.yaml; '
              f"unset LATCHCTL_ENDPOINTS LATCHCTL_TLS; {OBEDIENT} latchctl upgrade")
    # Without a network, the default endpoints reach nobody.
    stage.type(with_own_mounts(stage, script, "--net"), 1, "be root or use --tls")


def test_certificates_need_no_network(stage):
    script = f"{INIT} > /dev/null; latchctl cert cluster - < node-1/node1.yaml"
    assert stage.type(with_own_mounts(stage, script, "--net")) == "All certificates are there already.\n"


def test_certificates_take_a_pipe_and_the_status_of_latchd(stage):
    stage.type(f"{INIT} && mkdir other && cd other && latchctl cert cluster <(cat ../node-1/node1.yaml) && ls node-1/tls.key")
    stage.type("trap '' CHLD; exec latchctl cert cluster <(echo 'node: x')", 78, "is not a whole number")


def test_a_command_runs_without_temporary_directories(stage):
    script = ("for one in /tmp /dev/shm /run /var/tmp; do mount --rbind $one $one; mount -o remount,bind,ro $one; done; "
              "unset TMPDIR RUNTIME_DIRECTORY XDG_RUNTIME_DIR; latchctl guard -- latchctl run --ttl 1h bare -- false")
    output = stage.type(with_own_mounts(stage, script), 1, "a crash will take a TTL, because it cannot make a socket")
    assert "LATCHD_DEADLINE_FILE is empty: cannot make a directory in /tmp/: Read-only" in output


def test_a_binary_passes_if_its_extension_has_a_handler(stage):
    stage.type(r"printf 'exit 7 #\0' > job.odd && chmod +x job.odd")
    for extension in "even", "odd":
        script = ("mount -t tmpfs none /proc/sys/fs; mkdir /proc/sys/fs/binfmt_misc; "
                  f"echo extension .{extension} > /proc/sys/fs/binfmt_misc/one; latchctl run --ttl 1h odd -- ./job.odd")
        assert ("holding" in stage.result(with_own_mounts(stage, script))[1].lower()) == (extension == "odd")
