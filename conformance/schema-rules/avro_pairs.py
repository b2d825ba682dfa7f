"""Seeded pairs of Avro schemas: a random schema, and the same after a few of the changes that people make."""

import copy
import json
import random
from collections.abc import Iterator
from typing import Any

PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
LOGICAL = [
    {"type": "int", "logicalType": "date"},
    {"logicalType": "decimal", "type": "bytes", "precision": 100, "scale": 2},
    # Avro's library ignores a change of the scale, which Ottla refuses.
    {"type": "bytes", "logicalType": "decimal", "precision": 100, "scale": 2},
    {"avro.java.string": "String", "type": "string"},
    {"type": "long"},
]


class Generator:
    """Makes and changes schemas. A few results are invalid on purpose: both parsers must refuse the same ones."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.names: list[str] = []

    def pair(self) -> tuple[str, str]:
        self.names = []
        old = {"type": self.schema(3)}
        new = copy.deepcopy(old)
        for _ in range(self.random.randint(1, 3)):
            self.change(*self.random.choice(list(places(new, "type"))))
        reader, writer = self.random.sample([old, new], 2)
        # Java's checker throws if two aliases fit any record in a union, also one of another name. Ottla ignores such a record.
        if '["b", "a"]' in json.dumps(reader) and any(map(has_several_records, [old, new])):
            return self.pair()
        return json.dumps(reader["type"]), json.dumps(writer["type"])

    def schema(self, depth: int) -> Any:
        kind = self.random.randrange(6 if depth == 3 else 0, 12 if depth > 0 else 6)
        if kind < 2:
            return self.random.choice(PRIMITIVES)
        if kind == 2:
            return dict(self.random.choice(LOGICAL))
        if kind == 3:
            return {"type": "enum", "symbols": self.random.sample("ABCD", self.random.randint(1, 4)), **self.name()}
        if kind == 4:
            return {"size": self.random.randint(1, 2), "type": "fixed", **self.name()}
        if kind == 5:
            return self.random.choice(self.names or PRIMITIVES)
        if kind == 6:
            container, member = self.random.choice([("array", "items"), ("map", "values")])
            return {"type": container, member: self.schema(depth - 1)}
        if kind < 9:
            branches = [self.schema(depth - 1) for _ in range(self.random.randint(1, 3))]
            return self.random.choice([[], ["null"]]) + [one for one in branches if not isinstance(one, list)] or ["int"]
        record: dict[str, Any] = {"type": "record", **self.name()}
        full = self.names.pop()
        record["fields"] = [self.field(name, depth - 1) for name in "abcd"[: self.random.randint(0, 4)]]
        # Java accepts an equal second definition of a type, unless it is recursive. Ottla accepts both.
        if self.random.random() < 0.2 and full not in self.names:
            record["fields"].insert(0, {"name": "next", "type": ["null", full]})
        self.names.append(full)
        return record

    def name(self) -> dict[str, str]:
        namespace, name = self.random.choice(["x", "x.y"]), f"T{self.random.randrange(300)}"
        self.names.append(f"{namespace}.{name}")
        return self.random.choice([{"namespace": namespace, "name": name}, {"doc": "é", "name": self.names[-1]}])

    def field(self, name: str, depth: int) -> dict[str, Any]:
        extra = self.random.choice([{}, {}, {"default": None}, {"tag": [1], "default": 0, "order": "ignore"}])
        return {**extra, "name": name, "type": self.schema(depth)}

    def change(self, holder: Any, key: Any) -> None:
        schema, kind = holder[key], self.random.randrange(8)
        if isinstance(schema, dict) and "name" in schema and kind < 6:
            self.change_named(schema, kind)
        elif isinstance(schema, list) and kind < 6:
            self.random.shuffle(schema) if kind == 0 else schema.append(self.schema(0))
        elif kind % 2 == 0 and not isinstance(schema, list) and not isinstance(holder, list):
            holder[key] = [self.random.choice(PRIMITIVES), schema]
        else:
            holder[key] = self.schema(self.random.randrange(2))

    def change_named(self, schema: dict[str, Any], kind: int) -> None:
        if kind == 0:
            old = schema["name"]
            schema["name"] = self.random.choice([old + "x", "z." + old.split(".")[-1]])
            schema["aliases"] = self.random.choice([[], [old], [old.split(".")[-1]]])
        elif schema["type"] == "fixed":
            schema["size"] += 1
        elif schema["type"] == "enum":
            schema["symbols"] = schema["symbols"] + ["E"] if kind % 2 else schema["symbols"]
            schema.update({"default": schema["symbols"][0]} if kind > 1 else {})
        elif kind < 3 or not schema["fields"]:
            schema["fields"].append(self.field(self.random.choice("efgh"), 1))
        elif kind == 3:
            self.random.shuffle(schema["fields"])
        else:
            field = self.random.choice(schema["fields"])
            if field["name"] != "next":
                field.update(name=field["name"] + "2", aliases=self.random.choice([[], [field["name"]], ["b", "a"]]))


def has_several_records(schema: dict[str, Any]) -> bool:
    """Whether a union has several branches that are records, or that may name one."""
    unions = [holder[key] for holder, key in places(schema, "type") if isinstance(holder[key], list)]
    return any(sum("fields" in one if isinstance(one, dict) else one not in PRIMITIVES for one in union) > 1 for union in unions)


def places(holder: Any, key: Any) -> Iterator[tuple[Any, Any]]:
    """Every place that holds a type, as its container and its key."""
    yield holder, key
    schema = holder[key]
    if isinstance(schema, list):
        for index in range(len(schema)):
            yield from places(schema, index)
    elif isinstance(schema, dict):
        for member in sorted({"items", "values"} & schema.keys()):
            yield from places(schema, member)
        for field in schema.get("fields", []):
            yield from places(field, "type")
