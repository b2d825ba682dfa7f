"""Tests on real processes that settings take effect, also for HTTP and while a node runs.

usage: python3 conformance/settings.py BINARY
"""

from __future__ import annotations

import base64
import os
import re
import sys
import tempfile
import urllib.error
import urllib.request
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "harness" / "python"))

from harness.commands import QUIET, attempt, ottla
from harness.seaweed import DIRECT

from harness import LIMIT_SECONDS, Node, free_addresses, until

USERS = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_{}="word";'


def status(node, user=None):
    headers = {"Authorization": "Basic " + base64.b64encode(f"{user}:word".encode()).decode()} if user else {}
    request = urllib.request.Request(f"http://{node.settings['ottla.http.listen']}/subjects", headers=headers)
    try:
        return DIRECT.open(request, timeout=LIMIT_SECONDS).status
    except urllib.error.HTTPError as error:
        return error.code


def with_listeners(folder, protocols, settings):
    protocols = {"OPEN": "PLAINTEXT"} | protocols
    own = {
        "listeners": ",".join(f"{name}://127.0.0.1:0" for name in protocols),
        "listener.security.protocol.map": ",".join(map(":".join, protocols.items())),
        "inter.broker.listener.name": "OPEN",
        "ottla.http.listen": free_addresses(1)[0],
    }
    return Node(folder, own | settings).start()


def http_has_the_users_of_its_listener_while_that_offers_their_mechanism(folder):
    users = {f"listener.name.{name}.plain.sasl.jaas.config": USERS.format(name) for name in "ab"}
    for name, expected in [("A", [200, 401]), ("B", [401, 200])]:
        settings = users | {"sasl.enabled.mechanisms": "PLAIN", "ottla.http.login.listener": name}
        with with_listeners(folder / name, dict.fromkeys("AB", "SASL_PLAINTEXT"), settings) as node:
            assert [status(node, user) for user in "ab"] == expected
            ottla(f"config set listener.name.{name.lower()}.sasl.enabled.mechanisms=SCRAM-SHA-512 --broker 1 -b {node.address}")
            until("the remembered login has ended", lambda node=node: [status(node, user) for user in "ab"] == [401, 401])


def http_needs_a_login_once_certificates_are_required(folder):
    ottla(f"cert dev {folder}")
    stores = {"ssl.keystore.location": folder / "server.pem", "ssl.truststore.location": folder / "ca.pem"}
    with with_listeners(folder, {"TLS": "SSL"}, stores) as node:
        assert status(node) == 200
        ottla(f"config set listener.name.tls.ssl.client.auth=required --broker 1 -b {node.address}")
        until("HTTP refuses a stranger", lambda: status(node) == 401)
        node.stop()
        assert status(node.start()) == 401


def a_stored_value_that_wins_is_named_with_the_command_that_helps(folder):
    with Node(folder, QUIET).start() as node:
        ottla(f"config set min.insync.replicas=1 -b {node.address}")
        node.stop()
        node.settings["min.insync.replicas"] = 2
        command = re.search("`ottla (.*?)`", node.start().line("min.insync.replicas=2 has no effect"))[1]
        assert command in attempt(f"cluster advise -b {node.address}").stdout
        ottla(f"{command} -b {node.address}")
        until("the advice is gone", lambda: command not in attempt(f"cluster advise -b {node.address}").stdout)
        ottla(f"topic create a -b {node.address}")
        assert "min.insync.replicas=2" in ottla(f"kafka-configs --describe --all --topic a --bootstrap-server {node.address}")


def main():
    os.environ["OTTLA"] = sys.argv[1]
    with tempfile.TemporaryDirectory(prefix="settings-") as name:
        http_has_the_users_of_its_listener_while_that_offers_their_mechanism(Path(name, "users"))
        http_needs_a_login_once_certificates_are_required(Path(name, "certificates"))
        a_stored_value_that_wins_is_named_with_the_command_that_helps(Path(name, "stored"))
    print("settings: all take effect")


if __name__ == "__main__":
    main()
