#!/usr/bin/env python3
"""Sets the address in a copy of the work tree, tags the Go module, and builds Go programs with both of its paths.

With --jobs, the three SDKs are also installed from the copy, and each runs a job on a node of CAMPANILE_BINARY.
git reads the address from the copy, and may use no other protocol than `file`.
"""

import re
import shutil
import subprocess
import sys

from installs import test_sdk, with_go, with_npm, with_pip
from lab import ROOT, Lab

OLD_MODULE = "example.com/campanile"
PLACEHOLDERS = r"HOST/REPO|registry\.example/(campanile|charts)|campanile@localhost|until published|<!-- downloads"
# It also imports campaniletest, which imports the module by its name.
PROGRAM = (ROOT / "cluster-tests/compat/v11/programs/program.go").read_text()


def commit(lab):
    lab.run("git", "add", "--all", "--force")
    lab.run("git", "-c", "user.name=test", "-c", "user.email=test@example.org", "commit", "--quiet", "--message=Test")


def copy_tree(lab):
    for file in lab.run("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", cwd=ROOT).split("\0"):
        if (ROOT / file).is_file():
            (lab.folder / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / file, lab.folder / file)
    lab.run("git", "init", "--quiet", "--initial-branch=main")
    commit(lab)


def refuses(lab, message, *command):
    try:
        lab.run(*command)
    except subprocess.CalledProcessError as error:
        assert message in error.stderr, error.stderr
    else:
        raise AssertionError(f"{command} succeeded")
    assert not lab.run("git", "status", "--porcelain"), f"{command} changed files"


def set_address(lab):
    """Returns the address. A repository that is already published keeps its own."""
    script, email = "deploy/set-address.py", "team@example.org"
    readme = lab.folder / "README.md"
    address = re.search(r"releases=https://(.*)/releases", (ROOT / "install.sh").read_text())[1]
    refuses(lab, "write github.com/OWNER/NAME", script, "github.com/only-an-owner", email)
    refuses(lab, "not an e-mail address", script, "github.com/a/b", "$(team)@example.org")
    if address == "HOST/REPO":
        address = "github.com/Example-Owner/scheduler"
        assert not re.search(r"HOST/REPO|registry\.example", readme.read_text()), "the README has a placeholder"
        refuses(lab, "placeholders are left", script, "--check")
        lab.run(script, f"https://{address}.git", email)
        changed = lab.run("git", "diff", "--name-only")
        assert not re.search(r"compat/|tests/data/|go\.mod", changed), changed
        chart = (lab.folder / "deploy/helm/campanile/values.yaml").read_text()
        assert "repository: ghcr.io/example-owner/campanile\n" in chart
        assert f"https://{address}/releases/latest/download/install.sh" in readme.read_text()
        assert "ghcr.io/example-owner/campanile:trial" in readme.read_text()
        commit(lab)
    lab.run(script, "--check")
    left = lab.run("git", "grep", "-lE", PLACEHOLDERS).split()
    assert left == [script, "deploy/tests/address.py"], left
    refuses(lab, "already set", script, "github.com/a/b", email)
    print("no placeholder is left")
    return address


def check_package_pages(lab, address):
    for language, command in [("python", "pip install campanile-sdk"), ("typescript", "npm install campanile")]:
        page = (lab.folder / "deploy/sdk" / language / "README.md").read_text()
        assert command in page and "git+" not in page, f"the page for {language} installs from git"
        for link in re.findall(r"\]\(([^)#]+)", page):
            path = link.removeprefix(f"https://{address}/blob/main/")
            assert link.startswith("https://") and (path == link or (lab.folder / path).exists()), link
    print("the pages of the packages name them, and have absolute links")


def tag_go_module(lab, address):
    command = ["deploy/tag-go-module.sh", address, "v0.6.0"]
    for _ in ["first", "repeated"]:
        assert lab.run(*command) == "deploy/sdk/go/v0.6.0\n"
    refuses(lab, "release a new one", command[0], "github.com/a/b", "v0.6.0")


def build_go(way, env, program, *edit):
    with Lab() as lab:
        lab.write("main.go", program)
        with_go(lab, env, *edit)
        print(f"{way}: the program of the last release builds")


def main(copy):
    copy_tree(copy)
    address = set_address(copy)
    check_package_pages(copy, address)
    tag_go_module(copy, address)
    module = f"{address}/deploy/sdk/go"
    env = {"GIT_ALLOW_PROTOCOL": "file", "GOPRIVATE": address, "GOPROXY": "off", "GONOPROXY": address}
    env |= {"GIT_CONFIG_COUNT": "1", "GIT_CONFIG_KEY_0": f"url.file://{copy.folder}.insteadOf"}
    env |= {"GIT_CONFIG_VALUE_0": f"https://{address}", "GONOSUMDB": address}
    build_go("go get", env, PROGRAM.replace(OLD_MODULE, module), ["get", module])
    for source in [f"{copy.folder}/deploy/sdk/go", f"{module}@HEAD"]:
        build_go(f"{OLD_MODULE} => {source}", env, PROGRAM, ["mod", "edit", f"-replace={OLD_MODULE}={source}"])

    if sys.argv[1:] == ["--jobs"]:
        git = f"git+file://{copy.folder}"
        python = f"{git}#subdirectory=deploy/sdk/python"
        test_sdk("go get", "go", "main.go", lambda lab: with_go(lab, env, ["get", module]), copy.folder)
        test_sdk("pip install", "python", "jobs.py", lambda lab: with_pip(lab, python), copy.folder)
        test_sdk("npm install", "typescript", "jobs.mjs", lambda lab: with_npm(lab, git), copy.folder)


with Lab() as lab:
    main(lab)
