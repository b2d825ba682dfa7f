"""The files of a release for the other processor. They cannot be installed here, so their binary runs in QEMU."""

import json
import shlex
import shutil
import tarfile
import zipfile
from pathlib import Path

from containers import Skipped, expect, run
from installed import PACKAGING

# The bytes of an ELF header that name the processor.
PROCESSOR = slice(18, 20)


def check(machine: str, files: list[Path], scratch: Path) -> str:
    """Each package has the archive's binary, the image has no program of another processor, and the main job runs."""
    named = {file.suffix: file for file in files}
    folder = scratch / machine
    run("dpkg-deb", "--extract", named[".deb"], folder)
    binary = member(named[".gz"], "ottla")
    with zipfile.ZipFile(named[".whl"]) as wheel:
        copies = {"wheel": wheel.read("ottla/bin/ottla")}
    programs = programs_of_image(named[".tar"])
    copies["image"] = programs["usr/bin/ottla"]
    copies["npm"] = member(named[".tgz"], "package/bin/ottla")
    copies["deb"] = (folder / "usr/bin/ottla").read_bytes()
    expect([kind for kind, copy in copies.items() if copy != binary], [])
    expect([name for name, program in programs.items() if program[PROCESSOR] != binary[PROCESSOR]], [])

    emulator = shutil.which(f"qemu-{machine}-static") or shutil.which(f"qemu-{machine}")
    if not emulator:
        raise Skipped("QEMU is not installed: apt-get install qemu-user-static")
    starter = folder / "ottla"
    starter.write_text(f'#!/bin/sh\nexec {shlex.join([emulator, str(folder / "usr/bin/ottla")])} "$@"\n')
    starter.chmod(0o755)
    return run(PACKAGING.parent / ".ci/main-job", starter, timeout=300).strip()


def member(archive: Path, name: str) -> bytes:
    with tarfile.open(archive) as packed:
        file = packed.extractfile(name)
        return file.read() if file else b""


def programs_of_image(archive: Path) -> dict[str, bytes]:
    """The programs and libraries in the image's only layer, by path."""
    (layer,) = json.loads(member(archive, "manifest.json"))[0]["Layers"]
    with tarfile.open(archive) as image, tarfile.open(fileobj=image.extractfile(layer), mode="r|gz") as packed:
        files = ((entry.name, packed.extractfile(entry)) for entry in packed if entry.isfile())
        contents = {name: file.read() for name, file in files if file}
    return {name: content for name, content in contents.items() if content.startswith(b"\x7fELF")}
