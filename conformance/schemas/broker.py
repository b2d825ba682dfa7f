"""The registry and the broker together: the topic, validation, rights, other registries, and the lone registry."""

import contextlib
import json
import pathlib
import sys
import tempfile
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourcePatternType,
    ResourceType,
)
from confluent_kafka.cimpl import NewPartitions, NewTopic
from sites import (
    LIMIT_SECONDS,
    LoneRegistry,
    Node,
    Registry,
    check,
    checks,
    free_addresses,
    record,
    same,
    until,
    with_http,
)

STACK = contextlib.ExitStack()


def folder() -> pathlib.Path:
    return pathlib.Path(STACK.enter_context(tempfile.TemporaryDirectory()))


def case(body: Callable[[], None]) -> None:
    """Runs a check, and ends its nodes."""
    with STACK:
        check(body)


def start(settings: dict[str, object] | None = None) -> tuple[Node, Registry, AdminClient]:
    node, address = with_http(folder(), settings)
    STACK.enter_context(node).start()
    return node, Registry(address), AdminClient({"bootstrap.servers": node.address, "log_level": 0})


def outcome(futures: dict[Any, Any]) -> str:
    try:
        for future in futures.values():
            future.result()
    except KafkaException as refusal:
        return str(refusal.args[0].name())
    return "done"


def alter(admin: AdminClient, topic: str, key: str, value: str) -> str:
    entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
    return outcome(admin.incremental_alter_configs([ConfigResource(ResourceType.TOPIC, topic, incremental_configs=[entry])]))


def send(node: Node, topic: str, value: bytes | None, key: bytes | None = None) -> int:
    """The error code."""
    producer, codes = Producer({"bootstrap.servers": node.address, "compression.type": "zstd", "log_level": 0}), []
    producer.produce(topic, value, key, on_delivery=lambda error, _: codes.append(error.code() if error else 0))
    producer.flush(LIMIT_SECONDS)
    return int(codes[0])


def framed(schema_id: int, payload: bytes = b"\x02a") -> bytes:
    return b"\0" + schema_id.to_bytes(4) + payload


@case
def the_topic() -> None:
    """the first change makes the topic, and it keeps its shape"""
    _, registry, admin = start({"num.partitions": 3})
    same((registry.get("/subjects"), registry.code("GET", "/schemas/ids/1")), ([], 40403))
    same(registry.register("a", "nonsense")["error_code"], 42201)
    same(list(admin.list_topics(timeout=LIMIT_SECONDS).topics), [])
    same(outcome(admin.create_topics([NewTopic("_schemas", 2)])), "INVALID_PARTITIONS")
    same(registry.register("a", record("x"))["id"], 1)
    same(list(admin.list_topics(timeout=LIMIT_SECONDS).topics), ["_schemas"])
    same(alter(admin, "_schemas", "cleanup.policy", "delete"), "INVALID_CONFIG")
    same(outcome(admin.create_partitions([NewPartitions("_schemas", 2)])), "INVALID_PARTITIONS")
    same(alter(admin, "_schemas", "max.message.bytes", "300"), "done")
    same(registry.register("a", record("x" * 400))["error_code"], 42209)
    same(outcome(admin.delete_topics(["_schemas"])), "TOPIC_EXCEPTION")
    same((registry.get("/subjects"), registry.register("b", record("y"))["id"]), (["a"], 2))


@case
def fields_and_parameters() -> None:
    """a field or a parameter is carried out, or refused by its name"""
    _, registry, _ = start()
    path, plain = "/subjects/a/versions", {"schema": '"int"'}
    rule = {"name": "r", "kind": "CONDITION", "mode": "WRITE", "type": "CEL"}
    for method, target, body, code, word in [
        ("POST", path, plain | {"schema_type": "JSON"}, 422, "schemaType"),
        ("POST", path, plain | {"schemaTagsToAdd": [{"tags": ["PII"]}]}, 422, "schemaTagsToAdd"),
        ("POST", path, plain | {"ruleSet": {"migrationRules": [rule]}}, 42210, "UPGRADE"),
        ("POST", path, {"schema": 'syntax = "proto3";'}, 42201, "PROTOBUF"),
        ("POST", path + "?dryRun=true", plain, 400, "dryRun"),
        ("POST", path + "?format=logical", plain, 400, "logical"),
        ("PUT", "/config", {"level": "NONE"}, 422, "level"),
        ("DELETE", "/subjects/a?permanent=yes", None, 400, "permanent"),
        ("GET", "/schemas/ids/1?findTags=PII", None, 400, "findTags"),
    ]:
        answer = registry.call(method, target, body)
        assert answer["error_code"] == code and word in answer["message"], answer
    same(registry.call("POST", path + "?note=1", plain | {"note": 1, "ruleSet": {"domainRules": [rule]}})["id"], 1)
    same([registry.code("POST", path + query, {"schema": '"string"'}) for query in ["", "?force=true"]], [40901, 0])
    same([one["id"] for one in registry.get("/schemas?ruleType=CEL&latestOnly=true")], [2])
    found = registry.get("/schemas/ids/1?fetchMaxId=true")
    same((found["subject"], found["version"], found["maxId"], found["ts"] > 0), ("a", 1, 2, True))
    for body in [{"validateFields": True, "compatibilityGroup": "g"}, {"compatibilityGroup": None}]:
        same(registry.code("PUT", "/config/:.x:b", body), 0)
    same(registry.get("/config/:.x:b"), {"validateFields": True, "compatibilityLevel": "BACKWARD"})
    reserved = {"metadata": {"properties": {"confluent:reserved": "old"}}}
    same([registry.code("POST", "/subjects/:.x:b/versions", reserved | {"schema": record(name)}) for name in ["old", "new"]], [40901, 0])
    same((registry.get("/subjects/b/versions/1")["subject"], registry.get("/contexts?contextPrefix=.x")), (":.x:b", [".x"]))
    same({one["subject"] for one in registry.get("/schemas")}, {"a"})


@case
def validation() -> None:
    """a topic validates its records, also right after a start without HTTP"""
    node, registry, admin = start()
    own, foreign = (registry.register(subject, record(subject[0]))["id"] for subject in ["t-value", "u-value"])
    same(outcome(admin.create_topics([NewTopic("t", 1)])), "done")
    same(send(node, "t", b"plain"), 0)
    same(alter(admin, "t", "confluent.value.schema.validation", "true"), "done")
    refused = KafkaError.INVALID_RECORD
    values = [framed(own), None, framed(own, b"\x7f"), b"plain", framed(foreign), framed(99)]
    same([send(node, "t", value, b"key") for value in values], [0, 0, 0, refused, refused, refused])
    same(alter(admin, "t", "ottla.value.payload.validation", "true"), "done")
    same(alter(admin, "t", "confluent.key.schema.validation", "true"), "done")
    same(send(node, "t", framed(own), b"key"), refused)
    node.stop()
    node.settings["ottla.http.listen"] = "off"
    node.start()
    same([send(node, "t", value) for value in values], [0, 0, refused, refused, refused, refused])


@case
def another_registry() -> None:
    """while another registry runs, Ottla reads its records and refuses changes"""
    node, registry, _ = start()
    key = {"keytype": "SCHEMA", "subject": "old", "version": 4, "magic": 1}
    value = {"subject": "old", "version": 4, "id": 41, "schema": record("x"), "deleted": False}
    same(send(node, "_schemas", json.dumps(value).encode(), json.dumps(key).encode()), 0)
    member = Consumer({"bootstrap.servers": node.address, "group.id": "schema-registry"})
    member.subscribe(["_schemas"])
    until("the member has joined", lambda: member.poll(0.05) or member.assignment())
    same(registry.register("old", record("x"))["id"], 41)
    refusal = registry.register("old", record("y"))
    assert refusal["error_code"] == 42205 and "only reads" in refusal["message"], refusal
    same(registry.get("/mode"), {"mode": "READONLY"})
    member.close()
    same(registry.get("/mode"), {"mode": "READWRITE"})
    added = registry.register("old", record("y"))
    same((added["id"], added["version"]), (42, 5))


@case
def rights() -> None:
    """a subject has the ACLs of its topic"""
    users = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_root="r" user_ann="a";'
    _, stranger, admin = start({
        "listeners": "OPEN://127.0.0.1:0,LOGIN://127.0.0.1:0",
        "inter.broker.listener.name": "OPEN",
        "listener.security.protocol.map": "OPEN:PLAINTEXT,LOGIN:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.login.plain.sasl.jaas.config": users,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:root;User:ANONYMOUS",
    })
    root, ann = (Registry(stranger.url.removeprefix("http://"), login) for login in ["root:r", "ann:a"])
    same([root.register(subject, record(subject[0]))["id"] for subject in ["orders-value", "wages-value"]], [1, 2])
    same(stranger.code("GET", "/subjects"), 40101)
    steps = [
        (AclOperation.DESCRIBE, [("GET", "/schemas/ids/1", None), ("GET", "/subjects/orders-value/versions/1", None)]),
        (AclOperation.WRITE, [("POST", "/subjects/orders-key/versions", {"schema": '"int"'})]),
        (AclOperation.ALTER_CONFIGS, [("PUT", "/config/orders-key", {"alias": "wages-value"})]),
        (AclOperation.DELETE, [("DELETE", "/subjects/orders-value", None)]),
    ]
    for operation, calls in steps:
        same([ann.code(*call) for call in calls], [40301] * len(calls))
        rule = (ResourcePatternType.LITERAL, "User:ann", "*", operation, AclPermissionType.ALLOW)
        same(outcome(admin.create_acls([AclBinding(ResourceType.TOPIC, "orders", *rule)])), "done")
        same([ann.code(*call) for call in calls], [0] * len(calls))
    same((ann.get("/subjects"), [one["id"] for one in ann.get("/schemas")]), (["orders-key"], [3]))
    reference = {"schema": '["Order"]', "references": [{"name": "Order", "subject": "wages-value", "version": 1}]}
    denied = [
        ("GET", "/schemas/ids/2", None),
        ("GET", "/subjects/orders-key/versions/1", None),
        ("POST", "/subjects/orders-value/versions", reference),
        ("PUT", "/config", {"compatibility": "NONE"}),
        ("PUT", "/mode/orders-value", {"mode": "IMPORT"}),
    ]
    same([ann.code(*call) for call in denied], [40301] * len(denied))


@case
def lone() -> None:
    """a lone registry takes Confluent's variables, waits for its broker, and shares the topic with the broker's"""
    broker, address = free_addresses(2)
    variables = {
        "SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS": f"PLAINTEXT://{broker}",
        "SCHEMA_REGISTRY_LISTENERS": f"http://{address}",
        "SCHEMA_REGISTRY_SCHEMA_COMPATIBILITY_LEVEL": "full",
    }
    process = STACK.enter_context(LoneRegistry(folder(), variables=variables)).launch()
    assert process.line("not available"), process.log
    _, inner, _ = start({"listeners": f"PLAINTEXT://{broker}"})
    assert process.line("Server started, listening for requests"), process.log
    outer = Registry(address)
    same((outer.get("/"), outer.get("/config")), ({}, {"compatibilityLevel": "FULL"}))
    same([(outer, inner)[at % 2].register("a", record(f"f{at}"))["id"] for at in range(4)], [1, 2, 3, 4])
    closed = LoneRegistry(folder(), variables=variables | {"SCHEMA_REGISTRY_AUTHENTICATION_METHOD": "BASIC"})
    assert STACK.enter_context(closed).launch().line("has no users"), closed.log


sys.exit(1 if checks.failures else 0)
