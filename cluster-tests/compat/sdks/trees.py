"""The source trees under test: a release, today's tree, and a release's tests combined with today's SDKs."""

import json
import os
import shutil
import subprocess
from dataclasses import dataclass
from functools import cache
from pathlib import Path

HERE = Path(__file__).resolve().parent
GENERATED = ("node_modules", "dist", "__pycache__", ".venv", ".*_cache")
TESTS = ("tests", "test", "*_test.go", "driver", "README.md")
"""The parts of an SDK's folder that belong to its tests. These also run the programs of the README."""


@dataclass(frozen=True)
class Tree:
    root: Path
    binary: Path
    rust_driver: Path

    @property
    def sdk(self) -> Path:
        return self.root / "deploy/sdk"

    @property
    def python_path(self) -> dict[str, str]:
        return {"PYTHONPATH": str(self.sdk / "python/src")}

    @property
    def environment(self) -> dict[str, str]:
        """Returns the variables for the tree's tests, without the settings of the developer's own cluster."""
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("CAMPANILE_")}
        programs = {"CAMPANILE_BINARY": str(self.binary), "CAMPANILE_RUST_DRIVER": str(self.rust_driver)}
        return inherited | programs | {"GOFLAGS": "-buildvcs=false"} | self.python_path


def combine(release: Tree, today: Tree, folder: Path) -> Tree:
    """Copies a release to `folder`, with today's SDKs in place of its own, so that its tests need no change."""
    shutil.rmtree(folder, ignore_errors=True)
    combined = Tree(folder, today.binary, today.rust_driver)
    for name in ("deploy", "docs"):
        shutil.copytree(release.root / name, folder / name, ignore=shutil.ignore_patterns(*GENERATED))
    for language in ("python", "go", "typescript"):
        package = combined.sdk / language
        for path in list(package.rglob("*")):
            parts = map(Path, path.relative_to(package).parts)
            if path.is_file() and not any(part.match(pattern) for part in parts for pattern in TESTS):
                path.unlink()
        ignore = shutil.ignore_patterns(*GENERATED, *TESTS)
        shutil.copytree(today.sdk / language, package, ignore=ignore, dirs_exist_ok=True)
    (combined.sdk / "typescript/node_modules").symlink_to(install_packages(today))

    # The released tests install the npm package by a file name that has their version number.
    old, new = (json.loads((tree.sdk / "typescript/package.json").read_text())["version"] for tree in (release, today))
    for name in ("package.json", "src/client.ts"):
        path = combined.sdk / "typescript" / name
        path.write_text(path.read_text().replace(f'{new}"', f'{old}"', 1))
    return combined


def install_packages(tree: Tree) -> Path:
    """Installs the npm packages of the TypeScript SDK unless they are up to date, and returns their folder."""
    install = "test node_modules/.package-lock.json -nt package-lock.json || npm ci --silent --no-audit --no-fund"
    subprocess.run(["bash", "-c", install], cwd=tree.sdk / "typescript", check=True)
    return tree.sdk / "typescript/node_modules"


@cache
def build_typescript(tree: Tree) -> str:
    """Compiles the SDK with its tests, and returns the errors. The compiler writes its output despite type errors."""
    build = subprocess.run(
        ["npm", "run", "--silent", "build"], cwd=tree.sdk / "typescript", capture_output=True, text=True
    )
    return f"{build.stdout}{build.stderr}the build has failed" if build.returncode else ""
