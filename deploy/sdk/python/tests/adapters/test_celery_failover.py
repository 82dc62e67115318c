"""Celery with Redis, a worker with a prefork pool, and three nodes."""

import json
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
from celery_lab import LIMIT, CeleryLab, seeded, wait_for

from campanile.lease_timer import parse_time
from lab import kill


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[CeleryLab]:
    print(f"logs: {tmp_path}")
    with CeleryLab(tmp_path) as lab:
        lab.start_servers()
        yield lab


def test_every_tick_runs_once_through_kills_of_beat_and_of_the_leader(lab: CeleryLab) -> None:
    rng, schedule = seeded(), "celery-ticking/tick"
    beats = [lab.celery("ticking", "beat") for _ in range(2)]
    wait_for("the schedule", lambda: lab.firings(schedule))
    lab.celery("ticking", "worker", "--pool=prefork", "--concurrency=4", USE_BEFORE_FORK="1")

    def wait_for_new_ticks() -> None:
        now = datetime.now(timezone.utc)

        def has_one() -> bool:
            return any(f["state"] == "succeeded" and parse_time(f["scheduled_at"]) > now for f in lab.firings(schedule))

        wait_for("a new tick", has_one)

    def busy_beats() -> list[int]:
        holders = [json.dumps(f["attempts"][-1]["holder"]) for f in lab.firings(schedule) if f["state"] == "running"]
        return [place for place, beat in enumerate(beats) if any(f'/{beat.pid}"' in holder for holder in holders)]

    for victim in rng.sample(["beat", "leader"] * 3, 6):
        wait_for_new_ticks()
        time.sleep(rng.random())
        if victim == "beat":
            place = wait_for("a beat with a firing", busy_beats)[0]
            kill(beats[place])
            beats[place] = lab.celery("ticking", "beat")
        else:
            leader = lab.cluster.leader()
            leader.kill()
            wait_for_new_ticks()
            leader.start()
            lab.cluster.wait_until_ready()
    wait_for_new_ticks()
    end = datetime.now(timezone.utc)
    wait_for_new_ticks()

    def ended_ticks() -> list[Any] | None:
        ticks = [firing for firing in lab.firings(schedule) if parse_time(firing["scheduled_at"]) <= end]
        return None if any(tick["state"] in ("queued", "running", "waiting") for tick in ticks) else ticks

    ticks = wait_for("the end of all ticks", ended_ticks)
    times = sorted(parse_time(tick["scheduled_at"]) for tick in ticks)
    assert {after - before for before, after in pairwise(times)} == {timedelta(seconds=1)}
    # A beat can die before it has sent a task. Newer times have then replaced that one.
    replaced = [tick for tick in ticks if tick["state"] != "succeeded"]
    assert all(len(tick["attempts"]) > 1 and "a newer" in tick["attempts"][-1]["output"] for tick in replaced), replaced
    ticks = [tick for tick in ticks if tick not in replaced]
    ids = defaultdict(list)
    for run in lab.runs("tick"):
        ids[run["firing"]].append(run["id"])
    for tick in ticks:
        assert len(ids[tick["id"]]) == 1, tick
        assert f"result of {ids[tick['id']][0]}" in tick["attempts"][-1]["output"]
    echoes = {f"echo-{ids[tick['id']][0]}" for tick in ticks}
    assert len(echoes) == len(ticks)
    wait_for("the timers of the pool", lambda: echoes <= {run["id"] for run in lab.runs("echo")})
    continued = sum(len(tick["attempts"]) > 1 for tick in ticks)
    print(f"{len(ticks)} ticks, {continued} with several attempts, {len(replaced)} replaced by a newer one")

    for beat in beats:
        beat.terminate()
    assert [beat.wait(LIMIT) for beat in beats] == [0, 0]


def test_the_example_shows_results_and_errors_with_beat_inside_of_the_worker(lab: CeleryLab) -> None:
    lab.celery("celery_tasks", "worker", "--concurrency=1", "--beat", "--scheduler=campanile.celery:Scheduler")

    def last_attempt(name: str, state: str) -> Any:
        ended = wait_for(name, lambda: [f for f in lab.firings(f"celery-shop/{name}") if f["state"] == state])
        return ended[0]["attempts"][-1]

    assert "3 orders are open" in last_attempt("count-orders", "succeeded")["output"]
    lab.client.request("POST", "/v1/schedules/celery-shop/invoices/trigger", {})
    attempt = last_attempt("invoices", "failed")
    assert attempt["error"] == "ConnectionError: the mail server does not answer"
    assert "in send_invoices" in attempt["output"]
    program = "from celery_tasks import remind; assert '42' in remind.apply_async([42], countdown=1).get()"
    assert lab.start("caller", sys.executable, "-c", program).wait(LIMIT) == 0
    assert "reminded of order 42" in last_attempt("celery.timers", "succeeded")["output"]
