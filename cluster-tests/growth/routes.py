"""A request for each operation of the API. Each function prepares its request, and returns the path and the body."""

import re
import time

from lab import TOKEN
from sites import JOB, in_queue, moment

DAILY = "/v1/schedules/base/daily"
DEFINITION = {"specs": [], "target": in_queue("base")}
# Their parameters, apart from those of OBJECTS.
PLAIN = {"namespace": "base", "name": "job", "key": "k"}

# These need several nodes, an identity provider, an empty cluster or an outage. So only their refusal is measured.
REFUSED = (
    """
POST /v1/cluster/accept-clock, DELETE /v1/cluster/nodes/{id}, POST /v1/cluster/transfer, GET /v1/outages/{id},
POST /v1/restore, GET /v1/restore/gap, POST /v1/restore/release, POST /v1/session/authorize, POST /v1/session/callback,
POST /v1/session/device, POST /v1/session/device/token, GET /v1/session/provider, POST /v1/session/refresh,
POST /v1/session/revoke
""".strip()
    .replace("\n", " ")
    .split(", ")
)

# Lists and reports, which can read every object. Most need no preparation.
ON_ALL = re.findall(
    r"\S+",
    """audit backfills backup calendars cluster dead_letters firings freezes hosts incidents ledger ledger/export missed
    namespaces outages overview queues recipients schedules secrets silences stats timeline timers tokens upcoming
    verify workers""",
)

# The objects that can be put and deleted, with their bodies.
OBJECTS = {
    "calendars/{name}": lambda n: {"dates": [f"2040-01-{1 + n % 28:02}"]},
    "freezes/{name}": lambda n: {"namespace": "frozen", "until": moment(600 + n)},
    "silences/{name}": lambda n: {"namespace": "base", "schedule": "daily", "until": moment(600 + n)},
    "queues/{name}": lambda n: {"max_in_flight": 1 + n},
    "secrets/{name}": lambda n: {"secret": f"a-secret-that-is-long-enough-{n}"},
    "recipients": lambda n: {"on": ["failed"], "after_failures": 2 + n % 9},
    "recipients/{namespace}": lambda n: {"on": ["failed"], "after_failures": 2 + n % 9},
    "schedules/{namespace}/{name}/timers/{key}": lambda n: {"delay": f"{1 + n}h"},
}


def requests(site):
    """Returns the functions by their operation, such as `GET /v1/queues/{name}`."""
    call, number = site.call, lambda: next(site.numbers)
    table = {f"GET /v1/{path}": lambda path=path: (f"/v1/{path}", None) for path in ON_ALL}
    table |= {route: lambda route=route: (route.split()[1].format(id=9), {}) for route in REFUSED}

    # The node refuses a backup until it has cleaned up after the last one.
    table["GET /v1/backup"] = lambda: time.sleep(0.5) or ("/v1/backup", None)

    def add(route, body=None, before=None, query=""):
        """`before` can return parameters of the path."""

        def prepare():
            parameters = before() if before else None
            path = route.split()[1].format_map(PLAIN | (parameters if isinstance(parameters, Parameters) else {}))
            return path + query, body() if callable(body) else body

        table[route] = prepare

    def after(method, path, body=None):
        return lambda: call(method, path, body() if callable(body) else body)

    for template, body_of in OBJECTS.items():
        body = lambda body_of=body_of: body_of(number())  # noqa: E731
        put = after("PUT", f"/v1/{template}".format_map(PLAIN), body)
        add(f"PUT /v1/{template}", body)
        add(f"DELETE /v1/{template}", before=put)
        if not template.startswith(("freezes", "silences", "recipients")):
            add(f"GET /v1/{template}", before=put)

    schedule = "/v1/schedules/{namespace}/{name}"
    daily = lambda: Parameters(name="daily")  # noqa: E731

    def new_schedule():
        call("PUT", "/v1/schedules/base/new", DEFINITION)
        return Parameters(name="new")

    def paused():
        call("POST", f"{DAILY}/pause", {})
        return daily()

    def resumed():
        site.send("POST", f"{DAILY}/resume", {})
        return daily()

    def failed():
        return Parameters(id=(firing := site.fail()), firing=firing, name="failing")

    def leased():
        lease = site.lease()
        return Parameters(lease=lease["lease"], id=lease["firing"])

    def backfill():
        return {"schedule": "base/daily", "after": moment(-86_400 * 400), "until": moment(-86_400 * 300), "pace": "1h"}

    def without_backfills():
        for running in call("GET", "/v1/backfills?state=running")["items"]:
            call("DELETE", f"/v1/backfills/{running['id']}")

    def new_backfill():
        without_backfills()
        return Parameters(id=call("POST", "/v1/backfills", backfill())["id"])

    def new_token():
        return Parameters(name=call("POST", "/v1/tokens", {"name": f"t{number()}", "scopes": ["read"]})["name"])

    def new_worker():
        call("POST", "/v1/queues/job/lease", {"worker": (worker := f"idle{number()}"), "max": 1})
        return Parameters(worker=worker)

    def paused_worker():
        call("POST", f"/v1/queues/job/workers/{(found := new_worker())['worker']}/pause", {})
        return found

    def stopped_worker():
        call("DELETE", f"/v1/queues/job/workers/{(found := paused_worker())['worker']}")
        return found

    def triggered():
        call("POST", f"{JOB}/trigger", {})
        return Parameters(name="base")

    described = lambda: {**DEFINITION, "description": str(number())}  # noqa: E731
    timer = after("PUT", f"{JOB}/timers/k", {"delay": "1h"})
    for path in ["", "/firings", "/revisions", "/timers"]:
        add(f"GET {schedule}{path}")
    add(f"GET {schedule}/next", before=daily)
    add(f"PUT {schedule}", described)
    add(f"PATCH {schedule}", lambda: {"description": str(number())})
    add(f"DELETE {schedule}", before=new_schedule)
    add(f"POST {schedule}/trigger", {})
    add(f"POST {schedule}/pause", {}, resumed)
    add(f"POST {schedule}/resume", {}, paused)
    add(f"POST {schedule}/dismiss", {}, failed)
    add(f"POST {schedule}/watermark", lambda: {"to": moment(60 + number())}, daily)
    add(f"POST {schedule}/timers", lambda: {"set": [{"key": f"k{number()}", "delay": "1h"}]})
    add(f"POST {schedule}/ping", None, lambda: Parameters(name="ping"))
    add(f"POST {schedule}/ping_url", None, lambda: Parameters(name="ping"))
    add("POST /v1/apply", lambda: {"schedules": [{"namespace": "base", "name": "job", **described()}]})
    add("POST /v1/preview", {"specs": [{"cron": "0 3 * * *"}]})
    add("GET /v1/explain/{namespace}/{name}", before=daily)
    add("GET /v1/explain/{namespace}/{name}/timers/{key}", before=timer)
    add("GET /v1/timers", before=timer, query="?key=k")
    add("GET /v1/lanes", query="?schedule=base/job")

    for path in ["", "/output", "/rerun"]:
        add(f"GET /v1/firings/{{id}}{path}", before=lambda: Parameters(id=site.firing))
    add("POST /v1/firings/{id}/cancel", {}, leased)
    add("POST /v1/firings/{id}/rerun", {}, failed)
    add("DELETE /v1/dead_letters/{firing}", before=failed)
    add("POST /v1/dead_letters/discard", {"schedule": "base/failing"}, failed)
    add("POST /v1/dead_letters/rerun", {"schedule": "base/failing"}, failed)
    add("POST /v1/backfills", backfill, without_backfills)
    add("GET /v1/backfills/{id}", before=new_backfill)
    add("DELETE /v1/backfills/{id}", before=new_backfill)
    add("GET /v1/incidents/{id}", before=lambda: Parameters(id=site.incident()))
    add("POST /v1/incidents/{id}/dismiss", {}, lambda: Parameters(id=site.incident()))

    add("GET /v1/leases/{lease}", before=leased)
    add("POST /v1/leases/{lease}/heartbeat", {}, leased)
    add("PUT /v1/leases/{lease}/output", b"text", leased, "?offset=0")
    add("POST /v1/leases/{lease}/requeue", None, leased)
    add("POST /v1/leases/{lease}/settle", {"outcome": "succeeded"}, leased)
    add("POST /v1/queues/{name}/lease", {"worker": "w", "max": 1, "ttl": "1h"}, triggered)
    report = lambda: {"reports": [{"lease": site.lease()["lease"], "outcome": "succeeded"}]}  # noqa: E731
    add("POST /v1/queues/{name}/settle", report, lambda: Parameters(name="base"))
    add("GET /v1/queues/{name}/sessions/{session}", before=lambda: Parameters(session="0123456789abcdef"))
    add("POST /v1/queues/{name}/pause", {}, lambda: site.send("POST", "/v1/queues/job/resume", {}))
    add("POST /v1/queues/{name}/resume", {}, after("POST", "/v1/queues/job/pause", {}))
    add("DELETE /v1/queues/{name}/workers/{worker}", before=new_worker)
    add("POST /v1/queues/{name}/workers/{worker}/pause", {}, new_worker)
    add("POST /v1/queues/{name}/workers/{worker}/resume", {}, paused_worker)
    add("POST /v1/queues/{name}/workers/{worker}/forget", {}, stopped_worker)

    deployment = "/v1/applications/{namespace}/{name}/deployments/{id}"
    add(f"PUT {deployment}", {"process": "p"}, lambda: Parameters(id="1"))
    add(f"DELETE {deployment}", None, lambda: Parameters(id="1"), "?process=p")
    add("PUT /v1/namespaces/{name}/limits", lambda: {"schedules": 100 + number()})
    add("POST /v1/notify/test", {"namespace": "base", "notify": {"webhook": site.receiver.url}})
    add("POST /v1/tokens", lambda: {"name": f"t{number()}", "scopes": ["read"]})
    add("GET /v1/tokens/{name}", before=new_token)
    add("DELETE /v1/tokens/{name}", before=new_token)
    add("POST /v1/tokens/{name}/rotate", {}, new_token)
    add("POST /v1/session", {"token": TOKEN})
    # From the oldest row, a part of the work on the first pages would be measured too.
    add("GET /v1/ledger/stream", query="?after=now")
    for route in ["DELETE /v1/session", "GET /v1/whoami"]:
        add(route)
    return table


class Parameters(dict):
    """Parameters of a path."""
