"""Compares `ottla consume --where` with a model in exact fractions, and with CEL's conformance suite.

usage: python3 conformance/filters.py BINARY [--rounds N] [--seed N] [--cel FOLDER]

The model judges seeded filters on the same records as JSON, Avro and Protobuf. FOLDER is tests/simple/testdata of a checkout
of github.com/google/cel-spec. The run fails if a filter gives a wrong answer without a note.
"""

from __future__ import annotations

import argparse
import collections
import json
import operator
import random
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from fractions import Fraction
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "harness" / "python"))

from harness import Node, free_addresses

Run = Callable[..., subprocess.CompletedProcess[str]]
Record = dict[str, Any]
# The text of an expression, and its value for a record.
Term = tuple[str, Callable[[Record], Any]]

COMPARISONS = {"==": operator.eq, "!=": operator.ne, "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
ARITHMETIC = {"+": operator.add, "-": operator.sub, "*": operator.mul}
LONGS = [-1200, -1, 0, 7, 900, 1200, 10000, 2**53, 2**53 + 1, -(2**53) - 1, 2**63 - 1]
# Doubles have these and their sums and products exactly, so fractions model all three formats.
AMOUNTS = ["-2.25", "0.00", "0.75", "7.00", "9.50", "12.00", "100.25"]
TEXTS = ["", "7", "900", "1200", "a"]
MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 10, "scale": 2}
AVRO_TYPES = {"a": "long", "b": "long", "x": MONEY, "y": MONEY, "text": "string", "refs": {"type": "array", "items": "long"}}
SCHEMAS = {
    "avro.avsc": json.dumps({"type": "record", "name": "R", "fields": [{"name": name, "type": of} for name, of in AVRO_TYPES.items()]}),
    "protobuf.proto": 'syntax = "proto3"; message R { int64 a = 1; sint64 b = 2; double x = 3; float y = 4; string text = 5;'
    " repeated int64 refs = 6; }",
}
CEL_FILES = "basic comparisons conversions fields fp_math integer_math lists logic macros parse plumbing string string_ext encoders_ext"
# CEL rounds an integer to a double before it compares them. A filter compares exactly.
CEL_ROUNDING = re.compile(r"9223372036854775807|9223372036854775808|18446744073709551615")
# A time is milliseconds, not seconds. The numbers of JSON are doubles, and `value.id % 2` must work.
CEL_DEVIATIONS = {"int(timestamp('2004-09-16T23:59:59Z'))", "47.5 % 5.5"}


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("binary", type=Path)
    parser.add_argument("--rounds", type=int, default=40)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--cel", type=Path)
    flags = parser.parse_args()
    binary = str(flags.binary.resolve())
    with tempfile.TemporaryDirectory(prefix="ottla-filters-") as name:
        folder = Path(name)
        [http] = free_addresses(1)
        with Node(folder / "node", {"ottla.http.listen": http}, binary=binary).start() as node:

            def run(*words: str, text: str = "") -> subprocess.CompletedProcess[str]:
                line = [binary, *words, "-b", node.address, "--registry", f"http://{http}"]
                return subprocess.run(line, input=text, capture_output=True, text=True, cwd=folder, timeout=120, check=False)

            faults = check_model(run, folder, random.Random(flags.seed), flags.rounds)
            if flags.cel:
                faults += check_suite(run, flags.cel)
    if faults:
        sys.exit("\n".join(faults))


def check_model(run: Run, folder: Path, chance: random.Random, rounds: int) -> list[str]:
    records = [new_record(chance) for _ in range(200)]
    lines = "".join(json.dumps(record, default=float) + "\n" for record in records)
    run("produce", "json", text=lines).check_returncode()
    for file, schema in SCHEMAS.items():
        topic = Path(file).stem
        (folder / file).write_text(schema)
        run("schema", "add", f"{topic}-value", file).check_returncode()
        run("produce", topic, "--schema", text=lines).check_returncode()
    faults = []
    for _ in range(rounds):
        text, judge = condition(chance, 2)
        verdicts = [judge(record) for record in records]
        expected = ([offset for offset, verdict in enumerate(verdicts) if verdict], verdicts.count(None))
        for topic in "json", "avro", "protobuf":
            ended = run("consume", topic, "--exit", "-f", "%o ", "--where", text)
            left_out = re.search(r"note: (\d+) records? \w+ left out: the filter fails", ended.stderr)
            found = ([int(offset) for offset in ended.stdout.split()], int(left_out[1]) if left_out else 0)
            if ended.returncode != (1 if expected[1] else 0) or found != expected:
                faults.append(f"{topic}: {text}\n  expected {expected}\n  found {found}\n{ended.stderr}")
    print(f"model: {3 * rounds - len(faults)} of {3 * rounds} filters agree on {len(records)} records")
    return faults


def new_record(chance: random.Random) -> Record:
    longs = {name: chance.choice(LONGS) for name in "ab"}
    amounts = {name: Fraction(chance.choice(AMOUNTS)) for name in "xy"}
    return {**longs, **amounts, "text": chance.choice(TEXTS), "refs": chance.sample(LONGS, chance.randrange(4))}


def field(name: str) -> Term:
    return f"value.{name}", operator.itemgetter(name)


def amount(chance: random.Random, depth: int) -> Term:
    if depth > 0 and chance.random() < 0.5:
        sign = chance.choice(list(ARITHMETIC))
        left = amount(chance, depth - 1)
        right = amount(chance, depth - 1)
        return f"({left[0]} {sign} {right[0]})", lambda record: ARITHMETIC[sign](left[1](record), right[1](record))
    literal = chance.choice([*AMOUNTS, "3", "12"])
    return chance.choice([field("x"), field("y"), (literal, lambda _: Fraction(literal))])


def number(chance: random.Random) -> Term:
    literal = chance.choice(LONGS)
    return chance.choice([field("a"), field("b"), (str(literal), lambda _: literal), amount(chance, 2)])


def condition(chance: random.Random, depth: int) -> Term:
    """Its value is None where the filter must tell that it cannot judge the record."""
    sign = chance.choice(list(COMPARISONS))
    compare = COMPARISONS[sign]
    text, value = number(chance)
    kind = chance.randrange(9 if depth > 0 else 6)
    if kind < 3:
        other = number(chance)
        return f"{text} {sign} {other[0]}", lambda record: compare(value(record), other[1](record))
    if kind == 3:
        return f"{text} in value.refs", lambda record: value(record) in record["refs"]
    if kind == 4:
        return f"value.refs.exists(r, r {sign} {text})", lambda record: any(compare(ref, value(record)) for ref in record["refs"])
    if kind == 5:
        word = chance.choice(TEXTS)
        across_types: Term = (f"value.text {sign} true", lambda _: None)
        return chance.choice([across_types, (f'value.text {sign} "{word}"', lambda record: compare(record["text"], word))])
    left = condition(chance, depth - 1)
    right = condition(chance, depth - 1)
    deciding = kind == 6

    def joined(record: Record) -> bool | None:
        both = [left[1](record), right[1](record)]
        return deciding if deciding in both else None if None in both else not deciding

    return f"({left[0]}) {'||' if deciding else '&&'} ({right[0]})", joined


def check_suite(run: Run, folder: Path) -> list[str]:
    run("produce", "one", text="{}\n").check_returncode()
    counts: collections.Counter[str] = collections.Counter()
    faults = []
    for file in CEL_FILES.split():
        tokens = re.findall(r"#.*|\"(?:\\.|[^\"\\])*\"|'(?:\\.|[^'\\])*'|\[[\w./]+\]|[{}]|[\w.+-]+", (folder / f"{file}.textproto").read_text())
        suite = message(token for token in tokens if not token.startswith("#"))
        for test in (test for section in suite["section"] for test in section["test"]):
            outcome = judged(run, test)
            counts[outcome] += 1
            if outcome == "wrong":
                faults.append(f"{file} {unquoted(test['name'][0]).decode()}: {unquoted(test['expr'][0]).decode()}")
    print("CEL:", ", ".join(f"{count} {outcome}" for outcome, count in counts.most_common()))
    return faults


def judged(run: Run, test: Record) -> str:
    expression = unquoted(test["expr"][0]).decode()
    wants_error = bool(test["eval_error"] or test["any_eval_errors"])
    expected = literal_of(test["value"][0]) if test["value"] else "true"
    if test["bindings"] or test["container"] or expected is None or "\0" in expression or re.search(r"\w\{", expression):
        return "need variables or messages"
    if expression in CEL_DEVIATIONS:
        return "differ on purpose"
    text = f"size([{expression}\n]) == 1" if wants_error else f"({expression}\n) == {expected}"
    ended = run("consume", "one", "--count", "--where", text)
    if ended.returncode == 2:
        return "pass" if wants_error else "refused"
    if ended.stderr:
        return "pass" if wants_error else "told as unfit"
    if ended.stdout == "1\n" and not wants_error:
        return "pass"
    return "exact where CEL rounds" if CEL_ROUNDING.search(expression) and ".0" in expression and not wants_error else "wrong"


def message(tokens: Iterator[str]) -> Record:
    """Reads Protobuf's text format. Each field has a list of values."""
    fields: Record = collections.defaultdict(list)
    name = ""
    for token in tokens:
        if token == "}":
            break
        if token[0] in "\"'":
            fields[name][-1] += [token]
            continue
        name = token
        value = next(tokens)
        fields[name].append(message(tokens) if value == "{" else [value])
    return fields


def unquoted(pieces: list[str]) -> bytes:
    def escaped(found: re.Match[bytes]) -> bytes:
        text = found[0].replace(b"\\?", b"?").decode("unicode_escape")
        return text.encode("utf-8" if found[0][1:2] in b"uU" else "latin-1")

    escape = rb"\\(?:u\w{4}|U\w{8}|x[0-9a-fA-F]{1,2}|[0-7]{1,3}|.)"
    return b"".join(re.sub(escape, escaped, piece[1:-1].encode()) for piece in pieces)


def literal_of(value: Record) -> str | None:
    """A value of the suite in CEL, if it has a literal."""
    [(kind, [inner])] = value.items()
    if kind == "list_value":
        items = [literal_of(item) for item in inner["values"]]
        return None if None in items else f"[{', '.join(map(str, items))}]"
    if kind == "map_value":
        return "{" + ", ".join(f"{literal_of(entry['key'][0])}: {literal_of(entry['value'][0])}" for entry in inner["entries"]) + "}"
    spellings: dict[str, Callable[[], str]] = {
        "null_value": lambda: "null",
        "bool_value": lambda: inner[0],
        "int64_value": lambda: inner[0],
        "uint64_value": lambda: f"{inner[0]}u",
        "double_value": lambda: f"double('{float(inner[0])}')",
        "string_value": lambda: json.dumps(unquoted(inner).decode(), ensure_ascii=False),
        "bytes_value": lambda: "b'" + "".join(f"\\x{byte:02x}" for byte in unquoted(inner)) + "'",
        "type_value": lambda: unquoted(inner).decode(),
    }
    return spellings[kind]() if kind in spellings else None


if __name__ == "__main__":
    main()
