"""Measures how the CPU time of a node grows with what it stores: run.py [DIMENSION... | bursts]

docs/performance.md has the method. Writes every figure to target/growth.json. Needs Linux.
"""

import json
import re
import resource
import statistics
import subprocess
import sys
import time
from dataclasses import asdict, dataclass

import routes
from lab import ROOT, TOKEN, Lab, wait_for
from sites import DIMENSIONS, Receiver, Site

# The highest acceptable ratios at ten times the size.
ON_ONE, ON_ALL = 2, 12
# A shorter time, in seconds, is mostly noise.
FLOOR = 0.0005
BURST = 10_000
LISTS = """schedule calendar backfill firing dead-letter queue freeze silence namespace secret token audit notify worker
outage incident"""
PAGES = re.findall(r'"(/[a-z/-]+)": (?:"[A-Z]|\S+ && )', (ROOT / "node/ui/src/sections.ts").read_text())


@dataclass
class Row:
    dimension: str
    operation: str
    limit: int
    small: float
    large: float

    def ratio(self):
        return max(self.large, FLOOR) / max(self.small, FLOOR)

    def __str__(self):
        times = f"{1000 * self.small:9.2f} {1000 * self.large:9.2f}"
        return f"{self.ratio():6.1f} {self.limit:6} {times}  {self.dimension:16} {self.operation}"


def cost(site, action, prepare=tuple, repeats=9):
    """Returns the least CPU time of some runs, because the work of the node in the background can only add to it."""
    times = []
    while len(times) < repeats and sum(times) < 0.5:
        arguments, before = prepare(), site.cpu()
        action(*arguments)
        times.append(site.cpu() - before)
    return min(times)


def measure_routes(site):
    table = routes.requests(site)
    paths = site.call("GET", "/v1/openapi.json")["paths"]
    documented = {f"{method.upper()} {path}" for path in paths for method in paths[path] if method != "parameters"}
    assert documented == set(table), f"routes.py must have a request for each route: {documented ^ set(table)}"
    # Reads come first, before the writes add to what they read.
    for route in sorted(table, key=lambda route: not route.startswith("GET")):

        def request(path, body, route=route):
            status, text = site.send(route.split()[0], path, body)
            assert status < 300 or route in routes.REFUSED, f"{route}: {status} {text[:400]}"

        limit = ON_ALL if route.removeprefix("GET /v1/") in routes.ON_ALL else ON_ONE
        yield route, limit, cost(site, request, table[route])


def measure_commands(site):
    for command in ["status", "timer ls base/job", *(f"{noun} ls" for noun in LISTS.split())]:

        def run(command=command):
            # The exit code of `status` says whether something needs attention.
            site.lab.campanile(*command.split(), check=command != "status")

        yield f"campanile {command}", ON_ALL, cost(site, run, repeats=2)


def measure_pages(site, browser):
    def load(page):
        print(site.lab.url, TOKEN, page, file=browser.stdin, flush=True)
        assert browser.stdout.readline(), "the browser has ended"

    for page in [*PAGES, "/schedules/base/job", f"/firings/{site.firing}"]:
        yield f"the page #{page}", ON_ALL, cost(site, load, lambda page=page: [page], repeats=1)


def measure_runs(site):
    def run(name):
        path = f"/v1/firings/{site.call('POST', f'/v1/schedules/base/{name}/trigger', {})['id']}"
        wait_for(name, lambda: time.sleep(0.1) or site.call("GET", path)["state"] == "succeeded")

    for name in ["webhook", "queued-webhook", "command"]:
        yield f"one run of a {name}", ON_ONE, cost(site, run, lambda name=name: [name], repeats=3)
    yield "one run of a backup", ON_ALL, cost(site, run, lambda: ["backup"], repeats=1)

    def work():
        site.call("POST", f"/v1/leases/{site.lease()['lease']}/settle", {"outcome": "succeeded"})

    yield "one run of a function", ON_ONE, cost(site, work)
    yield "one ping", ON_ONE, cost(site, lambda: site.call("POST", "/v1/schedules/base/ping/ping"))


def measure(site, browser):
    # The slowest periodic task runs every five seconds.
    yield "an idle node, in five seconds", ON_ONE, cost(site, lambda: time.sleep(5), repeats=1)
    yield from measure_runs(site)
    yield from measure_commands(site)
    yield from measure_pages(site, browser)
    yield from measure_routes(site)


def compare(grow, size, receiver, browser):
    """Measures each operation on both nodes in turn, so that other work on the machine slows them alike."""
    with Lab() as one, Lab() as other:
        sites = Site(one, receiver), Site(other, receiver)
        for site, count in zip(sites, (size, 10 * size), strict=True):
            grow(site, count)
        time.sleep(2)
        pairs = zip(*(measure(site, browser) for site in sites), strict=True)
        return [Row(grow.__name__, *small, large[2]) for small, large in pairs]


def burst(receiver, namespaces=1, queues=1):
    """Returns the CPU time for each of many webhooks that are due at once."""
    with Lab() as lab:
        site, before = Site(lab, receiver), receiver.count

        def schedule(n):
            queue = {"queue": f"q{n % queues}"} if queues else {}
            webhook = {"url": receiver.url, **queue}
            return {"namespace": f"n{n % namespaces}", "name": f"s{n}", "target": {"webhook": webhook}}

        site.apply_due(map(schedule, range(BURST)))
        deliver = lambda: wait_for("the webhooks", lambda: receiver.count >= before + BURST, 300)  # noqa: E731
        return cost(site, deliver, repeats=1) / BURST


def print_bursts(receiver):
    one = statistics.median(burst(receiver) for _ in range(3))
    print(f"\n{BURST} webhooks at once, in one queue and namespace: {1000 * one:.2f} ms each. Relative to that:")
    for what, options in {
        "without a queue": {"queues": 0},
        "with a namespace for each": {"namespaces": BURST},
        "with a queue for each": {"queues": BURST},
    }.items():
        print(f"{burst(receiver, **options) / one:6.2f}  {what}", flush=True)


def main(selected):
    names = [grow.__name__ for grow in DIMENSIONS] + ["bursts"]
    if unknown := set(selected) - set(names):
        sys.exit(f"error: there is no {' or '.join(unknown)}; choose among: {' '.join(names)}")
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    receiver, rows = Receiver(), []
    command = ["node", ROOT / "node/ui/test/load-pages.js"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as browser:
        for grow, size in DIMENSIONS.items():
            if grow.__name__ in (selected or names):
                print(f"{size} and {10 * size} {grow.__name__} ...", flush=True)
                rows += compare(grow, size, receiver, browser)
    rows.sort(key=lambda row: -row.ratio() / row.limit)
    (ROOT / "target/growth.json").write_text(json.dumps([asdict(row) for row in rows], indent=1))
    above = [row for row in rows if row.ratio() > row.limit]
    print(f"\n{len(above)} of {len(rows)} ratios are above their limit.\n ratio  limit   ms at N   at 10 N")
    print(*rows[: len(above) + 5], sep="\n")
    if "bursts" in (selected or names):
        print_bursts(receiver)


if __name__ == "__main__":
    main(sys.argv[1:])
