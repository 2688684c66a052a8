"""A real API server, scheduler and controllers, in a network namespace that has only loopback.

The only way in is a Unix socket. `.ci/setup containers` installs the programs; KUBERNETES_BIN names another folder.
"""
import http.client
import json
import os
import secrets
import socket
import ssl
import subprocess

from engine import ROOT, run
from harness import expect, until

PROGRAMS = os.environ.get("KUBERNETES_BIN", f"{ROOT}/.build-kubernetes/bin")
CONTROLLERS = ("statefulset,job,garbagecollector,serviceaccount,root-ca-cert-publisher,persistentvolume-binder,"
               "pvc-protection")
NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")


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
        door = self.start("unshare", "--net", "socat", f"UNIX-LISTEN:{self.socket},fork,mode=666",
                          "TCP:127.0.0.1:6443,nodelay")
        until("the network namespace", 30, self.socket.exists)
        self.enter = ["nsenter", f"--net=/proc/{door.pid}/ns/net", "env", "-i", f"HOME={folder}",
                      f"KUBECONFIG={settings}", f"PATH={PROGRAMS}:/usr/sbin:/usr/bin:/sbin:/bin"]
        run(*self.enter, "ip", "link", "set", "lo", "up")
        self.start("etcd", f"--data-dir={folder}/etcd")
        self.start(
            "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--authorization-mode=RBAC",
            f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}", f"--token-auth-file={folder}/tokens",
            "--service-account-issuer=https://127.0.0.1:6443", f"--service-account-key-file={certificate}",
            f"--service-account-signing-key-file={key}", "--service-cluster-ip-range=10.96.0.0/24",
            # No controller watches the machines, so none would remove their taints.
            "--disable-admission-plugins=TaintNodesByCondition")
        until("the API server", 180, self.is_ready)
        common = (f"--kubeconfig={settings}", "--secure-port=0", "--leader-elect=false")
        self.start("kube-scheduler", *common)
        self.start("kube-controller-manager", *common, f"--controllers={CONTROLLERS}", f"--root-ca-file={certificate}",
                   f"--flex-volume-plugin-dir={folder}/plugins", "--pvclaimbinder-sync-period=1s")

    def start(self, *command):
        with open(self.folder / f"{command[0]}.log", "w") as log:
            process = subprocess.Popen([*self.enter, *command], stdout=log, stderr=log)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def is_ready(self):
        try:
            return self.request("GET", "/readyz")[0] == 200
        except OSError:
            return False

    def request(self, method, path, body=None):
        with socket.socket(socket.AF_UNIX) as plain:
            plain.connect(str(self.socket))
            plain.settimeout(60)
            connection = http.client.HTTPConnection("127.0.0.1")
            with self.context.wrap_socket(plain, server_hostname="127.0.0.1") as connection.sock:
                connection.request(method, path, body and json.dumps(body), {
                    "Authorization": f"Bearer {self.token}",
                    "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"})
                answer = connection.getresponse()
                return answer.status, answer.read()

    def call(self, method, path, body=None):
        """Returns the object. None if it is gone, or was changed meanwhile. A relative path begins at /api/v1."""
        status, text = self.request(method, os.path.join("/api/v1", path), body)
        expect(f"{method} {path} gave {status}: {text}", status < 300 or status in (404, 409))
        return json.loads(text) if status < 300 else None

    def add_machine(self, name, zone):
        self.call("POST", "nodes", {
            "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}},
            "status": {"capacity": {"cpu": "8", "memory": "16Gi", "pods": "50"}}})

    def add_kind(self, group, kind):
        """Lets the API server store the objects of an operator that does not run here."""
        plural = f"{kind.lower()}s"
        self.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
            "metadata": {"name": f"{plural}.{group}"},
            "spec": {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": [{
                "name": "v1", "served": True, "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}}]}})
