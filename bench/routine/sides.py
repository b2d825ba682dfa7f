"""The flags that choose the sides of a table. bench/overload has them too."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Collection
from pathlib import Path

from figures import Side

from harness import kafka_jars

OWN = "this build"
KAFKA_VERSION = "4.4.0"
KAFKA = f"Kafka {KAFKA_VERSION}"


def parse_with_sides(parser: argparse.ArgumentParser) -> argparse.Namespace:
    parser.add_argument("--binary", required=True, type=binary, help="this build; by default a release build")
    parser.add_argument("--release", action="append", default=[], type=release, help="a version from RELEASES, or a binary; may be repeated")
    parser.add_argument("--kafka", action="store_true", help=f"also run Apache Kafka {KAFKA_VERSION}, one cluster at a time")
    parser.add_argument("--results", type=Path, metavar="FOLDER", help="save the figures here, and reuse those that it has of the same binaries")
    parser.add_argument("--again", action="append", default=[], metavar="SIDE", help="measure this side although its figures are saved")
    parser.add_argument("--short", action="store_true", help="only the counts that do not depend on time, for this build alone")
    flags = parser.parse_args()
    if flags.short and (flags.release or flags.kafka or flags.results):
        parser.error("--short takes no --release, --kafka or --results")
    names = [OWN, *(side.name for side in flags.release)]
    if len(set(names)) < len(names):
        parser.error("two releases have the same name")
    if unknown := set(flags.again) - {*names, KAFKA}:
        parser.error(f"--again takes the name of a side in the table, not {', '.join(unknown)}")
    return flags


def binary(path: str) -> str:
    if not Path(path).is_file():
        raise argparse.ArgumentTypeError(f"{path} is no file")
    return str(Path(path).resolve())


def release(word: str) -> Side:
    """`cargo xtask` builds a version, and passes it as VERSION=PATH."""
    name, _, path = word.partition("=")
    return Side(Path(name).name, binary(path or name))


def kafka_side(own_binary: str) -> Side:
    return Side(KAFKA, own_binary, str(kafka_jars("server", KAFKA_VERSION)))


def some_of(known: Collection[str]) -> Callable[[str], list[str]]:
    """The type of a flag that takes names with commas between them."""

    def names(words: str) -> list[str]:
        chosen = list(dict.fromkeys(words.split(",")))
        if unknown := [name for name in chosen if name not in known]:
            raise argparse.ArgumentTypeError(f"{unknown[0]} is unknown; there are {', '.join(known)}")
        return chosen

    return names
