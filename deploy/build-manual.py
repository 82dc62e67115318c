#!/usr/bin/env python3
"""Builds the manual as a book with a search: build-manual.py DIRECTORY

Needs mdBook. The chapters are the pages that docs/README.md lists, which is also the index on GitHub.
"""

import hashlib
import posixpath
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
INDEX = "docs/README.md"
CHAPTER = re.compile(r" *- \[(?P<title>[^]]+)\]\((?P<target>[^)]+)\)")
# Code comes first, so that nothing in it counts as a link.
CODE_OR_LINK = re.compile(
    r"```.*?```|`[^`\n]*`|\[(?P<text>[^][]*)\]\((?P<target>[^):#]+)(?P<anchor>#[^)]*)?\)", re.DOTALL
)
INLINE_SCRIPT = re.compile(r"<script>(.*?)</script>", re.DOTALL)


def resolve(page: str, target: str) -> str:
    """Returns the path in the repository to which a link of a page points."""
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), target))


def book_path(path: str) -> str:
    """Returns where a file of the repository is in the book. mdBook would turn every README into an index."""
    if path == INDEX:
        return "index.md"
    return path.removeprefix("docs/").removeprefix("deploy/").replace("/README.md", ".md")


def read_index() -> tuple[str, list[str]]:
    """Returns the table of contents for mdBook, and the pages in it."""
    summary = ["# Summary", "[Contents](index.md)"]
    pages = [INDEX]
    for line in (ROOT / INDEX).read_text().splitlines():
        if line.startswith("## "):
            summary.append(f"\n{line[1:]}\n")
        elif chapter := CHAPTER.match(line):
            pages.append(resolve(INDEX, chapter["target"]))
            summary.append(chapter[0].replace(f"({chapter['target']})", f"({book_path(pages[-1])})"))
    return "\n".join(summary), pages


def with_book_links(page: str, included: list[str]) -> str:
    """Returns the text of a page. A link to a file that the book lacks becomes the name of that file."""

    def rewrite(found: re.Match[str]) -> str:
        if found["target"] is None:
            return found[0]
        path = resolve(page, found["target"])
        if path not in included:
            return f"{found['text']} (`{path}` in the source)"
        target = posixpath.relpath(book_path(path), posixpath.dirname(book_path(page)) or ".")
        return f"[{found['text']}]({target}{found['anchor'] or ''})"

    return CODE_OR_LINK.sub(rewrite, (ROOT / page).read_text())


def remove_inline_code(book: Path) -> None:
    """Moves inline scripts and styles into files, because the content security policy of a node allows no others."""
    for page in book.rglob("*.html"):
        html = page.read_text().replace('style="clear: both"', 'class="clear"')
        for script in INLINE_SCRIPT.findall(html):
            name = f"inline-{hashlib.sha256(script.encode()).hexdigest()[:8]}.js"
            (page.parent / name).write_text(script)
            html = html.replace(f"<script>{script}</script>", f'<script src="{name}"></script>')
        page.write_text(html)


def build(book: Path, work: Path) -> None:
    summary, pages = read_index()
    texts = "".join((ROOT / page).read_text() for page in pages)
    files = [*ROOT.glob("docs/images/*"), *ROOT.glob("docs/reference/*.json")]
    assets = [file.relative_to(ROOT).as_posix() for file in files if f"{file.name})" in texts]
    for path in pages + assets:
        copy = work / "src" / book_path(path)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if path in assets:
            shutil.copy(ROOT / path, copy)
        else:
            copy.write_text(with_book_links(path, pages + assets))
    (work / "src/SUMMARY.md").write_text(summary)
    shutil.copytree(ROOT / "docs/book", work, dirs_exist_ok=True)
    subprocess.run(["mdbook", "build", "--dest-dir", book, work], check=True)
    remove_inline_code(book)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: build-manual.py DIRECTORY")
    if not shutil.which("mdbook"):
        sys.exit("error: mdBook is not installed; run: make manual")
    with tempfile.TemporaryDirectory() as folder:
        build(Path(sys.argv[1]).resolve(), Path(folder))
