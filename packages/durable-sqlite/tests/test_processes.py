"""Several processes on one file, killed and stopped for real."""

import asyncio
import json
import os
import signal
import sqlite3
import subprocess
import sys
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path

import pytest

from durable_sqlite import SqliteDurable

NOW = timedelta(0)
SOON = timedelta(seconds=30)
LONG = timedelta(hours=1)
Start = Callable[..., "subprocess.Popen[str]"]

pytestmark = pytest.mark.skipif(os.name != "posix", reason="needs signals")


def said(process: "subprocess.Popen[str]") -> str:
    assert process.stdout
    return process.stdout.readline().strip()


def tell(process: "subprocess.Popen[str]", text: str = "") -> None:
    assert process.stdin
    process.stdin.write(text + "\n")
    process.stdin.flush()


async def test_a_stopped_holder_is_fenced_at_each_write(
    durable: SqliteDurable, child: Start
) -> None:
    """SIGSTOP past its window, somebody else claims, SIGCONT: whatever the first pass does
    then changes nothing.
    """
    first = child("hold", "w", "0.05")
    token = int(said(first))
    first.send_signal(signal.SIGSTOP)
    async with asyncio.timeout(30):
        while (second := await durable.checkpointer.claim("w", LONG, LONG)) is None:  # noqa: ASYNC110 - until the window is over
            await asyncio.sleep(0.005)
    assert second.token > token
    await durable.checkpointer.record(second, "a", "second")
    before = await durable.checkpointer.history("w")
    first.send_signal(signal.SIGCONT)
    for words, answer in (
        (["record", "a", "first"], "fenced"),
        (["record", "b", "first"], "fenced"),
        (["transact", "c"], "fenced"),
        (["transact", "a"], "fenced"),
        (["extend"], False),
        (["renew"], False),
        (["release"], None),
    ):
        tell(first, json.dumps(words))
        assert json.loads(said(first)) == answer
    assert await durable.checkpointer.history("w") == before
    assert await durable.checkpointer.claim("w", LONG, LONG) is None
    tables = await durable.checkpointer.connection.read(
        lambda tx: tx.execute("SELECT name FROM sqlite_schema WHERE name = 'torn'").fetchall()
    )
    assert tables == []
    assert (await durable.checkpointer.record(second, "b", "second")).first


async def test_a_killed_worker_s_turn_is_taken_up(durable: SqliteDurable, child: Start) -> None:
    """[SCH-NEXT-LAPSED] [SCH-READY-EVENTUALLY] After SIGKILL the turn is given out again when its
    lease is over, counted as a lapse.
    """
    await durable.arrive("w", "input", 1)
    worker = child("begin")
    assert said(worker) == "w 1 0"
    worker.kill()
    worker.wait(20)
    (turn,) = await durable.begin(SOON, LONG)
    assert (turn.delivery.workflow, turn.delivery.attempt, turn.delivery.lapses) == ("w", 2, 1)
    assert dict(turn.records or {}) == {"input": 1}


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has locks that prove it")
async def test_a_killed_worker_s_turn_is_taken_up_at_once(
    durable: SqliteDurable, path: Path, child: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    """[CKP-CLAIM-LAPSE] [SCH-NEXT-ONE] The lease is an hour, and nobody waits for it: neither a
    process that starts, nor one that was there. A process that only stands still keeps what it has.
    """
    monkeypatch.setenv("LEASE", "3600")
    for name in ("new", "old"):
        await durable.arrive(name, "input", 1)
        worker = child("begin")
        assert said(worker) == f"{name} 1 0"
        worker.send_signal(signal.SIGSTOP)
        async with SqliteDurable.at(path) as other:
            assert await other.begin(NOW, LONG) == []
            assert await other.checkpointer.claim(name, LONG, LONG) is None
        worker.kill()
        worker.wait(20)
        async with SqliteDurable.at(path) as other, asyncio.timeout(20):
            (turn,) = await (other if name == "new" else durable).begin(LONG, LONG)
            assert (turn.delivery.workflow, turn.delivery.attempt, turn.delivery.lapses) == (
                name,
                2,
                1,
            )
            await (other if name == "new" else durable).finish(turn, 1)


@pytest.mark.slow
async def test_what_was_acknowledged_survives_a_kill(durable: SqliteDurable, child: Start) -> None:
    """[CKP-RECORD-DURABLE] [CKP-SUPPLY-DURABLE] SIGKILL in the middle of recording: every record
    that was acknowledged is there, in order.
    """
    worker = child("record", "w")
    acknowledged = 0
    while acknowledged < 200:
        acknowledged = int(said(worker))
    worker.kill()
    rest = worker.communicate()[0].split()
    acknowledged = int(rest[-1]) if rest else acknowledged
    found = list((await durable.checkpointer.load("w")).values())
    assert len(found) > acknowledged
    assert found == list(range(len(found)))


async def test_a_wakeup_from_another_process_is_seen(durable: SqliteDurable, child: Start) -> None:
    """[SCH-NEXT-WAIT] A taker that waits hears of another process's arrival, each time, long before
    its wait is over.
    """
    arriving = child("arrive")
    assert said(arriving) == "ready"
    for number in range(5):
        waiting = asyncio.create_task(durable.begin(LONG, LONG))
        await durable.checkpointer.load("nobody")
        tell(arriving, f"w{number}")
        async with asyncio.timeout(30):
            (turn,) = await waiting
        assert turn.delivery.workflow == f"w{number}"
        await durable.pause(turn, None)


async def test_four_processes_write_and_none_is_refused(
    durable: SqliteDurable, child: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Four processes of eight tasks, with a reader that holds a long transaction: no
    "database is locked", nothing lost.
    """
    reader = sqlite3.connect(durable.checkpointer.connection.path, isolation_level=None)
    reader.execute("BEGIN")
    reader.execute("SELECT count(*) FROM workflow_checkpoint").fetchall()
    monkeypatch.setenv("FORKS", "3")
    processes = child("supply", "p", 8, 30)
    assert [said(processes) for _ in range(4)] == ["ready"] * 4
    firsts = processes.communicate(timeout=60)[0].split()
    reader.execute("ROLLBACK")
    reader.close()
    listed = await durable.workflows(limit=1_000)
    assert [one.records for one in listed] == [30] * 8
    assert firsts == ["240"] * 4  # equal encodings: a tie is a win for both


async def test_a_stopped_writer_holds_up_nobody_for_long(path: Path, child: Start) -> None:
    """Beside a process that is frozen again and again writes land, or say that it is locked where
    it is frozen inside its commit. In the index of the log that is SQLITE_PROTOCOL.
    """
    worker = child("write")
    assert said(worker) == "ready"
    refused = set[int]()
    async with SqliteDurable.at(path, busy_timeout=timedelta(milliseconds=50)) as durable:

        async def supply(key: str) -> bool:
            try:
                return (await durable.checkpointer.supply("w", key, None)).first
            except sqlite3.OperationalError as error:
                refused.add(error.sqlite_errorcode & 0xFF)
                return False

        for number in range(10):
            worker.send_signal(signal.SIGSTOP)
            await supply(f"frozen{number}")
            worker.send_signal(signal.SIGCONT)
            while not await supply(f"k{number}"):
                pass
        assert (
            len([key for key in await durable.checkpointer.load("w") if key.startswith("k")]) == 10
        )
    assert refused <= {sqlite3.SQLITE_BUSY, sqlite3.SQLITE_PROTOCOL}


@pytest.mark.slow
async def test_a_lock_in_the_index_of_the_log_is_waited_for_like_any_other(
    path: Path, child: Start
) -> None:
    """SQLite gives up after ten seconds. A call then raises only if its busy timeout is over."""
    begun: list[str] = []
    async with (
        SqliteDurable.at(path, busy_timeout=timedelta(milliseconds=50)) as hurried,
        SqliteDurable.at(path, busy_timeout=LONG) as patient,
    ):
        await patient.checkpointer.connection.alone(
            lambda tx: tx.connection.set_trace_callback(begun.append)
        )
        locking = child("lock_index")
        assert said(locking) == "locked"
        begun.clear()
        waiting = asyncio.create_task(patient.checkpointer.supply("w", "patient", None))
        with pytest.raises(sqlite3.OperationalError, match="locking protocol"):
            await hurried.checkpointer.supply("w", "hurried", None)
        while len(begun) < 2 and not waiting.done():  # noqa: ASYNC110 - until it tries again
            await asyncio.sleep(0.01)
        tell(locking)
        assert (await waiting).first
        assert await hurried.checkpointer.load("w") == {"patient": None}


async def test_a_deleted_workflow_is_fenced_in_another_process(
    durable: SqliteDurable, child: Start
) -> None:
    """A pass in another process whose workflow is deleted lands nothing any more."""
    holding = child("hold", "w", "60")
    said(holding)
    tell(holding, json.dumps(["record", "a", "1"]))
    assert said(holding) == "true"
    assert await durable.delete("w") == 1
    tell(holding, json.dumps(["record", "b", "1"]))
    assert json.loads(said(holding)) == "fenced"
    assert await durable.checkpointer.load("w") == {}
