"""A preprocessor of mdBook that makes the links of the Markdown files work on the site too.

A file or folder outside docs/ to which a page links becomes a page below `repository/`, and so do those to which it links. The site
thus needs no address of the repository. The build fails if docs/SUMMARY.md or the README's list lacks a page.
"""

from __future__ import annotations

import base64
import json
import mimetypes
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
# Code blocks and code spans match first, so that text in them is never taken for a link.
CODE_OR_LINK = re.compile(r"^ *(`{3,}).*?^ *\1$|`[^`\n]*`|\]\((?![a-z]+:)(?P<path>[^)#\s]+)(?P<anchor>#[^)\s]*)?\)", re.MULTILINE | re.DOTALL)
PICTURES = {".png", ".svg"}

Chapter = dict[str, Any]


def main() -> None:
    _, book = json.load(sys.stdin)
    pages = {DOCS / chapter["path"]: chapter for chapter in chapters(book["items"])}
    if faults := unlisted(set(pages)):
        sys.exit("\n".join(faults))
    files, waiting = repository_files(), list(pages)
    while waiting:
        source = waiting.pop()
        for target in targets(source, pages[source]["content"]):
            if target not in files:
                sys.exit(f"{source.relative_to(ROOT)} links to {os.path.relpath(target, ROOT)}, which the repository lacks")
            if target not in pages and is_page(target):
                pages[target] = chapter_of(target, files)
                waiting.append(target)
        pages[source]["content"] = with_site_links(source, pages[source]["content"])
    book["items"] += repository_part([pages[path] for path in sorted(pages) if not is_manual_page(path)])
    json.dump(book, sys.stdout)


def chapters(items: list[Any]) -> Iterator[Chapter]:
    for item in items:
        if isinstance(item, dict) and "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def unlisted(summary: set[Path]) -> list[str]:
    """Names each page that the summary lacks, and each page of the guide that the README's list lacks."""
    pages = set(DOCS.rglob("*.md")) - {DOCS / "SUMMARY.md"}
    readme = ROOT / "README.md"
    listed = set(targets(readme, readme.read_text().partition("\n## The manual\n")[2]))
    guide = {page for page in pages if page.parent == DOCS / "guide"}
    return [
        *(f"docs/SUMMARY.md lacks {page.relative_to(DOCS)}" for page in sorted(pages - summary)),
        *(f'"The manual" in README.md lacks {page.relative_to(ROOT)}' for page in sorted(guide - listed)),
    ]


def repository_files() -> set[Path]:
    """The files that Git has or would add, and their folders. A link to an ignored file would be dead on the repository's host."""
    names = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=ROOT, text=True)
    files = [ROOT / name for name in names.split("\0") if name and (ROOT / name).exists()]
    return {*files, *(folder for file in files for folder in file.parents if folder.is_relative_to(ROOT))}


def targets(source: Path, text: str) -> list[Path]:
    return [resolve(source, found["path"]) for found in CODE_OR_LINK.finditer(text) if found["path"]]


def resolve(source: Path, link: str) -> Path:
    """The file that a link means. As on the repository's host, a folder shows its README."""
    target = Path(os.path.normpath((source if source.is_dir() else source.parent) / link))
    return target / "README.md" if (target / "README.md").is_file() else target


def is_manual_page(path: Path) -> bool:
    return path.is_relative_to(DOCS) and path.suffix == ".md"


def is_page(path: Path) -> bool:
    """mdBook itself copies the other files of docs/."""
    return path.is_dir() or (not path.is_relative_to(DOCS) and path.suffix not in PICTURES)


def site_path(path: Path) -> Path:
    """Where a file or folder lies among the sources of the site."""
    if path.is_relative_to(DOCS) and path.is_file():
        return path.relative_to(DOCS)
    # Hosts of static sites often hide names that begin with a dot.
    place = Path("repository", *(re.sub(r"^\.", "dot-", part) for part in path.relative_to(ROOT).parts))
    if path.is_dir():
        return place / "README.md"
    return place if path.suffix == ".md" else place.with_name(f"{place.name}.md")


def with_site_links(source: Path, text: str) -> str:
    def replace(found: re.Match[str]) -> str:
        if not found["path"]:
            return found[0]
        target = resolve(source, found["path"])
        if target.suffix in PICTURES and not target.is_relative_to(DOCS):
            # A preprocessor can add pages to the site, but no files.
            return f"](data:{mimetypes.guess_type(target)[0]};base64,{base64.b64encode(target.read_bytes()).decode()})"
        place = site_path(target)
        # mdBook renames a README, but not the links to it.
        place = place.with_name("index.md") if place.name == "README.md" else place
        return f"]({os.path.relpath(place, site_path(source).parent)}{found['anchor'] or ''})"

    return CODE_OR_LINK.sub(replace, text)


def chapter_of(path: Path, files: set[Path]) -> Chapter:
    name = str(path.relative_to(ROOT))
    if path.is_dir():
        entries = "".join(f"- `{file.name}`\n" for file in sorted(files) if file.parent == path)
        content = f"# `{name}`\n\nIn a clone, this folder has:\n\n{entries}"
    elif path.suffix == ".md":
        content = path.read_text()
    else:
        content = f"# `{name}`\n\n``````{path.suffix[1:] or 'text'}\n{path.read_text().rstrip()}\n``````\n"
    return {"name": name, "content": content, "path": str(site_path(path)), "sub_items": [], "parent_names": []}


def repository_part(pages: list[Chapter]) -> list[Any]:
    """The documents at the repository's root stand in the navigation. All other files are folded below one entry."""
    documents = [page for page in pages if re.fullmatch(r"[^/]+\.md", page["name"])]
    others = [page for page in pages if page not in documents]
    index = "".join(f"- [`{page['name']}`](../{page['path'].replace('README.md', 'index.md')})\n" for page in others)
    folded = {
        "name": "Other files",
        "content": f"# Other files\n\nThe manual links to these files of the repository.\n\n{index}",
        "path": "repository/other-files.md",
        "sub_items": [{"Chapter": page | {"number": [1, 1]}} for page in others],
        "parent_names": [],
    }
    # The navigation takes the depth of an entry from the length of its number.
    return [{"PartTitle": "The repository"}, *({"Chapter": page | {"number": [1]}} for page in [*documents, folded])]


if __name__ == "__main__":
    # mdBook first asks with `supports RENDERER` whether to run the preprocessor.
    if sys.argv[1:2] != ["supports"]:
        main()
