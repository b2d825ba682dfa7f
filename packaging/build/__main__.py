"""Builds Ottla's container image and packages. Runs on Debian 12's Python 3.11, as in the Dockerfile; `image`, `layer` and `deb` need Debian's apt and dpkg.

dist     all files of a release, with their checksums; needs helm, and what `static` needs unless --binary is given
archive  the binary as a tar.gz, for install.sh and cargo binstall
image    the root folder, and an archive for `docker load` or `podman load`
layer    the files of the image as a tar, for the Dockerfile
deb      a Debian package with a systemd unit, completions and man pages
npm      an npm package that carries the binary
wheel    a Python package that carries the binary
static   static binaries (musl); needs rustup, and cargo-zigbuild with zig
"""

import argparse
import os
import shutil
import subprocess
import sys
from pathlib import Path

import image
import release
from binary import DEBIAN_NAMES, REPOSITORY, Binary, build_release, build_static
from release import KINDS


def main() -> None:
    parser = argparse.ArgumentParser(
        "packaging/build", description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("kinds", nargs="+", choices=[*KINDS, "layer", "static", "dist"])
    packed = "the binary to pack; without it, cargo builds a release. dist takes one for each processor"
    parser.add_argument("--binary", type=Path, action="append", default=[], help=packed)
    parser.add_argument("--native", type=Path, help="a binary that runs here, if --binary is for another processor")
    parser.add_argument("--out", type=Path, default=REPOSITORY / "target/packages")
    parser.add_argument("--fast", action="store_true", help="do not compress")
    parser.add_argument("--machine", choices=list(DEBIAN_NAMES), help="static, dist: only for this processor")
    parser.add_argument("--profile", default="dist", help="static, dist: cargo's profile")
    flags = parser.parse_args()
    os.umask(0o022)
    out = flags.out.resolve()
    out.mkdir(parents=True, exist_ok=True)
    machines, level = [flags.machine] if flags.machine else list(DEBIAN_NAMES), 0 if flags.fast else 6
    for kind in flags.kinds:
        if kind == "static":
            for machine in machines:
                print(shutil.copy(build_static(machine, flags.profile), out / f"ottla-{machine}-linux"))
        elif kind == "dist":
            release.prepare(flags.binary, out)
            binaries = flags.binary or [build_static(machine, flags.profile) for machine in machines]
            print(*release.build(binaries, flags.native, out, level), sep="\n")
        else:
            for path in flags.binary or [build_release()]:
                binary = Binary(path, flags.native)
                print(image.build_layer(binary, out) if kind == "layer" else KINDS[kind](binary, out, level))


try:
    main()
except (OSError, subprocess.CalledProcessError) as error:
    sys.exit(f"packaging/build: {error}")
