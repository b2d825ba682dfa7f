"""Delegation tokens: the answers on the wire, Kafka's own tool, and `ottla token`.

Apache Kafka 4.4.0 passes `answers` too, if it has the same users, secret and authorizer, and gets time to apply each change.
"""

import base64
import hmac
import json
import re
from typing import Any

from harness.wire import Connection, encode

from . import report
from .node import JAVA, PASSWORD, TOKEN_SECRET, Node, execute, login

DAY_MS = 86_400_000
RENEW, EXPIRE = 39, 40


def run(node: Node) -> None:
    answers(node.ports)
    kafkas_tool(node)
    own_command(node)


def create(client: Connection, owner: str | None = None, renewer: str = "User:bob", lifetime_ms: int = -1) -> list[Any]:
    """Code; type and name of owner and requester; times of issue, expiry and end; id; HMAC."""
    body = encode([*"ss", [*"ss"], "q"], [owner and "User", owner, [renewer.split(":")], lifetime_ms])
    return client.call(38, 3, body, "hssssqqqsyi")[:-1]


def change(client: Connection, key: int, token: list[Any], period_ms: int) -> list[Any]:
    return client.call(key, 2, encode("yq", [token[-1], period_ms]), "hqi")[:-1]


def describe(client: Connection, owners: list[str] | None = None) -> list[Any]:
    body = encode([[*"ss"]], [owners and [("User", name) for name in owners]])
    return client.call(41, 3, body, ["h", [*"ssssqqqsy", [*"ss"]], "i"])[:-1]


def answers(ports: dict[str, int]) -> None:
    def log_in(token: list[Any], extension: str = ",tokenauth=true") -> Connection:
        return Connection(ports["LOGIN"]).scram(token[-2], base64.b64encode(token[-1]).decode(), extension)

    check = report.equal
    admin, ann, bob, eve = (Connection(ports["LOGIN"]).plain(user, PASSWORD) for user in ["admin", "ann", "bob", "eve"])
    token = create(ann)
    at, mac = token[5], hmac.digest(TOKEN_SECRET.encode(), token[8].encode(), "sha512")
    check("a token is created", token, [0, "User", "ann", "User", "ann", at, at + DAY_MS, at + 7 * DAY_MS, token[8], mac])
    listed = [0, [[*token[1:], [["User", "bob"]]]]]
    check("owner, renewer and super user see a token", [describe(one) for one in (ann, bob, admin, eve)], [listed] * 3 + [[0, []]])
    check("tokens are chosen by user", [describe(admin, names) for names in (["ann"], ["bob"], ["eve"], [])], [listed] * 2 + [[0, []]] * 2)
    holder = log_in(token)
    check("a token logs in until it expires", (holder.code, 0 < holder.session_ms <= DAY_MS), (0, True))
    check("bad login: a delegation token without tokenauth", log_in(token, "").code, 58)
    check("bad login: a delegation token with a wrong HMAC", log_in([token[8], b"wrong"]).code, 58)
    nothing = [-1, -1, -1, "", b""]
    for what, name, client in ("a token", "ann", holder), ("no login", "ANONYMOUS", Connection(ports["OPEN"])):
        found = [create(client), change(client, RENEW, token, 1), change(client, EXPIRE, token, 1), describe(client)]
        check(f"a client with {what} handles no tokens", found, [[64, *["User", name] * 2, *nothing], [64, -1], [64, -1], [64, []]])
    check("another owner needs a right", create(eve, "ann"), [65, "User", "ann", "User", "eve", *nothing])
    check("a renewer is a user", create(ann, renewer="Group:a"), [67, *["User", "ann"] * 2, *nothing])
    check("others cannot change a token", [change(one, key, token, 1) for one in (eve, admin) for key in (RENEW, EXPIRE)], [[63, 0]] * 4)
    check("a renewal lasts a day at most", (change(bob, RENEW, token, 5 * DAY_MS)[1] - at) // DAY_MS, 1)
    check("no expiry is after the token's end", change(bob, EXPIRE, token, 2**63 - 1), [0, token[7]])
    short = create(admin, "eve", lifetime_ms=3_600_000)
    check("a token for another owner", short[:8], [0, "User", "eve", "User", "admin", short[5], *[short[5] + 3_600_000] * 2])
    check("the requester is no renewer", change(admin, RENEW, short, -1), [63, 0])
    check("no renewal is after the token's end", change(eve, RENEW, short, -1), [0, short[7]])
    check("a token expires", change(eve, EXPIRE, short, 0)[0], 0)
    check("an expired token stays expired", [change(eve, key, short, 1000) for key in (RENEW, EXPIRE)], [[66, 0]] * 2)
    check("tokens are removed", [change(bob, EXPIRE, one, -1)[0] for one in (token, short)], [0, 0])
    check("a removed token's HMAC is unknown", [change(ann, key, token, 1) for key in (RENEW, EXPIRE)], [[62, 0]] * 2)
    check("bad login: a removed delegation token", log_in(token).code, 58)


def kafkas_tool(node: Node) -> None:
    def tool(words: str) -> str:
        at = ["--bootstrap-server", node.addresses["LOGIN"], "--command-config", node.write("tool", login("ann"))]
        return execute([*JAVA, "org.apache.kafka.tools.DelegationTokenCommand", *at, *words.split()])[1]

    text = tool("--create --max-life-time-period -1 --renewer-principal User:bob")
    report.contains("kafka-delegation-tokens --create", text, "Created delegation token", "User:ann", "[User:bob]")
    secret = re.findall(r"\S{86}==", text)[0]
    node.secrets.append(secret)
    report.contains(
        "kafka-delegation-tokens --describe", tool("--describe --owner-principal User:ann"), "Total number of tokens : 1", secret
    )
    for verb, flag in ("renew", "renew"), ("expire", "expiry"):
        report.contains(
            f"kafka-delegation-tokens --{verb}", tool(f"--{verb} --{flag}-time-period -1 --hmac {secret}"), f"Completed {verb} operation"
        )


def own_command(node: Node) -> None:
    creation, bob = "token create --owner admin --renewer bob --lifetime 5h", login("bob")
    report.equal("ottla token create without the right", node.ottla(creation, bob)[0], 4)
    node.ottla("acl allow bob --token-owner admin --operation create-tokens")
    module = node.ottla(creation, bob)[1].splitlines()[1].removeprefix("sasl.jaas.config=")
    holder = login("", "SCRAM-SHA-512") | {"sasl.jaas.config": module}
    report.equal("a token has the rights of its owner", [node.ottla("user list", one)[0] for one in (holder, bob)], [0, 4])
    [token] = json.loads(node.ottla("token list -o json", bob)[1])
    name = token["id"]
    report.equal("ottla token list", node.ottla("token list", bob)[1].splitlines()[1].split(), [name, "admin", "bob", "5h", "5h", "bob"])
    report.equal("ottla token renew", node.ottla(f"token renew {name} --period 4h", bob), (0, f"{name} expires in 4h\n"))
    report.equal("ottla token expire", node.ottla(f"token expire {name}", bob), (0, f"{name} removed\n"))
    report.equal("a removed token is gone", [node.ottla("user list", holder)[0], node.ottla(f"token renew {name}", bob)[0]], [4, 5])
