"""How the process of beat ends after a mistake in its setup."""

import shlex
import subprocess
import sys
from collections.abc import Iterator

import pytest
from celery_lab import LIMIT, wait_for

from lab import ROOT, Lab, kill

APPLICATION = """
import os
from celery import Celery

app = Celery("shop", broker="memory://localhost")
app.conf.beat_scheduler = "campanile.celery:Scheduler"
app.conf.beat_schedule = {"count": {"task": "count", "schedule": 3600}}
app.conf.campanile_entry_policies = eval(os.environ.get("POLICIES", "{}"))
"""
BEAT = [sys.executable, "-m", "celery", "--quiet", "-A", "shop", "beat"]
CREATE = "campanile token create celery-shop --scope write,worker:celery-shop --namespace celery-shop"


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with Lab() as lab:
        lab.start_node()
        lab.write("shop.py", APPLICATION)
        yield lab


def last_line(lab: Lab, **variables: str) -> str:
    """Runs a beat that must fail, and returns its only line other than that of its sources."""
    with pytest.raises(subprocess.CalledProcessError) as raised:
        lab.run(*BEAT, env=variables, timeout=LIMIT)
    lines = (raised.value.stdout + raised.value.stderr).splitlines()
    errors = [line for line in lines if "entries that beat has read" not in line]
    assert (raised.value.returncode, errors) == (1, lines[-1:]), "\n".join(lines)
    print(errors[0])
    return str(errors[0])


@pytest.mark.parametrize(
    ("name", "flags"),
    [
        ("reader", "--scope read"),
        ("writer", "--scope write"),
        ("worker", "--scope worker:celery-shop"),
        ("queue", "--scope write,worker:other"),
        ("namespace", "--scope write,worker:celery-shop --namespace other"),
    ],
)
def test_a_token_without_a_permission_ends_beat_with_the_remedy(lab: Lab, name: str, flags: str) -> None:
    file = lab.write("beat.token", lab.campanile("token", "create", name, *flags.split()))
    line = last_line(lab, CAMPANILE_TOKEN_FILE=str(file))
    assert CREATE in line
    assert "campanile_namespace" in line


def test_a_wrong_or_missing_token_ends_beat_with_the_remedy(lab: Lab) -> None:
    assert CREATE in last_line(lab, CAMPANILE_TOKEN_FILE=str(lab.write("beat.token", "wrong")))
    assert CREATE in last_line(lab, CAMPANILE_TOKEN_FILE="")
    assert "CAMPANILE_TOKEN_FILE" in last_line(lab, CAMPANILE_TOKEN_FILE="missing.token")


@pytest.mark.parametrize(
    ("policy", "error"), [({"payload": 1}, "beat controls"), ({"overlap": "skp"}, "count/overlap")]
)
def test_an_invalid_policy_ends_beat_with_one_line(lab: Lab, policy: object, error: str) -> None:
    assert error in last_line(lab, POLICIES=repr({"count": policy}))


def test_the_token_of_the_guide_lets_beat_run_its_entries(lab: Lab) -> None:
    assert CREATE in (ROOT / "docs/guides/celery.md").read_text()
    file = lab.write("beat.token", lab.campanile(*shlex.split(CREATE)[1:]))
    beat = lab.start("beat", *BEAT, env={"CAMPANILE_TOKEN_FILE": str(file)})
    firing = wait_for("the schedule", lambda: lab.campanile("schedule", "trigger", "celery-shop/count"))
    wait_for(firing, lambda: "task count[" in lab.campanile("logs", "celery-shop/count"))
    kill(beat)
