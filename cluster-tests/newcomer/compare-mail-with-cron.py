#!/usr/bin/env python3
"""Runs a crontab under Debian's cron and as imported schedules, with one local mail server, and compares the two.

    PYTHONPATH=deploy/tests cluster-tests/newcomer/compare-mail-with-cron.py PATH_OF_CAMPANILE

Campanile must mail everything that cron mails, and only the lines named `broken-…` may be unhealthy. It takes up to
two minutes, and needs root. Cron sees no other crontab of the machine.
"""

import contextlib
import email
import email.policy
import fcntl
import os
import shutil
import socketserver
import subprocess
import sys
import threading
from email.message import EmailMessage
from pathlib import Path

from lab import Lab, Node, free_port, kill, wait_for

CRONTAB = Path(__file__).resolve().with_name("mail.crontab")
MAILS: list[EmailMessage] = []
SENDMAIL = """#!{python}
import smtplib, sys
smtplib.SMTP("127.0.0.1", {port}).sendmail("cron@example.com", ["ops@example.com"], sys.stdin.buffer.read())
"""
NODE = """peer.listen = "127.0.0.1:{peer}"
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


def mail_of_cron(lab: Lab, port: int) -> dict[int, str]:
    """Returns what cron mails in one minute, by the number of the line."""
    cron = shutil.copy("/usr/sbin/cron", lab.folder)
    for folder in ("/etc/cron.d", "/var/spool/cron/crontabs", "/usr/sbin"):
        subprocess.run(["mount", "-t", "tmpfs", "none", folder], check=True)
    subprocess.run(["mount", "--bind", "/dev/null", "/etc/crontab"], check=True)
    Path("/usr/sbin/sendmail").write_text(SENDMAIL.format(python=sys.executable, port=port))
    Path("/usr/sbin/sendmail").chmod(0o755)
    numbered = "".join(f"CRONTAB_LINE={n}\n{line}\n" for n, line in enumerate(CRONTAB.read_text().splitlines(), 1))
    subprocess.run(["crontab", "-"], input=numbered + "* * * * * touch /run/began\n", text=True, check=True)
    daemon = lab.start("cron", cron, "-f")
    wait_for("the next minute", Path("/run/began").exists)
    with contextlib.suppress(AssertionError):
        wait_for("the jobs", lambda: not Path(f"/proc/{daemon.pid}/task/{daemon.pid}/children").read_text(), 40)
    kill(daemon)
    variables = [(dict(it.strip("<>").split("=", 1) for it in mail.get_all("X-Cron-Env", [])), mail) for mail in MAILS]
    return {int(of_mail["CRONTAB_LINE"]): body(mail) for of_mail, mail in variables}


def compare(lab: Lab, program: str, port: int, of_cron: dict[int, str]) -> int:
    """Runs each line once as a schedule. Returns the number of differences."""

    def campanile(*words: str) -> str:
        return lab.run(program, *words, check=False)

    def has_mailed(name: str, text: str) -> bool:
        return any(mail["Subject"].startswith(f"Output of {name}:") and body(mail).startswith(text) for mail in MAILS)

    lab.write("node.toml", NODE.format(peer=free_port(), port=port))
    node = Node(lab, "--config=node.toml", binary=program)
    lab.env["CAMPANILE_ENDPOINT"] = node.url
    wait_for("format version 7", lambda: node.get("/v1/cluster")["format_version"] >= 7)
    lab.start("worker", program, "worker", "--spool", "spool")
    # Only the triggers run them.
    lab.write("crontab", CRONTAB.read_text().replace("* * * * *", "0 0 29 2 *"))
    printed = campanile("import", "crontab", "crontab", "--tz", "UTC").splitlines()
    lines = [int(line.split()[2].rstrip(":")) for line in printed if line.startswith("# line ")]
    names = ["default/" + line.split()[1].strip('"') for line in printed if line.startswith("name: ")]
    campanile("import", "crontab", "crontab", "--tz", "UTC", "--apply")
    for name in names:
        campanile("schedule", "trigger", name, "--wait")
    expected = [(name, of_cron[line]) for line, name in zip(lines, names, strict=True) if line in of_cron]
    # The table below shows which mails are missing.
    with contextlib.suppress(AssertionError):
        wait_for("the mails", lambda: all(has_mailed(name, text) for name, text in expected), 60)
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
    with Lab() as lab, Path("/run/held.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        server = lab.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), MailServer))
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        port = server.server_address[1]
        return 1 if compare(lab, program, port, mail_of_cron(lab, port)) else 0


if __name__ == "__main__":
    sys.exit(main())
