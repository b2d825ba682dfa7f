"""The folder of a release, and install.sh with such a folder and with a web server of the loopback interface."""

import hashlib
import os
import platform
import shutil
import ssl
import subprocess
import sys
import tarfile
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from http.server import (
    BaseHTTPRequestHandler,
    SimpleHTTPRequestHandler,
    ThreadingHTTPServer,
)
from pathlib import Path

from containers import WAIT_SECONDS, Failed, expect, run
from installed import PACKAGING

REPOSITORY = PACKAGING.parent


def install_sh_checks_before_it_installs(scratch: Path) -> None:
    """A script takes the binary's place, so that the checksums cost nothing. `takes_the_release` has the real one."""
    release, home, program = scratch / "a release", scratch / "a home", scratch / "program"
    release.mkdir()
    program.write_text("#!/bin/sh\necho ottla 9.0.0\n")
    archive = release / name_for_binstall("9.0.0", f"{platform.machine()}-unknown-linux-musl")
    with tarfile.open(archive, "w:gz") as packed:
        packed.add(program, "ottla")
    binary = home / ".local/bin/ottla"
    binary.parent.mkdir(parents=True)
    binary.write_text("the last version")
    line = f"{hashlib.sha256(archive.read_bytes()).hexdigest()}  {archive.name}\n"

    def install(place: str | Path, first_on_path: Path = binary.parent) -> subprocess.CompletedProcess[str]:
        command = ["sh", REPOSITORY / "install.sh", place]
        variables = {"PATH": f"{first_on_path}:{os.environ['PATH']}", "HOME": str(home)}
        return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=WAIT_SECONDS, check=False)

    with served(release) as url:
        for checksums, place, error in [
            (line, f"{url}/elsewhere", "cannot get"),
            (line, archive, "not the archive itself"),
            (f"{'0' * 64}{line[64:]}", url, "does not fit its checksum"),
            (line.replace("-linux-", "-hurd-"), release, "lists no archive"),
            (line + line.replace("ottla-", "ottla-1"), release, "several versions"),
        ]:
            (release / "SHA256SUMS").write_text(checksums)
            done = install(place)
            expect((done.returncode, error in done.stderr or done.stderr), (1, True))
            expect((os.listdir(binary.parent), binary.read_text()), (["ottla"], "the last version"))
        (release / "SHA256SUMS").write_text(line)
        done = install(f"{url}/")
    expect((done.returncode, done.stderr, os.listdir(binary.parent)), (0, "", ["ottla"]))
    expect((done.stdout, run(binary)), (f"installed ottla 9.0.0 as {binary}\n", "ottla 9.0.0\n"))
    older = program.rename(release / "ottla")
    older.chmod(0o755)
    expect(f"still runs {older}" in install(release, first_on_path=release).stdout, True)


def install_sh_follows_no_redirect_from_https_to_http(scratch: Path) -> None:
    """The checksums list no archive, so the error tells whether the script has trusted them."""
    home = scratch / "redirects"
    home.mkdir()
    (home / "SHA256SUMS").write_text("")
    key, certificate = home / "key.pem", home / "certificate.pem"
    request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=127.0.0.1 -addext subjectAltName=IP:127.0.0.1"
    run("openssl", *request.split(), "-keyout", key, "-out", certificate)
    (home / ".wgetrc").write_text(f"ca_certificate = {certificate}\n")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    for program, refusal in [("curl", "cannot get"), ("wget", "without https")]:
        path = home / program
        path.mkdir()
        for name in [program, "sh", "uname", "mktemp", "rm", "grep", "tail"]:
            if not (found := shutil.which(name)):
                raise Failed(f"this check needs {name}")
            (path / name).symlink_to(found)
        variables = {"PATH": str(path), "HOME": str(home), "CURL_CA_BUNDLE": str(certificate)}
        for target_tls, error in [(tls, "lists no archive"), (None, refusal)]:
            with served(home, target_tls) as target, serving(redirect_to(target), tls) as url:
                command = ["sh", REPOSITORY / "install.sh", url]
                done = subprocess.run(
                    command, env=variables, capture_output=True, text=True, timeout=WAIT_SECONDS, check=False
                )
            expect((done.returncode, error in done.stderr or done.stderr), (1, True))


def dist_removes_only_its_own_files(scratch: Path) -> None:
    """Other projects have a SHA256SUMS too. A wrong --binary must not cost the last release."""
    for name, binary, error in [
        ("debian.iso", sys.executable, "files of no release"),
        ("ottla-9.0.0.tgz", "no-binary", "no-binary"),
    ]:
        out = scratch / f"{name} folder"
        out.mkdir()
        (out / name).write_text("")
        (out / "SHA256SUMS").write_text(f"{'0' * 64}  {name}\n")
        command = [sys.executable, PACKAGING / "build", "dist", f"--binary={binary}", f"--out={out}"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_SECONDS, check=False)
        expect((error in done.stderr or done.stderr, sorted(os.listdir(out))), (True, ["SHA256SUMS", name]))


def the_release_notes_link_to_the_files_of_their_tag(scratch: Path) -> None:
    clone, others = scratch / "clone", "[b](https://example.org/b) [c](#c)"
    (clone / ".ci").mkdir(parents=True)
    script = shutil.copy(REPOSITORY / ".ci/check-tag", clone / ".ci")
    (clone / "Cargo.toml").write_text('version = "9.0.0"\n')
    (clone / "CHANGELOG.md").write_text(f"## 9.0.0\n[a](docs/a.md#part) {others} ([d](examples))\n## 8.0.0\nold\n")
    files = "https://example.org/ottla/blob/v9.0.0"
    notes = run(script, "v9.0.0", "https://example.org/ottla")
    expect(notes, f"[a]({files}/docs/a.md#part) {others} ([d]({files}/examples))\n")


def takes_the_release(release: Path, scratch: Path) -> str:
    run("sh", release / "install.sh", release, "--to", scratch / "bin")
    printed = run(REPOSITORY / ".ci/main-job", scratch / "bin/ottla").strip()
    targets = [f"{platform.machine()}-unknown-linux-{library}" for library in ["musl", "gnu"]]
    expect(any((release / name_for_binstall(printed.split()[1], target)).exists() for target in targets), True)
    return printed


def name_for_binstall(version: str, target: str) -> str:
    """The archive that `cargo binstall` asks for, with the command of the guide."""
    guide = (REPOSITORY / "docs/guide/install.md").read_text()
    pattern = guide.split("--pkg-url 'https://PLACE/")[1].split("'")[0]
    return pattern.replace("{ version }", version).replace("{ target }", target)


class QuietFiles(SimpleHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass


def redirect_to(place: str) -> type[QuietFiles]:
    class Redirect(QuietFiles):
        def do_GET(self) -> None:
            self.send_response(302)
            self.send_header("Location", place + self.path)
            self.send_header("Content-Length", "0")
            self.end_headers()

    return Redirect


def served(folder: Path, tls: ssl.SSLContext | None = None) -> AbstractContextManager[str]:
    return serving(partial(QuietFiles, directory=str(folder)), tls)


@contextmanager
def serving(handler: Callable[..., BaseHTTPRequestHandler], tls: ssl.SSLContext | None) -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.05]).start()
        try:
            yield f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
