"""A Django project goes through the same events with django-celery-beat's scheduler and with ours.

With `SHORT=1`, the events are shorter, and nothing is asserted that a busy machine can change.
"""

import os
import time
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from celery_lab import LIMIT, CeleryLab, seeded, wait_for
from django_bed import PERIOD, Bed, Side

from campanile.lease_timer import parse_time
from lab import kill

IS_SHORT = os.environ.get("SHORT") == "1"
PROJECT = Path(__file__).parents[5] / "target/adapters-django"
OUTAGE = 4 if IS_SHORT else 20
"""Seconds for which a server or a process is away."""
COUNTED = ("code", "admin")
"""One entry of the settings, and one of the database."""
NAMESPACE = "celery-shop"


@dataclass(frozen=True)
class Count:
    duplicated: int
    missed: int


def trigger(bed: Bed, name: str) -> str:
    """Returns the path of the firing."""
    return f"/v1/firings/{bed.lab.client.request('POST', f'/v1/schedules/{NAMESPACE}/{name}/trigger', {})['id']}"


def restart_the_database(bed: Bed) -> None:
    bed.postgres.stop()
    time.sleep(OUTAGE)
    bed.postgres.start()


def restart_the_broker(bed: Bed) -> None:
    bed.lab.redis.terminate()
    bed.lab.redis.wait(LIMIT)
    time.sleep(OUTAGE)
    bed.lab.start_redis()


def kill_the_workers(bed: Bed) -> None:
    for side in bed.sides:
        kill(side.worker)
    began, names = time.monotonic(), [*COUNTED, "yearly"]
    firing = trigger(bed, "yearly")
    if IS_SHORT:
        wait_for("a failed attempt", lambda: "no worker takes" in str(bed.lab.client.request("GET", firing)))
    else:
        wait_for("red health", lambda: {bed.lab.health(f"{NAMESPACE}/{name}") for name in names} == {"unhealthy"})
        print(f"without workers, all schedules were unhealthy after {time.monotonic() - began:.0f} s")
    for side in bed.sides:
        side.start_worker()
    wait_for("the task that has waited", lambda: bed.lab.client.request("GET", firing)["state"] == "succeeded")
    wait_for("green health", lambda: {bed.lab.health(f"{NAMESPACE}/{name}") for name in names} == {"healthy"})
    assert len(bed.ours.runs("yearly")) == 1


def deploy(bed: Bed) -> None:
    """The only beat of the framework must stop before the next one starts. Ours are replaced one after the other."""
    for side in bed.sides:
        side.variables["VERSION"] = "2"
        side.worker.terminate()
    old = bed.framework.beats.pop()
    old.terminate()
    old.wait(LIMIT)
    for side in bed.sides:
        side.start_beat()
        side.worker.wait(LIMIT)
        side.start_worker()
    wait_for("the new entry", lambda: bed.ours.runs("added"))
    for _ in range(2):
        old = bed.ours.beats.pop(0)
        old.terminate()
        assert old.wait(LIMIT) == 0
    bed.ours.start_beat()


def kill_a_beat(bed: Bed) -> None:
    """An edit follows at once, while the claim of the killed process lasts."""
    for side in bed.sides:
        kill(side.beats.pop(0))
    edit = "row = PeriodicTask.objects.get(name='edited'); row.enabled = False; row.save()"
    bed.ours.shell(f"{edit}; import time; print(time.time(), file=open('edited', 'w'), flush=True)")
    wait_for("the edit", lambda: bed.lab.health(f"{NAMESPACE}/edited") == "held")
    now, edited = time.time(), bed.lab.folder / "edited"
    took = now - float(wait_for("the time of the edit", lambda: edited.exists() and edited.read_text()))
    print(f"an edit in the database took effect after {took:.1f} s")
    assert took < (60 if IS_SHORT else 10)
    time.sleep(OUTAGE)
    for side in bed.sides:
        side.start_beat()


def stop_the_cluster(bed: Bed) -> None:
    for node in bed.lab.cluster.nodes:
        node.kill()
    call = "import time; began = time.monotonic(); app.tasks['mark'].apply_async(['without-cluster'], countdown=1)"
    assert bed.ours.shell(f"{call}; assert time.monotonic() - began < {20 if IS_SHORT else 3}").wait(LIMIT) == 0
    wait_for("the call that Celery has got", lambda: bed.ours.runs("without-cluster"))
    time.sleep(0 if IS_SHORT else 2 * OUTAGE)
    for node in bed.lab.cluster.nodes:
        node.start()


EVENTS: list[Callable[[Bed], None]] = [
    restart_the_database,
    restart_the_broker,
    kill_the_workers,
    deploy,
    kill_a_beat,
    stop_the_cluster,
]


def wait_for_new_runs(bed: Bed) -> None:
    """Waits until both sides send and run each entry, and ours reads the results."""
    now = time.time()

    def has_new_runs(side: Side) -> bool:
        # A worker of Celery 5.7.0 crashes if Redis stops before it has acknowledged a message.
        if side.worker.poll() is not None:
            print(f"restarting worker {side.number}, which has exited")
            side.start_worker()
        return all(any(run["sent_at"] > now for run in side.runs(name)) for name in COUNTED)

    def has_new_success(name: str) -> bool:
        succeeded = bed.lab.client.request("GET", f"/v1/schedules/{NAMESPACE}/{name}/firings?state=succeeded&limit=5")
        return any(parse_time(firing["scheduled_at"]).timestamp() > now for firing in succeeded["items"])

    wait_for("new runs with django-celery-beat", lambda: has_new_runs(bed.framework))
    wait_for("new runs with Campanile", lambda: has_new_runs(bed.ours))
    wait_for("the results of the new runs", lambda: all(map(has_new_success, COUNTED)))


def count(bed: Bed, side: Side, start: float, end: float) -> Count:
    """Compares the runs of a window with its length. Our runs count for their scheduled time, the others when sent."""
    duplicated = missed = 0
    for name in COUNTED:
        times = {f["id"]: parse_time(f["scheduled_at"]).timestamp() for f in bed.lab.firings(f"{NAMESPACE}/{name}")}
        messages = defaultdict(set)
        for run in side.runs(name):
            if start <= times.get(run["firing"], run["sent_at"]) < end:
                messages[run["id"]].add(run["message"])
        surplus = len(messages) - round((end - start) / PERIOD)
        duplicated += sum(len(copies) - 1 for copies in messages.values()) + max(surplus, 0)
        missed += max(-surplus, 0)
    return Count(duplicated, missed)


def test_no_event_costs_more_runs_than_with_the_scheduler_of_the_framework(tmp_path: Path) -> None:
    print(f"\nlogs: {tmp_path}")
    rng, windows = seeded(), {}
    with CeleryLab(tmp_path) as lab:
        lab.start_servers(nodes=1 if IS_SHORT else 3)
        bed = Bed(lab, PROJECT)
        wait_for_new_runs(bed)
        program = """
import sentry_sdk
sentry_sdk.continue_trace({"sentry-trace": 32 * "a" + "-" + 16 * "b"})
app.tasks["mark"].apply_async(["timer"], countdown=1)
"""
        assert bed.ours.shell(program).wait(LIMIT) == 0
        wait_for("the timer", lambda: bed.ours.runs("timer"))
        trigger(bed, "unserved")
        for event in EVENTS:
            start = time.time()
            time.sleep(rng.uniform(0, PERIOD))
            event(bed)
            wait_for_new_runs(bed)
            # Whole periods have the same number of times, whatever the phase of a scheduler is.
            time.sleep((start - time.time()) % PERIOD)
            windows[event] = start, start + PERIOD * round((time.time() - start) / PERIOD)
            print(f"{event.__name__}: {time.time() - start:.0f} s")
        wait_for_new_runs(bed)

        counts = {event: [count(bed, side, *window) for side in bed.sides] for event, window in windows.items()}
        print(" " * 22 + "  django-celery-beat           Campanile")
        print(" " * 22 + "  duplicated  missed" * 2)
        for event, both in counts.items():
            print(f"{event.__name__.replace('_', ' '):22}" + "".join(f"{c.duplicated:12}{c.missed:8}" for c in both))
        for event, (framework, ours) in counts.items():
            assert ours.duplicated == 0, event.__name__
            # The two schedulers have different phases, so the same outage can cover one more time of an entry.
            if not IS_SHORT and event is not stop_the_cluster:
                assert ours.missed <= framework.missed + len(COUNTED), event.__name__

        wait_for(
            "red health for a queue without a worker", lambda: bed.lab.health(f"{NAMESPACE}/unserved") == "unhealthy"
        )
        assert [run["trace"][:32] for run in bed.ours.runs("timer")] == [32 * "a"]
        assert len({run["message"] for run in bed.ours.runs("without-cluster")}) == 1
        assert any(firing["state"] == "cancelled" for firing in bed.lab.firings(f"{NAMESPACE}/exclusive"))
        check_ins = {(side.number, "monitored", status) for side in bed.sides for status in ("in_progress", "ok")}
        wait_for("the check-ins of Sentry", lambda: check_ins <= bed.sentry.check_ins)
