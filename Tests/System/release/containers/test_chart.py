"""Tests Config/helm/latchd with the commands of Docs/Kubernetes.md, and takes its volumes away."""
import base64
import contextlib
import json
import re
import shlex
import tempfile
from pathlib import Path

import pytest
import yaml
from harness import ROOT, Relay, expect, until

from .control_plane import NEW_KEY, ControlPlane
from .engine import docker, run
from .kubelet import NETWORK, Kubelet
from .page import blocks, shell

pytestmark = pytest.mark.full
PATIENCE = 180
PODS = ("latchd-0", "latchd-1", "latchd-2")
CHART = "latchd Config/helm/latchd --values values.yaml"
# A real kubelet would answer `exec`.
FUNCTIONS = """
helm() { inside helm "$@"; }
latchctl() { ./latchctl "$@"; }
kubectl() {
    [ "$1" = exec ] || { inside kubectl "$@"; return; }
    local input= pod container=latchd
    [ "$2" != -i ] || { input=-i; shift; }
    pod=$2
    [ "$3" != -c ] || { container=$4; shift 2; }
    "$DOCKER" exec $input "$network-$pod-$container" "${@:4}"
}
"""


class Stage:
    def __init__(self, image, stack):
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="latchd-chart-")))
        self.plane = ControlPlane(self.folder, stack)
        self.kubelet = Kubelet(self.plane, image, stack)
        self.namespace, self.token = "latchd", 0
        for group, kinds in (("cert-manager.io", "Issuer Certificate"),
                             ("monitoring.coreos.com", "PodMonitor PrometheusRule")):
            for kind in kinds.split():
                self.plane.add_kind(group, kind)
        for number, zone in enumerate("aabbc"):
            self.plane.add_machine(f"machine-{number}-{zone}", zone)
        run("cp", "-r", "Config", str(self.folder))
        docker("run", "--rm", "--user=0", "--network=none", f"--volume={self.folder}:/out", "--entrypoint=cp", image,
               "/usr/local/bin/latchctl", "/usr/local/bin/latchd", "/out")

    def type(self, commands, fails=False):
        functions = f'network={NETWORK}\ninside() {{ {shlex.join(self.plane.enter)} "$@"; }}{FUNCTIONS}'
        return shell(commands, self.folder, functions, fails)

    def show(self, commands):
        print(self.type(commands), end="")

    def add_values(self, text):
        with open(self.folder / "values.yaml", "a") as file:
            file.write(text)

    def get(self, path, group="/api/v1"):
        return self.plane.call("GET", f"{group}/namespaces/{self.namespace}/{path}")

    def latchctl(self, words, pod="latchd-admin-0"):
        return docker("exec", f"{NETWORK}-{pod}-latchd", "latchctl", *shlex.split(words), may_fail=True) or ""

    def says(self, words, *pods):
        for pod in pods:
            until(f"'{words}' from {pod}", PATIENCE, lambda pod=pod: words in self.kubelet.log(pod))

    def wait(self, arguments):
        self.type(f"kubectl wait --timeout {PATIENCE}s {arguments}")

    def works(self, voters=3):
        """All nodes vote, and the next token is larger than all before."""
        self.wait(f"statefulset/latchd --for jsonpath={{.status.readyReplicas}}={voters}")
        self.type("kubectl rollout status statefulset latchd-admin")
        until(f"{voters} voters", PATIENCE, lambda: ["voter"] * voters == [
            member["role"] for member in json.loads(self.latchctl("members --json") or "{}").get("members", [])])
        old, self.token = self.token, int(self.type(
            "kubectl exec latchd-admin-0 -- latchctl run probe --quiet -- printenv LATCHD_FENCING_TOKEN").split()[-1])
        expect(f"the token {self.token} is above {old}", self.token > old)

    def refuses(self, values, cause):
        before = self.get("statefulsets/latchd", "/apis/apps/v1")["spec"]
        said = self.type(f"helm upgrade {CHART} --set '{values}'", fails=True)
        expect(f"Helm says '{cause}' of {values}:\n{said}", cause in said)
        expect("the nodes stay", before == self.get("statefulsets/latchd", "/apis/apps/v1")["spec"])

    def has_rules_for(self, *names):
        self.type("kubectl rollout status statefulset latchd-admin")
        found = {rule["identity"] for rule in json.loads(self.latchctl("access show --json"))["rules"]}
        expect(f"the rules are for {names}, not {found}", found == set(names))

    def lose(self, *pods):
        self.type("kubectl delete " + " ".join([f"pvc/data-{pod}" for pod in pods] + [f"pod/{pod}" for pod in pods]))

    def volume(self, claim):
        return self.folder / self.get(f"persistentvolumeclaims/{claim}")["spec"]["volumeName"]

    def stay_empty(self, *pods):
        self.says("waits to join", *pods)
        expect(f"{pods} have no data", not any((self.volume(f"data-{pod}") / "data").exists() for pod in pods))

    def move_to(self, namespace):
        """Ends all pods, and goes on in a namespace that enforces the strictest standard for pods."""
        self.type(f"""kubectl delete statefulset,job,pod --all; kubectl delete pod --all
            kubectl create namespace {namespace}; kubectl config set-context --current --namespace {namespace}
            kubectl label namespace {namespace} pod-security.kubernetes.io/enforce=restricted""")
        self.namespace = namespace

    def sync(self, values):
        """Applies the chart as Argo CD does."""
        self.type(f"helm template {CHART} --namespace {self.namespace} --set '{values}' | kubectl apply --filename -")

    def issue(self):
        """Makes the Secrets that the Certificates describe, as cert-manager would."""
        wanted = [item["spec"] for item in self.get("certificates", "/apis/cert-manager.io/v1")["items"]]
        for spec in sorted(wanted, key=lambda spec: "isCA" not in spec):
            own = authority = self.folder / spec["secretName"]
            if own.exists():
                continue
            own.mkdir()
            options = []
            if issuer := self.get(f"issuers/{spec['issuerRef']['name']}", "/apis/cert-manager.io/v1")["spec"].get("ca"):
                authority = self.folder / issuer["secretName"]
                names = [f"URI:{name}" for name in spec["uris"]] + [f"DNS:{name}" for name in spec.get("dnsNames", [])]
                uses = [use.replace(" auth", "Auth") for use in spec["usages"] if use.endswith(" auth")]
                options = ["-CA", f"{authority}/tls.crt", "-CAkey", f"{authority}/tls.key",
                           "-addext", "subjectAltName=" + ",".join(names),
                           "-addext", "extendedKeyUsage=" + ",".join(uses)]
            run("openssl", "req", "-x509", *NEW_KEY, "-subj", f"/CN={spec['commonName']}", *options, "-addext",
                f"basicConstraints=critical,CA:{str('isCA' in spec).upper()}",
                "-keyout", f"{own}/tls.key", "-out", f"{own}/tls.crt")
            self.type(f"kubectl create secret generic {own.name} --from-file {own} "
                      f"--from-file ca.crt={authority}/tls.crt")


@contextlib.contextmanager
def tunnel(address):
    """Stands in for `kubectl port-forward`, and yields its port."""
    with contextlib.closing(Relay([7401], host=address)) as relay:
        yield relay.listeners[0].getsockname()[1]


@pytest.fixture
def stage(image, stack):
    stage = Stage(image, stack)
    yield stage
    for name in list(stage.kubelet.pods):
        print(f"{name}:\n{stage.kubelet.log(name)[-2000:]}")


def test_the_chart_renders_as_a_dependency_and_with_other_names_labels_and_users(stage):
    def render(words):
        return {(part["kind"], part["metadata"]["name"]): part.get("spec")
                for part in yaml.safe_load_all(stage.type(f"helm template shop {words}")) if part}

    stage.type("""mkdir -p shop/charts; cp -r Config/helm/latchd shop/charts
        echo '{apiVersion: v2, name: shop, version: 1.0.0,
            dependencies: [{name: latchd, version: "*", condition: latchd.enabled}]}' > shop/Chart.yaml""")
    for words, start in (("shop --set latchd.enabled=true", "shop"), ("shop --set latchd.nameOverride=a", "shop-a"),
                         ("Config/helm/latchd --set fullnameOverride=locks,backup.claim=b,rules={a}", "locks")):
        found = render(words)
        expect(f"all names begin with {start}", ("Service", start) in found and all(name.startswith(start) for _, name in found))
    found = render("Config/helm/latchd --namespace n1 --set podSecurityContext=null,podLabels.team=a,service.type=NodePort,"
                   "securityContext.readOnlyRootFilesystem=false,tls.source=cert-manager")
    pod = found["StatefulSet", "shop"]["template"]
    expect("no ids", not {"runAsUser", "runAsGroup", "fsGroup"} & set(pod["spec"]["securityContext"]))
    expect("false counts", pod["spec"]["containers"][0]["securityContext"]["readOnlyRootFilesystem"] is False)
    expect("the label and the type", (pod["metadata"]["labels"]["team"], found["Service", "shop"]["type"]) == ("a", "NodePort"))
    expect("the Service's names", {"shop", "shop.n1", "shop.n1.svc", "shop.n1.svc.cluster.local"}
           <= set(found["Certificate", "shop-node-1"]["dnsNames"]))


def first_start(stage):
    """the chart refused bad values; it started three nodes in three zones, and a client pod ran its job"""
    stage.add_values(*blocks("Install the Helm chart", "yaml"))
    for values, cause in (("replicas=2", "replicas"), ("tls.sorce=insecure", "sorce"), ("backup.keep=0", "keep"),
                          ("config.insecure=true", "insecure"), ("stoppedPods={3}", "the pods are 0 to 2"),
                          ("tls.clients={a}", "tls.source=cert-manager")):
        expect(f"{values} is refused", cause in stage.type(f"helm template {CHART} --set '{values}'", fails=True))
    install, look = blocks("Install the Helm chart")
    stage.type(install)
    stage.works()
    stage.show(look)
    expect("no upgrade is due", "Nothing is left to do" in stage.latchctl("upgrade"))
    expect("three zones", {stage.get(f"pods/{pod}")["spec"]["nodeName"][-1] for pod in PODS} == set("abc"))
    expect("a node has only its own key", {(stage.folder / "node-2/tls.key").read_text().splitlines()[1]} == set(re.findall(
        "BEGIN.*\n(.*)", stage.type("kubectl exec latchd-1 -- find / -path /proc -prune -o -path /sys -prune -o "
                                    "! -readable -prune -o -name tls.key -exec cat {} +"))))
    expect("a client needs a certificate", "certificate" in stage.type(
        "kubectl exec latchd-0 -- env -u LATCHCTL_TLS latchctl list", fails=True))
    stage.type("kubectl label namespace latchd pod-security.kubernetes.io/enforce=restricted")
    stage.type(*blocks("A client pod"))
    stage.says("working with token", "report")
    print(stage.kubelet.log("report"), end="")


def monitor_and_back_up(stage):
    """the monitor's settings read the metrics; a job made a backup, and kept the newest 14"""
    stage.plane.call("POST", "namespaces/latchd/persistentvolumeclaims", {"metadata": {"name": "backups"}, "spec": {
        "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}})
    stage.wait("pvc/backups --for jsonpath={.status.phase}=Bound")
    backups = stage.volume("backups") / "latchd"
    stage.type(f"install -d -o 7301 {backups}; touch {backups}/200001{{10..29}}T000000Z.latch")
    stage.add_values(*blocks("Monitoring and backups", "yaml"))
    stage.type(*blocks("Monitoring and backups"))
    stage.wait("job/first-backup --for condition=complete")
    kept = sorted(file.name for file in backups.glob("*.latch"))
    expect(f"the newest 14 stay: {kept}", len(kept) == 14 and kept[0].startswith("20000117"))
    group = "/apis/monitoring.coreos.com/v1"
    expect("the alerts are those of Config/monitoring", stage.get("prometheusrules/latchd", group)["spec"]
           == yaml.safe_load((ROOT / "Config/monitoring/alerts.yaml").read_text()))
    monitor = stage.get("podmonitors/latchd", group)["spec"]
    labels = ",".join(map("=".join, monitor["selector"]["matchLabels"].items()))
    expect("it selects the nodes", PODS == tuple(
        pod["metadata"]["name"] for pod in stage.get(f"pods?labelSelector={labels}")["items"]))
    tls = monitor["podMetricsEndpoints"][0]["tlsConfig"]
    for file, at in (("cacert", tls["ca"]["secret"]), ("cert", tls["cert"]["secret"]), ("key", tls["keySecret"])):
        (stage.folder / file).write_bytes(base64.b64decode(stage.get(f"secrets/{at['name']}")["data"][at["key"]]))
    expect("metrics", "latchd_raft_leader_known 1" in stage.type(
        "curl --noproxy '*' --cacert cacert --cert cert --key key "
        f"--connect-to ::{stage.kubelet.pods['latchd-1'].address}: https://{tls['serverName']}:7501/metrics"))


def refuse(stage):
    """Helm refused harmful changes with their causes; a deleted pod served on while another was down"""
    for values, cause in (("config.sessions.grace=5", "sessions.grace"), ("rules={a hodl default a}", "line 1"),
                          ("cluster=other", "Set cluster: latchd"), ("tls.source=insecure", "refuse each other"),
                          ("tls.source=cert-manager", "would split"), ("replicas=5", "latchd-node-4 is missing"),
                          ("podSecurityContext.runAsUser=5", "belongs to user 7301"), ("nameOverride=b", "second, empty")):
        stage.refuses(values, cause)
    stage.kubelet.off = {"latchd-0"}
    stage.wait("pod/latchd-0 --for condition=ready=false")
    stage.refuses("config.log.level=debug", "cannot spare node 3")
    deleted = stage.kubelet.pods["latchd-2"]
    stage.type("kubectl delete pod latchd-2 --wait=false")
    stage.says("until the cluster can spare it", "latchd-2")
    stage.type("kubectl exec latchd-admin-0 -- latchctl run probe -- true")
    stage.kubelet.off = set()
    until("the end of the deleted pod", PATIENCE, lambda: deleted.end)
    stage.works()


def keep_rights_away(stage):
    """a right came back neither with a new pod, nor with another rule, nor with a rollback"""
    def rules(*names):
        return "rules={" + ",".join(f"{name} hold default {name}*" for name in names) + "}"

    stage.type(f"helm upgrade {CHART} --set '{rules('report', 'stolen', 'guest')}'")
    stage.has_rules_for("report", "stolen", "guest")
    revision = json.loads(stage.type("helm status latchd --output json"))["version"]
    stage.latchctl("access drop stolen")
    stage.latchctl("access allow heir hold stolen")
    stage.type("kubectl rollout restart statefulset latchd-admin")
    stage.has_rules_for("report", "heir", "guest")
    stage.refuses(rules("report", "stolen"), "heir hold default stolen")
    stage.type(f"helm upgrade {CHART} --set 'rules={{report hold default *,later hold default later}}'")
    stage.has_rules_for("report", "later")
    stage.type(f"helm rollback latchd {revision}")
    stage.has_rules_for("report")
    stage.type(f"helm upgrade {CHART}")
    stage.has_rules_for("report", "prometheus")
    stage.type(f"helm upgrade {CHART} --set 'skipCheck=true,{rules('report', 'stolen', 'new')}'")
    stage.has_rules_for("report", "new")
    stage.type(f"helm upgrade {CHART}")
    stage.has_rules_for("report", "prometheus")


def rotate(stage):
    """after a rotation no node took an old key"""
    function, begin, _, finish = blocks("Rotate certificates")
    stage.type(f"mkdir old; cp -r admin old\n{function}{begin}")
    with contextlib.ExitStack() as stack:
        ports = [stack.enter_context(tunnel(stage.kubelet.pods[pod].address)) for pod in PODS]
        finish = re.sub(r"1740(\d)", lambda at: str(ports[int(at[1])]), finish)
        until("the end of the rotation", PATIENCE, lambda: "replaced" in stage.type(f"{function}{finish}true"))
        # The thief trusts the new CA too.
        stage.type("cat admin/ca.crt >> old/admin/ca.crt")
        for port in ports:
            ask = f"latchctl list --endpoints localhost:{port} --tls"
            until("the end of the old key", PATIENCE, lambda ask=ask: "locked out" in stage.type(
                f"{ask} old/admin || echo locked out"))
            stage.type(f"{ask} admin")
    stage.works()


def restart_and_lose_one(stage):
    """a holder kept its latch while new values restarted every pod, and while one volume was lost"""
    pod = yaml.safe_load((ROOT / "Config/kubernetes/client.yaml").read_text())
    pod["metadata"]["name"] = "holder"
    pod["spec"]["containers"][0]["command"] = ["/tools/latchctl", "hold", "report", "--ttl", "30s"]
    stage.plane.call("POST", "namespaces/latchd/pods", pod)
    stage.says("HOLDING", "holder")
    before = {stage.kubelet.pods[pod].uid for pod in PODS}
    stage.add_values("config: {log: {format: text}}\n")
    stage.type(f"helm upgrade {CHART}; kubectl rollout status statefulset latchd")
    expect("every pod is new", not before & {stage.kubelet.pods[pod].uid for pod in PODS})
    stage.type(*blocks("A lost volume"))
    stage.says("this node votes now", "latchd-0")
    stage.works()
    expect("the holder goes on", "LOST" not in stage.kubelet.log("holder") and not stage.kubelet.pods["holder"].end)
    stage.type("kubectl delete pod holder")


def lose_two(stage):
    """two empty volumes founded nothing while the third pod was down, nor without the API server; it was recovered"""
    stage.kubelet.held = {"latchd-2"}
    stage.kubelet.options = {pod: ["--env=CURL_HOME=/nowhere"] for pod in PODS}
    # Tools that copy objects drop the owners of their fields.
    stage.plane.call("PATCH", "namespaces/latchd/configmaps/latchd-founders", {"metadata": {"managedFields": [{}]}})
    stage.type("kubectl delete pod latchd-2")
    stage.lose(*PODS[:2])
    stage.says("The API server did not write", *PODS[:2])
    del stage.kubelet.options["latchd-0"], stage.kubelet.options["latchd-1"]
    stage.stay_empty(*PODS[:2])
    stage.kubelet.held = set()
    stage.says("node started", "latchd-2")
    stage.kubelet.options = {}
    stop, recover, start = blocks("Recover from a lost majority")
    stage.type(stop)
    stage.says("This pod waits", "latchd-2")
    stage.show(recover)
    stage.type(start)
    stage.works()


def restore(stage):
    """a backup replaced the data; a restart of all pods repeated nothing, and brought a deleted record back"""
    stage.type("kubectl exec latchd-admin-0 -- latchctl run forgotten -- true")
    stage.type(f"sed -i 's/- prometheus observe/- grafana observe/' values.yaml; helm upgrade {CHART}")
    stage.has_rules_for("report", "grafana")
    stop, repair, start = blocks("Restore a backup")
    stage.type(stop)
    stage.says("This pod waits", *PODS)
    stage.wait("pod/latchd-backups --for condition=ready")
    stage.show(repair)
    stage.type(start)
    stage.works()
    stage.has_rules_for("report", "grafana")
    stage.type("kubectl exec latchd-admin-0 -- latchctl run later -- true")
    stage.type(f"kubectl delete configmap latchd-founders; kubectl delete pod {' '.join(PODS)}")
    stage.works()
    expect("the latches of the backup, and later ones", {"report", "later"} == set(
        re.findall("report|forgotten|later", stage.latchctl("list --json"))))
    expect("the record is closed", stage.get("configmaps/latchd-founders")["data"] == {"size": "closed"})


def restore_elsewhere(stage):
    """the backup was restored elsewhere, without certificates; the empty pods joined it; a rule was reverted"""
    stage.move_to("elsewhere")
    values = "backup.claim=,tls.source=insecure"
    # These two never see stoppedPods.
    stage.kubelet.held = set(PODS[1:])
    stage.sync(values + ",stoppedPods={0,1,2}")
    stage.says("This pod waits", "latchd-0")
    stage.type(blocks("Restore a backup")[1].splitlines()[-1])
    stage.sync(values)
    stage.kubelet.held = set()
    stage.says("joined the cluster", *PODS[1:])
    stage.works()
    gate = blocks("Rendered files")[0].replace("--namespace latchd", f"--namespace elsewhere --set '{values},rules={{a hold default a}}'")
    stage.type(gate)
    stage.has_rules_for("a")
    stage.sync(values)
    stage.has_rules_for("report", "grafana")


def broken_first_start(stage):
    """with helm template and Certificates, a first start outlived crashes and a lost volume, and grew to five"""
    stage.move_to("synced")
    stage.token, values = 0, "backup.claim=,tls.source=cert-manager,cluster=Payments,spread.zones=required"
    # Each pod is killed after the API server has recorded its volume, and before it has data.
    stage.type("printf '#!/bin/sh\n[ $3 != --check ] || exit 0; echo hangs; exec sleep 999\n' > hanging; chmod +x hanging")
    stage.kubelet.options = {pod: [f"--volume={stage.folder}/hanging:/usr/local/bin/latchd"] for pod in PODS}
    stage.sync(values)
    stage.issue()
    stage.says("hangs", *PODS)
    stage.kubelet.options = {}
    stage.lose("latchd-0")
    stage.stay_empty("latchd-0")
    docker("kill", *(f"{NETWORK}-{pod}-prepare" for pod in PODS[1:]))
    stage.says("this node votes now", "latchd-0")
    stage.works()
    expect("no upgrade is due", "Nothing is left to do" in stage.latchctl("upgrade"))
    stage.sync(values + ",replicas=5")
    stage.issue()
    stage.says("joined the cluster", "latchd-3", "latchd-4")
    stage.type("kubectl rollout status statefulset latchd latchd-admin; kubectl exec latchd-admin-0 -- latchctl members size 5")
    stage.works(voters=5)


def lose_all(stage):
    """a new installation founded nothing after all volumes were lost; no two nodes share a machine"""
    stage.type("kubectl delete statefulset,job --all; kubectl delete pod,pvc --all")
    stage.type("kubectl delete node machine-{1-a,3-b,4-c}")
    stage.sync("backup.claim=,tls.source=cert-manager,cluster=Payments")
    until("a pod without a machine", PATIENCE, lambda: "anti-affinity rules" in json.dumps(stage.get("pods")))
    stage.plane.add_machine("machine-5-c", "c")
    stage.stay_empty(*PODS)


def test_a_cluster_lives_through_the_manual(stage):
    """Each step needs the keys, backups or tokens of those before it."""
    for step in (first_start, monitor_and_back_up, refuse, keep_rights_away, rotate, restart_and_lose_one, lose_two,
                 restore, restore_elsewhere, broken_first_start, lose_all):
        step(stage)
        print(step.__doc__)
