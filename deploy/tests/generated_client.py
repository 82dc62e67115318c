#!/usr/bin/env python3
"""Generates a client with openapi-python-client, and lets it parse a real response of every type."""

import datetime
import importlib
import json
import re
import sys
import time
from pathlib import Path

import httpx
from lab import TOKEN, Lab, free_port, wait_for

JOB = "/v1/schedules/shop/job"
NOW = datetime.datetime.now(datetime.timezone.utc)
parsed_types = set()


def at(hours):
    return (NOW + datetime.timedelta(hours=hours)).strftime("%Y-%m-%dT%H:%M:%SZ")


def type_of(response):
    """Returns the schema of a JSON response of the document as a text."""
    return json.dumps(response.get("content", {}).get("application/json", {}).get("schema"))


def plain(value):
    """Returns a value without what a round trip through the classes may change: null fields and the form of times."""
    if isinstance(value, dict):
        return {key: plain(item) for key, item in value.items() if item is not None}
    if isinstance(value, list):
        return list(map(plain, value))
    is_time = isinstance(value, str) and re.fullmatch(r"\d{4}-.{5}T[\d:.]+(Z|[-+]\d\d:\d\d)", value)
    return datetime.datetime.fromisoformat(value) if is_time else value


def call(method, path, body=None, content=None):
    """Sends a request, parses the response with the generated code, and returns its JSON."""
    response = http.request(method, path, json=body, content=content, headers=content and OCTETS)
    return check(method, path, response)


def check(method, path, response):
    fits = [known for known in document["paths"] if re.fullmatch(re.sub("{.*?}", "[^/]+", known), path.split("?")[0])]
    operation = next(found for known in fits if (found := document["paths"][known].get(method.lower())))
    assert response.is_success, (path, response.text)
    tag = operation["tags"][0].replace(" ", "_")
    module = importlib.import_module(f"generated.api.{tag}.{operation['operationId']}")
    parsed = module._parse_response(client=client, response=response)
    again = [item.to_dict() for item in parsed] if isinstance(parsed, list) else parsed.to_dict()
    assert plain(again) == plain(response.json()), (path, again, response.text)
    parsed_types.add(type_of(operation["responses"][str(response.status_code)]))
    return response.json()


def work():
    definition = {"specs": [{"cron": "0 * * * *"}], "target": {"queue": {"name": "q"}}, "payload": {"n": 1}}
    for _ in range(2):
        call("PUT", "/v1/calendars/off", {"dates": ["2130-01-01"]})
        call("PUT", JOB, definition | {"exclude": [{"calendar": "off"}]})
    call("PUT", "/v1/calendars/off?dry_run=true", {"dates": []})
    call("PUT", f"{JOB}?dry_run=true", definition)
    webhook = {"name": "hook", "specs": [], "target": {"webhook": {"url": f"http://127.0.0.1:{free_port()}"}}}
    call("POST", "/v1/apply", {"schedules": [webhook]})
    call("POST", "/v1/schedules/default/hook/trigger", {})
    firing = call("POST", f"{JOB}/trigger", {})["id"]
    lease = "/v1/leases/" + call("POST", "/v1/queues/q/lease", {"worker": "w"})[0]["lease"]
    call("POST", f"{lease}/heartbeat", {})
    call("PUT", f"{lease}/output?offset=0", content=b"text")
    call("POST", f"{lease}/settle", {"outcome": "failed"})
    call("PUT", "/v1/queues/q", {})
    call("PUT", "/v1/secrets/hook", {"secret": "whsec_" + "A" * 44})
    call("POST", "/v1/tokens", {"name": "reader", "scopes": ["read"]})
    call("POST", "/v1/preview", {"specs": definition["specs"]})
    call("POST", "/v1/notify/test", {})
    for dry_run in [True, False]:
        call("POST", "/v1/backfills", {"schedule": "shop/job", "after": at(-3), "until": at(-1), "dry_run": dry_run})
    call("POST", f"{JOB}/watermark", {"to": at(3)})
    return firing


def read(firing):
    for path, operations in document["paths"].items():
        if "{" not in path and type_of(operations.get("get", {}).get("responses", {}).get("200", {})) != "null":
            call("GET", path + ("?schedule=shop/job" if path == "/v1/lanes" else ""))
    index = call("GET", "/v1/ledger")["items"][-1]["position"].split(".")[0]
    for path in ["", "/next", "/revisions", f"?as_of={index}"]:
        call("GET", JOB + path)
    for path in [f"/v1/firings/{firing}", "/v1/explain/shop/job", f"/v1/schedules?as_of={index}"]:
        call("GET", path)
    for action in ["rerun", "discard"]:
        call("POST", f"/v1/dead_letters/{action}", {"schedule": "shop/job"})


def restart_and_restore():
    """Causes an outage, and restores a backup into a new node."""
    call("PUT", "/v1/schedules/shop/often", {"specs": [{"every": "1s"}], "target": {"queue": {"name": "q"}}})
    lab.node.kill()
    time.sleep(3)
    lab.node.start()
    outage = wait_for("an outage", lambda: lab.get("/v1/outages")["items"], 15)[0]
    call("GET", "/v1/outages")
    call("GET", f"/v1/outages/{outage['id']}")
    backup = http.get("/v1/backup").content
    lab.start_node()
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/vnd.campanile.backup"}
    check("POST", "/v1/restore", httpx.post(f"{lab.url}/v1/restore", content=backup, headers=headers, trust_env=False))


OCTETS = {"Content-Type": "application/octet-stream"}
with Lab() as lab:
    lab.start_node()
    document = lab.get("/v1/openapi.json")
    source = lab.write("openapi.json", json.dumps(document))
    config = lab.write("generator.json", json.dumps({"post_hooks": []}))
    generator = Path(sys.executable).with_name("openapi-python-client")
    arguments = ["--path", source, "--config", config, "--meta=none", "--output-path=generated"]
    lab.run(generator, "generate", *arguments)
    sys.path.insert(0, str(lab.folder))
    client = importlib.import_module("generated").AuthenticatedClient(lab.url, TOKEN, raise_on_unexpected_status=True)
    http = httpx.Client(base_url=lab.url, headers={"Authorization": f"Bearer {TOKEN}"}, trust_env=False)
    read(work())
    restart_and_restore()
    responses = [
        one for path in document["paths"].values() for verb in path.values() for one in verb["responses"].values()
    ]
    missing = set(map(type_of, responses)) - parsed_types - {"null"}
    assert not missing, missing
    print(f"the generated client parses all {len(parsed_types)} types of responses")
