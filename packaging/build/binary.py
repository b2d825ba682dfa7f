"""The binary that goes into a package: how it is built, and what it needs to run."""

import os
import platform
import re
import shutil
import subprocess
import sys
from pathlib import Path

import training

PACKAGING = Path(__file__).resolve().parent.parent
REPOSITORY = PACKAGING.parent
DEBIAN_NAMES = {"x86_64": "amd64", "aarch64": "arm64"}
ELF_MACHINES = {b"\x3e\0": "x86_64", b"\xb7\0": "aarch64"}
SUMMARY = "Event streaming broker that is compatible with Apache Kafka"
# The memory to allow for each compiler of a release build. The two largest crates need this much.
COMPILER_BYTES = 2500 << 20


class Binary:
    """A build of Ottla for Linux."""

    def __init__(self, path: Path, native: Path | None) -> None:
        self.content = path.read_bytes()
        self.machine = machine_of(path)
        if self.machine != platform.machine() and not native:
            sys.exit(f"{path} is for {self.machine}; add --native with the same version for this machine")
        self.native = (native or path).resolve()
        self.architecture = DEBIAN_NAMES[self.machine]
        self.version = self.ask("version").split()[1]
        # The minor version of the oldest glibc that runs it; None for a static binary.
        self.glibc = max(map(int, re.findall(rb"\0GLIBC_2\.(\d+)", self.content)), default=None)

    @property
    def target(self) -> str:
        """Rust's name of the platform."""
        return f"{self.machine}-unknown-linux-{'gnu' if self.glibc else 'musl'}"

    def ask(self, *arguments: str | Path) -> str:
        return output(self.native, *arguments)

    def link_scripts(self, folder: Path, target: str) -> None:
        """Makes Kafka's script names in `folder` lead to `target`."""
        self.ask("scripts", "link", folder, "--target", target)


def machine_of(path: Path) -> str:
    with path.open("rb") as file:
        header = file.read(20)
    if header[:4] != b"\x7fELF" or header[18:20] not in ELF_MACHINES:
        sys.exit(f"{path} is not a Linux binary for x86_64 or aarch64")
    return ELF_MACHINES[header[18:20]]


def output(*command: str | Path, folder: Path | None = None) -> str:
    return subprocess.run(command, cwd=folder, check=True, stdout=subprocess.PIPE, text=True).stdout


def put(path: Path, content: str | bytes, mode: int = 0o644) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    path.chmod(mode)


def fresh(folder: Path) -> Path:
    if folder.exists():
        shutil.rmtree(folder)
    folder.mkdir(parents=True)
    return folder


def build_release() -> Path:
    jobs = os.environ.get("CARGO_BUILD_JOBS") or str(jobs_that_fit())
    output("cargo", "build", "--release", "--locked", "-p", "ottla", "--jobs", jobs, "--target-dir", "target", folder=REPOSITORY)
    return REPOSITORY / "target/release/ottla"


def jobs_that_fit() -> int:
    """Cargo starts a compiler for each processor, but Docker Desktop's virtual machine has all processors and little memory."""
    memory_bytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    return max(1, min(len(os.sched_getaffinity(0)), memory_bytes // COMPILER_BYTES))


def build_static(machine: str, profile: str) -> Path:
    """Zig compiles the parts in C, because it brings musl for both processors.

    With the profile `dist`, a binary for this machine's processor is built twice: the first one runs loads, and their profile
    guides the optimization of the second. The other processor gets no such profile, because its binary cannot run here.
    """
    if not shutil.which("cargo-zigbuild"):
        sys.exit("static binaries need cargo-zigbuild and zig: pip install cargo-zigbuild ziglang")
    target = f"{machine}-unknown-linux-musl"
    output("rustup", "target", "add", target, folder=REPOSITORY)
    if profile != "dist" or machine != platform.machine():
        return zigbuild(target, profile)
    output("rustup", "component", "add", "llvm-tools", folder=REPOSITORY)
    profdata = Path(output("rustc", "--print", "target-libdir", folder=REPOSITORY).strip()).with_name("bin") / "llvm-profdata"
    profiles = fresh(REPOSITORY / "target/training")
    # Zig's linker does not take the flag that brings in the profiler's runtime.
    training.train(zigbuild(target, profile, "-Cprofile-generate", "-Clinker=rust-lld"), profiles)
    merged = profiles / "merged.profdata"
    output(profdata, "merge", "--output", merged, *profiles.glob("*.profraw"))
    return zigbuild(target, profile, f"-Cprofile-use={merged}")


def zigbuild(target: str, profile: str, *rustc_flags: str) -> Path:
    command = ["cargo", "zigbuild", "--locked", "-p", "ottla", "--profile", profile, "--target", target, "--target-dir", "target"]
    # This form of the variable allows spaces in a path.
    all_flags = [*os.environ.get("RUSTFLAGS", "").split(), *rustc_flags]
    variables = {"CARGO_ENCODED_RUSTFLAGS": "\x1f".join(all_flags)} if rustc_flags else {}
    subprocess.run(command, cwd=REPOSITORY, env=os.environ | variables, check=True, stdout=subprocess.DEVNULL)
    return REPOSITORY / "target" / target / ("debug" if profile == "dev" else profile) / "ottla"
