"""Runs the code blocks of docs/recipes.md against real nodes, and checks what each recipe promises.

    CAMPANILE_BINARY=target/debug/campanile python3 -B cluster-tests/manual/test_recipes.py [PART OF A HEADING]

Each recipe gets its own node. A code block that no check runs is an error. The recipes need bash and jq.
"""

import re
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from itertools import pairwise
from pathlib import Path
from zoneinfo import ZoneInfo

from reader import Reader, wait_for, write_program

PAGE = Path(__file__).parents[2] / "docs/recipes.md"
PARALLEL_RECIPES = 4
STAND_INS = """
    backup-db build-report clean-cache close-books crontab docker export-data fetch-quotes import-orders migrate-db
    php poll-orders publish-offer renew-tokens run-payroll send-digest send-invoices send-plan send-reminder send-tips
    sudo sync-inventory sync-rows update-index upload-report vacuum-db water-plants
"""
CHECKS = {}


def recipe(words):
    """Registers the check of the recipe whose heading contains these words."""
    return lambda check: CHECKS.setdefault(words, check)


def now():
    return datetime.now(timezone.utc)


def parse(text):
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


def next_runs(reader, schedule, count, start="now"):
    runs = reader.items(f"schedule next {schedule} --count {count} --from {start}")
    return [parse(run["scheduled_at"]) for run in runs]


def next_texts(reader, schedule, count, start):
    """Returns the next runs in UTC."""
    return [f"{run:%Y-%m-%d %H:%M}" for run in next_runs(reader, schedule, count, start)]


def gaps(times):
    return {later - earlier for earlier, later in pairwise(times)}


def attempts(reader, firing):
    return reader.get(f"firing get {firing['id']}")["attempts"]


def workers_of(reader, firings):
    return sorted(attempt["holder"]["worker"] for firing in firings for attempt in attempts(reader, firing))


def equal(actual, expected):
    assert actual == expected, f"{actual!r} is not {expected!r}"


@recipe("missed job after downtime")
def only_the_latest_missed_run_starts(reader):
    for cron in ["0 3 * * *", "0 * * * *", "*/5 * * * *"]:
        reader.run(0, {"0 3 * * *": cron})
        schedule = reader.get("schedule get backup")
        equal(schedule["catch_up"], {"mode": "latest", "window": "unlimited", "in_queue": True})
        equal(schedule["delivery"], "at_most_once")
        reader.shell("campanile schedule rm backup; campanile schedule rm export")

    # Both times pass during the outage, and the first one by more than the failover grace of 30 seconds.
    first = now().replace(microsecond=0) + timedelta(seconds=5)
    second = first + timedelta(seconds=31)
    daily = " ".join(f"--cron '{time.second} {time.minute} {time.hour} * * *'" for time in [first, second])
    reader.run(0, {"--cron '0 3 * * *'": daily, "--cron '0 * * * *'": daily})
    reader.node.kill()
    wait_for("both scheduled times", lambda: now() > second + timedelta(seconds=1))
    reader.node.start()
    reader.node.wait_until_ready()
    [late] = reader.wait_for_firings("backup", "succeeded")
    equal(parse(late["scheduled_at"]), second)
    equal([firing["reason"] for firing in reader.firings("backup", "skipped")], ["coalesced"])
    every = reader.wait_for_firings("export", "succeeded", 2)
    equal([parse(firing["scheduled_at"]) for firing in every], [second, first])


@recipe("on all servers")
def every_worker_gets_a_run(reader):
    for name in ["web-1", "web-2"]:
        reader.start_worker(name, "campanile worker --queue web")
    reader.run(0)
    reader.run_now("clean")
    equal(workers_of(reader, reader.firings("clean", "succeeded")), ["web-1", "web-2"])


@recipe("every 5 minutes")
def intervals_are_even(reader):
    reader.run(0)
    for schedule, seconds in [("sync", 300), ("poll", 30), ("renew", 5400)]:
        equal(gaps(next_runs(reader, schedule, 20)), {timedelta(seconds=seconds)})


@recipe("at a local time")
def a_daily_job_runs_once_when_the_clocks_change(reader):
    reader.run(0)
    equal(next_texts(reader, "backup", 3, "2040-03-24"), ["2040-03-24 01:30", "2040-03-25 01:00", "2040-03-26 00:30"])
    equal(next_texts(reader, "backup", 2, "2040-10-28"), ["2040-10-28 00:30", "2040-10-29 01:30"])


@recipe("last day of the month")
def the_last_day_and_the_first_monday_are_found(reader):
    reader.run(0)
    equal(next_texts(reader, "close", 2, "2040-01-01"), ["2040-01-31 18:00", "2040-02-29 18:00"])
    equal(next_texts(reader, "plan", 2, "2040-01-01"), ["2040-01-02 09:00", "2040-02-06 09:00"])


@recipe("every two weeks")
def a_rule_skips_every_other_week(reader):
    reader.save(0, "payroll.yaml")
    reader.run(1)
    runs = next_runs(reader, "payroll", 30)
    equal(gaps(run.date() for run in runs), {timedelta(days=14)})
    equal({f"{run:%a}" for run in runs}, {"Fri"})


@recipe("only on weekdays")
def friday_afternoon_is_followed_by_monday_morning(reader):
    reader.run(0)
    runs = next_texts(reader, "quotes", 3, "2040-01-06T16:20:00-05:00")
    equal(runs, ["2040-01-06 21:30", "2040-01-06 21:45", "2040-01-09 14:00"])
    equal(reader.get("schedule get quotes")["catch_up"]["mode"], "none")


@recipe("skip holidays")
def a_run_moves_before_a_weekend_and_a_holiday(reader):
    event = "BEGIN:VEVENT\nUID:1\nDTSTART;VALUE=DATE:20400330\nSUMMARY:Good Friday\nEND:VEVENT"
    (reader.home / "holidays.ics").write_text(f"BEGIN:VCALENDAR\nVERSION:2.0\n{event}\nEND:VCALENDAR\n")
    reader.run(0)
    equal(next_texts(reader, "month-end", 2, "2040-03-01"), ["2040-03-29 07:00", "2040-04-30 07:00"])


@recipe("run once")
def a_one_off_job_runs_and_deletes_itself(reader):
    reader.run(0)
    [run] = next_runs(reader, "launch", 2)
    equal(f"{run:%H:%M}", "18:00")
    reader.shell("campanile schedule rm launch")
    reader.run(0, {"tomorrow 18:00": "+2s"})
    wait_for("the deletion", lambda: not reader.items("schedule ls"))
    equal(reader.calls(), ["publish-offer"])

    reader.run(1, {"20m": "1s"})
    [firing] = reader.wait_for_firings("remind", "succeeded")
    equal(reader.get(f"firing get {firing['id']}")["payload"], {"order": 42})


@recipe("after the last run")
def the_delay_counts_from_the_end(reader):
    reader.hold("poll-orders")
    reader.run(0)
    reader.wait_for_call("poll-orders")
    equal(next_runs(reader, "poll", 1), [])
    released = now()
    reader.release("poll-orders")
    reader.wait_for_firings("poll", "succeeded")
    ended = next_runs(reader, "poll", 1)[0] - timedelta(minutes=10)
    assert released - timedelta(seconds=1) <= ended <= now() + timedelta(seconds=1), ended


@recipe("now, and then weekly")
def the_weeks_count_from_the_first_run(reader):
    reader.run(0)
    [firing] = reader.wait_for_firings("digest", "succeeded")
    equal(gaps([parse(firing["scheduled_at"]), *next_runs(reader, "digest", 2)]), {timedelta(days=7)})
    equal(reader.calls(), ["send-digest"])


@recipe("a start date and an end date")
def runs_stay_between_the_dates(reader):
    reader.run(0)
    runs = next_runs(reader, "trial", 30)
    equal(len(runs), 14)
    assert runs[0] > now() + timedelta(days=6), runs


@recipe("random delay")
def the_schedule_has_jitter(reader):
    reader.run(0)
    equal(reader.get("schedule get update")["jitter"], "30m")


@recipe("after another job")
def only_a_success_starts_the_next_job(reader):
    reader.run(0)
    reader.run_now("import")
    reader.wait_for_firings("index", "succeeded")
    reader.fail("import-orders")
    reader.run_now("import", exit_code=8)
    equal(len(reader.firings("index")), 1)


@recipe("at each deployment")
def each_release_runs_once(reader):
    reader.run(0)
    for release in ["v1", "v1", "v2"]:
        reader.run(1, env={"RELEASE": release})
    equal(reader.calls(), ["migrate-db"] * 2)
    reader.fail("migrate-db")
    reader.run(1, env={"RELEASE": "v3"}, exit_code=8)


@recipe("running it manually")
def a_trigger_shows_its_output(reader):
    reader.shell("campanile schedule create backup --cron '0 3 * * *' --command backup-db")
    output = reader.run(0)
    for expected in ["output of backup-db", "03:00", "02:30"]:
        assert expected in output, output


@recipe("prevent overlap")
def a_run_waits_or_is_skipped_while_another_is_active(reader):
    reader.hold("poll-orders")
    reader.shell("campanile schedule create poll --every 1s --command poll-orders")
    reader.wait_for_call("poll-orders")
    reader.wait_for_firings("poll", "waiting", 2)
    equal(reader.calls(), ["poll-orders"])
    reader.hold("sync-inventory")
    reader.run(0, {"1m": "1s"})
    skipped = reader.wait_for_firings("sync", "skipped")
    equal({firing["reason"] for firing in skipped}, {"overlap"})
    reader.wait_for_call("sync-inventory")
    equal(reader.calls(), ["poll-orders", "sync-inventory"])


@recipe("set a timeout")
def a_hung_command_is_stopped_and_not_retried(reader):
    reader.hold("build-report")
    reader.run(0, {"30m": "1s"})
    reader.run_now("report", exit_code=8)
    [firing] = reader.firings("report", "timed_out")
    equal(len(attempts(reader, firing)), 1)


@recipe("at a time of day")
def a_deadline_or_a_second_schedule_stops_the_run(reader):
    reader.hold("update-index")
    reader.run(0, {"--cron '0 22 * * *' --tz Europe/Berlin": "--at +2s", "8h": "10s"})
    reader.wait_for_call("update-index")
    [firing] = reader.wait_for_firings("reindex", "timed_out")
    [attempt] = attempts(reader, firing)
    assert parse(attempt["settled_at"]) - parse(firing["scheduled_at"]) > timedelta(seconds=8), attempt
    reader.shell("campanile schedule rm reindex --yes")

    reader.run(0, {"--deadline 8h": ""})
    equal(reader.get("schedule get reindex")["catch_up"]["mode"], "none")
    # Without an endpoint, the command would go to the default port, where a developer's own node can be.
    reader.run(1, {"firing cancel": f"firing cancel --endpoint {reader.node.url}"})
    equal(next_texts(reader, "stop-reindex", 2, "2040-03-24"), ["2040-03-24 05:00", "2040-03-25 04:00"])
    # The command also succeeds on a morning on which the job has already ended.
    reader.run_now("stop-reindex")
    reader.trigger("reindex")
    wait_for("the second run", lambda: reader.calls() == ["update-index"] * 2)
    reader.run_now("stop-reindex")
    reader.wait_for_firings("reindex", "cancelled")
    equal(reader.get("schedule get reindex")["status"]["health"]["state"], "healthy")


@recipe("retry a failed job")
def a_failure_gets_three_attempts(reader):
    reader.fail("upload-report")
    reader.run(0)
    reader.run_now("upload", exit_code=8)
    equal(reader.calls(), ["upload-report"] * 3)


@recipe("revoke a running job")
def the_run_is_cancelled_and_the_schedule_paused(reader):
    reader.hold("sync-inventory")
    reader.shell("campanile schedule create sync --every 1d --command sync-inventory")
    reader.trigger("sync")
    reader.wait_for_call("sync-inventory")
    reader.run(0)
    reader.wait_for_firings("sync", "cancelled")
    status = reader.get("schedule get sync")["status"]
    equal(status["state"], "paused")
    assert timedelta(minutes=119) < parse(status["until"]) - now() <= timedelta(hours=2), status


@recipe("my jobs late")
def the_commands_show_a_missing_worker(reader):
    reader.shell("campanile schedule create sync --at +1s --queue nobody --command sync-inventory")
    reader.wait_for_firings("sync", "queued")
    output = reader.run(0)
    assert re.search(r"(?i)no worker", output), output
    assert re.search(r"(?m)^nobody .* 1 ", output), output


@recipe("only one of several servers")
def one_worker_runs_the_job_and_the_other_takes_over(reader):
    workers = {name: reader.start_worker(name, reader.block(0).strip()) for name in ["web-1", "web-2"]}
    reader.run(1)
    reader.run_now("invoices")
    [first] = workers_of(reader, reader.firings("invoices"))
    workers[first].terminate()
    workers[first].wait()
    reader.run_now("invoices")
    equal(workers_of(reader, reader.firings("invoices")), ["web-1", "web-2"])


@recipe("Docker container")
def docker_gets_the_command_with_its_timeout(reader):
    reader.run(0)
    reader.run_now("report")
    reader.run_now("clean")
    run = "docker run --rm --init shop:latest timeout 50m build-report"
    equal(reader.calls(), [run, "docker exec shop timeout 50m clean-cache"])
    for schedule in ["report", "clean"]:
        equal(reader.get(f"schedule get {schedule}")["status"]["warnings"], [])


@recipe("environment variables")
def the_command_gets_its_directory_and_variables(reader):
    shop = reader.home / "shop"
    write_program(shop / ".venv/bin/python", '#!/bin/sh\necho "$1 $DATABASE $PYTHONUNBUFFERED"\n')
    (shop / ".env").write_text("DATABASE=orders\n")
    reader.run(0, {"/srv/shop": str(shop)})
    reader.run_now("export")
    equal(reader.shell("campanile logs export"), "export.py orders 1\n")


@recipe("Laravel")
def a_slow_task_does_not_delay_the_next_minute(reader):
    reader.hold("php")
    reader.run(0, {"/srv/shop": str(reader.home), "'* * * * *'": "'*/2 * * * * *'"})
    wait_for("two runs at once", lambda: reader.calls().count("php artisan schedule:run") >= 2)
    equal(reader.get("schedule get laravel")["catch_up"]["mode"], "none")
    reader.release("php")
    reader.run_now("prune")
    assert "php artisan model:prune" in reader.calls(), reader.calls()


@recipe("Rails")
def the_runner_gets_its_job_and_its_environment(reader):
    shop = reader.home / "shop"
    write_program(shop / "bin/rails", '#!/bin/sh\necho "$RAILS_ENV $*"\n')
    reader.run(0, {"/srv/shop": str(shop)})
    reader.run_now("digest")
    equal(reader.shell("campanile logs digest"), "production runner DigestJob.perform_now\n")


@recipe("two different jobs")
def the_second_job_waits_for_the_key(reader):
    reader.hold("backup-db")
    reader.run(0)
    reader.trigger("backup")
    reader.wait_for_call("backup-db")
    reader.trigger("vacuum")
    reader.wait_for_firings("vacuum", "waiting")
    reader.release("backup-db")
    reader.wait_for_firings("vacuum", "succeeded")


@recipe("multiple schedules")
def the_expressions_add_up_and_both_day_fields_must_match(reader):
    reader.run(0)
    equal(next_texts(reader, "remind", 2, "2040-01-06"), ["2040-01-06 08:30", "2040-01-07 11:00"])
    equal(next_texts(reader, "audit", 2, "2040-01-01"), ["2040-01-13 09:00", "2040-04-13 09:00"])


@recipe("update or remove")
def an_edit_changes_the_next_times(reader):
    reader.shell("campanile schedule create sync --every 7d --command sync-inventory")
    reader.shell("campanile schedule create old-report --manual --command build-report")
    reader.run(0)
    equal(gaps(next_runs(reader, "sync", 3)), {timedelta(minutes=10)})
    equal(len(reader.items("schedule ls")), 1)


@recipe("postpone")
def the_timer_runs_after_the_pause(reader):
    reader.shell("campanile schedule create backup --manual --command backup-db")
    reader.run(0, {"+12h": "+5s", "13h": "6s"})
    [firing] = reader.wait_for_firings("backup", "succeeded")
    equal(firing["kind"], "timer")


@recipe("pass arguments")
def a_trigger_replaces_the_payload(reader):
    reader.run(0)
    reader.run_now("export")
    equal(reader.calls(), ["export-data --days 30", "export-data --days 7"])


@recipe("every second day")
def an_interval_of_days_keeps_its_local_hour(reader):
    reader.run(0)
    runs = [run.astimezone(ZoneInfo("Europe/Berlin")) for run in next_runs(reader, "water", 200)]
    equal({f"{run:%H:%M}" for run in runs}, {"09:00"})
    equal({(later.date() - run.date()).days for run, later in pairwise(runs)}, {2})


@recipe("an incremental job")
def each_run_begins_where_the_last_success_has_ended(reader):
    reader.run(0, {"--every 10m": "--manual"})
    reader.run_now("changes")
    reader.run_now("changes")
    reader.fail("sync-rows")
    reader.run_now("changes", exit_code=8)
    reader.run_now("changes", exit_code=8)
    starts, ends = zip(*(call.split()[2::2] for call in reader.calls()), strict=True)
    equal(starts, ("1970-01-01T00:00:00Z", ends[0], ends[1], ends[1]))


@recipe("with a callback")
def only_a_failure_starts_the_handler(reader):
    reader.run(0)
    reader.run_now("import")
    equal(reader.firings("clean"), [])
    reader.fail("import-orders")
    reader.run_now("import", exit_code=8)
    reader.wait_for_firings("clean", "succeeded")


@recipe("in parallel")
def the_urgent_job_overtakes_the_one_that_waits(reader):
    reader.run(0)
    reader.trigger("weekly")
    reader.trigger("urgent")
    reader.hold("send-invoices")
    reader.start_worker("web-1", "campanile worker --queue reports")
    reader.wait_for_call("send-invoices")
    equal(len(reader.firings("weekly", "queued")), 1)
    reader.release("send-invoices")
    reader.wait_for_firings("weekly", "succeeded")


@recipe("list all jobs")
def the_lists_and_the_log_show_a_run(reader):
    reader.shell("campanile schedule create backup --manual --command backup-db")
    reader.run_now("backup")
    output = reader.run(0)
    for expected in ["default/backup", "succeeded", "output of backup-db"]:
        assert expected in output, output


@recipe("the scheduler works")
def the_status_names_a_failing_job(reader):
    reader.shell("campanile schedule create backup --manual --command backup-db")
    reader.fail("backup-db")
    reader.run_now("backup", exit_code=8)
    output = reader.run(0, exit_code=9)
    assert "default/backup" in output, output


@recipe("its trigger time")
def the_command_gets_its_time_and_keeps_a_percent_sign(reader):
    reader.run(0)
    reader.run_now("export")
    [firing] = reader.firings("export")
    [(_, _, due, _, year)] = [call.split() for call in reader.calls()]
    equal(parse(due), parse(firing["scheduled_at"]))
    assert re.fullmatch(r"\d{4}", year), year


@recipe("purge a queue")
def the_waiting_runs_are_cancelled(reader):
    reader.shell("campanile schedule create weekly --manual --queue reports --command build-report")
    reader.trigger("weekly", count=3)
    reader.run(0)
    reader.wait_for_firings("weekly", "cancelled", count=3)


@recipe("rate limit")
def no_second_has_more_requests_than_the_rate(reader):
    reader.run(0, {"https://api.example.com": reader.lab.start_receiver()})
    reader.shell("campanile queue pause partner --note backlog")
    reader.trigger("sync", 21)
    reader.shell("campanile queue resume partner")
    firings = reader.wait_for_firings("sync", "succeeded", 21)
    starts = sorted(parse(attempts(reader, firing)[0]["started_at"]) for firing in firings)
    assert min(starts[first + 10] - starts[first] for first in range(11)) >= timedelta(seconds=1), starts


@recipe("customer's backlog")
def a_customer_overtakes_the_backlog_of_another(reader):
    reader.run(0)
    reader.trigger("export-acme", 5)
    reader.trigger("export-globex")
    reader.start_worker("web-1", "campanile worker --queue exports --concurrency 1")
    reader.wait_for_call("export-data globex")
    assert reader.calls().index("export-data globex") <= 1, reader.calls()


@recipe("personal data")
def timers_and_dead_letters_go_but_the_ledger_keeps_the_payload(reader):
    reader.fail("send-reminder")
    reader.shell("campanile schedule create remind --manual --command send-reminder")
    reader.shell("""campanile timer set remind order-41 --in 1s --payload '{"order": 41}'""")
    [firing] = reader.wait_for_firings("remind", "failed")
    equal([letter["payload"] for letter in reader.items("dead-letter ls")], [{"order": 41}])

    for until, left in [("-30d", 1), ("+1m", 0)]:
        reader.shell("campanile timer set remind order-42 --in 1d")
        reader.run(0, {"-30d": until})
        equal(reader.items("timer ls remind"), [])
        equal(len(reader.items("dead-letter ls")), left)

    reader.shell("campanile schedule rm remind")
    equal(reader.get(f"firing get {firing['id']}")["payload"], {"order": 41})
    ledger = reader.shell("campanile ledger export")
    for kept in ["order-42", "output of send-reminder", "127.0.0.1"]:
        assert kept in ledger, ledger


@recipe("patch or reboot")
def a_paused_worker_finishes_its_job_and_gets_no_other(reader):
    reader.start_worker("web-1", "campanile worker --queue web")
    reader.shell("campanile schedule create report --manual --queue web --command build-report")
    reader.hold("build-report")
    reader.trigger("report")
    reader.wait_for_call("build-report")
    assert "RUNNING" in reader.run(0)
    reader.trigger("report")
    reader.release("build-report")
    reader.wait_for_firings("report", "succeeded")
    wait_for("the worker to drain", lambda: reader.worker("web-1")["running"] == 0)
    equal(len(reader.firings("report", "queued")), 1)
    reader.run(1)
    reader.wait_for_firings("report", "succeeded", 2)


@recipe("during an upgrade")
def a_command_outlasts_a_restart_of_its_node_and_worker(reader):
    worker = reader.start_worker("web-1", "campanile worker --queue web --detach")
    reader.shell("campanile schedule create report --manual --queue web --command build-report")
    reader.hold("build-report")
    reader.trigger("report")
    reader.wait_for_call("build-report")
    for process in [worker, reader.node.process]:
        process.terminate()
        process.wait()
    reader.node.start()
    reader.node.wait_until_ready()
    reader.release("build-report")
    reader.wait_for_firings("report", "succeeded")
    equal(reader.calls(), ["build-report"])


@recipe("staging and production")
def an_environment_prunes_only_its_own_schedules(reader):
    def queues():
        return {(it["namespace"], it["name"]): it["target"]["command"]["queue"] for it in reader.items("schedule ls")}

    reader.save(0, "schedules.yaml")
    for environment in ["production", "staging"]:
        reader.run(1, env={"ENVIRONMENT": environment})
    (reader.home / "schedules.yaml").write_text(reader.block(0, {"name: report": "name: summary"}))
    reader.run(1, env={"ENVIRONMENT": "staging"})
    equal(queues(), {("production", "report"): "production", ("staging", "summary"): "staging"})


@recipe("Terraform")
def the_provisioner_prunes_only_its_own_schedules(reader):
    [command] = re.findall(r'command = "(.*)"', reader.block(0))
    reader.shell("campanile schedule create backup --manual --command backup-db")
    for name in ["report", "summary"]:
        create = f"campanile schedule create {name} --manual --label source=terraform --command build-report"
        reader.shell(f"{create} --print > schedules.yaml")
        reader.shell(command)
        equal({schedule["name"] for schedule in reader.items("schedule ls")}, {"backup", name})


@recipe("go back to cron")
def the_jobs_return_to_the_crontab(reader):
    crontab = "30 4 * * * backup-db $(date +\\%F)\n"
    (reader.home / "crontab.txt").write_text(crontab)
    reader.shell("campanile import crontab crontab.txt --namespace shop --apply")
    reader.shell("campanile import crontab crontab.txt --namespace ops --label cron-machine=web-1 --apply")
    equal(reader.run(0), crontab)
    reader.run(1)
    reader.run(2)
    equal([(it["namespace"], it["status"]["state"]) for it in reader.items("schedule ls")], [("ops", "paused")])
    units = ["sudo systemctl enable --now cron", "sudo systemctl disable --now campanile-cron@web-1"]
    equal(reader.calls(), ["crontab crontab.txt", *units])


@recipe("uninstall")
def the_saved_files_are_usable_and_all_state_is_removed(reader):
    reader.shell("campanile schedule create backup --cron '0 3 * * *' --command backup-db")
    reader.run(0)
    reader.shell("campanile schedule diff -f schedules.yaml && campanile restore campanile.backup --verify-only")
    # Without globbing, the calls do not depend on what this machine has installed.
    reader.shell("set -f\n" + reader.block(1))
    removed = next(call for call in reader.calls() if call.startswith("sudo rm")).split()
    for unit in (PAGE.parents[1] / "deploy").glob("*.service"):
        for folder in re.findall(r"(?m)^StateDirectory=(.*)$", unit.read_text()):
            assert f"/var/lib/{folder.replace('%i', '*')}" in removed, f"{folder} of {unit.name} stays"


def read_recipes():
    """Returns the code blocks under each question."""
    sections = re.findall(r"(?ms)^### (.*?)\n(.*?)(?=^##|\Z)", PAGE.read_text())
    return {heading: re.findall(r"(?ms)^```\w+\n(.*?)^```$", text) for heading, text in sections}


def run_check(check, blocks):
    """Returns the report of a failure, or None."""
    with Reader(blocks, STAND_INS.split()) as reader:
        try:
            reader.node.wait_until_ready()
            check(reader)
            assert not reader.unused, f"the check does not run the blocks {sorted(reader.unused)}"
        except Exception:
            logs = [log.read_text()[-2000:] for log in reader.home.glob("*.log")]
            return "\n".join([traceback.format_exc(), *logs])
    return None


def main(selection=""):
    recipes = read_recipes()
    checks = {}
    for words, check in CHECKS.items():
        headings = [heading for heading in recipes if words in heading]
        assert len(headings) == 1, f"{words!r} is in {len(headings)} headings"
        checks[headings[0]] = check
    unchecked = [heading for heading, blocks in recipes.items() if blocks and heading not in checks]
    assert not unchecked, f"recipes without a check: {unchecked}"

    selected = [heading for heading in checks if selection in heading]
    assert selected, f"no heading contains {selection!r}"
    with ThreadPoolExecutor(PARALLEL_RECIPES) as pool:
        reports = list(pool.map(lambda heading: run_check(checks[heading], recipes[heading]), selected))
    for heading, report in zip(selected, reports, strict=True):
        if report:
            print(f"FAILED: {heading}\n{report}")
    print(f"{reports.count(None)} of {len(reports)} recipes work")
    return 1 if any(reports) else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
