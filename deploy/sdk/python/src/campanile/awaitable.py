"""Derives the awaitable form of a blocking call."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from typing import Any, ParamSpec, TypeVar

Parameters = ParamSpec("Parameters")
Result = TypeVar("Result")

PAGE_SIZE = 1000
"""Items in one page of a list."""

# Not the executor of the loop: during an outage, these calls would keep all its threads from the application.
_threads = ThreadPoolExecutor(32, "campanile")


def awaitable(function: Callable[Parameters, Result]) -> Callable[Parameters, Coroutine[Any, Any, Result]]:
    """Returns a function that does the same in another thread."""

    @functools.wraps(function)
    async def call(*args: Parameters.args, **kwargs: Parameters.kwargs) -> Result:
        return await asyncio.wrap_future(_threads.submit(function, *args, **kwargs))

    return call


def async_iterable(function: Callable[Parameters, Iterator[Result]]) -> Callable[Parameters, AsyncIterator[Result]]:
    """Returns a function that reads the pages of the same list in another thread."""

    @functools.wraps(function)
    async def iterate(*args: Parameters.args, **kwargs: Parameters.kwargs) -> AsyncIterator[Result]:
        items = function(*args, **kwargs)
        while page := await awaitable(lambda: list(islice(items, PAGE_SIZE)))():
            for item in page:
                yield item

    return iterate
