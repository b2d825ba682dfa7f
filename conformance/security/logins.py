"""Bad logins. Each gets error 58 with a text that tells no reason, then the connection ends. The log has the reason."""

import time
from collections.abc import Callable
from typing import Any

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from harness.wire import Connection
from jwt.algorithms import ECAlgorithm

from . import report
from .issuer import AUDIENCE, NAME, Issuer
from .node import OTTLA, PASSWORD, Node, execute

REFUSAL = "Authentication failed during authentication due to invalid credentials with SASL mechanism "
WRONG, OTHER = "unknown user or wrong password", "act for another user"
SCRAM = "SCRAM-SHA-256"
MESSAGES = {
    "PLAIN": [
        ("a wrong password", "\0ann\0canary", WRONG),
        ("an unknown user", f"\0nobody\0{PASSWORD}", WRONG),
        ("a name in capitals", f"\0ANN\0{PASSWORD}", WRONG),
        ("an empty password", "\0ann\0", "password is empty"),
        ("an empty name", f"\0\0{PASSWORD}", "name is empty"),
        ("no bytes", "", "three parts"),
        ("four parts", f"\0ann\0{PASSWORD}\0", "three parts"),
        ("bytes that are no text", "\0ann\0\udcff", "not UTF-8"),
        ("another authorization id", f"admin\0ann\0{PASSWORD}", OTHER),
    ],
    SCRAM: [
        ("a channel binding", "p=tls-unique,,n=ann,r=a", "channel bindings"),
        ("no nonce", "n,,n=ann", "no nonce"),
        ("a huge nonce", f"n,,n=ann,r={'a' * 9000}", "larger than 8 KiB"),
        ("a huge name", f"n,,n={'a' * 2000},r=a", "invalid user"),
        ("another authorization id", "n,a=admin,n=ann,r=a", OTHER),
    ],
    "OAUTHBEARER": [
        ("a message of PLAIN", f"\0ann\0{PASSWORD}", "RFC 7628"),
        ("another scheme", "n,,\1auth=Basic canary\1\1", "exactly one bearer token"),
        ("two tokens", "n,,\1auth=Bearer a\1auth=Bearer b\1\1", "exactly one bearer token"),
    ],
}


def run(node: Node) -> None:
    def refused(mechanism: str, what: str, reason: str, act: Callable[..., Connection], *arguments: Any, on: str = "LOGIN") -> None:
        since = len(node.log)
        client = act(Connection(node.ports[on]), *arguments)
        line = node.line(rf"login failed.*:{client.socket.getsockname()[1]}\b", since) if client.code else ""
        found = client.code, client.message, client.code and client.socket.recv(1), reason in line or line
        report.equal(f"bad login: {mechanism} with {what}", found, (58, REFUSAL + mechanism, b"", True))

    token = node.issuer.token
    for mechanism, messages in MESSAGES.items():
        for what, message, reason in messages:
            refused(mechanism, what, reason, Connection.send, mechanism, message)
    refused(SCRAM, "a wrong password", WRONG, Connection.scram, "ann", "canary")
    refused(SCRAM, "a user of PLAIN", WRONG, Connection.scram, "bob", PASSWORD)
    refused(SCRAM, "a user as a delegation token", WRONG, Connection.scram, "ann", PASSWORD, ",tokenauth=true")
    refused(SCRAM, "a nonce of its own", "not the server's", Connection.scram, "ann", PASSWORD, "", lambda _: "c=biws,r=foo")
    for what, text, reason in bad_tokens(node.issuer):
        refused("OAUTHBEARER", what, reason, Connection.bearer, text)
    refused("OAUTHBEARER", "another authorization id", OTHER, Connection.bearer, token(), "a=admin")
    refused("OAUTHBEARER", "a signature that nobody checks", "is signed", Connection.bearer, token(), on="UNSIGNED")
    refused("OAUTHBEARER", "another user in a renewal", OTHER, lambda client: client.bearer(token()).bearer(token(sub="admin")))
    refused("PLAIN", "a session of another mechanism", "another mechanism", lambda client: client.bearer(token()).plain("ann", PASSWORD))
    for mechanism in "GSSAPI", "SCRAM-SHA-1":
        client = Connection(node.ports["LOGIN"])
        report.equal(f"bad login: {mechanism}", (client.choose(mechanism), client.socket.recv(1)), (33, b""))
    good_logins(node)
    bad_settings(node)


def bad_tokens(issuer: Issuer) -> list[tuple[str, str, str]]:
    token, now, foreign = issuer.token, time.time(), ec.generate_private_key(ec.SECP256R1())
    public = issuer.keys["EdDSA"].public_key().public_bytes(Encoding.Raw, PublicFormat.Raw)
    signed, signature = token().rsplit(".", 1)
    return [
        ("an opaque token", "canary", "not a JSON web token"),
        ("alg none", token("none"), "has no signature"),
        ("alg none and a signature", token("none", header={}) + signature, "names an algorithm"),
        ("the signature cut off", signed + ".", "has no signature"),
        ("changed claims", f"{token(sub='admin').rsplit('.', 1)[0]}.{signature}", "wrong signature"),
        ("a foreign key", token("ES256", foreign), "wrong signature"),
        (
            "a key in its header",
            token("ES256", foreign, {"kid": "ES256", "jwk": ECAlgorithm.to_jwk(foreign.public_key(), as_dict=True)}),
            "wrong signature",
        ),
        ("an unknown key id", token(header={"kid": "other"}), "not among the issuer's"),
        ("the public key as the secret of an HMAC", token("HS256", public, {"kid": "EdDSA"}), "names an algorithm"),
        ("another algorithm than the key's", token("PS256", header={"kid": "RS256"}), "names an algorithm"),
        ("a critical extension", token(header={"crit": ["x"], "x": 1}), "critical extensions"),
        ("a huge header", token(header={"x": [0] * 5000}), "too many values"),
        ("an expired token", token(exp=now - 31), "has expired"),
        ("no expiry", token(exp=None), "has no expiry"),
        ("an expiry in words", token(exp="never"), "not a number"),
        ("no time of issue", token(iat=None), "no time of issue"),
        ("a token for tomorrow", token(nbf=now + 86400), "not valid yet"),
        ("another issuer", token(iss=NAME + "/"), "expected.issuer"),
        ("no issuer", token(iss=None), "expected.issuer"),
        ("another audience", token(aud=["a", "b"]), "expected.audience"),
        ("no audience", token(aud=None), "expected.audience"),
        ("no user", token(sub=None), "names no user"),
        ("a blank user", token(sub=" "), "names no user"),
    ]


def good_logins(node: Node) -> None:
    token = node.issuer.token
    tokens = {algorithm: token(algorithm) for algorithm in node.issuer.keys}
    tokens |= {"no key id": token(header={}), "several audiences": token(aud=["a", AUDIENCE]), "an endless life": token(exp=1e300)}
    tokens["9,000 groups"] = token(groups=[f"group-{number}" for number in range(9000)])
    for what, text in tokens.items():
        client = Connection(node.ports["LOGIN"]).bearer(text, "a=ann")
        report.equal(f"a token with {what} gets a session with an end", (client.code, client.session_ms > 0), (0, True))
    config = node.write("bare", {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"})
    users = execute([OTTLA, "user", "list", "-b", node.addresses["LOGIN"], "--command-config", config], "", node.variables)[1]
    report.contains("a command takes its user from KafkaClient", users, "ann", "SCRAM-SHA-256, SCRAM-SHA-512")


def bad_settings(node: Node) -> None:
    for key, value, fault in [
        ("jwks.endpoint.url", "", "needs the keys of the issuer"),
        ("jwks.endpoint.url", "keys.json", "write it like"),
        ("jwks.endpoint.url", f"file:{node.folder}/missing", "No such file"),
        ("jwks.endpoint.url", f"file:{node.ca_file}", "not JSON"),
        ("expected.issuer", "", "tokens of every issuer"),
        ("expected.audience", "", "tokens of every audience"),
    ]:
        setting = f"listener.name.login.sasl.oauthbearer.{key}={value}"
        code, text = execute(
            [OTTLA, "server", "--config", node.config, "--data", f"{node.folder}/unused", "--set", setting], "", node.variables
        )
        report.equal(f"no start: {fault}", (code != 0, fault in text or text), (True, True))
