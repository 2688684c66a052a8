"""Questions over HTTP and gRPC that need no package of PyPI."""
import collections
import functools
import http.client
import json
import ssl
import subprocess
import urllib.error
import urllib.request
from typing import Any

from .protobuf import fields, framed
from .waiting import PATIENCE, NoAnswer, expect

GRPC_HEADERS = ["-H", "content-type: application/grpc", "-H", "te: trailers"]
# It ignores the proxies of the environment.
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def new_opener(certificate: str) -> urllib.request.OpenerDirector:
    context = ssl.create_default_context(cafile=f"{certificate}/ca.crt")
    context.load_cert_chain(f"{certificate}/tls.crt", f"{certificate}/tls.key")
    return urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))


opener_with = functools.cache(new_opener)


def get(url: str, seconds: float = 3, certificate: str = "") -> tuple[int, str]:
    """Returns the status and the text. The status is 0 without an answer."""
    try:
        with (opener_with(certificate) if certificate else OPENER).open(url, timeout=seconds) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except (OSError, http.client.HTTPException):
        return 0, ""


def post(url: str, body: object, certificate: str = "", seconds: float = 15) -> tuple[int, Any]:
    """Makes a call in JSON. It reads the certificate again, which may have been rotated."""
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"})
    try:
        with (new_opener(certificate) if certificate else OPENER).open(request, timeout=seconds) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except (OSError, http.client.HTTPException) as error:
        return 0, str(error)


def ask(address: str, method: str, status: int = 200, **body: object) -> Any:
    """Makes a call such as "Cluster/Pause" in JSON and plaintext. The answer must have this status."""
    found, answer = post(f"http://{address}/latchd.v1.{method}", body, seconds=PATIENCE)
    if not found:
        raise ConnectionError(f"{method}: {answer}")
    expect(f"{method} {body} gives {found}, and not {status}: {answer}", found == status)
    return answer if status == 200 else json.loads(answer)


def decoded(message: bytes) -> dict[int, Any]:
    """The fields by their numbers. A missing one is 0."""
    return collections.defaultdict(int, fields(message))


def call(address: str, path: str, message: bytes) -> dict[int, Any]:
    """Makes one unary gRPC call through curl, and returns the fields of the answer."""
    done = subprocess.run(
        ["curl", "-s", "--max-time", "10", "--http2-prior-knowledge", *GRPC_HEADERS, "--data-binary", "@-",
         f"http://{address}{path}"],
        input=framed(message), stdout=subprocess.PIPE, check=False)
    if done.returncode != 0 or len(done.stdout) < 5:
        raise NoAnswer(f"no answer from {address}{path}")
    return decoded(done.stdout[5:])
