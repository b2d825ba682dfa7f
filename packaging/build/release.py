"""All files of a release in one folder, with their checksums."""

import hashlib
import platform
import shutil
import sys
import tempfile
from pathlib import Path

import image
import packages
from binary import PACKAGING, REPOSITORY, Binary, machine_of, output

KINDS = {
    "archive": packages.archive,
    "image": image.build,
    "deb": packages.deb,
    "npm": packages.npm,
    "wheel": packages.wheel,
}
CHECKSUMS = "SHA256SUMS"


def prepare(paths: list[Path], out: Path) -> None:
    """Fails before the long build if the rest cannot succeed."""
    last_release(out)
    machines = [machine_of(path) for path in paths]
    if len(set(machines)) < len(machines):
        sys.exit("two binaries are for the same processor")
    for program in ["helm", "dpkg-deb", "apt-get"]:
        if not shutil.which(program):
            sys.exit(f"a release needs {program}, which is not installed")


def last_release(out: Path) -> list[Path]:
    """The files in `out`. Fails if one is not Ottla's: the downloads of other projects have a SHA256SUMS too."""
    listed, files = out / CHECKSUMS, sorted(out.iterdir())
    names = listed.read_text().split()[1::2] if listed.exists() else []
    own = {name for name in names if name.startswith(("ottla-", "ottla_"))}
    if foreign := [file.name for file in files if not own or file.name not in {CHECKSUMS, "install.sh", *own}]:
        sys.exit(f"{out} has files of no release, such as {foreign[-1]}: name an empty folder with --out")
    return files


def build(paths: list[Path], native: Path | None, out: Path, level: int) -> list[Path]:
    """Replaces the last release in `out`, once all new files are made."""
    native = native or {machine_of(path): path for path in paths}.get(platform.machine())
    binaries = [Binary(path, native) for path in paths]
    # The kinds leave working folders behind, which are no part of a release.
    with tempfile.TemporaryDirectory(prefix="ottla-dist-", dir=out.parent) as name:
        work = Path(name)
        files = [chart(binaries[0].version, work), Path(shutil.copy(REPOSITORY / "install.sh", work))]
        files += [kind(binary, work, level) for binary in binaries for kind in KINDS.values()]
        lines = [f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in sorted(files)]
        (work / CHECKSUMS).write_text("".join(lines))
        for file in last_release(out):
            file.unlink()
        # A rename would fail if `out` is a mount point.
        return [Path(shutil.move(file, out)) for file in [work / CHECKSUMS, *sorted(files)]]


def chart(version: str, out: Path) -> Path:
    versions = ["--version", version, "--app-version", version]
    output("helm", "package", PACKAGING / "helm/ottla", *versions, "--destination", out)
    # Helm's own name would look like that of the npm package.
    return (out / f"ottla-{version}.tgz").rename(out / f"ottla-chart-{version}.tgz")
