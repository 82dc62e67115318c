"""Runs jobs inside a Django project. Add `"campanile.django"` to `INSTALLED_APPS`, and name the application:

```python
CAMPANILE = {"NAME": "shop"}
```

Declare jobs in the module `jobs` of any installed app, and run them with `manage.py campanile run`:

```python
from campanile.django import app


@app.job(cron="0 3 * * *")
def clear_sessions() -> None:
    call_command("clearsessions")
```
"""

from ..application import Campanile
from .settings import application

__all__ = ["app"]

app: Campanile
"""The application that the setting `CAMPANILE` describes."""


def __getattr__(name: str) -> Campanile:
    # Django imports this package also for a project that creates its own `Campanile`, and has no such setting.
    if name == "app":
        return application()
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
