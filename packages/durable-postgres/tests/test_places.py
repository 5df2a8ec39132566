"""Places on a server whose calls go on after their caller was cancelled."""

import asyncio
from datetime import timedelta

import psycopg
from psycopg.rows import TupleRow

from durable_core import Finished
from durable_flow.limit import Limit
from durable_flow.runtime import Run, result, start
from durable_flow.runtime.worker import Worker
from durable_postgres import PostgresDurable, SqlEffect

MINUTE = timedelta(minutes=1)
WAITING = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"


async def test_a_place_that_comes_after_its_step_was_cancelled_is_given_back(
    durable: PostgresDurable, operator: psycopg.Connection[TupleRow], url: str
) -> None:
    """RUN-STEP-LIMIT: `enter` waits for somebody who asks for the same name, and `leave` for
    nobody.
    """

    async def effect() -> int:
        return 1

    async def impatient(run: Run[SqlEffect]) -> bool:
        with psycopg.connect(url) as somebody:
            somebody.execute(
                "SELECT workflow_enter_v1('ocr, at once', 'somebody', 1, 's', 1, NULL)"
            )
            step = asyncio.create_task(run.step("ocr", effect, limit=Limit("ocr", at_once=1)))
            while operator.execute(WAITING).fetchone() == (0,):  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            step.cancel()
            # it gives the place back now, or waits until it has one
            await asyncio.wait((step,), timeout=0.3)
        await asyncio.wait((step,))
        other = await durable.checkpointer.claim("other", MINUTE, MINUTE)
        assert other is not None
        return await durable.checkpointer.enter(other, "ocr, at once", "ocr", most=1) is None

    await start(durable, "doc/1")
    await Worker(durable).settle(impatient)
    assert await result(durable, "doc/1", bool) == Finished(True)
