"""Deployments, while timers are due and requests set and cancel others."""

import time

import pytest

from case import DAY, SECOND, SHORT_TTL, SOON, TASK, milliseconds, now
from drivers import LIMIT
from lab import wait_for
from traffic import UNFINISHED, Traffic

REMIND, REPORT, WELCOME = {"name": "remind"}, {"name": "report"}, {"name": "welcome"}
TRIAL_END = {"name": "trial_end", "formerly": ["remind"]}


def start(case, release, *tasks, **options):
    """Starts a replica. The minute of its job shows the release."""
    # A lease that is granted while its process stops can go unused, and then waits for its end.
    return case.start(*tasks, jobs=[{"name": "release", "cron": f"{release} 0 29 2 *"}], ttl=10 * SECOND, **options)


def stored_release(case):
    return int(case.schedules()["release"]["specs"][0]["cron"].split()[-5])


@pytest.mark.needs("tasks")
def test_a_removed_task_stays_while_it_is_in_use(case):
    old = start(case, 1, REMIND, REPORT, {"name": "waits"}, {"name": "scheduled"}, concurrency=2)
    old.later(task="waits", key="ada", delay=DAY)
    old.put(name="customer", task="scheduled", cron="0 0 29 2 *")
    traffic = Traffic(case, (old, "remind"))
    traffic.add_backlog(old, "remind", 8)
    traffic.proceed()
    start(case, 2, REPORT).stop()
    new = start(case, 2, REPORT)
    traffic.switch((old, "remind"), (new, "report"))
    traffic.proceed()
    old.release()
    traffic.check()
    old.stop()
    # The new replica notices with its next claim that it is alone.
    wait_for("the deletion of the unused task", lambda: "remind" not in case.schedules(), LIMIT)
    assert case.schedules().keys() == {"release", "report", "waits", "scheduled", "customer"}
    assert case.schedules()["waits"]["status"]["timers"] == 1


def test_a_timer_that_kills_its_process_does_not_fail_its_neighbours(case):
    healthy = [{"key": f"healthy-{number}", "delay": 0, "payload": {"sleep": 1500}} for number in range(8)]
    killer = {"key": "killer", "delay": 0, "payload": {"sleep": 300, "end": "exit"}}
    # The case lasts until the killer has used up its attempts, which by default takes an hour.
    task = {**TASK, "max_attempts": 5}
    case.stored(task).later_many(task="remind", timers=[killer, *healthy])
    app = case.launch(task, ttl=SHORT_TTL)

    def ends():
        nonlocal app
        time.sleep(1)  # Each look costs the shared node some time.
        firings = case.firings()
        states = {firing["timer"]: firing["state"] for firing in firings}
        unfinished = set(states.values()) & set(UNFINISHED)
        are_due = all(milliseconds(firing["waits_until"]) < now() for firing in firings if firing.get("waits_until"))
        # The worst case is a process that starts when all retries are due, so that it can take them together.
        if app.running.done() and "running" not in unfinished and are_due:
            app = case.launch(task, ttl=SHORT_TTL)
        return states if len(states) == 9 and not unfinished else None

    states = wait_for("the end of all timers", ends, 3 * LIMIT)
    assert states.pop("killer") != "succeeded"
    assert states == {timer["key"]: "succeeded" for timer in healthy}
    attempts = {(job["timer"], job["attempt"]) for driver in case.drivers for job in driver.jobs}
    assert any(key != "killer" and attempt > 1 for key, attempt in attempts), "no neighbour was hit"


def test_a_renamed_job_stays_the_same_schedule_and_a_rollback_renames_it_back(case):
    uids = set()
    for job in ({"name": "backup"}, {"name": "nightly", "formerly": ["backup"]}, {"name": "backup"}):
        case.stored(REMIND, jobs=[{**job, "cron": "0 0 29 2 *"}])
        assert case.schedules().keys() == {"remind", job["name"]}
        uids.add(case.schedules()[job["name"]]["uid"])
    assert len(uids) == 1


def test_a_job_can_have_a_fixed_delay(case):
    case.stored(REMIND, jobs=[{"name": "poll", "fixed_delay": 600 * SECOND}])
    assert case.schedules()["poll"]["specs"] == [{"fixed_delay": "10m"}]


@pytest.mark.needs("tasks")
def test_a_rename_carries_timers_and_schedules_over(case):
    old = start(case, 1, REMIND, concurrency=2)
    for key in ("ada", "bob"):
        old.later(task="remind", key=key, delay=DAY)
    old.put(name="customer", task="remind", every=2 * SECOND)
    traffic = Traffic(case, (old, "remind"))
    traffic.add_backlog(old, "remind", 8)
    traffic.proceed()
    new = start(case, 2, TRIAL_END)
    new.release()
    traffic.switch((old, "remind"), (new, "trial_end"))
    traffic.proceed()
    assert [old.cancel(task="remind", key="ada"), new.cancel(task="trial_end", key="bob")] == [True, True]
    traffic.switch((new, "trial_end"))
    old.release()
    old.stop()
    before = len(new.jobs)
    wait_for("a job of the schedule", lambda: any(job["timer"] is None for job in new.jobs[before:]))
    wait_for("the new handler", lambda: case.schedules()["customer"]["target"]["queue"]["handler"] == "trial_end", SOON)
    new.delete_schedule(name="customer")
    traffic.check()
    assert case.schedules().keys() == {"release", "trial_end"}


@pytest.mark.parametrize("overlaps", [True, False], ids=["rolling", "stop first"])
@pytest.mark.needs("tasks")
def test_a_rollback_takes_effect_within_seconds(case, overlaps):
    """Release 2 renames a task, removes one and adds one."""
    start(case, 1, REMIND, REPORT).stop()
    new = start(case, 2, TRIAL_END, WELCOME)
    new.later(task="trial_end", key="ada", delay=DAY)
    traffic = Traffic(case, (new, "trial_end"))
    traffic.proceed()
    if not overlaps:
        traffic.switch()
        new.stop()
    old = start(case, 1, REMIND, REPORT)
    assert "report" in case.schedules()
    traffic.switch((old, "remind"), (old, "report"))
    if overlaps:
        traffic.proceed()
        assert stored_release(case) == 2
        new.stop()
    wait_for("the rollback", lambda: stored_release(case) == 1, SOON)
    traffic.proceed()
    traffic.check()
    assert old.cancel(task="remind", key="ada") is True
    assert case.schedules().keys() == {"release", "remind", "report"}


@pytest.mark.parametrize("overlaps", [True, False], ids=["rolling", "stop first"])
def test_a_rollback_restores_the_jobs_of_the_old_release(case, overlaps):
    start(case, 1).stop()
    new = start(case, 2)
    if not overlaps:
        new.stop()
    start(case, 1)
    if overlaps:
        assert stored_release(case) == 2, "the old replica has undone the new deployment"
        new.stop()
    wait_for("the rollback", lambda: stored_release(case) == 1, SOON)


@pytest.mark.needs("tasks")
def test_an_old_replica_that_restarts_works_and_undoes_nothing(case):
    old = start(case, 1, REPORT, WELCOME)
    new = start(case, 2, REPORT, REMIND, concurrency=2)
    traffic = Traffic(case, (old, "welcome"), (new, "remind"), (new, "report"))
    traffic.add_backlog(new, "remind", 8)
    traffic.proceed()
    traffic.switch((new, "remind"), (new, "report"))
    old.stop()
    old = start(case, 1, REPORT, WELCOME)
    traffic.switch((old, "welcome"), (old, "report"), (new, "remind"))
    traffic.proceed()
    new.release()
    traffic.check()
    assert stored_release(case) == 2


def test_staging_neither_deletes_nor_runs_the_work_of_production(case):
    production = case.stored(REMIND, jobs=[{"name": "nightly", "cron": "0 0 29 2 *"}])
    waiting = production.later(task="remind", delay=0)
    wait_for("the firing of production", case.firings, LIMIT)
    staging = case.start(REMIND, namespace=f"{case.name}-staging")
    own = staging.later(task="remind", delay=0)
    case.wait_for_success(staging, own)
    assert case.schedules().keys() == {"remind", "nightly"}
    # A queue serves the oldest firing first.
    assert waiting not in [job["timer"] for job in staging.jobs]


@pytest.mark.needs("schedules")
def test_each_environment_runs_the_schedules_that_it_has_created_in_a_shared_namespace(case):
    ada, bob = (f"{case.name}-customers/{name}" for name in ("ada", "bob"))
    production = case.stored()
    production.put(name=ada, task="remind", every=SECOND)
    staging = case.start(namespace=f"{case.name}-staging")
    assert staging.refusal("put", name=ada, task="remind", every=SECOND).code == "conflict"
    staging.put(name=bob, task="remind", every=SECOND)
    wait_for("two runs in staging", lambda: len(staging.jobs) >= 2, LIMIT)
    production = case.start()
    wait_for("two runs in production", lambda: len(production.jobs) >= 2, LIMIT)
    for app, name in ((production, ada), (staging, bob)):
        firings = [case.admin.request("GET", f"/v1/firings/{job['firing']}") for job in list(app.jobs)]
        assert {firing["schedule"] for firing in firings} == {name}
        app.delete_schedule(name=name)


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_the_newest_deployment_wins_again_after_an_old_replica_has_come_and_gone(case, end):
    legacy = {"name": "legacy", "cron": "0 0 29 2 *"}
    case.start(jobs=[legacy]).stop()
    case.start()
    assert case.schedules().keys() == {"remind"}
    old = case.start(jobs=[legacy])
    wait_for("the job of the old replica", lambda: "legacy" in case.schedules(), LIMIT)
    getattr(old, end)()
    wait_for("the deletion of the job", lambda: case.schedules().keys() == {"remind"}, 30 + SOON)


def test_a_job_runs_for_as_long_as_one_replica_declares_it(case):
    disabled, removed = ({"name": name, "cron": "0 0 29 2 *"} for name in ("disabled", "removed"))
    running = {"disabled": "active", "removed": "active"}

    def states():
        return {name: found["status"]["state"] for name, found in case.schedules().items() if name != "remind"}

    primary = case.start(REMIND, jobs=[disabled, removed])
    case.start(REMIND, jobs=[{**disabled, "paused": True}])
    assert states() == running
    primary.stop()
    wait_for("the definitions of the other replica", lambda: states() == {"disabled": "paused"}, LIMIT)
    case.start(REMIND, jobs=[disabled, removed])
    wait_for("the jobs of the primary", lambda: states() == running, LIMIT)
