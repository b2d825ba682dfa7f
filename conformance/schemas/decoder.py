"""Generated schemas and values go through Confluent's serializers. Ottla must decode each to the writer's meaning.

The truth is the JSON of Google's library for Protobuf, and the generated value for Avro.

    decoder.py [SCHEMAS [SEED]]
"""

import base64
import datetime
import decimal
import json
import pathlib
import random
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

from confluent_kafka import Producer
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
)
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    duration_pb2,
    json_format,
    message_factory,
    struct_pb2,
    timestamp_pb2,
    wrappers_pb2,
)
from sites import LIMIT_SECONDS, check, checks, ottla_binary, same, with_http

SCHEMAS, SEED = (int(word) for word in [*sys.argv[1:], *["12", "1"][len(sys.argv) - 1 :]])
VALUES = 10
DICE = random.Random(SEED)
FIELD = descriptor_pb2.FieldDescriptorProto
BY_RECORD = {"subject.name.strategy.type": "RECORD"}
TEXTS = ["", "a", "Käse \"😀\"\n", "{["]
SIGNED, WIDE = [0, 1, -1, 2**31 - 1, -(2**31)], [0, -7, 2**63 - 1, -(2**63)]
SCALARS: dict[Any, list[Any]] = {
    **dict.fromkeys([FIELD.TYPE_INT32, FIELD.TYPE_SINT32, FIELD.TYPE_SFIXED32], SIGNED),
    **dict.fromkeys([FIELD.TYPE_INT64, FIELD.TYPE_SINT64, FIELD.TYPE_SFIXED64], WIDE),
    **{kind: [0, 2**32 - 1] for kind in [FIELD.TYPE_UINT32, FIELD.TYPE_FIXED32]},
    **{kind: [0, 2**64 - 1] for kind in [FIELD.TYPE_UINT64, FIELD.TYPE_FIXED64]},
    FIELD.TYPE_BOOL: [False, True],
    FIELD.TYPE_STRING: TEXTS,
    FIELD.TYPE_BYTES: [b"", b"\xff\x00a"],
    FIELD.TYPE_FLOAT: [0.0, 0.1, -1.5, float("inf")],
    FIELD.TYPE_DOUBLE: [0.0, 0.1, 1e300, float("nan")],
}
KEYS = list(SCALARS)[:12]
WELL_KNOWN: dict[str, list[Any]] = {
    "Timestamp": ["0001-01-01T00:00:00Z", "2026-12-13T10:00:00.250Z", "1969-12-31T23:59:59.000000001Z"],
    "Duration": ["0s", "-0.500s", "86400.000001s"],
    "Int64Value": ["0", "-5"],
    "StringValue": TEXTS,
    "Struct": [{}, {"b": [1.5, None, {"c": True}], "a": "x"}],
}
IMPORTS = [timestamp_pb2, duration_pb2, wrappers_pb2, struct_pb2]

Written = Iterator[tuple[bytes | None, object]]


def add_fields(message: Any, name: str, types: list[str], syntax: str) -> None:
    """The entry of a map lands anywhere among the nested messages."""

    def typed(field: Any) -> None:
        if DICE.random() < 0.5:
            field.type = DICE.choice(list(SCALARS))
        else:
            field.type_name = DICE.choice(types)
            field.type = FIELD.TYPE_ENUM if field.type_name.endswith("Kind") else FIELD.TYPE_MESSAGE

    for number in DICE.sample(range(1, 300), DICE.randint(1, 4)):
        field = message.field.add(name=f"f_{number}x", number=number, label=FIELD.LABEL_OPTIONAL)
        shape = DICE.choice(["one", "one", "list", "map", "map"])
        if shape == "map":
            entry = descriptor_pb2.DescriptorProto(name=f"F{number}xEntry", options={"map_entry": True})
            entry.field.add(name="key", number=1, label=FIELD.LABEL_OPTIONAL, type=DICE.choice(KEYS))
            typed(entry.field.add(name="value", number=2, label=FIELD.LABEL_OPTIONAL))
            message.nested_type.insert(DICE.randint(0, len(message.nested_type)), entry)
            field.type, field.type_name = FIELD.TYPE_MESSAGE, f"{name}.{entry.name}"
        else:
            typed(field)
        if shape != "one":
            field.label = FIELD.LABEL_REPEATED
        elif syntax == "editions" and field.type == FIELD.TYPE_MESSAGE:
            field.options.features.message_encoding = DICE.choice(["DELIMITED", "LENGTH_PREFIXED"])
        elif syntax == "editions" and field.type in SCALARS:
            field.options.features.field_presence = DICE.choice(["IMPLICIT", "EXPLICIT"])
    message.oneof_decl.add(name="choice")
    for number in (301, 302):
        typed(message.field.add(name=f"or_{number}", number=number, label=FIELD.LABEL_OPTIONAL, oneof_index=0))


def proto_file(package: str, syntax: str, others: list[str]) -> tuple[Any, list[str]]:
    """A file, and the names of its messages."""
    file = descriptor_pb2.FileDescriptorProto(name=f"{package}.proto", package=package, syntax=syntax)
    if syntax == "editions":
        file.edition = descriptor_pb2.EDITION_2023
    file.dependency.extend(module.DESCRIPTOR.name for module in IMPORTS)
    file.enum_type.add(name="Kind", value=[{"name": "NONE", "number": 0}, {"name": "LESS", "number": -1}])
    messages: dict[str, Any] = {}

    def declare(among: Any, scope: str, depth: int) -> None:
        for index in range(DICE.randint(depth // 2, 2)):
            message = messages[f"{scope}.M{index}"] = among.add(name=f"M{index}")
            if depth:
                declare(message.nested_type, f"{scope}.M{index}", depth - 1)

    declare(file.message_type, f".{package}", 2)
    types = [*messages, *others, f".{package}.Kind", *(f".google.protobuf.{name}" for name in WELL_KNOWN)]
    for name, message in reversed(messages.items()):
        add_fields(message, name, types, syntax)
    return file, list(messages)


def fill(message: Any, depth: int) -> None:
    if message.DESCRIPTOR.name in WELL_KNOWN:
        json_format.ParseDict(DICE.choice(WELL_KNOWN[message.DESCRIPTOR.name]), message)
        return

    def scalar(field: Any) -> Any:
        return DICE.choice(SCALARS.get(field.type, [0, -1]))

    for field in message.DESCRIPTOR.fields:
        held = getattr(message, field.name)
        for _ in range(DICE.randint(0, 2) if depth else 0):
            if field.message_type and field.message_type.GetOptions().map_entry:
                key, value = field.message_type.fields
                if value.message_type:
                    fill(held[scalar(key)], depth - 1)
                else:
                    held[scalar(key)] = scalar(value)
            elif field.message_type:
                fill(held.add() if field.is_repeated else getattr(message, field.name), depth - 1)
            elif field.is_repeated:
                held.append(scalar(field))
            else:
                setattr(message, field.name, scalar(field))


def protobuf_records(client: SchemaRegistryClient, context: SerializationContext, number: int) -> Written:
    pool, syntax = descriptor_pool.DescriptorPool(), ["proto3", "proto2", "editions"][number % 3]
    imported, others = proto_file(f"lib{number}", "proto3", [])
    file, names = proto_file(f"app{number}", syntax, others)
    file.dependency.append(imported.name)
    for serialized in [*(one.DESCRIPTOR.serialized_pb for one in IMPORTS), imported.SerializeToString(), file.SerializeToString()]:
        pool.AddSerializedFile(serialized)
    kinds = [message_factory.GetMessageClass(pool.FindMessageTypeByName(name[1:])) for name in DICE.choices(names, k=2)]
    for kind in kinds:
        write = ProtobufSerializer(kind, client, BY_RECORD)
        for _ in range(VALUES // 2):
            fill(message := kind(), 3)
            truth = json_format.MessageToDict(message, always_print_fields_with_no_presence=True, descriptor_pool=pool)
            yield write(message, context), truth


# Makes a value for the serializer, and its plain JSON.
AvroValues = Callable[[], tuple[Any, Any]]
INSTANT = datetime.datetime(1969, 7, 20, 20, 17, 40, 125000, datetime.UTC)
AVRO_SCALARS: list[tuple[Any, list[tuple[Any, Any]]]] = [
    *((name, [(one, one) for one in values]) for name, values in [("int", SIGNED), ("long", WIDE), ("string", TEXTS)]),
    ("double", [(0.1, 0.1), (float("inf"), "Infinity")]),
    ("boolean", [(True, True), (False, False)]),
    ("bytes", [(b"\xff\x00", base64.b64encode(b"\xff\x00").decode())]),
    ({"type": "int", "logicalType": "date"}, [(day, day.isoformat()) for day in [datetime.date.min, datetime.date(2024, 2, 29)]]),
    ({"type": "long", "logicalType": "time-micros"}, [(datetime.time(23, 59, 59, 1), "23:59:59.000001")]),
    ({"type": "long", "logicalType": "timestamp-millis"}, [(INSTANT, "1969-07-20T20:17:40.125Z")]),
    ({"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}, [(decimal.Decimal("-12.30"), "-12.30")]),
]


def avro_type(name: str, depth: int, shapes: str = "scalar list map optional record") -> tuple[Any, AvroValues]:
    shape = DICE.choice(shapes.split()) if depth else "scalar"
    if shape == "scalar":
        schema, pairs = DICE.choice(AVRO_SCALARS)
        return schema, lambda: DICE.choice(pairs)
    if shape == "record":
        return avro_record(name, {f"f{index}": avro_type(f"{name}_{index}", depth - 1) for index in range(DICE.randint(1, 4))})
    inner, make = avro_type(name, depth - 1, "scalar list map record")
    if shape == "optional":
        return DICE.sample(["null", inner], 2), lambda: DICE.choice([(None, None), make()])

    def several() -> tuple[Any, Any]:
        pairs = {key: make() for key in DICE.sample(TEXTS, DICE.randint(0, 3))}
        value, plain = ({key: pair[side] for key, pair in pairs.items()} for side in (0, 1))
        return (value, plain) if shape == "map" else (list(value.values()), list(plain.values()))

    return {"type": "map", "values": inner} if shape == "map" else {"type": "array", "items": inner}, several


def avro_record(name: str, fields: dict[str, tuple[Any, AvroValues]]) -> tuple[Any, AvroValues]:
    def make() -> tuple[Any, Any]:
        pairs = {field: values() for field, (_, values) in fields.items()}
        return {field: pair[0] for field, pair in pairs.items()}, {field: pair[1] for field, pair in pairs.items()}

    return {"type": "record", "name": name, "fields": [{"name": field, "type": of} for field, (of, _) in fields.items()]}, make


def avro_records(client: SchemaRegistryClient, context: SerializationContext, number: int) -> Written:
    name = f"lib.Shared{number}"
    shared, shared_values = avro_type(name, 3, "record")
    client.register_schema(name, Schema(json.dumps(shared), "AVRO"))
    own, make = avro_record(f"app.R{number}", {"own": avro_type(f"app.Own{number}", 4), "shared": (name, shared_values)})
    write = AvroSerializer(client, Schema(json.dumps(own), "AVRO", [SchemaReference(name, name, 1)]), conf=BY_RECORD)
    for value, plain in (make() for _ in range(VALUES)):
        yield write(value, context), plain


def compare(brokers: str, url: str, topic: str, records: Callable[..., Written], style: str) -> list[object]:
    """Sends the records, and reads them with `ottla consume`. Returns the truth."""
    client, producer = SchemaRegistryClient({"url": url}), Producer({"bootstrap.servers": brokers})
    context = SerializationContext(topic, MessageField.VALUE)
    written = [record for number in range(SCHEMAS) for record in records(client, context, number)]
    for payload, _ in written:
        producer.produce(topic, payload)
    same(producer.flush(LIMIT_SECONDS), 0)
    command = [ottla_binary(), "consume", topic, "-b", brokers, "--exit", "--decode", "--json-style", style]
    shown = subprocess.run(command, capture_output=True, timeout=10 * LIMIT_SECONDS, check=True)
    same(shown.stderr, b"")
    for line, (_, truth) in zip(shown.stdout.splitlines(), written, strict=True):
        same(json.loads(line), truth)
    print(f"{topic}: {SCHEMAS} schemas with a reference each, {len(written)} values")
    return [truth for _, truth in written]


def main() -> int:
    with tempfile.TemporaryDirectory() as folder:
        node, address = with_http(pathlib.Path(folder))
        with node.start():
            url = f"http://{address}"

            @check
            def protobuf() -> None:
                """Protobuf reads as in Google's library, in a command and in an event stream"""
                truths = compare(node.address, url, "protobuf", protobuf_records, "standard")
                opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
                with opener.open(f"{url}/topics/protobuf/events?from=earliest", timeout=LIMIT_SECONDS) as stream:
                    events = (json.loads(line[5:]) for line in stream if line.startswith(b"data:"))
                    for truth in truths:
                        same(next(events)["value"], truth)

            @check
            def avro() -> None:
                """Avro reads as its writer has meant it"""
                compare(node.address, url, "avro", avro_records, "plain")

    return 1 if checks.failures else 0


if __name__ == "__main__":
    sys.exit(main())
