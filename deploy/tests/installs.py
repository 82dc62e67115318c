#!/usr/bin/env python3
"""Installs the program and the SDKs in each documented way, in an empty directory, and runs a job with each.

Needs the files of `make dist`. The ways from git use the last commit. With WITH_CARGO=0, `cargo install` is left out.
"""

import os
import re
import shutil
import sys
from pathlib import Path

from lab import ROOT, Lab, wait_for

PACKAGES = ROOT / "target/packages"
GIT = f"git+file://{ROOT}"


def package(pattern):
    (found,) = PACKAGES.glob(pattern)
    return found


def test_program(way, install):
    """`install` returns the path of the program."""
    with Lab() as lab:
        lab.run_first_job(install(lab))
        assert "guides/workers.html" in lab.get("/docs/"), "the binary has no manual"
        print(f"{way}: a job ran, and the dashboard and the manual are served")


def from_archive(lab):
    lab.run("tar", "--extract", "--file", package("*-linux-*.tar.gz"))
    return lab.folder / "campanile"


def from_deb(lab):
    lab.run("dpkg-deb", "--extract", package("*.deb"), ".")
    assert (lab.folder / "usr/share/doc/campanile/html/index.html").is_file()
    return lab.folder / "usr/bin/campanile"


def with_pipx(lab):
    env = {f"PIPX_{name}": str(lab.folder / name) for name in ["HOME", "BIN_DIR", "MAN_DIR"]}
    lab.run(Path(sys.executable).with_name("pipx"), "install", package("campanile_scheduler-*.whl"), env=env)
    return lab.folder / "BIN_DIR/campanile"


def with_cargo(lab, *source):
    # Less optimization, and one folder for both builds, save most of the time.
    quickly = ["--config=profile.release.opt-level=0", "--target-dir", ROOT / "target/deploy-tools/cargo"]
    with_mdbook = {"PATH": f"{ROOT}/target/tools/bin:{os.environ['PATH']}"}
    lab.run("cargo", "install", "--locked", "--root=.", *source, *quickly, env=with_mdbook)
    return lab.folder / "bin/campanile"


def from_clone(lab):
    lab.run("git", "clone", "--quiet", ROOT, "clone")
    return with_cargo(lab, "--path", "clone/node")


def test_sdk(way, language, file, install, tree=ROOT):
    """Runs the first program of the README. `install` returns the command that starts it."""
    with Lab() as lab:
        readme = (tree / "deploy/sdk" / language / "README.md").read_text()
        lab.write(file, re.search(r"```(?:python|go|js)\n(.*?)```", readme, re.DOTALL)[1])
        command = install(lab)
        lab.start_node()
        lab.start("program", *command)
        wait_for("a job", lambda: lab.get("/v1/firings?state=succeeded")["items"])
        print(f"{way}: a job ran")


def test_celery(requirement):
    """Beat of the example stores its schedules. Broker and results are in its memory, so no task runs."""
    with Lab() as lab:
        shutil.copy(ROOT / "deploy/examples/celery/celery_tasks.py", lab.folder)
        with_pip(lab, requirement)
        lab.start_node()
        env = {"REDIS_URL": "memory://", "CELERY_RESULT_BACKEND": "cache+memory://"}
        lab.start("beat", "venv/bin/celery", "-A", "celery_tasks", "beat", env=env)
        wait_for("a firing of beat", lambda: lab.get("/v1/firings?state=running")["items"])
        print(f"pip install {requirement}: Celery beat took a firing")


def test_nestjs(source):
    with Lab() as lab:
        built = shutil.ignore_patterns("node_modules", "dist")
        shutil.copytree(ROOT / "deploy/examples/nestjs", lab.folder, ignore=built, dirs_exist_ok=True)
        lab.run("npm", "install", "--no-audit", "--allow-git=root", source)
        lab.run("npm", "run", "build")
        lab.start_node()
        lab.start("program", "node", "dist/main.js")
        wait_for("a job", lambda: lab.get("/v1/firings?state=succeeded")["items"])
        print(f"npm install {source}: a method of NestJS ran")


def with_pip(lab, source):
    lab.run(sys.executable, "-m", "venv", "venv")
    lab.run("venv/bin/pip", "install", source)
    return ["venv/bin/python", "jobs.py"]


def with_npm(lab, source):
    lab.write("package.json", "{}")
    lab.run("npm", "install", "--no-audit", "--allow-git=root", source)
    return ["node", "jobs.mjs"]


def with_go(lab, env, *edit):
    env |= {"GOMODCACHE": str(lab.folder / "_modules"), "GOFLAGS": "-modcacherw"}
    for command in [["mod", "init", "quickstart"], *edit, ["mod", "tidy"], ["build"]]:
        lab.run("go", *command, env=env)
    return ["./quickstart"]


def with_go_from_source(lab, env, *edit):
    """Imports the module by its name in the source tree, also if the README has its published path."""
    program = (lab.folder / "main.go").read_text()
    lab.write("main.go", re.sub(r'"\S+/deploy/sdk/go"', '"example.com/campanile"', program))
    return with_go(lab, env, *edit)


def with_go_from_git(lab):
    # git reads this host from the repository on this machine.
    host = "git.example.test/campanile"
    env = {"GOPRIVATE": "git.example.test", "GIT_ALLOW_PROTOCOL": "https:file", "GIT_CONFIG_COUNT": "1"}
    env |= {"GIT_CONFIG_KEY_0": f"url.file://{ROOT}.insteadOf", "GIT_CONFIG_VALUE_0": f"https://{host}"}
    replace = f"-replace=example.com/campanile={host}.git/deploy/sdk/go@HEAD"
    return with_go_from_source(lab, env, ["mod", "edit", replace])


def main():
    test_program("archive", from_archive)
    test_program("Debian package", from_deb)
    test_program("pipx", with_pipx)
    for source in [
        package("campanile_sdk-*.whl"),
        package("campanile_sdk-*.tar.gz"),
        f"{GIT}#subdirectory=deploy/sdk/python",
    ]:
        test_sdk(f"pip install {source}", "python", "jobs.py", lambda lab, source=source: with_pip(lab, source))
    test_celery(f"{package('campanile_sdk-*.whl')}[celery]")
    # After a name, pip 23 accepts only a URL with a host.
    test_celery(f"campanile-sdk[celery] @ git+file://localhost{ROOT}#subdirectory=deploy/sdk/python")
    for source in [package("campanile-*.tgz"), GIT]:
        test_sdk(f"npm install {source}", "typescript", "jobs.mjs", lambda lab, source=source: with_npm(lab, source))
        test_nestjs(source)
    proxy = {"GOPROXY": f"file://{PACKAGES}/go", "GONOSUMDB": "example.com"}
    test_sdk("Go from a file proxy", "go", "main.go", lambda lab: with_go_from_source(lab, proxy))
    test_sdk("Go from git", "go", "main.go", with_go_from_git)
    if os.environ.get("WITH_CARGO") != "0":
        test_program("cargo install --git", lambda lab: with_cargo(lab, "--git", f"file://{ROOT}", "campanile"))
        test_program("cargo install --path", from_clone)


if __name__ == "__main__":
    main()
