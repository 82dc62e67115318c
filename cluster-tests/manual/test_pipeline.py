"""Runs the pipeline of docs/guides/manage-schedules.md against a real node, with the files of that page.

CAMPANILE_BINARY=target/debug/campanile python3 -B cluster-tests/manual/test_pipeline.py
"""

import re
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[2] / "deploy/tests"))

from lab import Lab

PAGE = Path(__file__).parents[2] / "docs/guides/manage-schedules.md"


def main():
    section = re.search(r"(?ms)^## Keep schedules in Git$(.*?)^### Get completion", PAGE.read_text())[1]
    schedule, pipeline, resources = re.findall(r"(?ms)^```\w+\n(.*?)^```$", section)
    check, review, apply, drift = (line.split()[1:] for line in pipeline.splitlines() if line.startswith("campanile"))
    with Lab() as lab:
        files = lab.folder / "schedules"
        files.mkdir()
        (files / "invoice.yaml").write_text(schedule + "exclude: [{calendar: billing.holidays}]\n")
        (files / "settings.yaml").write_text(resources)
        lab.campanile(*check)

        # The files name an address, to which nothing is sent.
        lab.start_node(env={"CAMPANILE_SMTP__HOST": "127.0.0.1", "CAMPANILE_SMTP__FROM": "jobs@example.com"})
        lab.campanile("namespace", "limit", "billing", "--schedules", "500")
        for scope in ["read", "write"]:
            token = lab.campanile("token", "create", scope, "--scope", scope, "--namespace", "billing")
            (lab.folder / f"{scope}.token").write_text(token)
        preview = lab.campanile(*review)
        assert "+ calendar billing.holidays" in preview and "+ billing/invoice-run" in preview, preview
        assert "billing/invoice-run" in lab.campanile(*drift, check=False), "the review has changed nothing"
        lab.campanile(*apply)
        assert not lab.campanile(*drift)
        lab.campanile("queue", "put", "billing.db", "--max-in-flight", "9")
        assert "/max_in_flight: 9 -> 2" in lab.campanile(*drift, check=False)

        # The pipeline also runs from an export, which has objects that were created by hand.
        lab.campanile("queue", "put", "billing.a", "--max-in-flight", "1")
        lab.campanile("schedule", "create", "billing/dun", "--every", "1h", "--command", "x", "--queue", "billing.a")
        exported = lab.campanile("schedule", "export", "--token-file", "write.token")
        (files / "settings.yaml").unlink()
        (files / "invoice.yaml").write_text(exported)
        for step in [check, review, apply]:
            lab.campanile(*step)
        assert not lab.campanile(*drift)
        assert "billing/dun" in lab.campanile("schedule", "ls", "--label", "team=billing")
    print("the pipeline works")


if __name__ == "__main__":
    main()
