"""The source trees under test: that of the previous release, and today's."""

import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
GENERATED = ("node_modules", "dist", "__pycache__", ".venv", ".*_cache")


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


def copy_sdks(tree: Tree, folder: Path) -> Tree:
    """Copies the SDKs of a tree to `folder`, so that the check neither uses nor changes the developer's own builds."""
    shutil.rmtree(folder, ignore_errors=True)
    copy = Tree(folder, tree.binary, tree.rust_driver)
    shutil.copytree(tree.sdk, copy.sdk, ignore=shutil.ignore_patterns(*GENERATED))
    (copy.sdk / "typescript/node_modules").symlink_to(install_packages(tree))
    return copy


def install_packages(tree: Tree) -> Path:
    """Installs the npm packages of the TypeScript SDK unless they are up to date, and returns their folder."""
    install = "test node_modules/.package-lock.json -nt package-lock.json || npm ci --silent --no-audit --no-fund"
    subprocess.run(["bash", "-c", install], cwd=tree.sdk / "typescript", check=True)
    return tree.sdk / "typescript/node_modules"
