"""The start of the Django app."""

from django.apps import AppConfig
from django.utils.module_loading import autodiscover_modules

from ..hooks import PROCESS_HOOKS
from .database import usable_connections, usable_connections_async
from .settings import job_modules


class CampanileConfig(AppConfig):  # type: ignore[misc]
    """Manages database connections around the attempts of all applications, and imports the jobs."""

    name = "campanile.django"
    label = "campanile"

    def ready(self) -> None:
        """Can be called again, as when a test changes `INSTALLED_APPS`."""
        if usable_connections not in PROCESS_HOOKS.in_thread:
            PROCESS_HOOKS.in_thread.append(usable_connections)
            PROCESS_HOOKS.in_task.append(usable_connections_async)
        # Each process needs all declarations, because a web process can also store tasks.
        autodiscover_modules(*job_modules())
