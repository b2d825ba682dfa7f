#!/usr/bin/env python3
"""Compares Ottla's schema rules with outside truth, and prints the counts and every difference.

    conformance/schema-rules/compare.py avro [--pairs N] [--seed N]    Apache Avro's Java library; needs mvn and java
    conformance/schema-rules/compare.py confluent FOLDER               the examples in a checkout of confluentinc/schema-registry

It exits with 1 if there is a difference that intended.toml does not explain.
"""

import argparse
import base64
import json
import math
import re
import subprocess
import sys
import tomllib
from collections import Counter
from pathlib import Path
from typing import Any

from avro_pairs import Generator

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
TIMEOUT_S = 3600


def run(command: list[str], lines: list[str]) -> list[str]:
    """One line of output for each line of input."""
    text = "".join(line + "\n" for line in lines)
    done = subprocess.run(command, input=text.encode(), stdout=subprocess.PIPE, cwd=ROOT, check=True, timeout=TIMEOUT_S)
    return done.stdout.decode().split("\n")[:-1]


def ask_ottla(program: str | None, questions: list[dict[str, Any]]) -> list[dict[str, Any]]:
    command = [program] if program else ["cargo", "run", "-q", "-p", "ottla-schema", "--example", "verdicts"]
    return [json.loads(line) for line in run(command, [json.dumps(question) for question in questions])]


def verdict(answer: dict[str, Any]) -> str:
    return "INVALID" if "error" in answer else "INCOMPATIBLE" if answer["reasons"] else "COMPATIBLE"


def same_json(ours: Any, theirs: Any) -> bool:
    """Java prints some floats with the digits of a double."""
    if isinstance(ours, float) and isinstance(theirs, float):
        return math.isclose(ours, theirs, rel_tol=1e-6)
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(same_json, ours, theirs))
    if isinstance(ours, dict) and isinstance(theirs, dict):
        return same_json([list(item) for item in ours.items()], [list(item) for item in theirs.items()])
    return bool(ours == theirs)


def avro(program: str | None, count: int, seed: int) -> int:
    jars = ROOT / "target" / "schema-rules"
    run(["mvn", "-q", "-f", str(HERE / "pom.xml"), "dependency:copy-dependencies", f"-DoutputDirectory={jars}"], [])
    generator = Generator(seed)
    pairs = [generator.pair() for _ in range(count)]
    java = ["java", "-XX:TieredStopAtLevel=1", "-Dstdout.encoding=UTF-8", "-cp", f"{jars}/*", str(HERE / "AvroVerdicts.java")]
    truths = [line.split("\t") for line in run(java, ["\t".join(pair) for pair in pairs])]
    questions = [
        {"format": "AVRO", "reader": reader, "writer": writer, "payload": truth[2] if truth[3] else None}
        for (reader, writer), truth in zip(pairs, truths, strict=True)
    ]
    counts: Counter[str] = Counter()
    for question, (expected, text, _, value), answer in zip(questions, truths, ask_ottla(program, questions), strict=True):
        checks = {f"verdicts {expected}": verdict(answer) == expected}
        if text and "canonical" in answer:
            checks["canonical texts"] = answer["canonical"] == text
        if "json" in answer:
            checks["payloads as JSON"] = same_json(json.loads(answer["json"]), json.loads(base64.b64decode(value)))
            checks["payloads from JSON"] = answer["survives"]
        for name, agrees in checks.items():
            counts[f"{name}: {'same' if agrees else 'DIFFERENT'}"] += 1
            if not agrees:
                print(f"DIFFERENT {name}\n  asked: {question}\n  Java: {text}\n  Ottla: {answer}")
    print("\n".join(f"{number:7} {name}" for name, number in sorted(counts.items())))
    return sum(number for name, number in counts.items() if "DIFFERENT" in name)


def lenient_json(text: str) -> Any:
    """Some of the files have a comma before a closing bracket."""
    return json.loads(re.sub(r'("(?:[^"\\]|\\.)*")|,(?=\s*[]}])', lambda found: found[1] or "", text))


def question_of(example: dict[str, Any], folder: Path) -> dict[str, Any]:
    question: dict[str, Any] = {"format": "PROTOBUF" if isinstance(example["update_schema"], str) else "JSON"}
    for role, side in [("reader", "update"), ("writer", "original")]:
        schema = example[f"{side}_schema"]
        if isinstance(schema, str) and schema.endswith(".proto"):
            schema = (folder / schema).read_text()
        question[role] = schema if isinstance(schema, str) else json.dumps(schema)
        texts = example.get(f"{side}_dependencies", [])
        question[f"{role}_references"] = [[one["name"], one["dependency"]] for one in texts if "dependency" in one]
    return question


def confluent(program: str | None, folder: Path) -> int:
    files = sorted(folder.glob("*-provider/src/test/resources/diff-*examples*.json"))
    if not files:
        sys.exit(f"{folder} has no example files: give the root of a checkout of confluentinc/schema-registry")
    intended = tomllib.loads((HERE / "intended.toml").read_text())["difference"]
    reasons = {description: one["why"] for one in intended for description in one["examples"]}
    unexplained = 0
    for file in files:
        examples, counts = lenient_json(file.read_text()), Counter[str]()
        for example, answer in zip(examples, ask_ottla(program, [question_of(one, file.parent) for one in examples]), strict=True):
            expected, why = "COMPATIBLE" if example["compatible"] else "INCOMPATIBLE", reasons.get(example["description"])
            if verdict(answer) == expected:
                counts["same"] += 1
                continue
            counts["intended" if why else "DIFFERENT"] += 1
            detail = why or f"DIFFERENT {answer.get('error') or answer['reasons']}"
            print(f"  {example['description']}: Confluent {expected}, Ottla {verdict(answer)}. {detail}")
        print(f"{file.relative_to(folder)}: {len(examples)} examples, {dict(counts)}")
        unexplained += counts["DIFFERENT"]
    return unexplained


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--verdicts", help="the built example 'verdicts' of ottla-schema; without it, cargo builds one")
    commands = parser.add_subparsers(dest="truth", required=True)
    generated = commands.add_parser("avro")
    generated.add_argument("--pairs", type=int, default=20_000)
    generated.add_argument("--seed", type=int, default=1)
    commands.add_parser("confluent").add_argument("folder", type=Path)
    options = parser.parse_args()
    if options.truth == "avro":
        sys.exit(avro(options.verdicts, options.pairs, options.seed) > 0)
    sys.exit(confluent(options.verdicts, options.folder) > 0)


if __name__ == "__main__":
    main()
