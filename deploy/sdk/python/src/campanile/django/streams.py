"""Sends what a command prints to the output of its job, while other threads keep printing to the terminal."""

from __future__ import annotations

import codecs
import io
import os
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, TextIO

from ..job import Job

DESCRIPTORS = {"stdout": 1, "stderr": 2}

_captured: ContextVar[Mapping[str, TextIO] | None] = ContextVar("campanile_streams", default=None)
_installing = threading.Lock()


@contextmanager
def streams_captured(job: Job) -> Iterator[Mapping[str, TextIO]]:
    """Makes `sys.stdout` and `sys.stderr` write to the job, only in this context. Returns these streams by name."""
    with _installing:
        for name in DESCRIPTORS:
            # A switch stays installed, because another thread may be printing through it.
            if not isinstance(original := getattr(sys, name), _Switch | None):
                setattr(sys, name, _Switch(name, original))
    streams = {
        name: io.TextIOWrapper(_Sink(job, descriptor), "utf-8", "replace", write_through=True)
        for name, descriptor in DESCRIPTORS.items()
    }
    token = _captured.set(streams)
    try:
        yield streams
    finally:
        _captured.reset(token)


class _Switch:
    """Stands for the stream of the current command, or else for the original one."""

    def __init__(self, name: str, original: TextIO) -> None:
        self._name = name
        self._original = original

    def __getattr__(self, attribute: str) -> Any:
        return getattr(self._current(), attribute)

    # Python looks up the special methods on the class, without `__getattr__`.

    def __enter__(self) -> TextIO:
        return self._current().__enter__()

    def __exit__(self, *_: object) -> None:
        """Leaves the stream open, because later jobs write to that of the worker."""
        self._current().flush()

    def __iter__(self) -> Iterator[str]:
        return iter(self._current())

    def __next__(self) -> str:
        return next(self._current())

    def __repr__(self) -> str:
        return repr(self._current())

    @property  # type: ignore[misc]
    def __class__(self) -> type[Any]:
        """Makes `isinstance(sys.stdout, io.TextIOWrapper)` true."""
        return self._current().__class__

    def _current(self) -> TextIO:
        streams = _captured.get()
        return streams[self._name] if streams else self._original


class _Sink(io.BytesIO):
    """Passes all bytes to the output of a job, and keeps none."""

    def __init__(self, job: Job, descriptor: int) -> None:
        super().__init__()
        self.name = f"<{job.firing}>"
        self._output = job.output
        self._descriptor = descriptor
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")

    def write(self, data: Any) -> int:
        if self._output.is_inherited():
            return os.write(self._descriptor, data)
        self._output.write(self._decoder.decode(bytes(data)))
        return len(data)

    def fileno(self) -> int:
        """Returns the descriptor of the worker, so that `subprocess.run(…, stdout=sys.stdout)` works."""
        return self._descriptor

    def close(self) -> None:
        """Stays open, because a log handler that the command has created can outlive it."""
