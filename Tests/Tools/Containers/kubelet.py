"""Stands in for the kubelets: runs the scheduled pods as plain containers of one image, and reports their state."""
import base64
import os
import re
import subprocess
import threading
import time

from engine import docker
from harness import get

NETWORK = "latchd-chart"


class Kubelet:
    def __init__(self, plane, image, stack):
        self.plane, self.image, self.pods, self.ends = plane, image, {}, threading.Event()
        # Faults, by the names of pods: these do not start, and these get more options for the engine.
        self.held, self.options = set(), {}
        (plane.socket.parent / ".curlrc").write_text("unix-socket = /door/socket\n")
        docker("network", "create", "--internal", NETWORK)
        stack.callback(docker, "network", "rm", NETWORK, may_fail=True)
        self.thread = threading.Thread(target=self.watch)
        self.thread.start()
        stack.callback(self.stop)

    def stop(self):
        self.ends.set()
        self.thread.join()
        for pod in self.pods.values():
            pod.remove()

    def watch(self):
        while not self.ends.wait(0.5):
            for claim in self.plane.call("GET", "persistentvolumeclaims")["items"]:
                if claim["status"]["phase"] == "Pending":
                    self.provide(claim["metadata"], claim["spec"])
            for found in self.plane.call("GET", "pods")["items"]:
                if "nodeName" in found["spec"]:
                    self.attend(found, found["metadata"])

    def provide(self, claim, spec):
        self.plane.call("POST", "persistentvolumes", {"metadata": {"name": claim["uid"]}, "spec": {
            "accessModes": spec["accessModes"], "capacity": spec["resources"]["requests"],
            "claimRef": {key: claim[key] for key in ("namespace", "name", "uid")},
            "hostPath": {"path": str(self.plane.folder / claim["uid"])}}})

    def attend(self, found, metadata):
        name, uid = metadata["name"], metadata["uid"]
        path = f"namespaces/{metadata['namespace']}/pods/{name}"
        if "deletionTimestamp" in metadata:
            if name in self.pods:
                self.pods.pop(name).remove(metadata["deletionGracePeriodSeconds"])
            self.plane.call("DELETE", path, {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}})
        elif name not in self.held:
            if name not in self.pods or self.pods[name].uid != uid:
                self.pods[name] = Pod(self, found)
            phase, is_ready = self.pods[name].step()
            ready = {"type": "Ready", "status": str(is_ready)}
            known = found["status"]
            if known["phase"] != phase or not any(ready.items() <= old.items() for old in known["conditions"]):
                ready["lastTransitionTime"] = time.strftime("%FT%TZ", time.gmtime())
                self.plane.call("PATCH", f"{path}/status", {
                    "metadata": {"resourceVersion": metadata["resourceVersion"]},
                    "status": {"phase": phase, "conditions": [ready]}})

    def log(self, name):
        """The output of all containers of the present pod."""
        pod = self.pods.get(name)
        return (pod.folder / "log").read_text() if pod else ""


class Pod:
    def __init__(self, kubelet, found):
        self.kubelet, self.plane, self.spec = kubelet, kubelet.plane, found["spec"]
        self.name, self.namespace, self.uid = (found["metadata"][key] for key in ("name", "namespace", "uid"))
        self.left = self.spec.get("initContainers", []) + self.spec["containers"]
        self.process, self.address, self.end, self.container = None, None, None, None
        self.folder = self.plane.folder / self.uid
        self.folder.mkdir()
        (self.folder / "log").touch()

    def call(self, path, method="GET", body=None):
        return self.plane.call(method, f"namespaces/{self.namespace}/{path}", body)

    def step(self):
        """Returns the phase, and whether the pod is ready."""
        if self.process and self.process.poll() is not None:
            status, self.process, policy = self.process.returncode, None, self.spec["restartPolicy"]
            if status == 0 and len(self.left) > 1:
                self.left.pop(0)
            elif policy == "Never" or (policy == "OnFailure" and status == 0):
                self.end = "Failed" if status else "Succeeded"
        if self.end:
            return self.end, False
        if not self.process:
            self.start(self.left[0])
        if len(self.left) == 1:
            return "Running", self.is_ready(self.left[0])
        for volume in self.spec["volumes"]:
            if "configMap" in volume:
                self.fill(volume)
        return "Pending", False

    def is_ready(self, container):
        self.address = self.address or self.process and docker(
            "inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", self.container,
            may_fail=True)
        ports = {port["name"]: port["containerPort"] for port in container.get("ports", [])}
        probes = [probe["httpGet"] for key, probe in container.items() if key.endswith("Probe")]
        return bool(self.address) and all(
            get(f"http://{self.address}:{ports[probe['port']]}{probe['path']}")[0] == 200 for probe in probes)

    def files(self, source):
        """The files of one source of a volume. None while the source is missing."""
        if token := source.get("serviceAccountToken"):
            made = self.call(f"serviceaccounts/{self.spec['serviceAccountName']}/token", "POST", {"spec": {}})
            return made and {token["path"]: made["status"]["token"].encode()}
        for kind, decode in (("secret", base64.b64decode), ("configMap", str.encode)):
            if named := source.get(kind):
                if not (found := self.call(f"{kind.lower()}s/{named.get('name') or named['secretName']}")):
                    return None
                items = named.get("items") or [{"key": key, "path": key} for key in found["data"]]
                return {item["path"]: decode(found["data"][item["key"]]) for item in items}
        return {}

    def fill(self, volume):
        """Returns the folder of a volume, with the permissions of fsGroup. None while a source is missing."""
        folder, group = self.folder / volume["name"], self.spec["securityContext"]["fsGroup"]
        if claim := volume.get("persistentVolumeClaim"):
            folder = self.plane.folder / self.call(f"persistentvolumeclaims/{claim['claimName']}")["spec"]["volumeName"]
        folder.mkdir(exist_ok=True)
        os.chown(folder, 0, group)
        settings = next(value for key, value in volume.items() if key != "name")
        folder.chmod(0o2755 if "defaultMode" in settings else 0o2775)
        for source in settings.get("sources", [volume]):
            if (files := self.files(source)) is None:
                return None
            for path, content in files.items():
                (folder / path).parent.mkdir(exist_ok=True)
                (folder / ".new").write_bytes(content)
                (folder / ".new").chmod(settings["defaultMode"])
                (folder / ".new").rename(folder / path)
        return folder

    def start(self, container):
        folders = {volume["name"]: self.fill(volume) for volume in self.spec["volumes"]}
        if not all(folders.values()):
            return
        variables = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": "6443", "CURL_HOME": "/door"}

        def expand(text):
            return re.sub(r"\$\$|\$\((\w+)\)", lambda at: variables.get(at[1], at[0]) if at[1] else "$", text)

        for variable in container.get("env", []):
            variables[variable["name"]] = expand(variable["value"]) if "value" in variable else {
                "metadata.name": self.name}[variable["valueFrom"]["fieldRef"]["fieldPath"]]
        rights, (program, *arguments) = self.spec["securityContext"], map(expand, container["command"])
        self.container, self.address = f"{NETWORK}-{self.name}-{container['name']}", None
        options = [
            f"--name={self.container}", f"--network={NETWORK}", f"--entrypoint={program}", "--no-healthcheck",
            f"--user={rights['runAsUser']}:{rights['runAsGroup']}", f"--group-add={rights['fsGroup']}", "--read-only",
            "--cap-drop=ALL", "--security-opt=no-new-privileges", f"--volume={self.plane.socket.parent}:/door",
            *(f"--env={name}={value}" for name, value in variables.items()),
            *(f"--volume={folders[mount['name']]}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}"
              for mount in container["volumeMounts"]), *self.kubelet.options.get(self.name, [])]
        if os.environ["DOCKER"] == "podman":
            options += ["--read-only-tmpfs=false", "--http-proxy=false"]
        if "subdomain" in self.spec:
            options.append(f"--network-alias={self.name}.{self.spec['subdomain']}.{self.namespace}.svc")
        with open(self.folder / "log", "a") as log:
            self.process = subprocess.Popen([os.environ["DOCKER"], "run", "--rm", *options, self.kubelet.image,
                                             *arguments], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def remove(self, grace=0):
        # The engine may not have started the container yet.
        while self.process and self.process.poll() is None:
            docker("stop", "-t", str(grace), self.container, may_fail=True)
