"""Django keeps a database connection for each thread, and replaces a dead one only around requests and tasks.

The Django app and the Celery adapter share this module. It does not import Django.
"""

from __future__ import annotations

import sys
from contextlib import suppress
from typing import Any


def thread_connections() -> list[Any]:
    """Returns the connections of this thread, if the application uses Django."""
    if database := sys.modules.get("django.db"):
        # Without settings, Django raises.
        with suppress(Exception):
            try:
                return list(database.connections.all(initialized_only=True))
            except TypeError:  # Before Django 4.1.
                return list(database.connections.all())
    return []


def close_connections() -> None:
    """Closes the connections of this thread. The next query opens a new one.

    It ignores `CONN_MAX_AGE`, because a thread can end after any job and would leave its connection open. A connection
    in a transaction stays open, because the transaction belongs to the caller, such as Django's `TestCase`.
    """
    for connection in thread_connections():
        if not connection.in_atomic_block:
            # The close of a dead connection can raise.
            with suppress(Exception):
                connection.close()
