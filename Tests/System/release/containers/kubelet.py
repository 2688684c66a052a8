"""Stands in for the kubelets: runs the scheduled pods as plain containers, and reports their state.

Unlike real ones, it gives each container its own address, refreshes volumes within seconds, and waits at most ten
seconds before a restart.
"""
import contextlib
import os
import re
import subprocess
import threading
import time
from signal import SIGKILL, SIGTERM

from harness import get

from .control_plane import key_of
from .engine import docker
from .volumes import Missing, Volumes

NETWORK = "latchd-chart"
TICK, REFRESH = 0.25, 3
# What OpenShift gives to a pod that names no user.
ASSIGNED = {"runAsUser": 1000850000, "fsGroup": 1000850000}


class Hosts:
    """The /etc/hosts of all containers of a network. Each name keeps its place, so a change disturbs no other."""

    def __init__(self, file):
        self.file, self.places, self.lock = file, {}, threading.Lock()
        file.touch()
        self.set("localhost", "127.0.0.1")

    def set(self, name, address):
        with self.lock, open(self.file, "r+b") as file:
            file.seek(self.places.setdefault(name, self.file.stat().st_size))
            file.write(f"{address or '#':15} {name}\n".encode())


class Kubelet:
    def __init__(self, plane, image, stack, namespace=None):
        """With a namespace, it runs only the pods there, in a network of their own."""
        self.plane, self.image, self.ends, self.threads = plane, image, threading.Event(), []
        self.network = f"{NETWORK}-{namespace}" if namespace else NETWORK
        # The present pods by their names, and all pods so far by their uids.
        self.pods, self.all = {}, {}
        # Faults, by the names of pods: these do not start, the machines of these are off, and these get more options
        # for the engine.
        self.held, self.off, self.options = set(), set(), {}
        # The engine's images for some tags. None cannot be pulled.
        self.images = {}
        # The seconds that a new pod of this name needs to start.
        self.delay = lambda name: 0
        # While this is set, deleted pods go on as they are.
        self.is_late = False
        self.known = {kind: {} for kind in ("secrets", "configmaps", "persistentvolumeclaims", "pods")}
        (plane.socket.parent / ".curlrc").write_text("unix-socket = /door/socket\n")
        # Podman has one name server for all networks, which restarts whenever a container comes or goes.
        self.hosts = Hosts(plane.folder / self.network) if namespace and os.environ["DOCKER"] == "podman" else None
        self.joining = [f"--network={self.network}",
                        *([f"--volume={self.hosts.file}:/etc/hosts:ro"] if self.hosts else [])]
        docker("network", "create", "--internal", self.network)
        stack.callback(docker, "network", "rm", self.network, may_fail=True)
        stack.callback(self.stop)
        for kind in self.known:
            path = f"namespaces/{namespace}/{kind}" if namespace else kind
            threading.Thread(target=self.watch, args=(kind, path), daemon=True).start()

    def stop(self):
        self.ends.set()
        for thread in self.threads:
            thread.join()

    def watch(self, kind, path):
        try:
            for objects in self.plane.watch(path):
                if self.ends.is_set():
                    return
                self.known[kind] = objects
                for found in objects.values():
                    if kind == "persistentvolumeclaims" and found["status"]["phase"] == "Pending":
                        self.provide(found["metadata"], found["spec"])
                    elif kind == "pods" and "nodeName" in found["spec"] and found["metadata"]["uid"] not in self.all:
                        self.admit(Pod(self, found))
        except Exception:
            if not self.ends.is_set():
                raise

    def admit(self, pod):
        self.all[pod.uid] = pod
        thread = threading.Thread(target=pod.live)
        thread.start()
        self.threads.append(thread)

    def provide(self, claim, spec):
        self.plane.call("POST", "persistentvolumes", {"metadata": {"name": claim["uid"]}, "spec": {
            "accessModes": spec["accessModes"], "capacity": spec["resources"]["requests"],
            "claimRef": {key: claim[key] for key in ("namespace", "name", "uid")},
            "hostPath": {"path": str(self.plane.folder / claim["uid"])}}})

    def log(self, name):
        """The output of all containers of the present pod."""
        pod = self.pods.get(name)
        return pod.log() if pod else ""


class Pod:
    def __init__(self, kubelet, found):
        self.kubelet, self.plane, self.spec, self.metadata = kubelet, kubelet.plane, found["spec"], found["metadata"]
        (self.namespace, self.name), self.uid = key_of(found), self.metadata["uid"]
        self.folder = self.plane.folder / self.uid
        self.folder.mkdir()
        self.host = "subdomain" in self.spec and f"{self.name}.{self.spec['subdomain']}.{self.namespace}.svc"
        self.rights = self.spec["securityContext"]
        if "runAsUser" not in self.rights:
            self.rights = ASSIGNED | self.rights
        self.first, self.main = ([Container(self, spec) for spec in self.spec.get(key, [])]
                                 for key in ("initContainers", "containers"))
        self.containers, self.volumes, self.events = self.first + self.main, Volumes(self), []
        self.end = self.folders = self.deleted_at = self.told = self.ready = None
        self.starts_at, self.refreshes_at = time.monotonic() + kubelet.delay(self.name), 0

    @property
    def address(self):
        return self.main[0].address()

    def call(self, path, method="GET", body=None):
        return self.plane.call(method, f"namespaces/{self.namespace}/{path}", body)

    def field(self, reference):
        key, entry = re.fullmatch(r"\w+\.(\w+)(?:\['(.*)'\])?", reference["fieldPath"]).groups()
        value = (self.spec | self.metadata)[key]
        return value.get(entry, "") if entry else value

    def publish(self, address):
        if self.host and self.kubelet.hosts:
            self.kubelet.hosts.set(self.host, address)

    def note(self, text):
        if not self.events or not self.events[-1].endswith(f" {text}\n"):
            self.events.append(f"{time.strftime('%T')} {self.name}: {text}\n")

    def log(self):
        return "".join(container.log.read_text(errors="replace") for container in self.containers)

    def live(self):
        kubelet = self.kubelet
        # A pod that was deleted by force may still run under this name.
        while kubelet.pods.setdefault(self.name, self) is not self:
            if kubelet.ends.wait(TICK):
                return
        served = self.plane.logs / self.namespace / self.name
        served.parent.mkdir(exist_ok=True)
        served.symlink_to(self.folder)
        try:
            while not kubelet.ends.wait(TICK) and self.step():
                pass
        finally:
            for container in self.containers:
                container.kill()
            self.publish(None)
            served.unlink()
            del kubelet.pods[self.name]

    def step(self):
        """Returns whether the pod still exists."""
        found = self.kubelet.known["pods"].get((self.namespace, self.name))
        if not found or found["metadata"]["uid"] != self.uid:
            return False
        self.metadata = found["metadata"]
        is_off, is_deleted = self.name in self.kubelet.off, "deletionTimestamp" in self.metadata
        for container in self.containers:
            if is_off:
                container.kill()
            container.observe()
        if is_off:
            self.note("the machine is off")
        elif is_deleted:
            if not self.kubelet.is_late:
                self.terminate(self.metadata["deletionGracePeriodSeconds"])
        elif not self.end and self.name not in self.kubelet.held and time.monotonic() >= self.starts_at:
            try:
                self.advance()
            except Missing as missing:
                self.note(missing)
        if self.report() and is_deleted and self.end:
            self.call(f"pods/{self.name}", "DELETE", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})
            return False
        return True

    def advance(self):
        volumes = self.spec.get("volumes", [])
        if self.folders is None:
            self.folders = {volume["name"]: self.volumes.fill(volume) for volume in volumes}
        elif time.monotonic() >= self.refreshes_at:
            self.refreshes_at = time.monotonic() + REFRESH
            for volume in volumes:
                # A mounted volume keeps its files when its source is deleted.
                with contextlib.suppress(Missing):
                    self.volumes.fill(volume)
        policy = self.spec["restartPolicy"]
        for container in self.first:
            if container.is_sidecar:
                container.keep("Always")
                if not container.has_started and not self.main[0].starts:
                    return
            elif container.code != 0:
                if not container.keep("Never" if policy == "Never" else "OnFailure"):
                    self.finish()
                return
        if not [container for container in self.main if container.keep(policy)]:
            self.finish()

    def finish(self):
        for container in self.containers:
            container.kill()
        self.end = "Succeeded" if all(container.code == 0 for container in self.main) else "Failed"

    def terminate(self, grace):
        """From now on nothing restarts, and no volume is refreshed. Sidecars stop last."""
        self.deleted_at = self.deleted_at or time.monotonic()
        running = [container for container in self.containers if container.process]
        for container in [container for container in running if not container.is_sidecar] or running:
            container.stop(self.deleted_at + grace)
        if not running:
            self.finish()

    def report(self):
        """Returns whether the API server has the pod's state."""
        is_ready = all(one.is_ready for one in self.containers if one.is_sidecar or one in self.main)
        if not self.ready or self.ready["status"] != str(is_ready):
            self.note("ready" if is_ready else "not ready")
            self.ready = {"type": "Ready", "status": str(is_ready),
                          "lastTransitionTime": time.strftime("%FT%TZ", time.gmtime())}
        status = {"phase": self.end or ("Running" if self.main[0].starts else "Pending"), "conditions": [self.ready],
                  "initContainerStatuses": [container.status() for container in self.first],
                  "containerStatuses": [container.status() for container in self.main]}
        if status != self.told and self.call(f"pods/{self.name}/status", "PATCH", {
                "metadata": {"resourceVersion": self.metadata["resourceVersion"]}, "status": status}):
            self.told = status
        return status == self.told


class Container:
    def __init__(self, pod, spec):
        self.pod, self.spec, self.is_sidecar = pod, spec, spec.get("restartPolicy") == "Always"
        self.name, self.log = f"{pod.kubelet.network}-{pod.name}-{spec['name']}", pod.folder / spec["name"]
        self.log.touch()
        self.code, self.starts, self.starts_at, self.reason = None, 0, 0, "PodInitializing"
        self.reset()

    def reset(self):
        self.process = self.hook = self.pid = self.found_address = self.signalled_at = self.failed_at = None
        self.has_started, self.is_ready, self.probes = False, False, {}

    def status(self):
        state = {"running": {}} if self.process else {"waiting": {"reason": self.reason}}
        if self.code is not None:
            tells = self.code and self.spec["terminationMessagePolicy"] == "FallbackToLogsOnError"
            state = {"terminated": {"exitCode": self.code, "reason": "Error" if self.code else "Completed",
                                    "message": self.log.read_text()[-2048:] if tells else ""}}
        return {"name": self.spec["name"], "image": self.spec["image"], "state": state, "ready": self.is_ready,
                "started": self.has_started, "restartCount": max(0, self.starts - 1)}

    def address(self):
        """None until the engine has started the container."""
        if not self.found_address:
            form = "{{if .State.Running}}{{.State.Pid}} {{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}{{end}}"
            if found := docker("container", "inspect", "--format", form, self.name, may_fail=True):
                self.pid, _, self.found_address = found.partition(" ")
                if self is self.pod.main[0]:
                    self.pod.publish(self.found_address)
        return self.found_address

    def probe(self, kind):
        """True after a success, False after too many failures, and None if there is no news."""
        if not (probe := self.spec.get(f"{kind}Probe")):
            return True
        now = time.monotonic()
        due, failures = self.probes.setdefault(kind, (now + probe.get("initialDelaySeconds", kind == "startup"), 0))
        if now < due:
            return None
        if "exec" in probe:
            works = docker("exec", self.name, *probe["exec"]["command"], may_fail=True) is not None
        else:
            port, path = probe["httpGet"]["port"], probe["httpGet"]["path"]
            port = {named["name"]: named["containerPort"] for named in self.spec["ports"]}.get(port, port)
            works = self.address() and get(f"http://{self.address()}:{port}{path}", probe["timeoutSeconds"])[0] == 200
        self.probes[kind] = now + probe["periodSeconds"], 0 if works else failures + 1
        return bool(works) if works or failures + 1 >= probe["failureThreshold"] else None

    def observe(self):
        if self.process and self.process.poll() is not None:
            self.code, self.starts_at = self.process.returncode, time.monotonic() + min(10, 2 ** self.starts - 2)
            self.pod.note(f"{self.spec['name']} ended with {self.code}")
            if self.hook:
                self.hook.wait()
            self.reset()
        if self.process:
            lives = self.probe("liveness" if self.has_started else "startup")
            self.has_started |= bool(lives)
            if lives is False:
                self.failed_at = self.failed_at or time.monotonic()
            if self.has_started and (is_ready := self.probe("readiness")) is not None:
                self.is_ready = is_ready

    def keep(self, policy):
        """Starts or restarts the container. Returns False when it has ended for good."""
        if self.code is not None and (policy == "Never" or (policy, self.code) == ("OnFailure", 0)):
            return False
        if self.failed_at:
            probe = self.spec["livenessProbe" if self.has_started else "startupProbe"]
            self.stop(self.failed_at + (self.pod.spec | probe)["terminationGracePeriodSeconds"])
        elif not self.process and time.monotonic() >= self.starts_at:
            self.start()
        return True

    def spawn(self, *arguments):
        with open(self.log, "a") as log:
            return subprocess.Popen([os.environ["DOCKER"], *arguments], stdin=subprocess.DEVNULL,
                                    stdout=log, stderr=log)

    def value(self, source):
        if "fieldRef" in source:
            return self.pod.field(source["fieldRef"])
        (kind, named), = source.items()
        return self.pod.volumes.data(kind.replace("KeyRef", "s").lower(), named["name"])[named["key"]].decode()

    def mount(self, mount, part):
        folder = self.pod.folders[mount["name"]]
        if not (folder / part).exists():
            (folder / part).mkdir(parents=True)
            (folder / part).chmod(folder.stat().st_mode)
        is_fixed = mount.get("readOnly") or folder in self.pod.volumes.written
        return f"--volume={(folder / part).resolve()}:{mount['mountPath']}:{'ro' if is_fixed else 'rw'}"

    def start(self):
        pod, kubelet, spec = self.pod, self.pod.kubelet, self.spec
        if not (image := kubelet.images.get(spec["image"].rpartition(":")[2], kubelet.image)):
            self.reason = "ImagePullBackOff"
            raise Missing(f"{spec['image']} cannot be pulled")
        variables = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": "6443", "CURL_HOME": "/door"}

        def expand(text):
            return re.sub(r"\$\$|\$\((\w+)\)", lambda at: variables.get(at[1], at[0]) if at[1] else "$", text)

        for one in spec.get("env", []):
            source = one.get("valueFrom")
            variables[one["name"]] = self.value(source) if source else expand(one.get("value", ""))
        program, *arguments = map(expand, spec["command"] + spec.get("args", []))
        rights = pod.rights | spec.get("securityContext", {})
        options = [
            f"--name={self.name}", *kubelet.joining, f"--entrypoint={program}", "--no-healthcheck",
            f"--user={rights['runAsUser']}:{rights.get('runAsGroup', 0)}", "--read-only", "--cap-drop=ALL",
            "--security-opt=no-new-privileges", f"--volume={pod.plane.socket.parent}:/door",
            *(f"--env={name}={value}" for name, value in variables.items()),
            *(self.mount(mount, mount.get("subPath") or expand(mount.get("subPathExpr", "")))
              for mount in spec.get("volumeMounts", [])), *kubelet.options.get(pod.name, [])]
        if "fsGroup" in rights:
            options.append(f"--group-add={rights['fsGroup']}")
        if os.environ["DOCKER"] == "podman":
            options += ["--read-only-tmpfs=false", "--http-proxy=false", "--image-volume=ignore", "--passwd=false"]
        if pod.host and not kubelet.hosts and not self.is_sidecar and self not in pod.main[1:]:
            options.append(f"--network-alias={pod.host}")
        # A real pod keeps its address. Here the name must not lead to the old one, where nothing would answer.
        if self is pod.main[0]:
            pod.publish(None)
        pod.note(f"{spec['name']} starts")
        self.process, self.code = self.spawn("run", "--rm", *options, image, *arguments), None
        self.starts += 1

    def stop(self, deadline):
        """Takes the next step of preStop, SIGTERM and SIGKILL. At least two seconds lie between the signals."""
        now, hook = time.monotonic(), self.spec.get("lifecycle", {}).get("preStop")
        if self.signalled_at:
            if now >= max(deadline, self.signalled_at + 2):
                self.kill()
        elif hook and not self.hook:
            if self.address():
                self.pod.note("preStop begins")
                self.hook = self.spawn("exec", self.name, *hook["exec"]["command"])
        elif (not hook or self.hook.poll() is not None or now >= deadline) and self.signal(SIGTERM):
            self.pod.note(f"{self.spec['name']} got SIGTERM")
            self.signalled_at = now

    def signal(self, number):
        if not self.address():
            return False
        with contextlib.suppress(ProcessLookupError):
            os.kill(int(self.pid), number)
        return True

    def kill(self):
        while self.process and self.process.poll() is None:
            if self.signal(SIGKILL):
                self.process.wait()
