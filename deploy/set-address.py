#!/usr/bin/env python3
"""Writes the address of the repository over its placeholders, once, before the first release.

    set-address.py github.com/OWNER/NAME EMAIL    EMAIL becomes the maintainer of the Debian package
    set-address.py --check                        lists the placeholders that are left, and fails if there are any

The Go module in the source tree keeps the name example.com/campanile, because programs import it so with a `replace`.
Its manual changes to the path under which tag-go-module.sh publishes it. The quick starts for Python and Node.js
change from git URLs to the names of the published packages, and the README gets the commands for the downloads.
"""

import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
ADDRESS = re.compile(r"github\.com/(?P<owner>[A-Za-z0-9][A-Za-z0-9-]*)/[A-Za-z0-9_][A-Za-z0-9._-]*")
EMAIL = re.compile(r"[A-Za-z0-9._+-]+@[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)+")
# This script, its test and the frozen files.
UNCHANGED = ["deploy/set-address.py", "deploy/tests/address.py", "cluster-tests/compat/v*", "raft/tests/data"]
# The pages with Go programs for users.
GO_MANUAL = ["deploy/sdk/go/README.md", "docs/guides/sdks.md"]
# The pages that PyPI and npm show, where a relative link leads nowhere.
PACKAGE_PAGES = ["deploy/sdk/python/README.md", "deploy/sdk/typescript/README.md"]
# These commands cannot work without an address, so the README has only a marker for them.
DOWNLOADS = """\
Instead of building the binary, you can download it, which does not need root:

```sh
curl -fsSL https://HOST/REPO/releases/latest/download/install.sh | sh
```

Or start the node with Docker, which prints a link that signs you in to the dashboard. Run the next commands in the
shell of `docker exec -it campanile sh`.

```sh
docker run --rm --name campanile --publish 127.0.0.1:7700:7700 registry.example/campanile:trial
```"""


def replacements(file: str, address: str, owner: str, email: str) -> list[tuple[str, str]]:
    """Returns the pattern of each placeholder with its replacement, in the order in which they apply."""
    module = f"{address}/deploy/sdk/go"
    go = [(r"go mod edit -replace=example\.com/campanile=.*", f"go get {module}"), (r"example\.com/campanile", module)]
    package_page = [
        (r"(install the package.*) from the repository,", r"\1 from the registry,"),
        (r"pip install 'git\+.*", "pip install campanile-sdk"),
        (r"npm install --allow-git.*", "npm install campanile    # or: pnpm add campanile"),
        *(
            (re.escape("](" + "../" * levels), f"](https://{address}/blob/main/{folder}")
            for levels, folder in [(3, ""), (2, "deploy/"), (1, "deploy/sdk/")]
        ),
    ]
    return [
        (r"(?m)^.*<!-- until published -->\n\n?", ""),
        (r"<!-- downloads -->", DOWNLOADS),
        *(go if file in GO_MANUAL else []),
        *(package_page if file in PACKAGE_PAGES else []),
        (r" @ git\+https://HOST/REPO#subdirectory=deploy/sdk/python", ""),
        # Go needs `.git` to recognize a repository on an unknown host, and refuses it on GitHub.
        (r"HOST/REPO(\.git(?=/))?", address),
        (r"registry\.example(?=/(campanile|charts)\b)", f"ghcr.io/{owner.lower()}"),
        (r"campanile@localhost", email),
    ]


def texts() -> dict[str, str]:
    """Returns the text files of the repository that can have a placeholder."""
    words = r"HOST/REPO|example|campanile@localhost|until published|<!-- downloads"
    command = ["git", "grep", "-lzIE", words, "--", ".", *(f":!{path}" for path in UNCHANGED)]
    listed = subprocess.run(command, cwd=ROOT, text=True, stdout=subprocess.PIPE, check=False)
    if listed.returncode > 1:
        sys.exit("error: cannot list the files; run this script in a git clone")
    return {file: (ROOT / file).read_bytes().decode() for file in listed.stdout.split("\0") if file}


def check() -> None:
    left = [
        f"{file}: {found[0].strip()}"
        for file, text in texts().items()
        for pattern, _ in replacements(file, "", "", "")
        if (found := re.search(pattern, text))
    ]
    if left:
        print(*left, sep="\n")
        sys.exit("error: placeholders are left; run: deploy/set-address.py github.com/OWNER/NAME EMAIL")


def write(url: str, email: str) -> None:
    address = url.removeprefix("https://").removesuffix("/").removesuffix(".git")
    parts = ADDRESS.fullmatch(address)
    if not parts:
        sys.exit(f"error: {url} is not a repository on GitHub, where the workflows run; write github.com/OWNER/NAME")
    if not EMAIL.fullmatch(email):
        sys.exit(f"error: {email} is not an e-mail address; write one such as team@example.org")
    changed = 0
    for file, before in texts().items():
        text = before
        for pattern, replacement in replacements(file, address, parts["owner"], email):
            text = re.sub(pattern, replacement, text)
        if text != before:
            (ROOT / file).write_bytes(text.encode())
            changed += 1
    if not changed:
        sys.exit("error: the address is already set; to change it, revert the commit that set it and run this again")
    print(f"Wrote {address} into {changed} files. Read `git diff`, and commit it.")


if __name__ == "__main__":
    if sys.argv[1:] == ["--check"]:
        check()
    elif len(sys.argv) == 3:
        write(sys.argv[1], sys.argv[2])
    else:
        sys.exit(__doc__)
