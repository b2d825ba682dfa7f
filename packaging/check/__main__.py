"""Checks the image and the packages as users get them. Needs Python 3.11, and Debian's apt and dpkg.

  packages             installs the packages outside the checkout, and uses them; needs Node.js
  image [CASE...]      the image's cases; needs Node.js
  compose FILE...      brings up compose files that were written for other images
  engine -- COMMAND    runs tests that use Testcontainers; every container is Ottla's image
  measure              the container's size, start and memory

All but `packages` need root, iproute2 and PyYAML. They run in namespaces of their own, without a container engine.
"""

import argparse
import importlib.util
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from subprocess import TimeoutExpired

import containers
import installed
from containers import Failed, Host, Skipped, run


def main() -> int:
    parser = argparse.ArgumentParser(
        "packaging/check", description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("what", choices=["packages", "image", "compose", "engine", "measure"])
    parser.add_argument("words", nargs="*")
    parser.add_argument("--binary", type=Path, help="the binary to pack; without it, cargo builds a release")
    parser.add_argument("--image", type=Path, help="an archive that is built already")
    parser.add_argument(
        "--top", type=Path, help="compose: the folder whose files may be mounted; the file's by default"
    )
    parser.add_argument("--if-possible", action="store_true", help="succeed if this machine cannot run containers")
    parser.add_argument("--isolated", type=Path, help=argparse.SUPPRESS)
    flags = parser.parse_args()
    if flags.isolated:
        return in_isolation(flags, flags.image or next(flags.isolated.glob("*.image.tar")))
    with tempfile.TemporaryDirectory(prefix="ottla-check-") as folder:
        scratch = Path(folder)
        options = [f"--binary={flags.binary}"] if flags.binary else []
        options += [f"--out={scratch}"] + ([] if flags.what == "measure" else ["--fast"])
        build = partial(run, sys.executable, installed.PACKAGING / "build", *options, timeout=None)
        if flags.what == "packages":
            build("deb", "npm", "wheel")
            return report({case.__name__: partial(case, scratch) for case in installed.CASES}, None)
        reason = containers.obstacle(scratch) if importlib.util.find_spec("yaml") else "PyYAML is not installed"
        if reason:
            print(f"SKIPPED {flags.what}: this machine cannot run the containers: {reason}")
            return 0 if flags.if_possible else 1
        if not flags.image:
            build("image")
        if flags.what == "image" and not (installed.KAFKAJS / "node_modules").exists():
            run("npm", "ci", "--prefix", installed.KAFKAJS)
        return containers.isolate(scratch)


def in_isolation(flags: argparse.Namespace, archive: Path) -> int:
    # Imported late, so that the other checks run without PyYAML.
    import cases
    import compose
    import engine
    import measure

    host = Host(archive, flags.isolated)
    if flags.what == "engine":
        return engine.run_with_engine(host, flags.words)
    if flags.what == "measure":
        measure.print_table(host, archive)
        return 0
    if flags.what == "compose":
        return report({file: partial(compose.try_file, host, Path(file), flags.top) for file in flags.words}, host)
    chosen = [case for case in cases.CASES if any(word in case.__name__ for word in flags.words or [""])]
    return report({case.__name__: partial(case, host) for case in chosen}, host)


def report(checks: dict[str, Callable[[], str | None]], host: Host | None) -> int:
    passed = skipped = 0
    for name, check in checks.items():
        began = time.monotonic()
        try:
            remark = check()
            print(f"ok      {name} ({time.monotonic() - began:.1f} s) {remark or ''}", flush=True)
            passed += 1
        except Skipped as reason:
            print(f"SKIPPED {name}: {reason}", flush=True)
            skipped += 1
        except (Failed, OSError, ValueError, TimeoutExpired) as error:
            print(f"FAILED  {name}: {error}", flush=True)
            for container in host.containers if host else []:
                print(f"--- {container.name}\n{container.log()[-2000:]}", file=sys.stderr)
        if host:
            host.clear()
    print(f"{passed} of {len(checks)} passed, {skipped} skipped")
    return 0 if checks and passed + skipped == len(checks) else 1


try:
    sys.exit(main())
except (Failed, OSError) as failure:
    sys.exit(f"packaging/check: {failure}")
