#!/usr/bin/env python3
"""Runs a crontab under Debian's cron and as imported schedules, with one local mail server, and compares the two.

    compare-mail-with-cron.py PATH_OF_CAMPANILE

Campanile must mail everything that cron mails, and only the lines named `broken-…` may be unhealthy. It takes up to
two minutes, and needs root. Cron sees no other crontab of the machine.
"""

import contextlib
import email
import email.policy
import fcntl
import json
import os
import shutil
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from email.message import EmailMessage
from pathlib import Path

CRONTAB = Path(__file__).resolve().with_name("mail.crontab")
MAILS: list[EmailMessage] = []
SENDMAIL = """#!{python}
import smtplib, sys
smtplib.SMTP("127.0.0.1", {port}).sendmail("cron@example.com", ["ops@example.com"], sys.stdin.buffer.read())
"""
NODE = """data_dir = "data"
api.listen = "127.0.0.1:{api}"
peer.listen = "127.0.0.1:{peer}"
smtp = {{ host = "127.0.0.1", port = {port}, tls = "none", from = "campanile@example.com" }}
"""


class MailServer(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        self.wfile.write(b"220 ready\r\n")
        for line in self.rfile:
            if line.upper().startswith(b"DATA"):
                self.wfile.write(b"354 go on\r\n")
                raw = b"".join(iter(self.rfile.readline, b".\r\n")).replace(b"\n..", b"\n.")
                MAILS.append(email.message_from_bytes(raw, policy=email.policy.default))
            self.wfile.write(b"221 bye\r\n" if line.upper().startswith(b"QUIT") else b"250 ok\r\n")


def body(mail: EmailMessage) -> str:
    payload = mail.get_payload(decode=True)
    return (payload if isinstance(payload, bytes) else b"").decode().replace("\r\n", "\n").strip()


def wait_for(condition: Callable[[], object], seconds: int) -> None:
    deadline = time.monotonic() + seconds
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.5)


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def start(stack: contextlib.ExitStack, *words: str) -> subprocess.Popen[bytes]:
    process = stack.enter_context(subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
    stack.callback(process.terminate)
    return process


def mail_of_cron(port: int) -> dict[int, str]:
    """Returns what cron mails in one minute, by the number of the line."""
    cron = shutil.copy("/usr/sbin/cron", ".")
    for folder in ("/etc/cron.d", "/var/spool/cron/crontabs", "/usr/sbin"):
        subprocess.run(["mount", "-t", "tmpfs", "none", folder], check=True)
    subprocess.run(["mount", "--bind", "/dev/null", "/etc/crontab"], check=True)
    Path("/usr/sbin/sendmail").write_text(SENDMAIL.format(python=sys.executable, port=port))
    Path("/usr/sbin/sendmail").chmod(0o755)
    numbered = "".join(f"CRONTAB_LINE={n}\n{line}\n" for n, line in enumerate(CRONTAB.read_text().splitlines(), 1))
    subprocess.run(["crontab", "-"], input=numbered + "* * * * * touch /run/began\n", text=True, check=True)
    with contextlib.ExitStack() as stack:
        pid = start(stack, cron, "-f").pid
        wait_for(Path("/run/began").exists, 90)
        wait_for(lambda: not Path(f"/proc/{pid}/task/{pid}/children").read_text(), 40)
    variables = [(dict(it.strip("<>").split("=", 1) for it in mail.get_all("X-Cron-Env", [])), mail) for mail in MAILS]
    return {int(of_mail["CRONTAB_LINE"]): body(mail) for of_mail, mail in variables}


def compare(program: str, port: int, of_cron: dict[int, str], stack: contextlib.ExitStack) -> int:
    """Runs each line once as a schedule. Returns the number of differences."""

    def campanile(*words: str) -> str:
        return subprocess.run([program, *words], capture_output=True, text=True, check=False).stdout

    def has_mailed(name: str, text: str) -> bool:
        return any(mail["Subject"].startswith(f"Output of {name}:") and body(mail).startswith(text) for mail in MAILS)

    api = free_port()
    os.environ["CAMPANILE_ENDPOINT"] = f"http://127.0.0.1:{api}"
    Path("node.toml").write_text(NODE.format(api=api, peer=free_port(), port=port))
    start(stack, program, "serve", "--config", "node.toml")
    wait_for(lambda: json.loads(campanile("cluster", "status", "-o", "json") or "{}").get("format_version", 0) >= 7, 60)
    start(stack, program, "worker", "--spool", "spool")
    # Only the triggers run them.
    Path("crontab").write_text(CRONTAB.read_text().replace("* * * * *", "0 0 29 2 *"))
    printed = campanile("import", "crontab", "crontab", "--tz", "UTC").splitlines()
    lines = [int(line.split()[2].rstrip(":")) for line in printed if line.startswith("# line ")]
    names = ["default/" + line.split()[1].strip('"') for line in printed if line.startswith("name: ")]
    campanile("import", "crontab", "crontab", "--tz", "UTC", "--apply")
    for name in names:
        campanile("schedule", "trigger", name, "--wait")
    expected = [(name, of_cron[line]) for line, name in zip(lines, names, strict=True) if line in of_cron]
    wait_for(lambda: all(has_mailed(name, text) for name, text in expected), 60)
    unhealthy, differences = campanile("schedule", "ls", "--status", "unhealthy", "-o", "name").split(), 0
    for line, name in zip(lines, names, strict=True):
        is_mailed, is_red = has_mailed(name, of_cron.get(line, "")), name in unhealthy
        differs = is_mailed != (line in of_cron) or is_red != name.startswith("default/broken-")
        differences += differs
        facts = f"cron mails: {line in of_cron!s:5}  we mail that: {is_mailed!s:5}  unhealthy: {is_red!s:5}"
        print(f"{'DIFFERS' if differs else 'same   '}  {facts}  {name}")
    print(f"{len(names)} lines, {len(of_cron)} mails of cron, {differences} differences")
    return differences if of_cron and names else 1


def main() -> int:
    if os.geteuid() != 0 or not Path("/usr/sbin/cron").exists() or len(sys.argv) != 2:
        sys.exit(f"{__doc__}\nInstall cron with `apt-get install cron`.")
    if "IN_NAMESPACE" not in os.environ:
        # Only this script and its processes see the mounts.
        environment = os.environ | {"IN_NAMESPACE": "1"}
        return subprocess.call(["unshare", "--mount", sys.executable, *sys.argv], env=environment)
    program = str(Path(sys.argv[1]).resolve())
    subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
    with contextlib.ExitStack() as stack:
        os.chdir(stack.enter_context(tempfile.TemporaryDirectory()))
        fcntl.flock(stack.enter_context(Path("/run/held.lock").open("w")), fcntl.LOCK_EX)
        server = stack.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), MailServer))
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        port = server.server_address[1]
        return 1 if compare(program, port, mail_of_cron(port), stack) else 0


if __name__ == "__main__":
    sys.exit(main())
