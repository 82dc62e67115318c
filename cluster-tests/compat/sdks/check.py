"""Upgrades applications of the previous release to today's node and SDKs.

cluster-tests/compat/run.sh unpacks and builds the release, and then starts this script.
"""

import argparse
import sys
from pathlib import Path
from textwrap import indent

from trees import Tree, copy_sdks
from upgrade import upgrade_applications

LANGUAGES = ["python", "go", "typescript", "rust"]


def absolute(path: str) -> Path:
    return Path(path).resolve()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("release", "today"):
        parts = ("SOURCE", "BINARY", "RUST_DRIVER")
        parser.add_argument(f"--{name}", type=absolute, nargs=3, metavar=parts, required=True)
    parser.add_argument("--folder", type=absolute, required=True, help="a folder to replace with builds and logs")
    parser.add_argument("--languages", nargs="+", choices=LANGUAGES, default=LANGUAGES)
    options = parser.parse_args()
    today = copy_sdks(Tree(*options.today), options.folder)
    has_failed = False
    for step, problems in upgrade_applications(Tree(*options.release), today, options.languages):
        has_failed |= bool(problems)
        lines = [f"{'FAILED' if problems else 'ok':6} applications: {step}", *(indent(it, "  ") for it in problems)]
        print("\n".join(lines), flush=True)
    if has_failed:
        sys.exit("error: applications of the release behave differently today; see the lines after FAILED")


if __name__ == "__main__":
    main()
