"""Builds Ottla's container image and packages. Needs Python 3.11; `image` and `deb` need Debian's apt and dpkg.

image    the root folder, and an archive for `docker load` or `podman load`
deb      a Debian package with a systemd unit, completions and man pages
npm      an npm package that carries the binary
wheel    a Python package that carries the binary
static   static binaries (musl); needs rustup, and cargo-zigbuild with zig
"""

import argparse
import os
import subprocess
import sys
from pathlib import Path

import image
import packages
from binary import DEBIAN_NAMES, REPOSITORY, Binary, build_release, build_static

KINDS = {"image": image.build, "deb": packages.deb, "npm": packages.npm, "wheel": packages.wheel}


def main() -> None:
    parser = argparse.ArgumentParser(
        "packaging/build", description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("kinds", nargs="+", choices=[*KINDS, "static"])
    parser.add_argument("--binary", type=Path, help="the binary to pack; without it, cargo builds a release")
    parser.add_argument("--native", type=Path, help="a binary that runs here, if --binary is for another processor")
    parser.add_argument("--out", type=Path, default=REPOSITORY / "target/packages")
    parser.add_argument("--fast", action="store_true", help="do not compress")
    parser.add_argument("--machine", choices=list(DEBIAN_NAMES), help="static: only for this processor")
    parser.add_argument("--profile", default="release", help="static: cargo's profile")
    flags = parser.parse_args()
    os.umask(0o022)
    out = flags.out.resolve()
    out.mkdir(parents=True, exist_ok=True)
    for kind in flags.kinds:
        if kind == "static":
            for machine in [flags.machine] if flags.machine else DEBIAN_NAMES:
                print(build_static(machine, flags.profile, out))
        else:
            binary = Binary(flags.binary or build_release(), flags.native)
            print(KINDS[kind](binary, out, 0 if flags.fast else 6))


try:
    main()
except (OSError, subprocess.CalledProcessError) as error:
    sys.exit(f"packaging/build: {error}")
