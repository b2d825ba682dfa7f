"""Runs the Ottla broker for a test: on a free port of the loopback interface, in a temporary folder.

with ottla.Broker(topics={"orders": 3}) as kafka:
    producer = KafkaProducer(bootstrap_servers=kafka.bootstrap_servers)
"""

import atexit
import os
import queue
import re
import shutil
import subprocess
import sys
import tempfile
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Self

__all__ = ["BINARY", "Broker", "StartError"]

BINARY = str(Path(__file__).parent / "bin" / "ottla")
# The application's own KAFKA_* variables must not configure the broker.
_FOREIGN = re.compile("KAFKA_|OTTLA_(?!LOG$)|CLUSTER_ID|NOTIFY_SOCKET")
_STOP_SECONDS = 30


class StartError(RuntimeError):
    """The broker did not start. The text has its log."""


class Broker:
    """A running broker. `settings` are keys of server.properties; `topics` maps names to numbers of partitions.

    With `http`, it also serves the console, the schema registry, the REST proxy and live state, and `http_url` has their URL.
    """

    def __init__(
        self,
        settings: Mapping[str, object] | None = None,
        topics: Mapping[str, int] | None = None,
        timeout: float = 30,
        *,
        http: bool = False,
    ) -> None:
        self._folder = Path(tempfile.mkdtemp(prefix="ottla-"))
        (self._folder / "log").touch()
        self._variables = {name: value for name, value in os.environ.items() if not _FOREIGN.match(name)}
        self._process: subprocess.Popen[str] | None = None
        self._last_log: str | None = None
        self._owner = os.getpid()
        atexit.register(self.stop)
        try:
            banner = self._start(settings or {}, timeout, http)
            self.bootstrap_servers = banner.splitlines()[1].split()[-1]
            if http:
                self.http_url = _http_url(banner, settings or {})
            for name, partitions in (topics or {}).items():
                self._create(name, partitions)
        except BaseException:
            self.stop()
            raise

    def log(self) -> str:
        """The broker's log so far."""
        return (self._folder / "log").read_text(errors="replace") if self._last_log is None else self._last_log

    def stop(self) -> None:
        """Stops the broker and deletes its data. Does nothing in a forked child."""
        if os.getpid() != self._owner:
            return
        atexit.unregister(self.stop)
        if self._process:
            self._process.terminate()
            try:
                self._process.wait(_STOP_SECONDS)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait()
        self._last_log = self.log()
        shutil.rmtree(self._folder, ignore_errors=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _start(self, settings: Mapping[str, object], timeout: float, http: bool) -> str:
        defaults = {
            "listeners": "PLAINTEXT://127.0.0.1:0",
            "log.dirs": self._folder / "data",
            "ottla.flush": "none",
            "ottla.http.listen": "127.0.0.1:0" if http else "off",
        }
        flags = [f"--set={key}={value}" for key, value in {**defaults, **settings}.items()]
        banners: queue.Queue[str] = queue.Queue()
        # Linux ends the broker with the thread that has started it, so that thread must be our own.
        threading.Thread(target=self._run, args=(flags, banners), daemon=True).start()
        try:
            banner = banners.get(timeout=timeout)
        except queue.Empty:
            raise StartError(f"Ottla was not ready within {timeout} s\n{self.log()}") from None
        if not banner:
            raise StartError(self.log())
        return banner

    def _run(self, flags: list[str], banners: queue.Queue[str]) -> None:
        command = [BINARY, "server", f"--with-parent={self._owner}", *flags]
        with (self._folder / "log").open("a") as log:
            try:
                self._process = subprocess.Popen(
                    command, env=self._variables, stdout=subprocess.PIPE, stderr=log, text=True
                )
                banner = ""
                with self._process:
                    for number, line in enumerate(self._process.stdout or []):
                        # The broker could not apply all of ottla.apply.file.
                        if number == 0 and ", but " in line:
                            print(line, end="", file=log, flush=True)
                            banners.put("")
                        banner += line
                        if line.startswith("  cluster "):
                            banners.put(banner)
            except (OSError, ValueError) as error:
                log.write(f"cannot run {BINARY}: {error}")
        banners.put("")

    def _create(self, topic: str, partitions: int) -> None:
        command = [BINARY, "topic", "create", "-b", self.bootstrap_servers, f"--partitions={partitions}", "--", topic]
        done = subprocess.run(command, env=self._variables, capture_output=True, text=True, check=False)
        if done.returncode:
            raise StartError(done.stderr)


def _http_url(banner: str, settings: Mapping[str, object]) -> str:
    found = re.search(r"^ +console +(http\S+)", banner, re.MULTILINE)
    if not found:
        raise StartError("Ottla reported no HTTP address: do not turn off ottla.http.listen or ottla.console.enable")
    # `localhost` can also mean ::1, where another program may have the same port.
    return found[1] if "ottla.http.listen" in settings else found[1].replace("//localhost:", "//127.0.0.1:")


def main() -> None:
    """The command `ottla`."""
    os.execv(BINARY, ["ottla", *sys.argv[1:]])
