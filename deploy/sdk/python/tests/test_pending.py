"""The time limits of calls that wait for a shared request."""

import asyncio
import math
import time

import pytest

from campanile import UnavailableError, pending
from campanile.pending import Pending, wake


def start(until: float) -> tuple[Pending[bool], asyncio.Task[bool]]:
    call: Pending[bool] = Pending("key", b"", until, asyncio.get_running_loop())
    return call, asyncio.create_task(call.wait_async(until))


def test_each_async_call_keeps_its_time_limit_whatever_becomes_of_the_others() -> None:
    async def main() -> None:
        until = time.monotonic() + 0.2
        (_, cancelled), (answer, answered), (_, unanswered) = start(until), start(until), start(until)
        last_answer, unlimited = start(math.inf)
        answer.outcome = True
        await asyncio.sleep(0)
        cancelled.cancel()
        wake([answer])

        assert await answered
        with pytest.raises(UnavailableError):
            await asyncio.wait_for(unanswered, 60)
        assert not unlimited.done()
        last_answer.outcome = False
        wake([last_answer])
        assert await unlimited is False

    asyncio.run(main())
    assert not pending._limits
