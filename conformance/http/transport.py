"""TLS, certificates, tokens, IPv6, gzip and quotas, with Python's own HTTP client. Prints one line per check."""

import base64
import gzip
import http.client
import json
import pathlib
import socket
import ssl
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
from harness import Node, free_addresses, ottla_binary, until

RECORDS = {"Content-Type": "application/vnd.kafka.json.v2+json"}
failures: list[str] = []


def check(name: str, found: object, expected: object) -> None:
    print(f"ok {name}" if found == expected else f"not ok {name}: {found!r}, not {expected!r}", flush=True)
    failures.extend([name] * (found != expected))


def ask(
    connection: http.client.HTTPConnection, path: str, headers: dict[str, str] | None = None, body: bytes | None = None
) -> tuple[int, bytes]:
    connection.request("GET" if body is None else "POST", path, body, headers or {})
    response = connection.getresponse()
    return response.status, response.read()


def ottla(*words: object) -> None:
    subprocess.run([ottla_binary(), *map(str, words)], check=True, capture_output=True, timeout=120)


def token(user: str, seconds: int) -> dict[str, str]:
    parts = [{"alg": "none"}, {"sub": user, "iat": int(time.time()) - 600, "exp": int(time.time()) + seconds}]
    text = ".".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") for part in parts)
    return {"Authorization": f"Bearer {text}."}


def logins(folder: pathlib.Path) -> None:
    for name in ("own", "other"):
        ottla("cert", "dev", folder / name, "--user", "ann")
    address = free_addresses(1)[0]
    settings = {
        "listeners": "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "ottla.oauthbearer.allow.unsecured": "true",
        "ottla.http.listen": f"https://{address}",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": folder / "own/server.pem",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": folder / "own/ca.pem",
        "listener.name.https.ssl.client.auth": "requested",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:CN=ann;User:bob",
    }

    def connect(certificate: str = "", ca: str = "own") -> http.client.HTTPSConnection:
        context = ssl.create_default_context(cafile=folder / ca / "ca.pem")
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if certificate:
            context.load_cert_chain(folder / certificate / "client.pem")
        return http.client.HTTPSConnection(address, context=context, timeout=60)

    def status(headers: dict[str, str], certificate: str = "") -> int | str:
        try:
            return ask(connect(certificate), "/topics/t", RECORDS | headers, b'{"records":[{"value":1}]}')[0]
        except OSError:
            return "refused"

    with Node(folder / "node", settings).start() as node:
        check("the keys of HTTPS are known", [line for line in node.log if "listener.name.https" in line], [])
        check("health over TLS", ask(connect(), "/readyz"), (200, b"ready\n"))
        check("no TLS on its port", ask(http.client.HTTPConnection(address), "/readyz"), (400, b"this port needs TLS (https)\n"))
        check("certificates", [status({}, name) for name in ("own", "other", "")], [200, "refused", 401])
        check("tokens", [status(token(*one)) for one in (("bob", 600), ("eve", 600), ("bob", -300))], [200, 403, 401])
        check("a header comes before a certificate", status(token("eve", 600), "own"), 403)
        (folder / "other/server.pem").replace(folder / "own/server.pem")
        until("a renewed certificate", lambda: ask(connect(ca="other"), "/readyz")[0] == 200)
        print("ok a renewed certificate")


def has_ipv6() -> bool:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        print("SKIPPED IPv6: this machine has no ::1")
        return False
    return True


def plain(folder: pathlib.Path) -> None:
    address = free_addresses(1)[0]
    addresses = [address, address.replace("127.0.0.1", "[::1]")] if has_ipv6() else [address]
    with Node(folder / "plain", {"ottla.http.listen": ",".join(addresses)}).start() as node:
        for one in addresses:
            check(f"topics at {one}", ask(http.client.HTTPConnection(one), "/topics"), (200, b"[]"))
        connection = http.client.HTTPConnection(address, timeout=60)
        for path, word in (("/metrics", b"# TYPE"), ("/openapi.json", b"openapi")):
            check(f"gzip of {path}", word in gzip.decompress(ask(connection, path, {"Accept-Encoding": "gzip"})[1]), True)
        first, packed = connection.sock, RECORDS | {"Content-Encoding": "gzip"}
        body = json.dumps({"records": [{"value": "a" * 100_000}]}).encode()
        check("a body in gzip", ask(connection, "/topics/t", packed, gzip.compress(body))[0], 200)
        check("one connection for all", connection.sock is first, True)
        check("a body that grows too large", ask(connection, "/topics/t", packed, gzip.compress(b" " * (33 << 20)))[0], 413)
        quotas(node, address, body)


def quotas(node: Node, address: str, body: bytes) -> None:
    """A record of 100 kB at 9 kB a second is beyond the quota of a window, so the next has to wait."""
    for name in ("consumer_byte_rate", "producer_byte_rate"):
        ottla("quota", "set", "--for-user", "ANONYMOUS", f"{name}=9000", "-b", node.address)
        events, writer = http.client.HTTPConnection(address, timeout=60), http.client.HTTPConnection(address, timeout=60)
        events.request("GET", "/topics/t/events")
        stream, begin = events.getresponse(), time.monotonic()
        for each in (body, b'{"records":[{"value":1}]}'):
            ask(writer, "/topics/t", RECORDS, each)
            next(line for line in stream if line.startswith(b"data:"))
        check(f"{name} holds a caller back", time.monotonic() - begin > 1, True)
        events.close()
        ottla("quota", "delete", "--for-user", "ANONYMOUS", "-b", node.address)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        logins(pathlib.Path(temporary))
        plain(pathlib.Path(temporary))
    sys.exit(bool(failures))
