#!/usr/bin/env python3
"""Tests that `at_most_once` webhooks arrive once at nginx and gunicorn, which close their connections by default."""

import collections
import json
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.request import Request, urlopen

from lab import TOKEN, Lab, free_port, wait_for

NGINX = """
daemon off; master_process off; user root root; pid nginx.pid; error_log stderr;
events {}
http {
  log_format ids '$server_protocol $http_webhook_id'; access_log arrivals ids;
  client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
  server { listen 127.0.0.1:PORT ssl http2; ssl_certificate server.pem; ssl_certificate_key server.key; return 204; }
}
"""
APPLICATION = """
def app(environ, respond):
    environ["wsgi.input"].read()
    with open("arrivals", "a") as log:
        log.write(f"{environ['SERVER_PROTOCOL']} {environ['HTTP_WEBHOOK_ID']}\\n")
    respond("204 No Content", [])
    return []
"""


def create(lab: Lab, name: str, url: str, *flags: str) -> None:
    lab.campanile("schedule", "create", name, "--url", url, "--delivery=at_most_once", *flags)


def check_arrivals(lab: Lab, count: int, protocol: str) -> None:
    def states() -> collections.Counter[str] | None:
        firings = json.loads(lab.campanile("firing", "ls", "--limit=5000", "-o", "json"))
        found = collections.Counter(firing["state"] for firing in firings)
        return found if found["succeeded"] + found["unknown"] + found["failed"] >= count else None

    assert (found := wait_for("all firings to end", states, 300)) == {"succeeded": count}, found
    arrivals = (lab.folder / "arrivals").read_text().splitlines()
    assert len(arrivals) == len(set(arrivals)) == count, (len(arrivals), len(set(arrivals)))
    assert all(line.startswith(protocol) for line in arrivals)
    print(f"{count} webhooks have arrived once over {protocol}")


def test_nginx() -> None:
    """It ends a connection after 1,000 requests."""
    with Lab() as lab:
        port = free_port()
        names = ["-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
        lab.run("openssl", "req", "-x509", "-nodes", "-keyout", "server.key", "-out", "server.pem", *names)
        lab.start("nginx", "nginx", "-p", lab.folder, "-c", lab.write("nginx.conf", NGINX.replace("PORT", str(port))))
        wait_for("nginx", (lab.folder / "nginx.pid").exists)
        lab.start_node(env={"CAMPANILE_DISPATCH__CA_FILE": str(lab.folder / "server.pem")})
        create(lab, "job", f"https://127.0.0.1:{port}/", "--manual")
        at = (datetime.now(UTC) + timedelta(seconds=5)).isoformat(timespec="milliseconds")
        for first in range(0, 3000, 500):
            body = json.dumps({"set": [{"key": f"k{n}", "at": at} for n in range(first, first + 500)]}).encode()
            headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
            urlopen(Request(f"{lab.url}/v1/schedules/default/job/timers", body, headers)).close()
        check_arrivals(lab, 3000, "HTTP/2")


def test_gunicorn() -> None:
    """It closes a connection that has been idle for two seconds. Each port has one schedule, and so one connection."""
    with Lab() as lab:
        lab.write("receiver.py", APPLICATION)
        ports = [free_port() for _ in range(10)]
        binds = [f"--bind=127.0.0.1:{port}" for port in ports]
        lab.start("gunicorn", Path(sys.executable).with_name("gunicorn"), "--threads=4", *binds, "receiver:app")
        wait_for("gunicorn", lambda: "Booting worker" in (lab.folder / "gunicorn.log").read_text())
        lab.start_node()
        start = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=20)
        times = [f"--{flag}={start.isoformat()}" for flag in ("anchor", "start-at")]
        times.append(f"--end-at={(start + timedelta(seconds=79)).isoformat()}")
        for port in ports:
            create(lab, f"job{port}", f"http://127.0.0.1:{port}/", "--every=2s", *times)
        check_arrivals(lab, 400, "HTTP/1.1")


if __name__ == "__main__":
    test_nginx()
    test_gunicorn()
