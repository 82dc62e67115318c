"""What a firing says about tasks that store no result, with Redis and real workers."""

from pathlib import Path
from typing import Any

from celery_lab import CeleryLab, wait_for

from lab import kill


def test_a_firing_tells_a_slow_task_from_a_refused_an_ignored_and_a_lost_one(tmp_path: Path) -> None:
    print(f"logs: {tmp_path}")
    with CeleryLab(tmp_path) as lab:
        lab.start_servers(nodes=1)

        def trigger(name: str) -> str:
            return str(lab.client.request("POST", f"/v1/schedules/celery-locking/{name}/trigger", {})["id"])

        def read(firing: str) -> Any:
            return lab.client.request("GET", f"/v1/firings/{firing}")

        def end(firing: str) -> str:
            wait_for(f"the end of {firing}", lambda: read(firing)["state"] in ("succeeded", "failed", "cancelled"))
            return str(read(firing)["state"])

        def first_error(firing: str) -> str:
            return str(wait_for("an error", lambda: [a["error"] for a in read(firing)["attempts"] if a["error"]])[0])

        lab.celery("locking", "worker", "--hostname=main", "--concurrency=7", "--queues=celery")
        lab.celery("locking", "worker", "--hostname=solo", "--pool=solo", "--queues=solo")
        doomed = lab.celery("locking", "worker", "--hostname=doomed", "--concurrency=1", "--queues=doomed")
        wait_for("the workers", lambda: (tmp_path / "worker.log").read_text().count(" ready.") == 3)
        lab.celery("locking", "beat")
        wait_for("the schedules", lambda: lab.health("celery-locking/once"))
        slow = {name: trigger(name) for name in ("once", "graceful", "single", "plain", "solo", "replaced")}
        lost, unserved = trigger("doomed"), trigger("unserved")
        wait_for("the tasks", lambda: all(lab.runs(name) for name in ("once", "graceful", "single", "doomed")))

        for name in ("once", "graceful", "single"):
            refused = trigger(name)
            assert (end(refused), len(read(refused)["attempts"])) == ("cancelled", 1)
        assert end(trigger("ignored")) == "cancelled"
        assert first_error(unserved) == "no worker takes tasks from the queue unserved"
        kill(doomed)
        assert "celery@doomed does not reply" in first_error(lost)

        assert {read(firing)["state"] for firing in slow.values()} <= {"running", "waiting", "queued"}
        (tmp_path / "runs.release").touch()
        assert {name: end(firing) for name, firing in slow.items()} == dict.fromkeys(slow, "succeeded")
        assert [len(lab.runs(name)) for name in ("once", "graceful", "single", "doomed")] == [1] * 4
        assert read(slow["solo"])["attempts"][0]["outcome"] == "succeeded"
