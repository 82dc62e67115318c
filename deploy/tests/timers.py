#!/usr/bin/env python3
"""Compares the times of imported timers with those that systemd computes."""

import json
import re

from lab import Lab

EVENTS = """minutely; hourly; daily; weekly; monthly; quarterly; semiannually; yearly; Mon..Fri 09:00; Sat,Sun 02:30:15;
Thu..Sun 12:00; *:0/15; *:5/20; *:0/7:10; 0/6:00; *-*-* 6,18:00; *-*-1/2 04:00; *-1/3-1; Mon *-*-01..07 8..18/2:00;
Fri *-*-13; *-02~01; *-*~01 23:59; Mon *-05~07/1; 12-24 18:00; *-*-* *:*:0/20;
09:00 Asia/Tokyo; 12:00 America/New_York"""
AFTER = "2030-02-27 11:07:00"

with Lab() as lab:
    for event in map(str.strip, EVENTS.split(";")):
        lab.write("a.service", "[Service]\nExecStart=true\n")
        timer = lab.write("a.timer", f"[Timer]\nOnCalendar={event}\n")
        imported = lab.campanile("import", "systemd", timer, "--strict")
        pattern, zone = (re.search(f"{key}: (.*)", imported)[1].strip("'\"") for key in ["cron", "time_zone"])
        # systemd leaves out the base time itself.
        after = f"--from={AFTER.replace(' ', 'T')}.001Z"
        ours = json.loads(lab.campanile("explain", pattern, "--tz", zone, after, "--count=20", "-o", "json"))["next"]
        arguments = ["calendar", event, "--iterations=20", f"--base-time={AFTER} UTC"]
        theirs = lab.run("systemd-analyze", *arguments, env={"TZ": "UTC"})
        expected = [f"{day}T{time}Z" for day, time in re.findall(r"(?:elapse|#\d+): \w+ (\S+) (\S+) UTC", theirs)]
        assert [one["scheduled_at"] for one in ours] == expected, (event, pattern, ours, expected)
    print(f"{EVENTS.count(';') + 1} calendar events have the next 20 times of systemd")
