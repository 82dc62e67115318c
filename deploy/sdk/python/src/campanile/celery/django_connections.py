"""Django keeps a database connection for each thread, and replaces a dead one only around requests and tasks."""

from __future__ import annotations

import sys
from contextlib import suppress


def close_connections() -> None:
    """Closes those of this thread, if the application uses Django. The next query opens a new one."""
    if database := sys.modules.get("django.db"):
        # Without settings, Django raises. So can the close of a dead connection.
        with suppress(Exception):
            database.connections.close_all()
