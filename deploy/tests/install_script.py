#!/usr/bin/env python3
"""Pipes install.sh into dash as an ordinary user, with an HTTP server on loopback: install_script.py [PACKAGES]

The archives have a script in place of the binary. PACKAGES names the output of `make dist`. Its archive is then
installed too, and must run a job.
"""

import contextlib
import functools
import hashlib
import http.server
import io
import re
import shutil
import subprocess
import sys
import tarfile
import threading
from pathlib import Path

from lab import ROOT, Lab

SCRIPT = (ROOT / "install.sh").read_text()
PLATFORMS = {"Linux x86_64": "linux-amd64", "Linux aarch64": "linux-arm64", "Darwin arm64": "macos-arm64"}
PROGRAM = ".local/bin/campanile"


class Files(http.server.SimpleHTTPRequestHandler):
    """Closes the connection in the middle of an archive if the file `cut` is beside it."""

    def copyfile(self, source, output):
        content = source.read()
        cut = self.path.endswith(".tar.gz") and Path(source.name).with_name("cut").exists()
        output.write(content[: len(content) // 2] if cut else content)

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def user_with_mirror(packages=None):
    with Lab(ordinary_user=True) as lab:
        lab.home, lab.mirror = lab.folder / "my home", packages or lab.folder / "mirror"
        lab.run("mkdir", lab.home, "tmp")
        handler = functools.partial(Files, directory=lab.mirror)
        with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
            threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
            lab.env |= {"HOME": str(lab.home), "TMPDIR": str(lab.folder / "tmp")}
            lab.base = f"http://127.0.0.1:{server.server_port}"
            try:
                yield lab
            finally:
                server.shutdown()


def publish(folder, version, status=0):
    folder.mkdir(parents=True, exist_ok=True)
    sums = ""
    for platform in PLATFORMS.values():
        path = folder / f"campanile-v{version}-{platform}.tar.gz"
        files = {"campanile": f"#!/bin/sh\necho {version} {platform}\nexit {status}\n", "LICENSE-MIT": version}
        with tarfile.open(path, "w:gz") as archive:
            for name, text in files.items():
                member = tarfile.TarInfo(name)
                member.size = len(text)
                archive.addfile(member, io.BytesIO(text.encode()))
        sums += f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n"
    (folder / "SHA256SUMS").write_text(sums)


def install(lab, script=SCRIPT, **env):
    printed = lab.run("dash", input=script, env={"CAMPANILE_BASE_URL": lab.base} | env)
    assert not list((lab.folder / "tmp").iterdir()), "temporary files are left"
    return printed


def refuses(lab, message, **options):
    """The script must fail with this message, and leave the home directory as it was."""

    def state():
        return {
            path: path.is_file() and path.read_bytes() for path in [*lab.home.rglob("*"), *lab.folder.glob("tmp/*")]
        }

    before = state()
    try:
        install(lab, **options)
    except subprocess.CalledProcessError as error:
        assert message in error.stderr, error.stderr
    else:
        raise AssertionError(f"the script succeeded instead of reporting: {message}")
    assert state() == before, f"files changed: {message}"


def on_machine(lab, machine):
    system, processor = machine.split()
    lab.write("fakes/uname", f'#!/bin/sh\n[ "$1" = -s ] && echo {system} || echo {processor}\n').chmod(0o755)
    return f"{lab.folder}/fakes:{lab.env['PATH']}"


def test_each_platform_gets_its_archive(lab):
    publish(lab.mirror, "1.0.0")
    for machine, platform in PLATFORMS.items():
        assert "export PATH=" in install(lab, PATH=on_machine(lab, machine))
        assert lab.run(lab.home / PROGRAM) == f"1.0.0 {platform}\n"
    assert (lab.home / PROGRAM).stat().st_uid != 0
    refuses(lab, "no archive for FreeBSD amd64", PATH=on_machine(lab, "FreeBSD amd64"))


def test_the_latest_release_is_the_default(lab):
    publish(lab.mirror / "latest/download", "2.0.0")
    publish(lab.mirror / "download/v1.0.0", "1.0.0")
    script = re.sub(r"(?m)^releases=.*", f"releases={lab.base}", SCRIPT)
    for wanted, version in [("", "2.0.0"), ("1.0.0", "1.0.0"), ("v1.0.0", "1.0.0")]:
        install(lab, script, CAMPANILE_BASE_URL="", CAMPANILE_VERSION=wanted)
        assert lab.run(lab.home / PROGRAM).startswith(version)


def test_a_bad_download_changes_nothing(lab):
    for _ in ["empty home", "installed"]:
        publish(lab.mirror, "2.0.0")
        refuses(lab, "lists no archive of 3.0.0", CAMPANILE_VERSION="3.0.0")
        refuses(lab, "cannot download", CAMPANILE_BASE_URL=f"{lab.base}/missing")
        (lab.mirror / "cut").touch()
        refuses(lab, "cannot download")
        (lab.mirror / "cut").unlink()
        for damage in [lambda data: data[:4] + bytes([data[4] ^ 1]) + data[5:], lambda data: data[:-9]]:
            for archive in lab.mirror.glob("*.tar.gz"):
                archive.write_bytes(damage(archive.read_bytes()))
            refuses(lab, "checksum")
        (lab.mirror / "SHA256SUMS").write_text("<html>Sign in</html>")
        refuses(lab, "lists no archive")
        publish(lab.mirror, "1.0.0")
        install(lab)
    publish(lab.mirror, "2.0.0", status=1)
    refuses(lab, "does not run")


def test_a_truncated_script_changes_nothing(lab):
    publish(lab.mirror, "1.0.0")
    for line in re.finditer("\n", SCRIPT[SCRIPT.index("\n{\n") + 2 : -2]):
        refuses(lab, "Syntax error", script=SCRIPT[: SCRIPT.index("\n{\n") + 2 + line.end()])


def test_the_prefix_must_be_writable(lab):
    publish(lab.mirror, "1.0.0")
    lab.run("mkdir", "-m", "555", lab.home / "closed")
    refuses(lab, "set CAMPANILE_PREFIX", CAMPANILE_PREFIX=str(lab.home / "closed"))
    install(lab, CAMPANILE_PREFIX=str(lab.home / "open"))
    assert lab.run(lab.home / "open/bin/campanile").startswith("1.0.0")


def test_wget_and_shasum_are_enough(lab):
    publish(lab.mirror, "1.0.0")
    tools = lab.folder / "tools"
    tools.mkdir()
    for name in ["dash", "uname", "mktemp", "grep", "head", "mkdir", "tar", "gzip", "cp", "chmod", "mv", "rm"]:
        (tools / name).symlink_to(shutil.which(name))
    for name in ["wget", "shasum"]:
        refuses(lab, f"nor {name} is installed", PATH=str(tools))
        (tools / name).symlink_to(shutil.which(name))
    install(lab, PATH=str(tools))
    assert lab.run(lab.home / PROGRAM).startswith("1.0.0")


def check_release(packages):
    with user_with_mirror(packages) as lab:
        install(lab)
        licenses = (lab.home / ".local/share/doc/campanile/THIRD-PARTY-LICENSES").read_text()
        for expected in ["\ntokio ", "\npreact ", "\n@preact/signals-core ", "Mozilla Public License"]:
            assert expected in licenses, f"the licences lack {expected!r}"
        lab.run_first_job(lab.home / PROGRAM)
        print("install.sh: a job ran, and the dashboard is served")


if __name__ == "__main__":
    for name, test in list(globals().items()):
        if name.startswith("test_"):
            with user_with_mirror() as lab:
                test(lab)
            print(f"{name}: passed")
    if sys.argv[1:]:
        check_release(Path(sys.argv[1]).resolve())
