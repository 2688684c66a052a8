"""Tests Config/kubernetes/latchd.yaml with plain containers: its command, names, permissions and volumes."""
import pytest
import yaml

from harness import expect, until
from .engine import ROOT, docker, log

pytestmark = pytest.mark.full
PODS = ("latchd-0", "latchd-1", "latchd-2")
NETWORK = "latchd-pods"
CONFIGURATION = "latchd-configuration"


def test_the_pods_start_also_after_a_group_got_their_volumes(image, clean_up):
    with open(f"{ROOT}/Config/kubernetes/latchd.yaml") as file:
        documents = {(part["kind"], part["metadata"]["name"]): part for part in yaml.safe_load_all(file)}
    spec = documents["StatefulSet", "latchd"]["spec"]
    configuration = documents["ConfigMap", "latchd"]["data"]["node.yaml"]
    docker("network", "create", NETWORK)
    for name in (CONFIGURATION, *PODS):
        docker("volume", "create", name)
    docker("run", "--rm", "--user", "0", "--volume", f"{CONFIGURATION}:/volume:nocopy",
           "--env", f"NODE_YAML={configuration}", "--entrypoint", "/bin/sh", image,
           "-ec", 'printf "%s" "$NODE_YAML" > /volume/node.yaml')
    start(image, spec, LATCHD_START="--bootstrap")
    for name in PODS:
        docker("rm", "--force", name)
    start(image, spec)
    notes = log("latchd-0")
    expect(f"it says that a group could write:\n{notes}", "a group could write to the data" in notes)


def start(image, spec, **environment):
    pod = spec["template"]["spec"]
    rights, container = pod["securityContext"], pod["containers"][0]
    user, group = rights["runAsUser"], rights["fsGroup"]
    for name in PODS:
        # Like the kubelet for fsGroup, change the permissions before each start, whatever the owner of the files is.
        volume = f"{name}:/volume:nocopy"
        docker("run", "--rm", "--user", "0", "--volume", volume, "--entrypoint", "/bin/sh", image, "-ec",
               f"[ -e /volume/data ] || chown 0:0 /volume; chgrp -R {group} /volume; chmod -R g+rwX /volume; "
               "find /volume -type d -exec chmod g+s {} +")
        docker("run", "--detach", "--name", name, "--hostname", name, "--network", NETWORK,
               "--network-alias", f"{name}.{spec['serviceName']}.latchd.svc",
               "--user", f"{user}:{rights['runAsGroup']}", "--group-add", str(group),
               "--read-only", "--tmpfs", "/tmp", "--cap-drop", "ALL", "--security-opt", "no-new-privileges",
               "--volume", f"{name}:/var/lib/latchd:nocopy", "--volume", f"{CONFIGURATION}:/etc/latchd:ro,nocopy",
               "--env", f"HOSTNAME={name}", "--env", f"LATCHD_START={environment.get('LATCHD_START', '')}",
               "--entrypoint", "/bin/sh", image, *container["command"][1:])
    for name in PODS:
        until(f"three ready nodes at {name}", 40, lambda: 3 == (docker(
            "exec", name, "latchctl", "status", "--json", "--endpoints", "127.0.0.1:7401", may_fail=True
        ) or "").replace(" ", "").count('"ready":true'))


@pytest.fixture
def clean_up(engine):
    yield
    for name in PODS:
        print(f"{name}:\n{log(name)[-2000:]}")
    docker("rm", "--force", *PODS, may_fail=True)
    docker("volume", "rm", "--force", CONFIGURATION, *PODS, may_fail=True)
    docker("network", "rm", NETWORK, may_fail=True)
