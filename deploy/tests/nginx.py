#!/usr/bin/env python3
"""Tests the command line and the dashboard behind a real nginx, with compression and a path prefix."""

from lab import ROOT, TOKEN, Lab, free_port, wait_for

CONFIG = """
daemon off; master_process off; user root root; pid nginx.pid; error_log stderr;
events {}
http {
  access_log off;
  client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
  gzip on; gzip_min_length 1; gzip_types application/json;
  server {
    listen 127.0.0.1:PORT;
    location /campanile/ { proxy_pass NODE/; proxy_http_version 1.1; proxy_set_header Host $http_host; }
    location /down/ { proxy_pass http://127.0.0.1:CLOSED/; }
    location / { return 404; }
  }
}
"""

with Lab() as lab:
    lab.start_node()
    port = free_port()
    config = CONFIG.replace("PORT", str(port)).replace("NODE", lab.url).replace("CLOSED", str(free_port()))
    lab.start("nginx", "nginx", "-p", lab.folder, "-e", "stderr", "-c", lab.write("nginx.conf", config))
    proxy = f"http://127.0.0.1:{port}"
    endpoints = f"--endpoint={proxy}/down,{proxy}/campanile"
    wait_for("nginx", lambda: lab.campanile("schedule", "create", "job", "--every=1d", "--command=true", endpoints))
    lab.run("node", ROOT / "node/ui/test/behind-proxy.js", f"{proxy}/campanile/", TOKEN)
    assert lab.get("/v1/schedules/default/job")["target"]["command"]["run"] == "echo changed"
    print("the command line passes a node that is down, and the dashboard saves below a prefix")
