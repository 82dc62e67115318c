#!/usr/bin/env python3
"""Tests `--output-archive` and backups with a real S3 server, SeaweedFS, which checks signatures and checksums."""

import json
import re
import time
import urllib.parse
import urllib.request

from lab import BINARY, Lab, free_port, wait_for

with Lab() as lab:
    keys = [{"accessKey": "archive", "secretKey": "secret"}]
    users = [{"name": "archive", "credentials": keys, "actions": ["Write", "List"]}]
    users.append({"name": "anonymous", "actions": ["Read", "Admin"]})
    lab.write("s3.json", json.dumps({"identities": users}))
    parts = ["master", "volume", "filer", "s3"]
    ports = {f"{part}.port{kind}": free_port() for part in parts for kind in ["", ".grpc"]}
    flags = "-dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.volumeSizeLimitMB=16 -s3"
    flags += " -s3.config=s3.json -s3.port.iceberg=0"
    lab.start("weed", "weed", "server", *flags.split(), *(f"-{name}={port}" for name, port in ports.items()))
    s3, opener = f"http://127.0.0.1:{ports['s3.port']}", urllib.request.build_opener(urllib.request.ProxyHandler({}))
    wait_for("the bucket", lambda: opener.open(urllib.request.Request(f"{s3}/logs", method="PUT")))

    env = {"ENDPOINT_URL": s3, "ACCESS_KEY_ID": "archive", "SECRET_ACCESS_KEY": "secret"}
    env = {f"CAMPANILE_ARCHIVE_{name}": value for name, value in env.items()}
    lab.start_node(env=env)
    lab.campanile("schedule", "create", "job", "--every=1d", "--command", "seq 100000; echo $AWS_ACCESS_KEY_ID")
    env |= {"AWS_ACCESS_KEY_ID": "of-the-job", "AWS_SECRET_ACCESS_KEY": "other"}
    lab.start("worker", BINARY, "worker", "--quiet", "--output-archive", "s3://logs/a b+c", env=env)
    lab.campanile("schedule", "trigger", "job", "--wait")
    key = lab.campanile("logs", "job").splitlines()[-1].removeprefix("[whole output: s3://").removesuffix("]")
    stored = opener.open(f"{s3}/{urllib.parse.quote(key)}").read().decode()
    assert stored.split() == [*map(str, range(1, 100_001)), "of-the-job"], stored[-100:]
    print("the bucket has the whole output, and the command has its own key")

    lab.campanile("schedule", "create", "backup", "--every=1d", "--backup-to", "s3://logs/backups", "--keep=2")
    written = []
    for _ in range(3):
        written += re.findall(r"s3://logs/(\S+):", lab.campanile("schedule", "trigger", "backup", "--wait"))
        time.sleep(1)
    listed = opener.open(f"{s3}/logs?list-type=2&prefix=backups/").read().decode()
    assert len(written) == 3 and re.findall("<Key>(.*?)</Key>", listed) == written[1:], (written, listed)
    (lab.folder / "backup").write_bytes(opener.open(f"{s3}/logs/{written[-1]}").read())
    lab.campanile("restore", "backup", "--verify-only")
    print("the bucket has the two newest backups")
