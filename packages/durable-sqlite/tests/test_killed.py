"""Workers that are killed while workflows start others, are cancelled, and begin again."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from collections import Counter
from datetime import timedelta
from pathlib import Path

import pytest

from durable_core import Failed, Finished, open
from durable_flow.runtime import cancel, result, start

KILLS = 4
MINUTE = timedelta(minutes=1)


@pytest.mark.slow
async def test_children_cancellations_and_loops_survive_kill_9(tmp_path: Path) -> None:
    """All end as they should, every effect ran, and none more often than its worker was killed."""
    url, log = f"sqlite:///{tmp_path / 'killed.db'}", tmp_path / "log"
    log.touch()

    def worker() -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            [sys.executable, str(Path(__file__).with_name("killed_child.py")), url, str(log)]
        )

    async def lines(count: int) -> None:
        async with asyncio.timeout(60):
            while len(log.read_text().splitlines()) < count:  # noqa: ASYNC110 - another process writes
                await asyncio.sleep(0.005)

    async with open(url) as durable:
        for workflow in ("parent/1", "order/1", "loop/1"):
            await start(durable, workflow, 0)
        for kill in range(KILLS):
            process = worker()
            await lines(len(log.read_text().splitlines()) + 5 + kill % 3)
            if kill == 1:
                async with asyncio.timeout(60):  # else there is nothing to undo
                    while "charge" not in await durable.checkpointer.load("order/1"):  # noqa: ASYNC110 - another process writes
                        await asyncio.sleep(0.005)
                await cancel(durable, "order/1", "changed my mind")
            process.kill()
            process.wait()
        process = worker()
        try:
            assert await result(durable, "parent/1", list[int], wait=MINUTE) == Finished(
                [0, 1, 4, 9, 16]
            )
            assert await result(durable, "order/1", wait=MINUTE) == Failed(
                "changed my mind", cancelled=True
            )
            assert await result(durable, "loop/1", str, wait=MINUTE) == Finished("enough")
        finally:
            process.kill()
            process.wait()
    ran = Counter(log.read_text().splitlines())
    expected = {f"child {one} {step}" for one in range(5) for step in range(3)}
    expected |= {
        "charge",
        *(f"undo {step}" for step in range(10)),
        *(f"turn {turn}" for turn in range(41)),
    }
    assert set(ran) == expected
    # of each workflow that ran, the step that was under way
    assert sum(ran.values()) - len(ran) <= KILLS * 7
