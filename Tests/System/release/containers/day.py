"""One release of the chart in its own namespace: the operator's tools, the accidents, and the witnesses."""
import base64
import contextlib
import itertools
import json
import os
import random
import re
import shlex
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness import expect

from .engine import docker
from .kubelet import Kubelet

PATIENCE = 300
# In seconds. The longest start outlasts the holder's TTL, which is the default of 10 s.
STARTS = (0, 0, 1, 2, 12)


def nodes(count):
    return [f"latchd-{number}" for number in range(count)]


def rule(client):
    return f"{client} hold default {client}*"


def is_ready(pod):
    return "deletionTimestamp" not in pod["metadata"] and any(
        (one["type"], one["status"]) == ("Ready", "True") for one in pod["status"].get("conditions", []))


class Day:
    def __init__(self, seed, plane, images, ends, stack):
        self.seed, self.plane, self.ends, self.stack = seed, plane, ends, stack
        self.random, self.namespace, self.uses_helm = random.Random(seed), f"day-{seed}", seed % 2 == 1
        self.folder = plane.folder / self.namespace
        self.folder.mkdir()
        plane.call("POST", "namespaces", {"metadata": {
            "name": self.namespace, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        self.kubelet = Kubelet(plane, images["new"], stack, self.namespace)
        self.number, self.voters, self.diary, self.victims = 0, 3, [], []
        self.kubelet.images = images
        self.kubelet.delay = lambda name: (
            random.Random(f"{seed} {self.number} {name}").choice(STARTS) if name in nodes(5) else 0)
        self.chart = self.values = self.holder = self.witness = self.shortage = None
        # The revisions and values that a rollback can return to.
        self.history = []
        # The folders of keys that must work, and of those that must not.
        self.granted, self.dropped = set(), set()
        self.hosts = [f"{pod}.latchd-nodes.{self.namespace}.svc" for pod in nodes(5)]
        desk = docker("run", "--detach", *self.kubelet.joining, f"--volume={self.folder}:/desk",
                      "--user=0", "--no-healthcheck", "--entrypoint=sleep", images["new"], "infinity")
        stack.callback(docker, "rm", "--force", "--volumes", desk, may_fail=True)
        stack.callback(docker, "kill", desk, may_fail=True)
        # The engine's exec would cost ten times as much as latchctl. As there, each client gets its own session.
        pid = docker("inspect", "--format", "{{.State.Pid}}", desk)
        self.desk = ["setsid", "nsenter", "--target", pid, "--net", "--mount", "--pid", "--wdns=/desk",
                     "env", "-i", "PATH=/usr/local/bin:/usr/bin", "LATCHCTL_TLS=admin",
                     "LATCHCTL_ENDPOINTS=" + ",".join(f"{host}:7401" for host in self.hosts[:3])]
        self.threads = stack.enter_context(ThreadPoolExecutor())

    # The tools

    def note(self, text):
        self.diary.append(f"{time.strftime('%T')} {text.strip()}\n")

    def type(self, command, may_fail=False):
        """Runs helm, kubectl or latchctl. Returns the output, or None after an allowed failure."""
        self.note(f"$ {command}")
        words = shlex.split(command)
        words = [*self.desk, *words] if words[0] == "latchctl" else [*self.plane.enter, *words, "-n", self.namespace]
        with open(self.folder / "output", "w") as output, open(self.folder / "errors", "w") as errors:
            process = subprocess.Popen(words, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=output, stderr=errors)
        try:
            self.until(f"the end of `{command}`", lambda: process.poll() is not None)
        finally:
            process.kill()
            process.wait()
        if process.returncode:
            self.note(self.output())
            expect(f"`{command}` ended with {process.returncode}: {self.output()}", may_fail)
            return None
        return (self.folder / "output").read_text()

    def output(self):
        """All that the last command said."""
        return (self.folder / "output").read_text() + (self.folder / "errors").read_text()

    def until(self, what, check, pause=0.2):
        """Every wait also listens to the witnesses."""
        end = time.monotonic() + PATIENCE
        while not check():
            expect(f"{what} did not come within {PATIENCE} s", time.monotonic() < end)
            expect("the run was interrupted", not self.ends.wait(pause))
            self.listen()

    def pods(self):
        """The pods of the nodes by their names, as `kubectl get pods --watch` shows them."""
        return {name: pod for (_, name), pod in self.kubelet.known["pods"].items() if name in nodes(5)}

    def uids(self):
        return {pod["metadata"]["uid"] for pod in self.pods().values()}

    def await_pods(self, gone=frozenset()):
        self.until("the readiness of all pods", lambda: not gone & self.uids() and [True] * self.values["replicas"] == [
            is_ready(pod) for pod in self.pods().values()])

    def sets(self):
        return self.plane.call("GET", f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets")["items"]

    def roles(self):
        return [member["role"] for member in json.loads(self.type("latchctl members --json"))["members"]]

    def store_secrets(self):
        for owner in ("admin", *(f"node-{number}" for number in range(1, 6))):
            path, name = f"namespaces/{self.namespace}/secrets", f"latchd-{owner}"
            secret = {"metadata": {"name": name}, "data": {
                file.name: base64.b64encode(file.read_bytes()).decode() for file in (self.folder / owner).iterdir()}}
            expect(f"{name} is stored",
                   self.plane.call("PUT", f"{path}/{name}", secret) or self.plane.call("POST", path, secret))

    def send(self, values, seconds=PATIENCE):
        """Returns whether the tool took the values. Helm also waits for the pods."""
        self.note(json.dumps(values))
        (self.folder / "values.json").write_text(json.dumps(values))
        release = f"latchd {shlex.quote(str(self.chart))} --values values.json"
        if self.uses_helm:
            return self.type(f"helm upgrade --install {release} --history-max 0 --disable-openapi-validation "
                             f"--wait --wait-for-jobs --timeout {seconds}s", True)
        if rendered := self.type(f"helm template {release}", True):
            (self.folder / "rendered.yaml").write_text(rendered)
        return rendered and self.type("kubectl apply --validate=false --openapi-patch=false --filename rendered.yaml")

    def deploy(self, **changed):
        """Returns whether the values are rolled out. Otherwise they were refused."""
        values, before = self.values | changed, self.state()
        if not (said := self.send(values)):
            return self.was_refused(before)
        if not self.uses_helm:
            self.type("kubectl rollout status " + " ".join(re.findall(r"(?m)^statefulset\S+", said)))
            # The chart of 0.4 applies the rules in a Job.
            for name in re.findall(r"(?m)^job.batch/latchd-rules\S+", said):
                self.type(f"kubectl wait {name} --for condition=complete --timeout {PATIENCE}s")
        self.values = values
        self.history.append((re.search(r"REVISION: (\d+)", said)[1] if self.uses_helm else None, values))
        return True

    def state(self):
        """What a refused change must leave as it is."""
        files = self.plane.call("GET", f"namespaces/{self.namespace}/configmaps/latchd")
        return self.uids(), [one["spec"] for one in self.sets()], files and files["data"]

    def was_refused(self, before, cause="Refused"):
        expect(f"the tool failed, but something has changed: {self.output()}", self.state() == before)
        expect(f"the refusal does not say '{cause}': {self.output()}", cause in self.output())
        return False

    # The accidents

    def switch_off(self, candidates, victims):
        """Adds the first pod that the cluster can spare to `victims`, and kills it. A deleted pod counts as gone."""
        self.kubelet.is_late = True
        try:
            working = {name for name, pod in self.pods().items() if is_ready(pod)} - self.kubelet.off
            working &= set(nodes(self.voters))
            for name in candidates:
                if name in working and len(working) - 1 > self.voters // 2:
                    victims.append(name)
                    self.kubelet.off.add(name)
                    self.until(f"the end of {name}", lambda name=name: not (
                        name in self.running() or is_ready(self.pods()[name])))
                    return
        finally:
            self.kubelet.is_late = False

    @contextlib.contextmanager
    def accident(self, kind):
        """The machines of its victims return after a while, or when the operator is done."""
        candidates, victims, is_over = self.random.sample(nodes(self.voters), self.voters), [], threading.Event()
        begins, lasts, self.victims = self.random.uniform(0, 10), self.random.uniform(15, 25), victims
        known, latest = len(self.kubelet.all), time.monotonic() + 30

        def has_begun():
            return len(self.kubelet.all) > known or time.monotonic() > latest or any(
                "deletionTimestamp" in pod["metadata"] for pod in self.pods().values())

        def happen():
            # On a busy machine, the accident could be over before the tools have touched a pod.
            while not has_begun() and not is_over.wait(0.2):
                pass
            if kind == "during":
                is_over.wait(begins)
                while not victims and not is_over.wait(0.2):
                    self.switch_off(candidates, victims)
            is_over.wait(lasts)
            self.kubelet.off.difference_update(victims)

        if kind == "before":
            for _ in range(self.random.randint(1, self.voters // 2)):
                self.switch_off(candidates, victims)
        thread = self.threads.submit(happen)
        try:
            yield
        finally:
            is_over.set()
            thread.result()

    # The witnesses

    def running(self):
        return {name for name, pod in dict(self.kubelet.pods).items() if name in nodes(5) and pod.main[0].process}

    def call_witnesses(self):
        log, is_over = self.folder / "holder.log", threading.Event()
        with open(log, "w") as output:
            holder = subprocess.Popen([*self.desk, "latchctl", "hold", "holder", "--tls", "holder"], stdout=output,
                                      stderr=output, stdin=subprocess.DEVNULL)
        self.stack.callback(holder.wait)
        self.stack.callback(holder.kill)
        self.until("the holder's latch", lambda: "HOLDING" in log.read_text())

        def steal():
            for turn in itertools.count():
                if is_over.wait(2):
                    return
                self.is_denied(sorted(self.dropped)[turn % len(self.dropped)])

        self.holder, self.witness = holder, self.threads.submit(steal)
        self.stack.callback(is_over.set)

    def listen(self):
        if not self.holder:
            return
        said = (self.folder / "holder.log").read_text()
        expect(f"THE HOLDER LOST ITS LATCH:\n{said}", self.holder.poll() is None and "LOST" not in said)
        if self.witness.done():
            self.witness.result()
        if len(running := self.running()) <= self.voters // 2:
            self.shortage = f"no majority of {self.voters} voters ran at {time.strftime('%T')}, only {sorted(running)}"

    def try_key(self, key):
        return subprocess.run([*self.desk, "latchctl", "run", f"{key}/{os.urandom(4).hex()}", "--tls", key, "--if-free",
                               "--", "echo", "entered"], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=PATIENCE, check=False)

    def is_denied(self, key):
        """False if the cluster gave no answer."""
        done = self.try_key(key)
        expect(f"THE DROPPED KEY {key} WORKS", "entered" not in done.stdout)
        if ("TLS with the certificate" if key.startswith("stolen/") else "may not hold") not in done.stderr:
            self.note(f"{key} got no answer: {done.stderr}")
            return False
        return True

    def check(self):
        """The tools say that all is done. So nothing here waits."""
        roles = self.roles()
        for key in sorted(self.dropped):
            expect(f"the dropped key {key} met an outage, and no denial", self.is_denied(key))
        for key in sorted(self.granted):
            done = self.try_key(key)
            expect(f"{key} has lost its right: {done.stderr}", done.returncode == 0)
        self.listen()
        expect(self.shortage, not self.shortage)
        expect(f"all pods are ready, but the members are {roles}", roles == ["voter"] * self.values["replicas"])
        for name, pod in self.pods().items():
            container, = pod["spec"]["containers"]
            expect(f"{name} has the image {container['image']}",
                   container["image"].endswith(":" + self.values["image"]["tag"]))
            is_json = self.kubelet.pods[name].main[0].log.read_text().startswith("{")
            expect(f"{name} logs in the wrong format", is_json == (self.values["config"]["log"]["format"] == "json"))

    def keep_logs(self, folder):
        folder.mkdir(parents=True)
        pods = list(self.kubelet.all.values())
        lines = self.diary + [event for pod in pods for event in pod.events]
        (folder / "diary").write_text("".join(sorted(lines, key=lambda line: line[:8])))
        for number, pod in enumerate(pods):
            (folder / f"{number:03}-{pod.name}").write_text(pod.log())
