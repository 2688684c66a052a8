"""Three nodes of ZooKeeper on loopback."""
import os
import re
import socket

from .free_ports import free_ports
from .servers import NODES, Servers
from .waiting import NoAnswer

JAR = "/usr/share/java/zookeeper.jar"


class ZooKeeper(Servers):
    """The times are those of Debian's zoo.cfg. `forceSync` keeps its default, so every write is durable."""

    def prepare(self) -> None:
        servers = "".join(
            f"server.{node}=127.0.0.1:{self.peer[node]}:{election}\n" for node, election in zip(NODES, free_ports(3)))
        for node in NODES:
            data = self.data(node)
            os.mkdir(data)
            with open(os.path.join(data, "myid"), "w") as out:
                out.write(f"{node}\n")
            with open(data + ".cfg", "w") as out:
                out.write(
                    f"tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir={data}\nmaxClientCnxns=0\n"
                    f"clientPortAddress=127.0.0.1\nclientPort={self.client[node]}\nadmin.enableServer=false\n{servers}")

    def start(self, node: int, *flags: str) -> None:
        self.spawn(node, [
            "java", "-cp", JAR, "-Dzookeeper.jmx.log4j.disable=true", *flags,
            "org.apache.zookeeper.server.quorum.QuorumPeerMain", self.data(node) + ".cfg"])

    def mode(self, node: int) -> str:
        try:
            with socket.create_connection(("127.0.0.1", self.client[node]), timeout=5) as link, link.makefile() as answer:
                link.sendall(b"srvr")
                return str(re.findall(r"Mode: (\w+)", answer.read())[0])
        except (OSError, IndexError):
            raise NoAnswer(f"node {node} of ZooKeeper does not serve yet") from None

    def is_ready(self, node: int) -> bool:
        return bool(self.mode(node))

    def leads(self, node: int) -> bool:
        return self.mode(node) == "leader"
