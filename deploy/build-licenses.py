#!/usr/bin/env python3
"""Writes the licences that must accompany the binary into a directory: build-licenses.py DIRECTORY

These are Campanile's own, and THIRD-PARTY-LICENSES with the texts of the crates and of the dashboard's npm packages.
The crates are those for this machine's platform. Needs Cargo, and npm unless node/ui/node_modules exists.
"""

import json
import re
import shutil
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
DASHBOARD = ROOT / "node/ui"
LICENSE_FILE = re.compile(r"(?i)((un)?licen[cs]e|copying|copyright|notice)(?!.*\.(rs|js|ts|py)$)")
# The package of each import that is not relative.
IMPORT = re.compile(r'(?:from|import) "((?:@[\w.-]+/)?\w[\w.-]*)[\w./-]*";')
GLIBC_LICENSE = Path("/usr/share/common-licenses/LGPL-2.1")


@dataclass
class Component:
    title: str
    files: list[Path]


def output(*command: str, cwd: Path = ROOT) -> str:
    if not shutil.which(command[0]):
        raise LookupError(f"{command[0]} is not installed; install it")
    return subprocess.run(command, cwd=cwd, check=True, text=True, stdout=subprocess.PIPE).stdout


def component(name: str, expression: str, source: str, folder: Path) -> Component:
    # Subfolders have the licences of bundled code, such as the C sources of mimalloc.
    files = sorted(file for file in folder.rglob("*") if LICENSE_FILE.match(file.name) and file.is_file())
    if not files:
        # Unlike the MIT licence, this text is the same for every project.
        if "Apache-2.0" not in re.split(r" OR |/", expression):
            raise LookupError(f"{name} ({expression}) has no licence file; use a version that has one")
        files = [ROOT / "LICENSE-APACHE"]
    return Component(f"{name} ({expression}), {source}", files)


def crates() -> Iterator[Component]:
    """Yields what the binary depends on, without the dependencies of tests and build scripts."""
    host = output("rustc", "--print", "host-tuple").strip()
    metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={host}"))
    packages = {package["id"]: package for package in metadata["packages"]}
    edges = {node["id"]: node["deps"] for node in metadata["resolve"]["nodes"]}
    found = [key for key in metadata["workspace_members"] if packages[key]["name"] == "campanile"]
    for key in found:
        for edge in edges[key]:
            if edge["pkg"] not in found and any(use["kind"] is None for use in edge["dep_kinds"]):
                found.append(edge["pkg"])
        package = packages[key]
        if package["source"]:
            name, version = package["name"], package["version"]
            source, folder = f"https://crates.io/crates/{name}/{version}", Path(package["manifest_path"]).parent
            yield component(f"{name} {version}", package["license"] or "see its text", source, folder)


def npm_packages() -> Iterator[Component]:
    """Yields what the dashboard imports. Its package.json does not tell these from the build tools."""
    if not (DASHBOARD / "node_modules").exists():
        output("npm", "ci", "--no-audit", "--no-fund", "--loglevel=error", cwd=DASHBOARD)
    sources = (DASHBOARD / "src").rglob("*.ts*")
    found = sorted({name for file in sources for name in IMPORT.findall(file.read_text(encoding="utf-8"))})
    for name in found:
        folder = DASHBOARD / "node_modules" / name
        package = json.loads((folder / "package.json").read_bytes())
        found.extend([dependency for dependency in package.get("dependencies", {}) if dependency not in found])
        source = f"https://www.npmjs.com/package/{name}"
        yield component(f"{name} {package['version']}", package["license"], source, folder)


def runtime() -> Iterator[Component]:
    rust = "The Rust standard library (MIT OR Apache-2.0), https://github.com/rust-lang/rust"
    yield Component(rust, [ROOT / "LICENSE-APACHE"])
    # build-static.sh links it into the binary. Debian and Ubuntu, where releases are built, have its text.
    if GLIBC_LICENSE.exists():
        yield Component("The GNU C Library (LGPL-2.1-or-later), https://www.gnu.org/software/libc", [GLIBC_LICENSE])


def render(components: list[Component]) -> str:
    """Returns each distinct text once, below the components that have it."""
    titles: defaultdict[str, set[str]] = defaultdict(set)
    for each in sorted(components, key=lambda each: each.title):
        for file in each.files:
            titles[file.read_text(encoding="utf-8", errors="replace").strip("\n")].add(each.title)
    sections = ["\n".join(["=" * 80, *sorted(names), "-" * 80, text]) for text, names in titles.items()]
    heading = "Campanile is built with the software below. Each is named with its licence and its source."
    return "\n\n".join([heading, *sections]) + "\n"


def main(directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    for name in ["LICENSE-APACHE", "LICENSE-MIT"]:
        shutil.copyfile(ROOT / name, directory / name)
    text = render([*crates(), *npm_packages(), *runtime()])
    (directory / "THIRD-PARTY-LICENSES").write_text(text, encoding="utf-8")


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    try:
        main(Path(sys.argv[1]))
    except (LookupError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: the licences of the dependencies are missing, so do not distribute this build: {error}")
