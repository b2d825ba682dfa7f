"""Compares the acknowledgements of one producer with the log."""

from collections.abc import Collection


def lost_and_repeated(acknowledged: Collection[int], found: Collection[int]) -> tuple[int, int]:
    """Both have numbers of records. A record without an acknowledgement may be in the log or not."""
    return len(set(acknowledged) - set(found)), len(found) - len(set(found))
