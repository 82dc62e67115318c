#!/usr/bin/env python3
"""Tests the command line and the dashboard behind a real nginx, with the TLS block of the manual and compression."""

import base64
import hashlib
import json
import os
import re
import shlex
import ssl
import threading
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

from lab import ROOT, TOKEN, Cluster, Lab, free_port, wait_for

CONFIG = """
daemon off; master_process off; user root root; pid nginx.pid; error_log stderr;
events {}
http {
  access_log off;
  client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
  gzip on; gzip_min_length 1; gzip_types application/json;
  MANUAL
}
"""
MANUAL = (ROOT / "docs/operations/failover.md").read_text().split("```nginx")[1].split("```")[0]


class Recorder(HTTPServer):
    """Takes the place of a node, and records the tokens that it gets."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), RecordToken)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.connections = 0
        self.tokens: list[str | None] = []

    def use_certificate(self, stem: Path) -> None:
        # A new context has no sessions that nginx could resume.
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(f"{stem}.pem", f"{stem}-key.pem")
        self.tls = tls

    def get_request(self) -> tuple[ssl.SSLSocket, Any]:
        connection, address = super().get_request()
        self.connections += 1
        return self.tls.wrap_socket(connection, server_side=True), address

    def handle_error(self, *_: object) -> None:
        """nginx resets a connection whose certificate it rejects."""


class RecordToken(BaseHTTPRequestHandler):
    server: Recorder

    def do_GET(self) -> None:
        self.server.tokens.append(self.headers["Authorization"])
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n{}")


def browser_that_trusts(lab: Lab, certificate: str) -> str:
    """Returns a script that starts Chromium, which has no option for a CA file but one for the hash of a public key."""
    script = (
        "new crypto.X509Certificate(fs.readFileSync(process.argv[1])).publicKey.export({type: 'spki', format: 'der'})"
    )
    key = bytes.fromhex(lab.run("node", "--print", f"{script}.toString('hex')", certificate))
    option = f"--ignore-certificate-errors-spki-list={base64.b64encode(hashlib.sha256(key).digest()).decode()}"
    command = shlex.join([os.environ.get("CHROMIUM", "/usr/bin/chromium"), option])
    wrapper = lab.write("chromium", f'#!/bin/sh\nexec {command} "$@"\n')
    wrapper.chmod(0o755)
    return str(wrapper)


with Lab() as lab, Recorder() as recorder:
    cluster = Cluster(lab, 1, tls=True)
    [node] = cluster.nodes
    lab.campanile("cert", "node", "127.0.0.1", "--name=campanile")
    (lab.folder / "other").mkdir()
    lab.campanile("cert", "init", "--dir=other")
    lab.campanile("cert", "node", "localhost", "--dir=other")
    request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -out self-signed.pem -keyout self-signed-key.pem"
    lab.run("openssl", *request.split())
    recorder.use_certificate(lab.folder / "self-signed")
    threading.Thread(target=recorder.serve_forever, daemon=True).start()

    port = free_port()
    config = CONFIG.replace("MANUAL", MANUAL).replace("listen 443", f"listen 127.0.0.1:{port}")
    config = config.replace("node1.example:7700", f"127.0.0.1:{free_port()}")
    config = config.replace("node2.example:7700", node.url.removeprefix("https://"))
    config = config.replace("node3.example:7700", f"127.0.0.1:{recorder.server_port}")
    assert not re.search(r"\.example|listen (?!127)", config), (
        "the manual has an address that this test does not replace"
    )
    lab.start("nginx", "nginx", "-p", lab.folder, "-e", "stderr", "-c", lab.write("nginx.conf", config))
    proxy = f"https://127.0.0.1:{port}"
    endpoints = f"--endpoint={proxy}/no-route,{proxy}/campanile1,{proxy}/campanile2"
    wait_for("nginx", lambda: lab.campanile("schedule", "create", "job", "--every=1d", "--command=true", endpoints))
    browser = {"CHROMIUM": browser_that_trusts(lab, "campanile.pem")}
    lab.run("node", ROOT / "node/ui/test/behind-proxy.js", f"{proxy}/campanile/", TOKEN, env=browser)
    assert node.get("/v1/schedules/default/job")["target"]["command"]["run"] == "echo changed"

    def send(path: str, body: bytes | None = None, prefix: str = "campanile2") -> Any:
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"{proxy}/{prefix}/v1/schedules/default/job{path}", body, headers)
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=cluster.tls)
        return json.load(urllib.request.build_opener(*handlers).open(request))

    # This is more than the 1 MiB that nginx allows by default.
    timers = [{"key": f"order/{n}", "at": "2035-01-01T00:00:00Z", "payload": "x" * 2000} for n in range(1000)]
    send("/timers", json.dumps({"set": timers}).encode())
    assert send("/timers/order%2F42")["key"] == "order/42"
    print("the command line passes a node that is down, and the dashboard saves below a prefix")

    # Both certificates have the right name. The second is from the CA of another cluster.
    for certificate in ("self-signed", "other/localhost"):
        recorder.use_certificate(lab.folder / certificate)
        before = recorder.connections
        try:
            send("", prefix="campanile3")
            status = 200
        except urllib.error.HTTPError as error:
            status = error.code
        assert (status, recorder.tokens, recorder.connections > before) == (502, [], True), (certificate, status)
    recorder.use_certificate(lab.folder / "127.0.0.1/node")
    send("", prefix="campanile3")
    assert recorder.tokens == [f"Bearer {TOKEN}"]
    print("only a server with a certificate of the cluster gets a token")
