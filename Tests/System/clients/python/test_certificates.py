"""Which servers the Python package accepts, and which files. The server is a scripted node."""
import itertools
import pathlib
import subprocess
import tempfile
import unittest

import grpc
import latchd
from harness import PATIENCE
from harness.scripted import Node

NODE = "subjectAltName=URI:spiffe://test/node/1,IP:127.0.0.1"


class Certificates(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, issuer in (("root", ""), ("middle", "root"), ("low", "middle"), ("sibling", "root")):
            self.sign(name, issuer, "basicConstraints=critical,CA:TRUE")
        self.sign("own", "low", "subjectAltName=URI:spiffe://test/client/app")
        (self.folder / "ca.crt").write_bytes(self.read("middle.crt"))
        (self.folder / "tls.crt").write_bytes(self.read("own.key", "own.crt", "low.crt", "middle.crt"))

    def sign(self, name, issuer, *extensions):
        by = f"-CA {issuer}.crt -CAkey {issuer}.key" if issuer else ""
        words = (f"openssl req -config /dev/null -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc {by} "
                 f"-keyout {name}.key -out {name}.crt -subj /CN={name}").split()
        subprocess.run(words + [f"-addext={one}" for one in extensions], cwd=self.folder, capture_output=True, check=True)

    def read(self, *names):
        return b"".join((self.folder / name).read_bytes() for name in names)

    def serve(self, *extensions, issuer="middle"):
        self.sign("node", issuer, *extensions)
        own = self.read("node.key"), self.read("node.crt", f"{issuer}.crt", "root.crt")
        self.node = Node(credentials=grpc.ssl_server_credentials([own], self.read("root.crt"), True))
        self.node.on_status = self.node.seen["status"].append
        self.addCleanup(self.node.server.stop, 0)

    def take(self):
        with latchd.Client(self.node.address, tls=self.folder, call_timeout=PATIENCE) as client, client.latch("a") as one:
            return one.token

    def assert_refused(self, cause):
        self.assertRaisesRegex(latchd.Denied, cause, self.take)
        self.assertFalse(self.node.seen["status"])

    def test_an_intermediate_authority_is_trusted_without_its_root_and_its_siblings(self):
        self.serve(NODE)
        self.assertEqual(self.take(), 1)
        self.serve(NODE, issuer="sibling")
        self.assert_refused("CERTIFICATE_VERIFY_FAILED")

    def test_a_chain_may_have_any_order(self):
        self.serve(NODE)
        for order in itertools.permutations(("own.crt", "low.crt", "middle.crt")):
            (self.folder / "tls.crt").write_bytes(self.read(*order, "own.key"))
            self.assertEqual(self.take(), 1)
        (self.folder / "tls.key").write_bytes(self.read("node.key"))
        self.assertRaisesRegex(latchd.Invalid, "MISMATCH", self.take)

    def test_a_server_with_another_name_is_refused(self):
        self.serve(NODE.replace("127.0.0.1", "127.0.0.2"))
        self.assert_refused("mismatch")

    def test_a_server_with_a_clients_certificate_is_refused(self):
        self.serve(NODE, "extendedKeyUsage=clientAuth")
        self.assert_refused("purpose")
        self.serve(NODE.replace("node/1", "client/app"))
        self.assert_refused("certificate of a client")
