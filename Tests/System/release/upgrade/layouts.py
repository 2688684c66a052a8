"""The layouts of certificates that Docs/Security.md describes. Each makes the folders `node-1`, `admin` and `app`."""
import dataclasses
import shutil
import subprocess
from pathlib import Path

# The released programs name these addresses.
HOSTS = [f"10.0.0.{n}" for n in (1, 2, 3, 11, 12, 13)]
P256 = ("ec", "-pkeyopt", "ec_paramgen_curve:P-256")


@dataclasses.dataclass
class OfLatchctl:
    # In the middle of a rotation, this folder has not got its new files yet.
    late: str = ""

    def suits(self, program):
        return True

    def write(self, node):
        node.run("latchctl", "cert", "cluster", node.file(1), *(f"--host={host}" for host in HOSTS))
        node.run("latchctl", "cert", "client", "app")
        if self.late:
            old = {file: file.read_bytes() for file in Path(node.folder, self.late).iterdir()}
            node.run("latchctl", "cert", "rotate")
            for file, content in old.items():
                file.write_bytes(content)


@dataclasses.dataclass
class OfOwnCA:
    """`root` signs `middle`, which signs `low`. `other` is another root. A file lists its parts."""

    issuer: str = "root"
    ca: str = "root.crt"
    # More parts of the clients' ca.crt.
    ca_of_clients: str = ""
    certificate: str = "own.crt"
    key: tuple = P256
    uses_of_node: str = "serverAuth,clientAuth"
    has_hosts: bool = True
    is_der: bool = False

    def suits(self, program):
        return (program.has_library and (self.has_hosts or program.language != "python")
                and not (self.is_der and program.language in ("python", "go", "java")))

    def write(self, node):
        parts = Path(node.folder, "parts")
        parts.mkdir()

        def openssl(*words):
            return subprocess.run(["openssl", *words], cwd=parts, capture_output=True, check=True).stdout

        def sign(file, name, issuer, *extensions):
            by = ["-CA", f"{issuer}.crt", "-CAkey", f"{issuer}.key"] if issuer else []
            openssl("req", "-config", "/dev/null", "-x509", "-newkey", *self.key, "-noenc", "-keyout", f"{file}.key",
                    "-out", f"{file}.crt", "-subj", f"/CN={name}", *by, *(f"-addext={one}" for one in extensions))

        def read(part):
            if self.is_der:
                return openssl("pkey" if part.endswith(".key") else "x509", "-in", part, "-outform", "DER")
            return (parts / part).read_bytes()

        for name, issuer in (("root", ""), ("other", ""), ("middle", "root"), ("low", "middle")):
            sign(name, name, issuer, "basicConstraints=critical,CA:TRUE", "keyUsage=critical,keyCertSign")
        hosts = "".join(f",IP:{host}" for host in ["127.0.0.1", *HOSTS] if self.has_hosts)
        owners = [(name, f"client/{name}", "clientAuth", self.ca_of_clients) for name in ("admin", "app")]
        for name, names, uses, more in [("node-1", f"node/1{hosts}", self.uses_of_node, ""), *owners]:
            usage = [f"extendedKeyUsage={uses}"] if self.uses_of_node else []
            sign("own", name, self.issuer, f"subjectAltName=URI:spiffe://{node.name}/{names}", *usage)
            files = {"ca.crt": f"{self.ca} {more}", "tls.crt": self.certificate}
            if "own.key" not in self.certificate:
                files["tls.key"] = "own.key"
            Path(node.folder, name).mkdir()
            for file, content in files.items():
                Path(node.folder, name, file).touch(0o600)
                Path(node.folder, name, file).write_bytes(b"".join(map(read, content.split())))
        shutil.rmtree(parts)


LAYOUTS = {
    "the files of latchctl cert": OfLatchctl(),
    "a rotation that has reached only the node": OfLatchctl(late="app"),
    "a rotation that has reached only the client": OfLatchctl(late="node-1"),
    "P-384": OfOwnCA(key=("ec", "-pkeyopt", "ec_paramgen_curve:P-384")),
    "Ed25519": OfOwnCA(key=("ed25519",)),
    "RSA": OfOwnCA(key=("rsa:2048",)),
    "DER": OfOwnCA(is_der=True),
    "no extendedKeyUsage": OfOwnCA(uses_of_node=""),
    "a single node without clientAuth": OfOwnCA(uses_of_node="serverAuth"),
    "no host name": OfOwnCA(has_hosts=False),
    "the key in tls.crt": OfOwnCA(certificate="own.key own.crt"),
    "two roots": OfOwnCA(ca="other.crt root.crt"),
    "an intermediate CA alone": OfOwnCA("middle", "middle.crt"),
    "an intermediate CA, and its root at the client": OfOwnCA("middle", "middle.crt", ca_of_clients="root.crt"),
    "a chain in tls.crt": OfOwnCA("low", certificate="own.crt low.crt middle.crt"),
    "a chain in reverse": OfOwnCA("low", certificate="middle.crt low.crt own.crt"),
}
