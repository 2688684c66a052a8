"""A real API server, scheduler and controllers, in a network namespace that has only loopback.

The only way in is a Unix socket. `.ci/setup containers` installs the programs; KUBERNETES_BIN names another folder.
"""
import contextlib
import http.client
import json
import os
import secrets
import socket
import ssl
import subprocess
import sys

from harness import expect, until

from .engine import ROOT, run

PROGRAMS = os.environ.get("KUBERNETES_BIN", f"{ROOT}/.build-kubernetes/bin")
CONTROLLERS = ("statefulset,job,garbagecollector,serviceaccount,root-ca-cert-publisher,persistentvolume-binder,"
               "pvc-protection,disruption,ttl-after-finished")
NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")


def key_of(found):
    return found["metadata"]["namespace"], found["metadata"]["name"]


class ControlPlane:
    def __init__(self, folder, stack):
        """`stack` ends the processes."""
        self.folder, self.stack, self.token, self.enter = folder, stack, secrets.token_hex(), []
        self.socket = folder / "door/socket"
        self.socket.parent.mkdir()
        certificate, key, settings = (str(folder / name) for name in ("api.crt", "api.key", "kubeconfig"))
        run("openssl", "req", "-x509", *NEW_KEY, "-subj", "/CN=api", "-addext", "subjectAltName=IP:127.0.0.1",
            "-keyout", key, "-out", certificate)
        self.context = ssl.create_default_context(cafile=certificate)
        (folder / "tokens").write_text(f"{self.token},test,test,system:masters\n")
        (folder / "kubeconfig").write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {
                "server": "https://127.0.0.1:6443", "certificate-authority": certificate}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
        door = self.start("unshare", "--net", "socat", f"UNIX-LISTEN:{self.socket},fork,mode=666,backlog=128",
                          "TCP:127.0.0.1:6443,nodelay")
        until("the network namespace", 30, self.socket.exists)
        self.enter = ["nsenter", f"--net=/proc/{door.pid}/ns/net", "env", "-i", f"HOME={folder}", "GOGC=400",
                      f"KUBECONFIG={settings}", f"PATH={PROGRAMS}:/usr/sbin:/usr/bin:/sbin:/bin"]
        run(*self.enter, "ip", "link", "set", "lo", "up")
        self.start("etcd", f"--data-dir={folder}/etcd", "--unsafe-no-fsync")
        # The API server reads NAMESPACE/POD/CONTAINER from here, as from a kubelet.
        self.logs = folder / "served/containerLogs"
        self.logs.mkdir(parents=True)
        self.start(sys.executable, "-m", "http.server", "--bind=127.0.0.1", f"--directory={self.logs.parent}", "10255")
        self.start("socat", f"OPENSSL-LISTEN:10250,bind=127.0.0.1,fork,verify=0,cert={certificate},key={key}",
                   "TCP:127.0.0.1:10255")
        self.start(
            "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--authorization-mode=RBAC",
            f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}", f"--token-auth-file={folder}/tokens",
            "--service-account-issuer=https://127.0.0.1:6443", f"--service-account-key-file={certificate}",
            f"--service-account-signing-key-file={key}", "--service-cluster-ip-range=10.96.0.0/16",
            # No controller watches the machines, so none would remove their taints.
            "--disable-admission-plugins=TaintNodesByCondition")
        until("the API server", 180, self.is_ready)
        common = (f"--kubeconfig={settings}", "--secure-port=0", "--leader-elect=false")
        self.start("kube-scheduler", *common)
        self.start("kube-controller-manager", *common, f"--controllers={CONTROLLERS}", f"--root-ca-file={certificate}",
                   f"--flex-volume-plugin-dir={folder}/plugins", "--pvclaimbinder-sync-period=1s")

    def start(self, *command):
        with open(self.folder / f"{os.path.basename(command[0])}.log", "w") as log:
            process = subprocess.Popen([*self.enter, *command], stdout=log, stderr=log)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def is_ready(self):
        try:
            return self.request("GET", "/readyz")[0] == 200
        except OSError:
            return False

    @contextlib.contextmanager
    def open(self, method, path, body=None, seconds=60):
        with socket.socket(socket.AF_UNIX) as plain:
            plain.connect(str(self.socket))
            plain.settimeout(seconds)
            connection = http.client.HTTPConnection("127.0.0.1")
            with self.context.wrap_socket(plain, server_hostname="127.0.0.1") as connection.sock:
                connection.request(method, path, body and json.dumps(body), {
                    "Authorization": f"Bearer {self.token}",
                    "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"})
                yield connection.getresponse()

    def request(self, method, path, body=None):
        with self.open(method, path, body) as answer:
            return answer.status, answer.read()

    def watch(self, path):
        """Yields all objects by namespace and name, at first and after each change."""
        while True:
            listed = self.call("GET", path)
            found = {key_of(item): item for item in listed["items"]}
            yield dict(found)
            since = listed["metadata"]["resourceVersion"]
            with self.open("GET", f"/api/v1/{path}?watch=1&resourceVersion={since}", seconds=None) as lines:
                for event in map(json.loads, lines):
                    if event["type"] == "ERROR":
                        break
                    found[key_of(event["object"])] = event["object"]
                    if event["type"] == "DELETED":
                        del found[key_of(event["object"])]
                    yield dict(found)

    def evict(self, namespace, pod):
        """Asks as `kubectl drain` does. Returns whether the PodDisruptionBudget allowed it."""
        status, text = self.request("POST", f"/api/v1/namespaces/{namespace}/pods/{pod}/eviction", {
            "apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
        expect(f"the eviction of {pod} gave {status}: {text}", status in (201, 429))
        return status == 201

    def call(self, method, path, body=None):
        """Returns the object. None if it is gone, or was changed meanwhile. A relative path begins at /api/v1."""
        status, text = self.request(method, os.path.join("/api/v1", path), body)
        expect(f"{method} {path} gave {status}: {text}", status < 300 or status in (404, 409))
        return json.loads(text) if status < 300 else None

    def add_machine(self, name, zone):
        self.call("POST", "nodes", {
            "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}},
            "status": {"capacity": {"cpu": "800", "memory": "2Ti", "pods": "5000"},
                       "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}]}})

    def add_kind(self, group, kind):
        """Lets the API server store the objects of an operator that does not run here."""
        plural = f"{kind.lower()}s"
        self.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
            "metadata": {"name": f"{plural}.{group}"},
            "spec": {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": [{
                "name": "v1", "served": True, "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}}]}})
