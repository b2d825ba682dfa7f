"""Seeded inputs: a shop's events as JSON of varying length, with text in several scripts and skewed keys."""

from __future__ import annotations

import functools
import json
import random
from collections.abc import Iterator
from pathlib import Path

# Each event begins with this, and has it only once.
MARK = b'{"id":'
# So many bodies are larger than any batch, so that compression gains nothing from their reuse.
BODIES = 20_000
CITIES = ["Köln", "São Paulo", "Kraków", "東京", "Київ", "Leeds", "İzmir", "Austin", "القاهرة", "Tromsø"]
WORDS = [
    *["the", "parcel", "arrived", "late", "please", "ring", "twice", "refund", "for", "order", "wrong", "size", "thanks", "gift"],
    *["Größe", "reçu", "mañana", "доставка", "返品", "ありがとう", "배송", "🎁", '"urgent"', "line\nbreak"],
]
TYPES = {"id": "long", "customer": "string", "kind": "string", "city": "string", "total": "double", "note": "string"}
AVRO = {
    "type": "record",
    "name": "Event",
    "fields": [{"name": name, "type": kind} for name, kind in [*TYPES.items(), ("items", {"type": "array", "items": "string"})]],
}
JSON_SCHEMA = {
    "type": "object",
    "required": list(TYPES),
    "properties": {name: {"type": {"long": "integer", "double": "number"}.get(kind, kind)} for name, kind in TYPES.items()}
    | {"items": {"type": "array", "items": {"type": "string", "pattern": "^SKU-[0-9]+$"}}},
}


def events(count: int) -> Iterator[tuple[bytes, bytes]]:
    """Keys and values. There are up to half as many keys as events, and a hundredth of the keys has a fifth of the events."""
    chance, rests = random.Random(count), bodies()
    for number in range(count):
        key = b"customer-%d" % (chance.random() ** 3 * count / 2)
        yield key, b'%b%d,"customer":"%b",%b' % (MARK, number, key, rests[int(chance.random() * BODIES)])


@functools.cache
def bodies() -> list[bytes]:
    """The fields after the customer, with the closing brace."""
    chance = random.Random(0)
    fields = (
        {
            "kind": chance.choices(["view", "cart", "order", "return"], [60, 25, 12, 3])[0],
            "city": chance.choice(CITIES),
            "total": round(chance.lognormvariate(3, 1), 2),
            "note": " ".join(chance.choices(WORDS, k=min(500, int(chance.lognormvariate(2.2, 1))))),
            "items": [f"SKU-{chance.randrange(100_000)}" for _ in range(int(chance.expovariate(0.4)))],
        }
        for _ in range(BODIES)
    )
    return [json.dumps(one, ensure_ascii=False, separators=(",", ":")).encode()[1:] for one in fields]


def lines(folder: Path, count: int, is_keyed: bool) -> Path:
    """A file with an event in each line, which is written once. A bar separates key and value."""
    path = folder / f"{'keyed' if is_keyed else 'plain'}-{count}"
    if not path.exists():
        with path.open("wb") as file:
            file.writelines(b"%b|%b\n" % event if is_keyed else event[1] + b"\n" for event in events(count))
    return path


def schema(name: str, version: int) -> dict[str, str]:
    """A request to register Avro. Each version drops an optional field and adds one, so all are compatible and equally long."""
    optional = [{"name": f"extra_{at:05}", "type": ["null", "string"], "default": None, "doc": "Größe, 返品"} for at in range(version, version + 4)]
    return {"schema": json.dumps(AVRO | {"name": name, "fields": [*AVRO["fields"], *optional]})}
