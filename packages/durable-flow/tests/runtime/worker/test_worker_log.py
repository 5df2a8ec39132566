"""What a worker says: with no logging configured, the first mistake names itself."""

from __future__ import annotations

import asyncio
import logging
import os
import platform
import re
import subprocess
import sys
from collections.abc import Awaitable, Callable, Sequence
from datetime import timedelta
from pathlib import Path

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core.contract import Turn
from durable_core.errors import GiveUp, SchemaMismatch
from durable_flow.runtime import Run, start
from durable_flow.runtime.worker import Retry, Worker

FIRST = """\
import asyncio
from datetime import timedelta

from durable_conformance.memory import MemoryDurable
from durable_flow.runtime import Run, start
from durable_flow.runtime.worker import Retry, Worker


async def charge(customer: dict[str, str]) -> str:
    return f"receipt for {customer['iban']}"


async def payment(run: Run) -> str:
    return await run.step("charge", charge, await run.input(dict))


async def main() -> None:
    durable = MemoryDurable()
    await start(durable, "payment/42", {"name": "ada"})
    await start(durable, "payments/42", {"name": "ada"})
    worker = Worker(durable, retry=Retry(first=timedelta(milliseconds=1), attempts=2))
    while await durable.result("payment/42") is None:
        await worker.settle({"payment": payment})


asyncio.run(main())
"""

PRINTED = """\
payments/42: this worker has no function called 'payments', and leaves the workflow to others; it has: payment
payment/42: attempt 1 failed in step 'charge': KeyError: 'iban' (shop.py:10); next try in 0.0 s
Traceback (most recent call last):
  File "shop.py", line 14, in payment
    return await run.step("charge", charge, await run.input(dict))
  File "shop.py", line 10, in charge
    return f"receipt for {customer['iban']}"
KeyError: 'iban'
payment/42: attempt 2 failed in step 'charge': KeyError: 'iban' (shop.py:10); not tried again until: durable retry payment/42
"""  # noqa: E501


@pytest.mark.slow
def test_work_log_the_first_mistake_is_printed_without_any_logging_configured(
    tmp_path: Path,
) -> None:
    """RUN-WORK-LOG: one line that names everything, one traceback for all attempts, and none of our
    own frames.
    """
    (tmp_path / "shop.py").write_text(FIRST)
    printed = subprocess.run(
        [sys.executable, "shop.py"], cwd=tmp_path, capture_output=True, text=True, check=True
    ).stderr
    without_marks = re.sub(r"^ +[~^]+\n", "", printed, flags=re.MULTILINE)
    assert without_marks.replace(f"{tmp_path}{os.sep}", "") == PRINTED


async def logged(
    body: Callable[[Run], Awaitable[object]],
    caplog: pytest.LogCaptureFixture,
    *,
    log_messages: bool = True,
) -> str:
    """Give what is logged of a body's only attempt."""
    durable = MemoryDurable(clock=ManualClock())
    await start(durable, "job/1", "hunter2")
    caplog.set_level(logging.DEBUG, "durable_core")
    await Worker(durable, retry=Retry(attempts=1), log_messages=log_messages).settle({"job": body})
    return caplog.text


async def test_work_log_messages_of_errors_can_be_left_out(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """RUN-WORK-LOG: they may hold personal data; the store and the observer have them all the
    same.
    """

    async def body(run: Run) -> None:
        raise GiveUp(f"cannot do {await run.input(str)}")

    text = await logged(body, caplog, log_messages=False)
    assert "job/1: attempt 1 failed: GiveUp (test_worker_log.py:" in text
    assert "hunter2" not in text
    caplog.clear()
    assert "cannot do hunter2" in await logged(body, caplog)


async def test_work_log_the_causes_of_an_error_are_shown_without_our_frames(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """RUN-WORK-LOG: in groups too."""

    async def broken() -> int:
        raise ConnectionError("the card reader is off")

    async def body(run: Run) -> None:
        try:
            await run.step("read", broken)
        except ConnectionError as error:
            raise ExceptionGroup("no card", [RuntimeError("read it by hand")]) from error

    text = await logged(body, caplog)
    assert "ExceptionGroup: no card: RuntimeError: read it by hand" in text
    assert "ConnectionError: the card reader is off" in text
    assert "durable_flow/runtime/run/" not in text


async def test_work_log_each_line_that_raises_a_group_gets_its_traceback(caplog):
    """RUN-WORK-LOG: an exception that was only put into a group has no line of its own."""

    async def first(run: Run) -> None:
        raise ExceptionGroup("no card", [RuntimeError()])

    async def second(run: Run) -> None:
        raise ExceptionGroup("no address", [RuntimeError()])

    for body in (first, second):
        assert f"in {body.__name__}\n" in await logged(body, caplog)


async def test_work_held_a_restarted_program_says_what_it_waits_for(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """RUN-WORK-HELD: its predecessor was killed, and the lease of that one has to end."""
    killed = await asyncio.create_subprocess_exec(sys.executable, "-c", "")
    await killed.wait()
    durable = MemoryDurable(clock=ManualClock())
    for name in (
        f"{platform.node()}:{killed.pid}",
        f"{platform.node()}:{os.getppid()}",
        "elsewhere:1",
    ):
        await start(durable, f"for {name}")
        await durable.begin(timedelta(0), timedelta(hours=1), worker=name)
    worker = Worker(durable)
    running = asyncio.create_task(worker.run({}))
    while not caplog.records:  # noqa: ASYNC110
        await asyncio.sleep(0.001)
    worker.drain()
    await running
    held = f"for {platform.node()}:{killed.pid}"
    said = f"{held} is still held by a process that has ended, and will go on by 00:01:00 UTC"
    assert [record.getMessage() for record in caplog.records] == [f"{said} at the latest"]


@pytest.mark.parametrize("is_predecessor", [False, True])
async def test_work_held_a_second_worker_of_this_process_is_not_called_dead(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch, is_predecessor: bool
) -> None:
    """RUN-WORK-HELD: the predecessor in a restarted container has the same process id too."""
    checked: set[int] = set()  # as in a new process
    monkeypatch.setattr("durable_flow.runtime.worker._loop.startup._checked_processes", checked)
    durable = MemoryDurable(clock=(clock := ManualClock()), lease=timedelta(days=2))
    await start(durable, "job/1")
    await durable.begin(timedelta(0), timedelta(days=3), worker=f"{platform.node()}:{os.getpid()}")
    if is_predecessor:
        clock.advance(timedelta(days=1))
    async with asyncio.timeout(30), Worker(durable, budget=timedelta(days=3)).running({}):
        while not checked:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
    assert ("still held" in caplog.text) == is_predecessor


async def test_work_held_what_goes_on_at_once_is_not_called_held(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """RUN-WORK-HELD: the worker's first question has taken it, as a store allows that can prove the
    death of a process.
    """
    durable, done = MemoryDurable(), asyncio.Event()

    async def body(run: Run) -> None:
        await run.step("wait", done.wait, returns=bool)

    await start(durable, "job/1")
    async with Worker(durable, name=f"{platform.node()}:{os.getpid()}").running({"job": body}):
        while not (await durable.workflows(state="running")):  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        await asyncio.sleep(0.01)
        done.set()
    assert caplog.messages == []


class Old(MemoryDurable):
    """A store whose schema turns out to be too old for this code."""

    async def begin(
        self, wait: timedelta, budget: timedelta, /, *, limit: int = 1, worker: str = ""
    ) -> Sequence[Turn]:
        raise SchemaMismatch("the schema is older than this code")


async def test_work_beside_a_worker_that_ends_ends_its_block_at_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """RUN-WORK-BESIDE: an application must not go on for weeks without its worker."""
    with pytest.raises(SchemaMismatch, match="older"):
        async with Worker(Old()).running({}):
            await asyncio.sleep(60)
    assert "the worker ends: SchemaMismatch: the schema is older than this code" in caplog.text
    await asyncio.sleep(0)
    task = asyncio.current_task()
    assert task is not None
    assert task.cancelling() == 0  # whoever waits for something afterwards is not ended by it


async def test_work_beside_a_cancellation_from_outside_stays_one() -> None:
    """RUN-WORK-BESIDE: also when the worker ends at the same moment."""
    began = asyncio.Event()

    async def application() -> None:
        async with Worker(Old()).running({}):
            began.set()
            await asyncio.sleep(60)

    task = asyncio.create_task(application())
    await began.wait()
    task.cancel()
    await asyncio.wait((task,))
    assert task.cancelled()
