#!/usr/bin/env python3
"""Tests the command line and the dashboard behind a real nginx, with the settings of the manual and compression."""

import json
import re
import urllib.request

from lab import ROOT, TOKEN, Lab, free_port, wait_for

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

with Lab() as lab:
    lab.start_node()
    port = free_port()
    config = CONFIG.replace("MANUAL", MANUAL).replace("https:", "http:")
    config = re.sub("listen 443.*", f"listen 127.0.0.1:{port};", config)
    config = config.replace("node1.example:7700", f"127.0.0.1:{free_port()}")
    config = re.sub("node[23].example:7700", lab.url.removeprefix("http://"), config)
    lab.start("nginx", "nginx", "-p", lab.folder, "-e", "stderr", "-c", lab.write("nginx.conf", config))
    proxy = f"http://127.0.0.1:{port}"
    endpoints = f"--endpoint={proxy}/no-route,{proxy}/campanile1,{proxy}/campanile2"
    wait_for("nginx", lambda: lab.campanile("schedule", "create", "job", "--every=1d", "--command=true", endpoints))
    lab.run("node", ROOT / "node/ui/test/behind-proxy.js", f"{proxy}/campanile/", TOKEN)
    assert lab.get("/v1/schedules/default/job")["target"]["command"]["run"] == "echo changed"

    def send(path, body=None):
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"{proxy}/campanile2/v1/schedules/default/job{path}", body, headers)
        return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request))

    # This is more than the 1 MiB that nginx allows by default.
    timers = [{"key": f"order/{n}", "at": "2035-01-01T00:00:00Z", "payload": "x" * 2000} for n in range(1000)]
    send("/timers", json.dumps({"set": timers}).encode())
    assert send("/timers/order%2F42")["key"] == "order/42"
    print("the command line passes a node that is down, and the dashboard saves below a prefix")
