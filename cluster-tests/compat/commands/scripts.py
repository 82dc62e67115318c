"""Scripts of everyday commands, from the manual and the tests of the command line.

No worker runs, so no command of a schedule is ever started. A schedule with a webhook must be paused.
"""

import json
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Step:
    line: str
    """The arguments of `campanile`, quoted as in a shell."""
    files: dict[str, str] = field(default_factory=dict)
    """The files to write before the command runs, by name."""
    is_mistake: bool = False
    """Whether the command is meant to fail."""


@dataclass(frozen=True)
class Script:
    name: str
    steps: list[Step]
    """expected-differences.txt refers to the steps by their number, from 1, so add new ones at the end."""


BACKUP = "0 2 * * * /opt/backup --keep 7"
CRONTAB = f"""\
{BACKUP}
*/5 * * * * /usr/local/bin/sync-inventory --quiet
30 4 * * 0 /opt/report weekly
"""
IMPORT_CRONTAB = "import crontab crontab.txt --tz Europe/Berlin --apply"

SCHEDULES = """\
namespace: billing
name: invoice-run
labels: {team: billing}
specs:
- cron: 30 2 * * *
  time_zone: Europe/Berlin
target:
  command:
    run: /opt/invoices
"""
REMINDERS = SCHEDULES.replace("invoice-run", "reminders").replace("/opt/invoices", "/opt/remind")

CRON_JOB = """\
apiVersion: batch/v1
kind: CronJob
metadata:
  name: nightly-backup
  namespace: shop
  labels: {team: platform}
spec:
  schedule: "30 2 * * *"
  timeZone: Europe/Berlin
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 600
  jobTemplate:
    spec:
      activeDeadlineSeconds: 1800
      backoffLimit: 2
      template:
        spec:
          restartPolicy: OnFailure
          containers:
          - {name: backup, image: "postgres:16", command: [pg_dump, shop]}
"""

DKRON_JOBS = json.dumps(
    [
        {
            "name": "invoice-run",
            "timezone": "Europe/Berlin",
            "schedule": "0 30 2 * * *",
            "metadata": {"team": "billing"},
            "retries": 2,
            "concurrency": "forbid",
            "executor": "shell",
            "executor_config": {"command": "/opt/invoices --days 7"},
        },
        {
            "name": "invoice-mail",
            "schedule": "@manually",
            "parent_job": "invoice-run",
            "executor": "shell",
            "executor_config": {"command": "mail"},
        },
    ]
)


def edited_crontab(name: str, line: str) -> Script:
    """Returns a script that imports the crontab, replaces its backup line, and imports it again."""
    texts = [CRONTAB, CRONTAB.replace(BACKUP, line)]
    return Script(name, [Step(IMPORT_CRONTAB, {"crontab.txt": text}) for text in texts])


def repeated_import(importer: str, file: str, texts: list[str]) -> Script:
    return Script(importer, [Step(f"import {importer} {file} --apply", {file: text}) for text in texts])


SCRIPTS = [
    # The examples of the guides.
    Script(
        "create",
        [
            Step("schedule create backup --cron '0 3 * * *' --command 'pg_dump mydb > /backup/mydb.sql'"),
            Step("schedule create reindex --every 1h -- /usr/local/bin/reindex --full"),
            Step("schedule create rotate --cron '0 0 * * *' --queue web --command /usr/local/bin/rotate"),
            Step("schedule create train --cron '0 2 * * *' --worker-label gpu=yes --command /opt/train"),
            Step("schedule create sync --every 15m --retry 3 --command /opt/sync"),
            Step("schedule create load --every 15m --retry 3 --retry-on 1,75 --command /opt/load"),
            Step("schedule create batch --cron '0 3 * * *' --queue batch --payload '{\"full\": true}'"),
            Step("schedule create heartbeat --every 1m --url https://receiver.invalid/ping --paused"),
            Step("schedule create backup --every 1h --command other", is_mistake=True),
            Step("schedule create late --cron '0 24 * * *' --command x", is_mistake=True),
            Step("schedule pause backup --note 'database upgrade'"),
            Step("schedule resume backup"),
            Step("schedule pause missing", is_mistake=True),
        ],
    ),
    Script(
        "apply",
        [
            Step("schedule put -f jobs.yaml", {"jobs.yaml": SCHEDULES}),
            Step("schedule apply -f jobs.yaml", {"jobs.yaml": f"{SCHEDULES}---\n{REMINDERS}"}),
            Step("schedule pause billing/invoice-run --note holidays"),
            Step("schedule apply -f jobs.yaml", {"jobs.yaml": SCHEDULES.replace("30 2", "0 4")}),
            Step("schedule apply -f jobs.yaml --prune --label team=billing --yes"),
            Step("schedule put -f jobs.yaml", {"jobs.yaml": SCHEDULES}),
        ],
    ),
    Script(
        "edit",
        [
            Step(
                "schedule create a --cron '0 3 * * *' --tz Europe/Berlin --exclude-weekends --command x --env A=1 "
                "--queue night --priority 5 -l team=db --payload '{\"a\":1}' --paused"
            ),
            Step("schedule edit a --cron '0 4 * * *'"),
            Step("schedule edit a --timezone Asia/Tokyo"),
            Step("schedule edit a --env B=2 --priority 0"),
            Step("schedule edit a -- y z"),
            Step("schedule edit a --attempt-timeout 1h"),
            Step("schedule edit a -l tier=1"),
            Step("schedule edit a --payload '{\"b\":null}'"),
            Step("schedule edit a --retry 3"),
            Step("schedule edit a --retry-on 2"),
            Step("schedule edit a --retry 4"),
            Step("schedule edit a --catch-up latest"),
            Step("schedule edit a --catch-up none"),
            Step("schedule edit a --on-failure other"),
            Step("schedule edit a --every 1m"),
            Step("schedule edit a --tz Asia/Tokyo --header x:y", is_mistake=True),
            Step("schedule edit a --manual"),
        ],
    ),
    Script(
        "edit-target",
        [
            Step("schedule create a --every 1h --command x --queue night --worker-label gpu=yes --paused"),
            Step("schedule edit a --handler send"),
            Step("schedule edit a --url https://receiver.invalid/ping --header x:y"),
            Step("schedule edit a --command y"),
            Step("schedule edit a --after other --period 1h"),
            Step("schedule edit a --cron @daily"),
        ],
    ),
    # A second import follows an edit by hand.
    Script(
        "crontab-retry",
        [
            Step(IMPORT_CRONTAB, {"crontab.txt": CRONTAB}),
            Step("schedule edit backup --delivery at_least_once --retry 3"),
            Step("schedule pause backup"),
            Step(IMPORT_CRONTAB),
        ],
    ),
    edited_crontab("crontab-time", "0 3 * * * /opt/backup --keep 7"),
    edited_crontab("crontab-argument", "0 2 * * * /opt/backup --keep 30"),
    edited_crontab("crontab-redirection", f"{BACKUP} >> /var/log/backup.log 2>&1"),
    edited_crontab("crontab-flock", "0 2 * * * flock /run/backup.lock /opt/backup --keep 7"),
    edited_crontab("crontab-time-and-argument", "0 3 * * * /opt/backup --keep 30"),
    # Shortened from node/tests/data. Each file is imported twice unchanged, and then once more after an edit.
    repeated_import("k8s", "jobs.yaml", [CRON_JOB, CRON_JOB, CRON_JOB.replace("30 2", "0 4")]),
    repeated_import("dkron", "jobs.json", [DKRON_JOBS, DKRON_JOBS, DKRON_JOBS.replace("days 7", "days 30")]),
]
