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


def prepare(out: Path) -> None:
    """Fails before the long build if the rest cannot succeed. Removes the last release from `out`, and nothing else."""
    for program in ["helm", "dpkg-deb", "apt-get"]:
        if not shutil.which(program):
            sys.exit(f"a release needs {program}, which is not installed")
    listed = out / CHECKSUMS
    own = {CHECKSUMS, *listed.read_text().split()[1::2]} if listed.exists() else set()
    if foreign := sorted(file.name for file in out.iterdir() if file.name not in own):
        sys.exit(f"{out} has files of no release, such as {foreign[0]}: name an empty folder with --out")
    for file in list(out.iterdir()):
        file.unlink()


def build(paths: list[Path], native: Path | None, out: Path, level: int) -> list[Path]:
    machines = [machine_of(path) for path in paths]
    if len(set(machines)) < len(machines):
        sys.exit("two binaries are for the same processor")
    native = native or dict(zip(machines, paths, strict=True)).get(platform.machine())
    binaries = [Binary(path, native) for path in paths]
    # The kinds leave working folders behind, which are no part of a release.
    with tempfile.TemporaryDirectory(prefix="ottla-dist-", dir=out.parent) as name:
        work = Path(name)
        files = [chart(binaries[0].version, work), Path(shutil.copy(REPOSITORY / "install.sh", work))]
        files += [kind(binary, work, level) for binary in binaries for kind in KINDS.values()]
        lines = [f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in sorted(files)]
        (work / CHECKSUMS).write_text("".join(lines))
        return [file.rename(out / file.name) for file in [work / CHECKSUMS, *sorted(files)]]


def chart(version: str, out: Path) -> Path:
    versions = ["--version", version, "--app-version", version]
    output("helm", "package", PACKAGING / "helm/ottla", *versions, "--destination", out)
    # Helm's own name would look like that of the npm package.
    return (out / f"ottla-{version}.tgz").rename(out / f"ottla-chart-{version}.tgz")
