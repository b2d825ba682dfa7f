"""Generates versions of a schema and their records, and says which cells a record must give. fastavro and protobuf do the encoding.

A field's type depends only on its path, and each version has other fields. Only the fields `changing` and `wider` change their types.
"""

import base64
import datetime
import decimal
import io
import json
import random

import fastavro
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    duration_pb2,
    message_factory,
    timestamp_pb2,
)

decimal.getcontext().prec = 60
TEXTS = ["", "Zürich", '"\\\n', "日本😀", "x" * 300]
FLOATS = [0.0, -1.5, 0.1, 1e30, float("inf"), float("nan")]
LONGS = [0, -1, 77, 2**63 - 1, -(2**63)]
INTS = [0, -5, 2**31 - 1]
BYTES = [b"", b"\0\xff", b"text"]
DECIMALS = [decimal.Decimal(text) for text in ("0.00", "-1.28", "12.30", "9" * 36 + ".99", "-" + "9" * 36 + ".99")]
TIMES_OF_DAY = {datetime.time(0): "00:00:00", datetime.time(23, 59, 59, 999_000): "23:59:59.999"}
AVRO_SCALARS = [
    *[("boolean", [True, False]), ("int", INTS), ("long", LONGS), ("float", FLOATS), ("double", FLOATS), ("string", TEXTS), ("bytes", BYTES)],
    ({"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 2}, DECIMALS),
    ({"type": "int", "logicalType": "date"}, [0, -400, 20_000]),
    ({"type": "int", "logicalType": "time-millis"}, [0, 86_399_999]),
    *[({"type": "long", "logicalType": f"{kind}timestamp-{unit}"}, [0, -1001, 1_700_000_000_123]) for kind in ("", "local-") for unit in ("millis", "micros")],
]


def as_json(value):
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)


def field_names(path, version):
    return sorted(random.Random(f"{path} {version}").sample("abcdefgh", 3 if "_" in path else 7))


def map_keys(dice):
    return [f"key {text}" for text in dice.sample(TEXTS, dice.randrange(3))]


class AvroVersion:
    kind = "AVRO"

    def __init__(self, name, version, dice):
        self.name, self.version, self.dice = name, version, dice
        schema, self.make, self.cells_of = self.record(name)
        schema["fields"].append({"name": "changing", "type": "string" if version % 2 else "long"})
        schema["fields"].append({"name": "wider", "type": "double" if version == 1 else "float"})
        self.text, self.parsed = json.dumps(schema), fastavro.parse_schema(schema)

    def payload(self):
        out = io.BytesIO()
        fastavro.schemaless_writer(out, self.parsed, self.make() | {"changing": "new" if self.version % 2 else 1, "wider": 0.1})
        return out.getvalue()

    def cells(self, payload):
        value = fastavro.schemaless_reader(io.BytesIO(payload), self.parsed)
        return self.cells_of(value) | {"changing_2" if self.version % 2 else "changing": value["changing"], "wider": value["wider"], "kafka_value_type": self.name}

    def record(self, path):
        """Like the two methods below, it returns a schema, a maker of values, and the function from a value to its cell."""
        fields = {name: self.maybe_null(f"{path}_{name}") for name in field_names(path, self.version)}
        schema = {"type": "record", "name": path, "fields": [{"name": name, "type": field[0]} for name, field in fields.items()]}
        return schema, lambda: {name: field[1]() for name, field in fields.items()}, lambda value: {name: field[2](value[name]) for name, field in fields.items()}

    def maybe_null(self, path):
        schema, make, cell = self.any_type(path)
        if self.dice.random() < 0.5:
            return schema, make, cell
        branches = schema if isinstance(schema, list) else [schema]
        return ["null", *branches], lambda: make() if self.dice.random() < 0.7 else None, lambda value: None if value is None else cell(value)

    def any_type(self, path):
        dice, fixed = self.dice, random.Random(path)
        match fixed.randrange(0 if path.count("_") < 4 else 6, 16):
            case 0 | 1:
                return self.record(path)
            case 2 | 3:
                schema, make, cell = self.maybe_null(f"{path}_item")
                return {"type": "array", "items": schema}, lambda: [make() for _ in range(dice.randrange(4))], lambda value: [cell(one) for one in value]
            case 4 | 5:
                schema, make, cell = self.maybe_null(f"{path}_value")
                return {"type": "map", "values": schema}, lambda: {key: make() for key in map_keys(dice)}, lambda value: {key: cell(value[key]) for key in value}
            case 6:
                return ["long", "string"], lambda: dice.choice(LONGS + TEXTS), lambda value: as_json({"string" if isinstance(value, str) else "long": value})
            case 7:
                return {"type": "enum", "name": path, "symbols": ["A", "B"]}, lambda: dice.choice("AB"), str
        schema, values = fixed.choice(AVRO_SCALARS)
        return schema, lambda: dice.choice(values), lambda value: TIMES_OF_DAY[value] if isinstance(value, datetime.time) else value


Field = descriptor_pb2.FieldDescriptorProto
PROTOBUF_SCALARS = {
    Field.TYPE_BOOL: [True, False], Field.TYPE_SINT32: INTS, Field.TYPE_INT64: LONGS, Field.TYPE_UINT32: [0, 2**32 - 1], Field.TYPE_UINT64: [0, 2**64 - 1],
    Field.TYPE_FLOAT: FLOATS, Field.TYPE_DOUBLE: FLOATS, Field.TYPE_STRING: TEXTS, Field.TYPE_BYTES: BYTES,
}


class ProtobufVersion:
    kind = "PROTOBUF"

    def __init__(self, name, version, dice):
        self.version, self.dice = version, dice
        imports = [timestamp_pb2.DESCRIPTOR, duration_pb2.DESCRIPTOR]
        self.file = descriptor_pb2.FileDescriptorProto(name="default", syntax="proto3", dependency=[one.name for one in imports])
        self.add_message(name)
        # One message contains itself, and one is empty until it gets a field.
        self.file.message_type.add(name="Chain").field.add(name="next", number=1, label=Field.LABEL_OPTIONAL, type=Field.TYPE_MESSAGE, type_name=".Chain")
        self.file.message_type.add(name="Growing", field=[Field(name="added", number=1, label=Field.LABEL_OPTIONAL, type=Field.TYPE_BOOL)][:version])
        for number, of in enumerate(["Chain", "Growing"], 1):
            self.file.message_type[0].field.add(name=of.lower(), number=number, label=Field.LABEL_OPTIONAL, type=Field.TYPE_MESSAGE, type_name=f".{of}")
        pool = descriptor_pool.DescriptorPool()
        for file in [*(one.serialized_pb for one in imports), self.file.SerializeToString()]:
            pool.AddSerializedFile(file)
        self.root = message_factory.GetMessageClass(pool.FindMessageTypeByName(name))
        self.text = base64.b64encode(self.file.SerializeToString()).decode()

    def add_message(self, path):
        message = self.file.message_type.add(name=path)
        for name in field_names(path, self.version):
            fixed = random.Random(path + name)
            of = {"type": fixed.choice(list(PROTOBUF_SCALARS))}
            if fixed.random() < 0.5 and path.count("_") < 3:
                known = fixed.choice(["", "", "", "", ".google.protobuf.Timestamp", ".google.protobuf.Duration"])
                of = {"type": Field.TYPE_MESSAGE, "type_name": known or self.add_message(f"{path}_{name}")}
            shape = fixed.choice(["single", "single", "list", "map"])
            if shape == "map":
                pair = [Field(name="key", number=1, label=Field.LABEL_OPTIONAL, type=Field.TYPE_STRING), Field(name="value", number=2, label=Field.LABEL_OPTIONAL, **of)]
                entry = message.nested_type.add(name=f"{name.upper()}Entry", field=pair, options={"map_entry": True})
                of = {"type": Field.TYPE_MESSAGE, "type_name": f".{path}.{entry.name}"}
            message.field.add(name=name, number=ord(name), label=Field.LABEL_OPTIONAL if shape == "single" else Field.LABEL_REPEATED, **of)
        return f".{path}"

    def payload(self):
        return b"\0" + self.make_message(self.root.DESCRIPTOR).SerializeToString()

    def make_message(self, of):
        if of.file.package:
            return message_factory.GetMessageClass(of)(seconds=self.dice.randrange(2**31), nanos=self.dice.randrange(10**9))
        return message_factory.GetMessageClass(of)(**{field.name: self.make_field(field) for field in of.fields if self.dice.random() < 0.7})

    def make_field(self, field):
        if value := map_value(field):
            return {key: self.make_field(value) for key in map_keys(self.dice)}
        count = self.dice.randrange(4) if field.is_repeated else 1
        made = [self.make_message(field.message_type) if field.message_type else self.dice.choice(PROTOBUF_SCALARS[field.type]) for _ in range(count)]
        return made if field.is_repeated else made[0]

    def cells(self, payload):
        cells = message_cell(self.root.FromString(payload[1:])) | {"kafka_value_type": self.root.DESCRIPTOR.full_name}
        if "next" in cells.get("chain", {}):
            cells["chain"]["next"] = as_json(cells["chain"]["next"])
        if "growing" in cells:
            cells |= {"growing": None, "growing_2": cells["growing"]} if self.version else {"growing": "{}"}
        return cells


def map_value(field):
    return field.message_type and field.message_type.GetOptions().map_entry and field.message_type.fields_by_name["value"]


def message_cell(message):
    if message.DESCRIPTOR.name == "Timestamp":
        return message.ToDatetime(datetime.UTC)
    if message.DESCRIPTOR.name == "Duration":
        return decimal.Decimal(message.ToNanoseconds()).scaleb(-9)
    fields = [field for field in message.DESCRIPTOR.fields if not field.has_presence or message.HasField(field.name)]
    return {field.name: field_cell(field, getattr(message, field.name)) for field in fields}


def field_cell(field, value):
    if inner := map_value(field):
        return {key: field_cell(inner, value[key]) for key in value}
    cell = message_cell if field.message_type else decimal.Decimal if field.type == Field.TYPE_UINT64 else lambda one: one
    return [cell(one) for one in value] if field.is_repeated else cell(value)
