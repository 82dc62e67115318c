"""Stands for Slack in `run.sh`: accepts every POST and prints its body.

    python3 receiver.py PORT > messages
"""

import signal
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "deploy/tests"))
from lab import Lab

Lab(Path.cwd()).start_receiver(lambda _, body: print(body.decode() + "\n", end="", flush=True), int(sys.argv[1]))
signal.pause()
