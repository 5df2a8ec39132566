"""Steps with `retry`, `each`, `limit` and `tell` on SQLite, while their worker is killed again and
again.
"""

import asyncio
import itertools
import os
import subprocess
import sys
import time
from collections import Counter
from datetime import timedelta
from pathlib import Path

import pytest

import durable_sqlite
from durable_core import Finished, Retry, StepFailed
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, result, start, tell, told

PAGES, KILLS = 20, 3
LEASE = timedelta(seconds=1)
QUICK = Retry(first=timedelta(milliseconds=50), most=timedelta(milliseconds=200), attempts=3)


def log(folder: Path, line: str) -> int:
    """Write a line, and say how often it stands there."""
    with (folder / "log").open("a+") as file:
        file.write(f"{line}\n")
        file.flush()
        file.seek(0)
        return file.read().splitlines().count(line)


async def read(page: int) -> int:
    folder = Path(os.environ["FOLDER"])
    tell({"page": page})
    calls = log(folder, f"begin {page}")
    await asyncio.sleep(0.02)
    log(folder, f"end {page}")
    if page % 10 == 7 or (page % 10 == 3 and calls < 2):
        raise ConnectionError("hung up")
    return page


async def document(run: Run) -> list[int]:
    limit = Limit("read", at_once=2)
    pages = await run.each(
        "page", read, range(PAGES), at_once=4, retry=QUICK, limit=limit, return_failures=True
    )
    return [-1 if isinstance(page, StepFailed) else page for page in pages]


async def work(folder: Path) -> None:
    async with durable_sqlite.open(f"sqlite:///{folder}/a.db", lease=LEASE) as durable:
        await Worker(durable).run({"document": document})


def started(folder: Path) -> subprocess.Popen[bytes]:
    """Start a worker."""
    command = [sys.executable, "-m", "conformance.scenarios.test_steps_killed"]
    return subprocess.Popen(command, env={**os.environ, "FOLDER": str(folder)})


@pytest.mark.slow
async def test_kills_lose_no_page_and_no_count(tmp_path: Path) -> None:
    """RUN-STEP-RETRY, RUN-EACH, RUN-STEP-LIMIT, RUN-TELL: a kill repeats what was at work, and
    nothing else.
    """
    async with durable_sqlite.open(f"sqlite:///{tmp_path}/a.db", lease=LEASE) as durable:
        await start(durable, "document/1")
        ended, deadline = None, time.monotonic() + 120
        for kill in itertools.count():
            worker = started(tmp_path)
            try:
                began = len(await durable.checkpointer.load("document/1"))
                while ended is None and (
                    kill >= KILLS or len(await durable.checkpointer.load("document/1")) < began + 4
                ):
                    assert time.monotonic() < deadline
                    ended = await result(
                        durable, "document/1", list[int], wait=timedelta(milliseconds=20)
                    )
            finally:
                worker.kill()
                worker.wait()
            if ended is not None:
                break
        assert ended == Finished([-1 if page % 10 == 7 else page for page in range(PAGES)])
        records = await durable.checkpointer.load("document/1")
        entries = [entry async for entry in told(durable, "document/1")]
    attempts = Counter(key.split(":", 2)[2] for key in records if key.startswith("again:"))
    assert {attempts[f"page {page}"] for page in range(PAGES) if page % 10 == 7} == {3}
    lines = (tmp_path / "log").read_text().splitlines()
    calls = sum(1 for line in lines if line.startswith("begin"))
    needed = PAGES + sum(attempts.values()) - PAGES // 10  # the last failure of a step is its end
    assert needed <= calls <= needed + 2 * KILLS  # two were at work at each kill
    assert {str(entry.value) for entry in entries} == {str({"page": page}) for page in range(PAGES)}
    assert len({(entry.step, entry.token) for entry in entries}) == len(entries)


if __name__ == "__main__":
    asyncio.run(work(Path(os.environ["FOLDER"])))
