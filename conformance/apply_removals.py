"""Tests that `ottla apply` sees what has left the files, and that it locks nobody out.

usage: python3 conformance/apply_removals.py BINARY [--histories N] [--seed N]

One cluster gets a random history of files with all flags of removal, and another only the last file. Their exports must be equal.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import random
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "harness" / "python"))

from harness.commands import QUIET, attempt, cluster, ottla

from harness import Node, free_addresses

AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
SCRAM_LOGIN = 'org.apache.kafka.common.security.scram.ScramLoginModule required username="{0}" password="{1}";'
REMOVING = "--exact --prune shop --allow-data-loss"
TOPICS = ["shop.orders", "shop.prices", "shop-app-store-changelog", "shop.mails.dlq"]
USERS = ["shop-web", "shop-billing", "shop-audit"]
TOPIC_SETTINGS = {
    "retention.ms": ["-1", "1h", "30d"],
    "retention.bytes": ["1000000"],
    "cleanup.policy": ["compact", "delete", "compact,delete"],
    "compression.type": ["zstd", "producer"],
    "max.message.bytes": ["2000000"],
    "message.timestamp.difference.max.ms": ["60000"],
    "message.format.version": ["2.8"],
}
QUEUE_SETTINGS = {"share.auto.offset.reset": ["earliest"], "ottla.share.ttl.ms": ["60000", "600000"], "share.record.lock.duration.ms": ["20000"]}
LIMITS = {"producer_byte_rate": [1_000_000, 2_000_000], "consumer_byte_rate": [3_000_000]}


def random_file(dice):
    def some(items):
        return dice.sample(items, dice.randint(0, len(items)))

    def settings(choices):
        return {key: dice.choice(choices[key]) for key in some(list(choices))}

    def acl():
        user = {"user": dice.choice(USERS)}
        own = dice.choice([{"topic": dice.choice(TOPICS)}, {"group": "shop", "prefixed": True}])
        # A denial goes only with the prefix of its resource.
        return user | dice.choice([{"deny": "describe"} | own, {"allow": "read"} | own, {"allow": "read", "topic": "other"}, {"allow": "describe", "cluster": True}])

    holders = [{"user": user} for user in USERS] + [{"user": USERS[0], "client-id": "a"}, {"client-id": "shop-batch"}]
    return json.dumps(
        {
            "topics": {name: {"partitions": 2, "config": settings(TOPIC_SETTINGS)} for name in some(TOPICS)},
            "queues": {"shop.mailers": {"config": settings(QUEUE_SETTINGS)}},
            "users": {name: dice.choice([{"password": {"env": "WORD"}}, {"type": "external"}]) for name in some(USERS)},
            "acls": list({json.dumps(one): one for one in (acl() for _ in range(dice.randint(0, 6)))}.values()),
            "quotas": [holder | {"limits": limits} for holder in some(holders) if (limits := settings(LIMITS))],
        }
    )


def a_history_ends_like_its_last_file(folder, dice):
    settings = QUIET | AUTHORIZER | {"super.users": "User:ANONYMOUS"}
    with Node(folder / "old", settings).start() as old, Node(folder / "new", settings).start() as new:
        for _ in range(8):
            file = random_file(dice)
            ottla(f"apply - {REMOVING} -b {old.address}", file)
            *changes, _ = ottla(f"apply - {REMOVING} --dry-run --exit-code -b {old.address}", file).splitlines()
            # This node has no listener on which a password could be compared, so --exact sets each one again.
            assert sorted(changes) == sorted(f"change user {name}: password" for name, user in json.loads(file)["users"].items() if "password" in user), changes
        ottla(f"apply - -b {new.address}", file)
        exports = [ottla(f"apply --export --no-schemas -b {node.address}") for node in (old, new)]
        assert exports[0] == exports[1], "\n---\n".join([file, *exports])


def what_has_left_the_file_is_named_and_goes_only_with_a_flag(folder):
    with Node(folder, QUIET | AUTHORIZER | {"super.users": "User:ANONYMOUS"}).start() as node:

        def apply(flags, file):
            return attempt(f"apply - {flags} -b {node.address}", file)

        first = "topics: {a: {config: {retention.ms: -1}}, a-store-changelog: {}}\nusers: {ann: {type: external}}\nacls: [{user: ann, allow: alter, cluster: true}]"
        last = "topics: {a: {}}\nusers: {ann: {type: external}}\nacls: []"
        assert apply("", first).returncode == 0
        plain = apply("--dry-run --exit-code", last)
        assert plain.returncode == 7 and "retention.ms -1" in plain.stderr and "ann" in plain.stderr, plain
        assert [apply(f"--dry-run --exit-code {flag}", last).returncode for flag in ("--exact", "--prune a")] == [7, 7]
        assert "--allow-data-loss" in apply("--exact", last).stderr
        assert "a-store-changelog" in apply("--prune a", last).stderr
        assert apply("--exact --allow-data-loss", last).returncode == 0
        left = ottla(f"apply --export --no-schemas -b {node.address}")
        assert "a-store-changelog" in left and "retention" not in left and "ann" not in left, left


def the_last_right_goes_with_its_section(folder):
    with Node(folder, QUIET | AUTHORIZER | {"super.users": "User:ANONYMOUS", "allow.everyone.if.no.acl.found": "true"}).start() as node:
        for holder in ("CN=scan", "staff --members"):
            ottla(f"acl allow {holder} --topic a --operation read -b {node.address}")
        exported = ottla(f"apply --export --no-schemas -b {node.address}")
        users = exported.split("acls:")[0]
        done = attempt(f"apply - --exact -b {node.address}", users)
        assert done.stdout.endswith("2 changes made\n") and "opens it to everybody" in done.stderr, done


@contextlib.contextmanager
def node_with_logins(folder):
    """Yields the flags for a super user, and a function that returns the flags for a login."""
    plain, secured = free_addresses(2)
    settings = {"listeners": f"PLAINTEXT://{plain},SASL_PLAINTEXT://{secured}", "sasl.enabled.mechanisms": "SCRAM-SHA-512", "super.users": "User:ANONYMOUS"}

    def login(user, password):
        config = folder / f"{user}-{password}.properties"
        config.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={SCRAM_LOGIN.format(user, password)}\n")
        return f"-b {secured} --command-config {config}"

    with Node(folder, QUIET | AUTHORIZER | settings).start():
        yield f"-b {plain}", login


def exact_takes_grants_and_passwords_away_and_keeps_denials(folder):
    with node_with_logins(folder) as (as_root, login):
        ottla(f"apply - {as_root}", "users: {ci: {password: {env: WORD}}}\nacls: [{user: ci, allow: all, cluster: true}]")
        as_ci, ann = login("ci", "word"), "users: {ann: {password: {env: WORD}}}\n"
        ottla(f"apply - {as_ci}", ann + "acls: [{user: ann, allow: read, topic: granted}, {user: ann, deny: read, topic: denied}]")
        ottla(f"apply - --exact {as_ci}", ann)
        left = ottla(f"acl list {as_root}")
        assert "granted" not in left and "denied" in left, left
        compare = f"apply - --exact --dry-run --exit-code {as_ci}"
        # The plan names the denial that the file lacks, so it counts as a difference.
        ottla(compare, ann, code=7)
        ann += "acls: [{user: ann, deny: read, topic: denied}]"
        assert [attempt(compare, ann, WORD=word).returncode for word in ("word", "other")] == [0, 7]
        ottla(f"apply - --exact {as_ci}", ann, WORD="other")
        assert [attempt(f"topic list {login('ann', word)}").returncode for word in ("word", "other")] == [4, 0]
        # A caller without a login cannot compare a password.
        ottla(f"apply - --exact --dry-run --exit-code {as_root}", ann, WORD="other")


def prune_leaves_the_next_run_working(folder):
    with node_with_logins(folder) as (as_root, login):
        rights = "acls: [{user: ci, allow: all, cluster: true}, {user: ci, allow: all, topic: shop, prefixed: true}, {user: gone, allow: read, topic: shop.a}]"
        ottla(f"apply - {as_root}", "users: {ci: {password: {env: WORD}}}\n" + rights)
        for _ in range(2):
            ottla(f"apply - --prune shop {login('ci', 'word')}", "topics: {shop.a: {}}\nacls: []")
        left = ottla(f"acl list {as_root}")
        assert "shop" in left and "gone" not in left, left


def a_rule_that_can_never_match_is_refused(folder):
    with Node(folder, QUIET | AUTHORIZER | {"super.users": "User:ANONYMOUS"}).start() as node:
        for words, file, named in [
            ("acl allow ann --group hr-* --operation read", "", "hr-*"),
            ("quota set --for-user User:ann producer_byte_rate=1000", "", 'write "ann"'),
            ("apply -", "acls: [{user: ann, allow: read, group: hr-*}]", "hr-*"),
            ("apply -", "acls: [{user: ann, allow: read, topic: a, host: office.example}]", "use an IP address"),
            ("apply -", "quotas: [{user: '*', limits: {producer_byte_rate: 1000}}]", "*"),
        ]:
            done = attempt(f"{words} -b {node.address}", file)
            assert done.returncode != 0 and named in done.stderr, (file, done)
        left = ottla(f"apply --export --no-schemas -b {node.address}")
        assert "ann" not in left and "producer_byte_rate" not in left, left


def no_change_locks_out_the_caller_or_the_nodes(folder):
    settings = {
        "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "inter.broker.listener.name": "PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
        "sasl.mechanism.controller.protocol": "SCRAM-SHA-512",
        "sasl.jaas.config": SCRAM_LOGIN.format("node", "secret"),
        "ottla.scram.first.users": 'user_node="secret"',
        "super.users": "User:node",
    }
    with cluster(folder, QUIET | AUTHORIZER | settings) as (_, address):

        def apply(user, password, flags, file, word="word"):
            config = folder / "client.properties"
            config.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={SCRAM_LOGIN.format(user, password)}\n")
            return attempt(f"apply - {flags} -b {address} --command-config {config}", file, WORD=word)

        users = "users: {ci: {password: {env: WORD}}}\n"
        rights = "acls: [{user: ci, allow: all, cluster: true}%s]"
        assert apply("node", "secret", "", users + rights % "").returncode == 0
        for flags, file, word in [
            ("--reset-passwords", "users: {node: {password: {env: WORD}}}", "other"),
            ("--prune node", users, "word"),
            ("--reset-passwords", users, "other"),
            ("--prune ci", "users: {}", "word"),
            ("--exact", users + "acls: []", "word"),
            ("", users + rights % ", {user: '*', deny: alter, cluster: true}", "word"),
        ]:
            done = apply("ci", "word", flags, file, word)
            assert done.returncode != 0 and "--allow-lockout" in done.stderr, (flags, file, done)
        same = apply("ci", "word", "--reset-passwords", "users: {node: {password: {env: WORD}}}", "secret")
        assert same.returncode == 0, same


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--histories", type=int, default=2)
    parser.add_argument("--seed", type=int, default=1)
    flags = parser.parse_args()
    os.environ |= {"OTTLA": flags.binary, "WORD": "word"}
    with tempfile.TemporaryDirectory(prefix="apply-") as name:
        what_has_left_the_file_is_named_and_goes_only_with_a_flag(Path(name, "flags"))
        the_last_right_goes_with_its_section(Path(name, "last"))
        exact_takes_grants_and_passwords_away_and_keeps_denials(Path(name, "exact"))
        prune_leaves_the_next_run_working(Path(name, "prune"))
        a_rule_that_can_never_match_is_refused(Path(name, "rules"))
        no_change_locks_out_the_caller_or_the_nodes(Path(name, "lockout"))
        for seed in range(flags.seed, flags.seed + flags.histories):
            print(f"seed {seed}", flush=True)
            a_history_ends_like_its_last_file(Path(name, str(seed)), random.Random(seed))
    print(f"apply: {flags.histories} histories end like their last files")


if __name__ == "__main__":
    main()
