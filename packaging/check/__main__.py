"""Checks the image and the packages as users get them. Needs Python 3.14 with PyYAML, and Debian's apt and dpkg.

  packages             installs the packages outside the checkout, and uses them; needs Node.js
  release FOLDER       the same for the files of `cargo xtask dist`, and the image's first case if containers can run
  image [CASE...]      the image's cases; needs Node.js
  compose FILE...      brings up compose files that were written for other images
  engine -- COMMAND    runs tests that use Testcontainers; every container is Ottla's image
  measure              the container's size, start and memory

All but `packages` and `release` need root, iproute2 and PyYAML. They run in namespaces of their own, without a container engine.
"""

import argparse
import importlib.util
import platform
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import containers
import emulated
import installed
import installer
import repository
from containers import Failed, Host, Skipped, run

# The words for each processor in the names of the files.
PROCESSORS = {"x86_64": ["x86_64", "amd64", "x64"], "aarch64": ["aarch64", "arm64"]}
IMAGE_CASE = "kafkajs_uses_a_file_for_bitnami"


def main() -> int:
    parser = argparse.ArgumentParser(
        "packaging/check", description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("what", choices=["packages", "release", "image", "compose", "engine", "measure"])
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
        if flags.what == "release":
            if len(flags.words) != 1:
                parser.error("release needs one folder")
            return check_release(Path(flags.words[0]).resolve(), scratch)
        if flags.what == "packages":
            build("deb", "npm", "wheel")
            cases = [installer.install_sh_checks_before_it_installs, installer.dist_removes_only_its_own_files]
            cases += [installer.install_sh_follows_no_redirect_from_https_to_http, *installed.USES, *installed.SOURCES]
            cases += [installer.the_release_notes_link_to_the_files_of_their_tag, *repository.CASES]
            return report({case.__name__: partial(case, scratch) for case in cases}, None)
        reason = containers.obstacle(scratch) if importlib.util.find_spec("yaml") else "PyYAML is not installed"
        if reason:
            print(f"SKIPPED {flags.what}: this machine cannot run the containers: {reason}")
            return 0 if flags.if_possible else 1
        if not flags.image:
            build("image")
        if flags.what == "image" and not (installed.KAFKAJS / "node_modules").exists():
            run("npm", "ci", "--prefix", installed.KAFKAJS)
        return containers.isolate(scratch)


def check_release(folder: Path, scratch: Path) -> int:
    """Uses the files for this machine's processor. The other processor's binary runs in an emulator."""
    run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=folder)
    names = PROCESSORS[platform.machine()]
    for file in folder.iterdir():
        if any(name in file.name for name in names):
            (scratch / file.name).symlink_to(file)
    checks = {case.__name__: partial(case, scratch) for case in installed.USES}
    checks["install_sh_takes_the_release"] = partial(installer.takes_the_release, folder, scratch)
    checks["the_chart_names_the_image"] = partial(installed.the_chart_names_the_image, folder)
    for machine, words in PROCESSORS.items():
        if machine != platform.machine() and any(folder.glob(f"*-{machine}-unknown-linux-musl.tar.gz")):
            files = [file for file in folder.iterdir() if any(word in file.name for word in words)]
            checks[f"the_files_for_{machine}_have_a_binary_that_runs"] = partial(emulated.check, machine, files, scratch)
    failed = report(checks, None)
    image = ["image", IMAGE_CASE, "--if-possible", f"--image={next(scratch.glob('*.image.tar'))}"]
    return failed | subprocess.run([sys.executable, installed.PACKAGING / "check", *image], check=False).returncode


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
        except (Failed, OSError, ValueError, subprocess.TimeoutExpired) as error:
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
