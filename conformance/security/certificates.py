"""Bad certificates: of clients, of brokers, and in a change of a broker's keystore."""

import contextlib
import ipaddress
import os
import socket
import ssl
import subprocess
import threading
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID as Purpose
from harness.wire import API_VERSIONS, Connection

from . import report
from .node import LIMIT_SECONDS, OTTLA, PASSWORD, Node, execute
from .pki import IS_CA, LOOPBACK, Identity, issue

# The alert that the client gets, and the reason in the log or the error.
Refusal = tuple[str, str]
EXPIRED = "CERTIFICATE_EXPIRED", "has expired"
EARLY = "CERTIFICATE_EXPIRED", "not valid yet"
UNTRUSTED = "UNKNOWN_CA", "not from a trusted CA"
FORGED = "DECRYPT_ERROR", "signature that does not fit"
WEAK = "DECRYPT_ERROR", "unsupported signature"
PURPOSE = "UNSUPPORTED_CERTIFICATE", "for another purpose"
INVALID = "CERTIFICATE_UNKNOWN"
VERSIONS = [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3]


def run(node: Node) -> None:
    ca = node.second_ca
    good = issue(issue(ca, "CN=middle", [IS_CA]))
    report.equal("two requests in one TLS record are answered", [visit(node, good, version)[0] for version in VERSIONS], ["served"] * 2)
    for what, identity, (alert, reason) in bad_chains(node):
        refused_client(node, what, identity, (alert, reason))
        report.contains(f"bad broker certificate: {what}", command_error(node, identity), reason)
    refused_client(node, "for servers only", issue(ca, extensions=[x509.ExtendedKeyUsage([Purpose.SERVER_AUTH])]), PURPOSE)
    refused_client(node, "none", None, ("CERTIFICATE_REQUIRED", "sent no certificate"))
    refused_client(node, "a name that no rule maps", issue(ca, "O=others"), ("closed", "no rule matches"))
    for_clients = issue(ca, extensions=[LOOPBACK, x509.ExtendedKeyUsage([Purpose.CLIENT_AUTH])])
    report.contains("bad broker certificate: for clients only", command_error(node, for_clients), PURPOSE[1])
    names: dict[str, list[x509.GeneralName]] = {
        "the host only in its CN": [],
        "another host": [x509.DNSName("other.example")],
        "a wildcard": [x509.DNSName("*.0.0.1")],
        "the address as a DNS name": [x509.DNSName("127.0.0.1")],
        "another address": [x509.IPAddress(ipaddress.ip_address("127.0.0.2"))],
        "the address in a URI": [x509.UniformResourceIdentifier("ssl://127.0.0.1")],
    }
    for what, hosts in names.items():
        identity = issue(ca, "CN=127.0.0.1", [x509.SubjectAlternativeName(hosts)] if hosts else [])
        report.contains(f"bad broker certificate: {what}", command_error(node, identity), "is not for 127.0.0.1")
    changed_stores(node)
    report.equal("the listener keeps its stores", visit(node, good, VERSIONS[0])[0], "served")


def bad_chains(node: Node) -> list[tuple[str, Identity, Refusal]]:
    ca = node.second_ca

    def middle(*extensions: x509.ExtensionType, **changes: Any) -> Identity:
        return issue(ca, "CN=middle", extensions or [IS_CA], **changes)

    def edited(old: bytes, new: bytes) -> Identity:
        return Identity(leaf.key, [x509.load_der_x509_certificate(leaf.chain[0].public_bytes(Encoding.DER).replace(old, new))])

    leaf, below, other, deep = issue(ca), issue(middle()), issue(None, "CN=other CA", [IS_CA]), ca
    for depth in range(8):
        deep = issue(deep, f"CN=level {depth}", [IS_CA])
    foreign = issue(other)
    unknown = x509.UnrecognizedExtension(x509.ObjectIdentifier("2.999.1"), b"\x05\x00")
    mail = x509.ExtendedKeyUsage([Purpose.EMAIL_PROTECTION])
    constraint, critical = (INVALID, "NameConstraintViolation"), (INVALID, "UnsupportedCriticalExtension")
    return [
        ("expired", issue(ca, days=(-2, -1)), EXPIRED),
        ("not valid yet", issue(ca, days=(1, 2)), EARLY),
        ("an expired intermediate", issue(middle(days=(-2, -1))), EXPIRED),
        ("an intermediate that is not valid yet", issue(middle(days=(1, 2))), EARLY),
        ("signed by itself", issue(None), UNTRUSTED),
        ("another CA", foreign, UNTRUSTED),
        ("another CA that comes along", Identity(foreign.key, foreign.chain + other.chain), UNTRUSTED),
        ("a good certificate behind a foreign one", Identity(foreign.key, foreign.chain + leaf.chain), UNTRUSTED),
        ("an intermediate of another CA", issue(issue(other, "CN=middle", [IS_CA])), UNTRUSTED),
        ("a missing intermediate", Identity(below.key, below.chain[:1]), UNTRUSTED),
        ("another CA of the same name", issue(issue(None, "CN=second CA", [IS_CA])), FORGED),
        ("another intermediate of the same name", Identity(below.key, below.chain[:1] + middle().chain), FORGED),
        ("a changed subject", edited(b"\x03ann", b"\x03bob"), FORGED),
        ("a changed host", edited(b"localhost", b"otherhost"), FORGED),
        ("an intermediate with RSA 1024", issue(middle(key=rsa.generate_private_key(65537, 1024))), FORGED),
        ("an intermediate with secp256k1", issue(middle(key=ec.generate_private_key(ec.SECP256K1()))), WEAK),
        ("an intermediate with P-224", issue(middle(key=ec.generate_private_key(ec.SECP224R1()))), WEAK),
        ("SHA-224", issue(ca, digest=hashes.SHA224()), WEAK),
        ("SHA-1", by_openssl(node, ca, "sha1"), WEAK),
        ("MD5", by_openssl(node, middle(key=rsa.generate_private_key(65537, 2048)), "md5"), WEAK),
        ("for mail only", issue(ca, extensions=[LOOPBACK, mail]), PURPOSE),
        ("an intermediate for mail only", issue(middle(IS_CA, mail)), PURPOSE),
        ("signed by a leaf", issue(leaf, "CN=admin"), (INVALID, "EndEntityUsedAsCa")),
        ("an intermediate with CA:FALSE", issue(middle(x509.BasicConstraints(False, None))), (INVALID, "EndEntityUsedAsCa")),
        (
            "a path longer than its CA allows",
            issue(issue(middle(x509.BasicConstraints(True, 0)), "CN=lower", [IS_CA])),
            (INVALID, "PathLenConstraintViolated"),
        ),
        ("eight intermediates", issue(deep), (INVALID, "MaximumPathDepthExceeded")),
        ("a name that is not permitted", issue(middle(IS_CA, x509.NameConstraints([x509.DNSName("other.example")], None))), constraint),
        ("an excluded name", issue(middle(IS_CA, x509.NameConstraints(None, [x509.DNSName("localhost")]))), constraint),
        (
            "an excluded network",
            issue(middle(IS_CA, x509.NameConstraints(None, [x509.IPAddress(ipaddress.ip_network("127.0.0.0/8"))]))),
            constraint,
        ),
        ("an unknown critical extension", issue(ca, extensions=[LOOPBACK, unknown]), critical),
        ("an intermediate with an unknown critical extension", issue(middle(IS_CA, unknown)), critical),
    ]


def by_openssl(node: Node, signer: Identity, digest: str) -> Identity:
    """For the digests with which `cryptography` refuses to sign."""
    leaf = issue(None)
    files = ["-in", leaf.save(node.folder / "leaf.pem"), "-CA", signer.save(node.folder / "signer.pem")]
    text = subprocess.run(["openssl", "x509", *files, f"-{digest}", "-set_serial", "1"], check=True, capture_output=True).stdout
    return Identity(leaf.key, [x509.load_pem_x509_certificate(text), *signer.chain])


def with_identity(node: Node, context: ssl.SSLContext, identity: Identity | None) -> ssl.SSLContext:
    # OpenSSL would refuse to show the weak ones.
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    if identity:
        context.load_cert_chain(identity.save(node.folder / "shown.pem"))
    return context


def visit(node: Node, identity: Identity | None, version: ssl.TLSVersion) -> tuple[str, int]:
    """Returns `served`, `closed` or the alert, and the client's port."""
    context = with_identity(node, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), identity)
    context.load_verify_locations(node.ca_file)
    context.maximum_version = version
    with socket.create_connection(("127.0.0.1", node.ports["MUTUAL"]), LIMIT_SECONDS) as plain:
        port = plain.getsockname()[1]
        try:
            with context.wrap_socket(plain, server_hostname="127.0.0.1") as stream, stream.makefile("rb") as answers:
                stream.sendall(API_VERSIONS * 2)
                return "served" if all(answers.read(int.from_bytes(answers.read(4))) for _ in range(2)) else "closed", port
        except ssl.SSLError as error:
            return str(error.reason).split("ALERT_")[-1], port


def refused_client(node: Node, what: str, identity: Identity | None, refusal: Refusal) -> None:
    found = []
    for version in VERSIONS:
        since = len(node.log)
        alert, port = visit(node, identity, version)
        line = node.line(rf"(INFO|WARN).*127\.0\.0\.1:{port}\b", since) if alert != "served" else ""
        found.append((alert, refusal[1] if refusal[1] in line else line))
    report.equal(f"bad client certificate: {what}", found, [refusal] * len(VERSIONS))


def command_error(node: Node, identity: Identity) -> str:
    """The output of a command whose broker shows this certificate."""
    context = with_identity(node, ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), identity)
    config = node.write("trusting", {"security.protocol": "SSL", "ssl.truststore.location": f"{node.folder}/trusted.pem"})
    with socket.create_server(("127.0.0.1", 0)) as server:

        def show() -> None:
            with contextlib.suppress(OSError):
                context.wrap_socket(server.accept()[0], server_side=True).close()

        threading.Thread(target=show, daemon=True).start()
        return execute([OTTLA, "topic", "list", "-b", f"127.0.0.1:{server.getsockname()[1]}", "--command-config", config])[1]


def changed_stores(node: Node) -> None:
    admin, eve = (Connection(node.ports["LOGIN"]).plain(user, PASSWORD) for user in ("admin", "eve"))
    folder, leaf = node.folder, issue(node.second_ca)
    own = x509.load_pem_x509_certificate((folder / "server.pem").read_bytes()).subject.rfc4514_string()
    keystore, truststore = (f"listener.name.mutual.ssl.{kind}store.location" for kind in ("key", "trust"))
    os.mkfifo(folder / "pipe")
    for what, key, path, fault in [
        ("a missing file", keystore, f"{folder}/missing", "No such file"),
        ("a reference to a file", keystore, f"${{file:{node.config}:ssl.keystore.location}}", "not in config.providers"),
        ("a pipe", keystore, f"{folder}/pipe", "no regular file"),
        ("no store", keystore, node.config, "not PEM, PKCS12 or JKS"),
        ("no key", keystore, node.ca_file, "no private key"),
        ("another key", keystore, Identity(node.second_ca.key, leaf.chain).save(folder / "mixed.pem"), "no certificate belongs"),
        ("another subject", keystore, leaf.save(folder / "subject.pem"), "ssl.allow.dn.changes"),
        ("fewer hosts", keystore, issue(node.second_ca, own, []).save(folder / "hosts.pem"), "ssl.allow.san.changes"),
        ("no CA", truststore, Identity(leaf.key, []).save(folder / "key.pem"), "no usable certificate"),
    ]:
        found = []
        for is_incremental in True, False:
            answer = admin.alter((4, "1", {key: path}), (2, "absent", {"retention.ms": "1"}), is_incremental=is_incremental)
            found.append((answer["1"][0], fault in answer["1"][1] or answer, answer["absent"][0]))
        report.equal(f"AlterConfigs rejects a store: {what}", found, [(42, True, 3)] * 2)
    both = admin.alter((4, "1", {keystore: f"{folder}/missing"}), (4, "", {"compression.type": "${env:ABSENT}"}))
    report.equal("AlterConfigs tries the settings of one broker and of all", [both[name][0] for name in ("1", "")], [42, 42])
    report.equal("AlterConfigs opens no file without the right", eve.alter((4, "1", {keystore: f"{folder}/missing"}))["1"][0], 31)
    report.equal("AlterConfigs accepts a good store", admin.alter((4, "1", {keystore: f"{folder}/server.pem"})), {"1": (0, "")})
