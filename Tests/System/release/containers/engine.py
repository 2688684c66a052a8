"""A container engine for the tests of this folder: the running one, or else a temporary podman."""
import hashlib, os, re, resource, subprocess, tempfile, time
from pathlib import Path

from harness import ROOT, Failure, until

DOCKERFILE = Path(ROOT, "Dockerfile").read_text()
HELPERS = "/usr/lib/podman"
# A bridge takes the lowest MAC address of its ports, unless it has one of its own. Debian 12's netavark gives it none.
# So a new container can cut the others off from their name server, until their ARP entries expire.
NETAVARK = f"""#!/bin/sh
options=$(cat)
printf %s "$options" | {HELPERS}/netavark "$@" || exit
case " $* " in *" setup "*)
    for bridge in $(printf %s "$options" | grep -oP '"network_interface":"\\K[^"]+'); do
        ip link set "$bridge" address 02:00:00:00:73:01 || exit
    done
esac
"""


def run(*command, may_fail=False, text=None, **added):
    """Returns the output of a program. None if it fails and is allowed to. `added` are environment variables."""
    done = subprocess.run(command, cwd=ROOT, input=text, capture_output=True, text=True, env={**os.environ, **added})
    if done.returncode == 0:
        return done.stdout.strip()
    if not may_fail:
        raise Failure(f"status {done.returncode}: {' '.join(command)}\n{done.stdout}{done.stderr}")


def docker(*arguments, **options):
    return run(os.environ["DOCKER"], *arguments, **options)


def log(container):
    """Returns the standard output and standard error of a container."""
    return subprocess.run([os.environ["DOCKER"], "logs", container], stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True).stdout


class Engine:
    """Use it in a `with`. At the end it removes all that it has started and installed."""

    def __init__(self):
        self.service, self.images = None, []
        self.folder = tempfile.mkdtemp(prefix="latchd-containers-")
        os.environ.setdefault("DOCKER", "docker")
        # In its own image format, podman leaves out the health check.
        os.environ["BUILDAH_FORMAT"] = "docker"

    def __enter__(self):
        try:
            version = run("docker", "info", "--format", "{{.ServerVersion}}", may_fail=True)
        except FileNotFoundError:
            version = None
        if version:
            print(f"engine: docker {version}")
        else:
            self.start_podman()
        return self

    def __exit__(self, *_):
        if self.service:
            self.service.terminate()
            self.service.wait()
            # This also unmounts folders, and removes layers that belong to other users.
            docker("system", "reset", "--force", may_fail=True)
            # Podman's monitors clean up minutes after an exec, which would fill the folder again.
            until("the end of podman's monitors", 30,
                  lambda: run("pkill", "-KILL", "-f", f"{self.folder}/", may_fail=True) is None)
        else:
            docker("image", "rm", "--force", *reversed(self.images), may_fail=True)
        run("rm", "-rf", self.folder)

    def start_podman(self):
        """Starts podman's service, which offers docker's protocol on a socket. All its data is in the folder."""
        limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        has_systemd = os.path.isdir("/run/systemd/system")
        if os.path.exists(f"{HELPERS}/netavark"):
            with open(f"{self.folder}/netavark", "w") as file:
                file.write(NETAVARK)
            os.chmod(file.name, 0o755)
        with open(f"{self.folder}/containers.conf", "w") as file:
            file.write(f"""
[containers]
default_ulimits = ["nofile={limit}:{limit}", "nproc=4096:4096"]
[engine]
cgroup_manager = "{'systemd' if has_systemd else 'cgroupfs'}"
runtime = "runc"
# The default locks are shared with every other podman of the machine.
lock_type = "file"
tmp_dir = "{self.folder}/state"
helper_binaries_dir = ["{self.folder}", "{HELPERS}", "/usr/libexec/podman"]
[network]
network_backend = "netavark"
network_config_dir = "{self.folder}/networks"
""")
        with open(f"{self.folder}/storage.conf", "w") as file:
            file.write(f"""
[storage]
driver = "overlay"
graphroot = "{self.folder}/images"
runroot = "{self.folder}/run"
""")
        os.environ.update(
            DOCKER="podman", GOGC="400", CONTAINERS_CONF=f"{self.folder}/containers.conf",
            CONTAINERS_STORAGE_CONF=f"{self.folder}/storage.conf", DOCKER_HOST=f"unix://{self.folder}/socket")
        with open(f"{self.folder}/service.log", "w") as log:
            self.service = subprocess.Popen(
                ["podman", "system", "service", "--time=0", f"unix://{self.folder}/socket"], stdout=log, stderr=log)
        while not os.path.exists(f"{self.folder}/socket"):
            if self.service.poll() is not None:
                raise Failure("podman does not run here\n" + open(f"{self.folder}/service.log").read())
            time.sleep(0.1)
        print("engine:", run("podman", "--version"))

    def has(self, image):
        """Pulls the image. Returns whether it is here afterwards."""
        return docker("image", "inspect", image, may_fail=True) is not None \
            or docker("pull", "--quiet", image, may_fail=True) is not None

    def build(self):
        """Builds the image of the Dockerfile, and returns its name.

        Where the images that it is made of cannot be had, the last stage alone is built: with programs that
        are built outside, on a Debian that debootstrap puts together.
        """
        swift, debian = re.findall(r"(?m)^FROM (\S+)", DOCKERFILE)
        if self.has(swift) and self.has(debian):
            print("image: built as the Dockerfile says")
            self.images.append("latchd-check")
            docker("build", "--tag", "latchd-check", ".")
            return "latchd-check"
        print(f"{swift} cannot be pulled: the programs are built outside, the last stage of the Dockerfile inside")
        release = ("swift", "build", "-c", "release", "--static-swift-stdlib")
        for program in ("latchd", "latchctl"):
            run(*release, "--product", program)
        built = run(*release, "--show-bin-path").splitlines()[-1]
        run("Packaging/build-static", built, f"{self.folder}/static")
        return self.pack(f"{self.folder}/static/bin", "latchd-check")

    def pack(self, programs, name):
        """Builds the last stage of the Dockerfile with the programs of a folder, and returns the name."""
        system, rest = DOCKERFILE[DOCKERFILE.rindex("\nFROM ") + 1:].split("COPY --from=build /out/")
        context, base = f"{self.folder}/{name}", self.base(system)
        run("install", "-D", "--strip", "-t", f"{context}/out/bin", f"{programs}/latchd", f"{programs}/latchctl")
        run("cp", "-r", "--parents", "Config/docker", context)
        # A latchd that is not static finds its other libraries in the image.
        for library in re.findall(r"/\S+/libsqlite3\S+", run("ldd", f"{programs}/latchd", may_fail=True) or ""):
            run("cp", library, context)
            rest += f"COPY {os.path.basename(library)} /usr/lib/\n"
        Path(context, "Dockerfile").write_text(f"FROM {base}\nCOPY out/{rest}")
        self.images.append(name)
        docker("build", "--tag", name, context, BUILDAH_LAYERS="false")
        return name

    def base(self, steps):
        """Returns the image of these steps. It is kept in .build-containers, so the next run needs no network."""
        name = f"localhost/latchd-check-base:{hashlib.sha256(steps.encode()).hexdigest()[:12]}"
        kept, debian = Path(ROOT, ".build-containers", f"{name[-12:]}.tar"), steps.split()[1]
        if name in self.images:
            return name
        if kept.exists():
            docker("load", "--input", str(kept))
        else:
            if not self.has(debian):
                print(f"{debian} cannot be pulled: debootstrap makes one")
                suite = debian.split(":")[1].removesuffix("-slim")
                run("debootstrap", "--variant=minbase", suite, f"{self.folder}/debian")
                run("tar", "-C", f"{self.folder}/debian", "--exclude=*.deb", "-cf", f"{self.folder}/debian.tar", ".")
                docker("import", f"{self.folder}/debian.tar", debian)
                self.images.append(debian)
            docker("build", "--network", "host", "--tag", name, "-", text=steps)
            kept.parent.mkdir(exist_ok=True)
            docker("save", "--output", f"{kept}.{os.getpid()}", name)
            os.rename(f"{kept}.{os.getpid()}", kept)
        self.images.append(name)
        return name
