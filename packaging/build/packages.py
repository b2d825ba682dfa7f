"""The archive, and the packages for Debian, npm and PyPI. Each function takes the level of compression and returns the file."""

import base64
import email.utils
import gzip
import hashlib
import io
import json
import os
import shutil
import tarfile
import zipfile
from pathlib import Path

from binary import PACKAGING, REPOSITORY, SUMMARY, Binary, fresh, output, put

CHANGES = REPOSITORY / "CHANGELOG.md"
MAINTAINER = "The Ottla project"
COMPLETIONS = {
    "bash": "bash-completion/completions/ottla",
    "zsh": "zsh/vendor-completions/_ottla",
    "fish": "fish/vendor_completions.d/ottla.fish",
}


def archive(binary: Binary, out: Path, level: int) -> Path:
    """install.sh and the command for binstall in docs/guide/install.md rely on its name and layout."""
    package = out / f"ottla-{binary.version}-{binary.target}.tar.gz"
    files = [("ottla", binary.content, 0o755), ("LICENSE", (REPOSITORY / "LICENSE").read_bytes(), 0o644)]
    with tarfile.open(package, "w:gz", compresslevel=level) as packed:
        for name, content, mode in files:
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode, entry.mtime = len(content), mode, int(release_time())
            packed.addfile(entry, io.BytesIO(content))
    return package


def release_time() -> float:
    return float(os.environ.get("SOURCE_DATE_EPOCH") or CHANGES.stat().st_mtime)


def deb(binary: Binary, out: Path, level: int) -> Path:
    root, source = fresh(out / "ottla-deb"), PACKAGING / "debian"
    put(root / "usr/bin/ottla", binary.content, 0o755)
    # Not in /usr/bin, where Confluent's packages have the same names.
    binary.link_scripts(root / "usr/lib/ottla/bin", "../../../bin/ottla")
    put(root / "usr/lib/systemd/system/ottla.service", (source / "ottla.service").read_bytes())
    put(root / "etc/ottla/server.properties", (source / "server.properties").read_bytes())
    put(root / "usr/share/doc/ottla/copyright", (REPOSITORY / "LICENSE").read_bytes())
    for name, text in [("changelog", changelog(binary.version)), ("NEWS", CHANGES.read_text())]:
        put(root / f"usr/share/doc/ottla/{name}.gz", gzip.compress(text.encode(), mtime=0))
    for shell, path in COMPLETIONS.items():
        put(root / "usr/share" / path, binary.ask("completion", shell))
    binary.ask("man", root / "usr/share/man/man1")
    for page in list(root.glob("usr/share/man/man1/*")):
        put(page.with_suffix(".1.gz"), gzip.compress(page.read_bytes(), mtime=0))
        page.unlink()
    for script in ["postinst", "prerm", "postrm"]:
        put(root / "DEBIAN" / script, (source / script).read_bytes(), 0o755)
    put(root / "DEBIAN/conffiles", "/etc/ottla/server.properties\n")
    libraries = f", libc6 (>= 2.{binary.glibc}), libgcc-s1" if binary.glibc else ""
    fields = {
        "Package": "ottla",
        "Version": binary.version,
        "Architecture": binary.architecture,
        "Maintainer": MAINTAINER,
        "Installed-Size": sum(path.lstat().st_size for path in root.rglob("*")) // 1024,
        "Depends": f"passwd, init-system-helpers{libraries}",
        "Section": "net",
        "Priority": "optional",
        "Description": f"{SUMMARY}\n One binary is broker, controller and command-line tool.",
    }
    put(root / "DEBIAN/control", "".join(f"{name}: {value}\n" for name, value in fields.items()))
    package = out / f"ottla_{binary.version}_{binary.architecture}.deb"
    output("dpkg-deb", "--root-owner-group", "-Zxz" if level else "-Znone", "--build", root, package)
    shutil.rmtree(root)
    return package


def changelog(version: str) -> str:
    """One entry in Debian's format. The project has no mail address."""
    date = email.utils.formatdate(release_time())
    entry = f"  * Ottla {version}. NEWS.gz in this folder lists the changes."
    return f"ottla ({version}) unstable; urgency=medium\n\n{entry}\n\n -- {MAINTAINER} <>  {date}\n"


def npm(binary: Binary, out: Path, level: int) -> Path:
    root = fresh(out / "ottla-npm")
    shutil.copytree(PACKAGING / "npm", root, dirs_exist_ok=True, ignore=shutil.ignore_patterns("test"))
    # Users import it by its file name. A map of `exports` would hide the paths that earlier versions allowed.
    shutil.copy(REPOSITORY / "shell/ottla-http-proxy/assets/live-state.mjs", root)
    shutil.copy(REPOSITORY / "LICENSE", root)
    put(root / "bin/ottla", binary.content, 0o755)
    processor = {"x86_64": "x64", "aarch64": "arm64"}[binary.machine]
    fields = json.loads((root / "package.json").read_text()) | {"version": binary.version, "cpu": [processor]}
    put(root / "package.json", json.dumps(fields | ({"libc": ["glibc"]} if binary.glibc else {}), indent=2))
    package = out / f"ottla-{binary.version}-linux-{processor}.tgz"
    with tarfile.open(package, "w:gz", compresslevel=level) as packed:
        packed.add(root, "package")
    shutil.rmtree(root)
    return package


def wheel(binary: Binary, out: Path, level: int) -> Path:
    systems = [f"manylinux_2_{binary.glibc}"] if binary.glibc else ["manylinux_2_17", "musllinux_1_1"]
    platforms = [f"{system}_{binary.machine}" for system in systems]
    about = f"ottla-{binary.version}.dist-info"
    texts = {
        "METADATA": f"Metadata-Version: 2.1\nName: ottla\nVersion: {binary.version}\nSummary: {SUMMARY}\n"
        "License: Apache-2.0\nRequires-Python: >=3.14\n",
        "WHEEL": "Wheel-Version: 1.0\nGenerator: ottla\nRoot-Is-Purelib: false\n"
        + "".join(f"Tag: py3-none-{platform}\n" for platform in platforms),
        "entry_points.txt": "[console_scripts]\nottla = ottla:main\n[pytest11]\nottla = ottla.fixtures\n",
        "LICENSE": (REPOSITORY / "LICENSE").read_text(),
    }
    files = {f"ottla/{path.name}": path.read_bytes() for path in sorted(PACKAGING.glob("pypi/ottla/*.py"))}
    files |= {"ottla/bin/ottla": binary.content, "ottla/py.typed": b""}
    files |= {f"{about}/{name}": text.encode() for name, text in texts.items()}
    record = f"{about}/RECORD,,\n"
    for name, content in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
        record += f"{name},sha256={digest},{len(content)}\n"
    files[f"{about}/RECORD"] = record.encode()
    package = out / f"ottla-{binary.version}-py3-none-{'.'.join(platforms)}.whl"
    with zipfile.ZipFile(package, "w") as packed:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (0o100755 if "/bin/" in name else 0o100644) << 16
            packed.writestr(entry, content, zipfile.ZIP_DEFLATED, level)
    return package
