"""Checks the repository's files about the image: the Dockerfile, its context, and the names that commands and files give the image."""

import copy
import json
import re
import shlex
import shutil
import tomllib
from collections.abc import Callable
from pathlib import Path
from typing import Any

from containers import Failed, Skipped, expect, run

REPOSITORY = Path(__file__).resolve().parents[2]
NAME = "localhost/ottla"
# The name in releases up to 0.6.0. On Docker Hub it is not the project's.
FORMER_NAME = "ottla/ottla"
# The archive and the chart keep the former name, and the checks verify that.
KEEPERS = ("packaging/build/image.py", "packaging/check/", "packaging/helm/")
# These pages may mention the name, but not in a command or a file.
EXPLAINERS = ("CHANGELOG.md", "docs/reference/image.md", "docs/reference/chart.md")


def no_command_or_file_has_the_former_name(_scratch: Path) -> None:
    found = []
    for line in run("git", "grep", "--untracked", "-nIF", FORMER_NAME, cwd=REPOSITORY).splitlines():
        path, number, text = line.split(":", 2)
        if path in EXPLAINERS:
            text = text.replace(f"`{FORMER_NAME}`", "")
        if not path.startswith(KEEPERS) and re.search(rf"(?<![\w/-])([\w.]*docker\.io/)?{FORMER_NAME}(?![\w/-]|\.\w)", text):
            found.append(f"{path}:{number}")
    if found:
        raise Failed(f"write {NAME}, because {FORMER_NAME} would be pulled from Docker Hub: {', '.join(found)}")


def the_chart_never_pulls_the_former_name(_scratch: Path) -> None:
    if not shutil.which("helm"):
        raise Skipped("helm is not installed")
    for values, image, policies in [
        ("nodes=3", FORMER_NAME, ["Never"]),
        # `helm upgrade --reuse-values` of a release of 0.6.0 has no pullPolicy.
        ("image.pullPolicy=null,image.tag=0.6.0", FORMER_NAME, ["Never"]),
        (f"image.repository=docker.io/{FORMER_NAME}", f"docker.io/{FORMER_NAME}", ["Never"]),
        (f"image.repository=registry.example/{FORMER_NAME}", f"registry.example/{FORMER_NAME}", []),
        ("image.pullPolicy=IfNotPresent", FORMER_NAME, ["IfNotPresent"]),
    ]:
        rendered = run("helm", "template", "k", REPOSITORY / "packaging/helm/ottla", "--set", values)
        found = re.findall(r'image: "(.*):.*"', rendered), re.findall(r"imagePullPolicy: (\w+)", rendered)
        expect((values, *found), (values, [image], policies))


def the_dockerfile_gets_the_workspace_and_its_compiler(_scratch: Path) -> None:
    workspace = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["workspace"]
    included = re.findall(r"(?m)^!(.+)", (REPOSITORY / ".dockerignore").read_text())
    expect([member for member in workspace["members"] if not any(map(Path(member).is_relative_to, included))], [])
    compilers = re.findall(r"(?m)^ARG BASE=.*rust:([\d.]+)-", (REPOSITORY / "Dockerfile").read_text())
    expect(compilers, [workspace["package"]["rust-version"]])


def dockerfile_stages() -> dict[str, dict[str, Any]]:
    """The settings that each stage of the Dockerfile gives its image, as an image's configuration has them."""
    stages: dict[str, dict[str, Any]] = {}
    stage: dict[str, Any] = {}
    text = re.sub(r"(?m)^#.*|\\\n", "", (REPOSITORY / "Dockerfile").read_text())
    for line in filter(None, text.splitlines()):
        match line.split(maxsplit=1):
            case ["FROM", rest]:
                base, name = rest.split(" AS ")
                empty: dict[str, Any] = {"Env": [], "ExposedPorts": {}, "Volumes": {}, "Labels": {}}
                stage = stages[name] = copy.deepcopy(stages.get(base, empty))
            case ["USER", rest]:
                stage["User"] = rest
            case ["WORKDIR", rest]:
                stage["WorkingDir"] = rest
            case ["ENTRYPOINT" | "CMD" as instruction, rest]:
                stage[instruction.capitalize()] = json.loads(rest)
            case ["ENV", rest]:
                stage["Env"] += shlex.split(rest)
            case ["LABEL", rest]:
                stage["Labels"] |= dict(pair.split("=", 1) for pair in shlex.split(rest))
            case ["EXPOSE", rest]:
                stage["ExposedPorts"] |= {port: {} for port in rest.split()}
            case ["VOLUME", rest]:
                stage["Volumes"] |= {path: {} for path in json.loads(rest)}
            case ["ARG" | "RUN" | "COPY", _]:
                pass
            case _:
                raise Failed(f"the archive has no counterpart of this line of the Dockerfile: {line}")
    return stages


CASES: list[Callable[[Path], None]] = [
    no_command_or_file_has_the_former_name,
    the_chart_never_pulls_the_former_name,
    the_dockerfile_gets_the_workspace_and_its_compiler,
]
