"""Prints the outcome of checks."""

failures: list[str] = []


def equal(name: str, found: object, expected: object) -> None:
    if found == expected:
        print(f"ok {name}", flush=True)
    else:
        failures.append(name)
        print(f"not ok {name}: expected {expected!r}, found {repr(found)[-600:]}", flush=True)


def contains(name: str, text: str, *parts: str) -> None:
    equal(name, parts if all(part in text for part in parts) else text, parts)
