"""Turns `apply_async` with `eta` or `countdown` into a timer."""

from __future__ import annotations

import base64
import functools
import logging
import uuid
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta, timezone
from typing import Any

import celery
from celery.utils.time import maybe_make_aware
from kombu import serialization
from kombu.exceptions import ContentDisallowed, DecodeError, EncodeError

from ..client import CampanileError
from ..job import Failed
from ..timer import NewTimer
from .message import Message
from .sender import publication
from .timer_client import timer_client_of
from .trace_headers import trace_headers

logger = logging.getLogger("campanile")

KEPT_BY_CELERY = ("producer", "connection", "publisher", "retries", "group_id")
"""Options of calls that do not become timers. A retry that cannot be sent would lose its task."""


class TimerTask(celery.Task):  # type: ignore[misc]
    """A base class for tasks. A call for later waits in the cluster, and not in the memory of a worker.

    Use it as `Celery(task_cls="campanile.celery:TimerTask")`, or as `@app.task(base=TimerTask)`.
    """

    def apply_async(
        self,
        args: Any = None,
        kwargs: Any = None,
        task_id: str | None = None,
        producer: Any = None,
        *more: Any,
        **options: Any,
    ) -> Any:
        """Is that of Celery, but sets a timer for `eta` or `countdown`. Its key is the id of the task.

        If the cluster refuses the timer, or does not answer within three seconds, the call goes to Celery.
        """
        if not more and self._is_for_later({**options, "producer": producer}):
            if self.typing and hasattr(self, "__header__"):
                self.__header__(*(args or ()), **(kwargs or {}))
            timer_id = task_id or str(uuid.uuid4())
            try:
                timer_client_of(self.app).set(self._timer(args, kwargs, timer_id, options, has_own_id=not task_id))
            except (CampanileError, EncodeError, ValueError) as error:
                task_id = timer_id
                logger.warning("%s[%s] cannot be a timer, and waits in a worker: %s", self.name, task_id, error)
            else:
                return self._result_of_timer(timer_id, options)
        return super().apply_async(args, kwargs, task_id, producer, *more, **options)

    def delay_on_commit(self, *args: Any, **kwargs: Any) -> None:
        """Calls `delay` after Django's transaction has been committed, like Celery's `DjangoTask`."""
        _on_commit(functools.partial(self.delay, *args, **kwargs))

    def apply_async_on_commit(self, *args: Any, **kwargs: Any) -> None:
        """Calls `apply_async` after Django's transaction has been committed, like Celery's `DjangoTask`."""
        _on_commit(functools.partial(self.apply_async, *args, **kwargs))

    def cancel_timer(self, task_id: str, *, timeout: float | None = None) -> bool:
        """Cancels a call for later. Returns false if no timer waits, for example because the task was sent.

        Raises:
            UnavailableError: no node answered within `timeout` seconds, by default 60.
        """
        return timer_client_of(self.app).task.cancel(task_id, timeout=timeout)

    def _apply_due_timer(self, args: Any, kwargs: Any, **options: Any) -> Any:
        """Continues `apply_async`. That of a subclass has run for this call, and can have taken a lock."""
        return super().apply_async(args, kwargs, **options)

    def _is_for_later(self, options: Mapping[str, Any]) -> bool:
        is_kept = any(options.get(option) for option in KEPT_BY_CELERY) or self.name.startswith("celery.")
        if is_kept or publication.get() or self.app.conf.task_always_eager:
            return False
        return bool(options["countdown"] > 0 if options.get("countdown") else options.get("eta"))

    def _timer(self, args: Any, kwargs: Any, task_id: str, given: Mapping[str, Any], *, has_own_id: bool) -> NewTimer:
        options = dict(given)
        countdown, eta = options.pop("countdown", None), options.pop("eta", None)
        # Seconds count from this call.
        if isinstance(expires := options.get("expires", self.expires), int | float):
            options["expires"] = (datetime.now(timezone.utc) + timedelta(seconds=expires)).isoformat()
        if parent := self.app.current_worker_task:
            options["root_id"] = options.get("root_id") or parent.request.root_id or parent.request.id
            options["parent_id"] = options.get("parent_id") or parent.request.id
        if trace := trace_headers():
            options["headers"] = {**trace, **(options.get("headers") or {})}
        call = [args or (), kwargs or {}, options]
        content_type, encoding, body = serialization.dumps(call, options.get("serializer") or self.serializer)
        payload = {"task": self.name, "id": task_id, "content_type": content_type, "encoding": encoding}
        payload |= {"has_own_id": has_own_id}
        payload |= {"text": body} if isinstance(body, str) else {"base64": base64.b64encode(body).decode()}
        if countdown:
            timer = NewTimer(delay=countdown, key=task_id, payload=payload)
        else:
            time = datetime.fromisoformat(eta.replace("Z", "+00:00")) if isinstance(eta, str) else eta
            timer = NewTimer(at=maybe_make_aware(time), key=task_id, payload=payload)
        return timer

    def _result_of_timer(self, task_id: str, options: Mapping[str, Any]) -> Any:
        result = self.AsyncResult(task_id)
        result.ignored = options.get("ignore_result", self.ignore_result)
        if (parent := self.app.current_worker_task) and options.get("add_to_parent", True):
            parent.add_trail(result)
        return result


def read_message(app: Any, payload: Mapping[str, Any]) -> Message:
    """Returns the call in a timer. Like a worker, it reads only the formats in `accept_content`."""
    accept = serialization.prepare_accept_content(app.conf.accept_content)
    try:
        body = payload["text"] if "text" in payload else base64.b64decode(payload["base64"])
        args, kwargs, options = serialization.loads(body, payload["content_type"], payload["encoding"], accept=accept)
        return Message(
            payload["task"], payload["id"], args, kwargs, options, has_own_id=payload.get("has_own_id", False)
        )
    except (ContentDisallowed, DecodeError, KeyError, TypeError, ValueError) as error:
        raise Failed(f"the timer has no call that this application can read: {error!r}") from None


def _on_commit(function: Callable[[], object]) -> None:
    from django.db import transaction  # noqa: PLC0415

    transaction.on_commit(function)
