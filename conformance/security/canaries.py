"""Looks for secrets in all that a node and the commands put out. Runs last, so that the log has the other parts."""

from harness.wire import Connection, encode

from . import report
from .node import OTTLA, PASSWORD, Node, execute, jaas, login

USERS = "listener.name.unsigned.plain.sasl.jaas.config"
BROKEN = ["a.Module required password=my canary;", 'a.Module required password="a"canary";', "canary"]


def run(node: Node) -> None:
    def clean(place: str, text: str, proof: str) -> None:
        """`proof` shows that the text is the expected output."""
        found = [text[max(text.index(secret) - 80, 0) :][:160] for secret in secrets if secret in text]
        report.equal(f"no secret in {place}", (found, proof in text or text), ([], True))

    def config(*words: str) -> str:
        return execute([OTTLA, "config", *words, "--config", node.config], "", node.variables)[1]

    key_line = (node.folder / "server.pem").read_text().split("PRIVATE KEY-----\n")[1].splitlines()[1]
    secrets = [*node.secrets, key_line, *(token[-40:] for token in node.issuer.issued)]
    admin = Connection(node.ports["LOGIN"]).plain("admin", PASSWORD)
    changed = admin.alter((4, "1", {USERS: jaas("PLAIN", {"user_new": "new canary"})}))
    report.equal(
        "users change while the node runs",
        (changed, Connection(node.ports["UNSIGNED"]).send("PLAIN", "\0new\0new canary").code),
        ({"1": (0, "")}, 0),
    )
    clean("DescribeConfigs", repr(admin.exchange(32, 4, b"\0" + encode([[*"bss"], *"bb"], [[(4, "1", None)], 1, 1]))), USERS)
    clean("config list", config("list"), "delegation.token.secret.key")
    for key in USERS, "delegation.token.secret.key", "ottla.scram.first.users", "ssl.key.password":
        clean(f"config explain {key}", config("explain", key), key.split(".")[-1])
    for verb in "check", "list":
        clean(f"config {verb} with a misspelled key", config(verb, "--set", "ssl.key.pasword=canary"), "ssl.key.pas")
    clean(
        "config check with a key without effect",
        config("check", "--set", "sasl.oauthbearer.assertion.private.key.passphrase=canary"),
        "passphrase",
    )
    for number, text in enumerate(BROKEN):
        clean(f"the error of AlterConfigs {number}", repr(admin.alter((4, "1", {USERS: text}))), "(42, ")
        clean(f"the error of config check {number}", config("check", "--set", f"{USERS}={text}"), "is missing")
        clean(f"the error of a command {number}", node.ottla("topic list", login("ann") | {"sasl.jaas.config": text})[1], "is missing")
    clean("the error of a wrong password", node.ottla("topic list", login("ann", password="canary"))[1], "cannot log in")
    settings = {
        "sasl.jaas.config": jaas("OAUTHBEARER", {"clientId": "ann", "clientSecret": "canary"}),
        "sasl.oauthbearer.token.endpoint.url": f"{node.issuer.http}/token?key=canary",
    }
    clean("the error of a token issuer", node.ottla("topic list", login("", "OAUTHBEARER") | settings)[1], "HTTP status 401")
    clean("the log at its finest level", "".join(node.log), "logged in")
