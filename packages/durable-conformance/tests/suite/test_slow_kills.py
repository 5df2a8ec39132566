"""A kill comes after a write and inside the next, however long those take."""

import asyncio
from contextlib import asynccontextmanager
from datetime import timedelta
from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from durable_conformance import check
from durable_conformance._suite import processes
from durable_conformance._suite._killing import killed_at_work
from durable_conformance._support.context import Bench
from durable_conformance._support.processes import Died
from mutants.harness import FileHarness

pytestmark = pytest.mark.slow


class OneCommit(FileHarness):
    """Its `finish` outlasts a short lease."""

    acknowledges_first = False

    @asynccontextmanager
    async def open(self, at):
        async with super().open(at) as store:
            finish = store.finish

            async def finish_slowly(turn, value):
                await asyncio.sleep(0.2)
                if self.acknowledges_first:
                    await store.scheduler.done(turn.delivery)
                await asyncio.sleep(2)
                return await finish(turn, value)

            store.finish = finish_slowly
            yield store


class TwoCommits(OneCommit):
    acknowledges_first = True


def test_two_slow_commits_are_found():
    (result,) = check(TwoCommits, only="a_killed_worker_shows").results
    assert (result.verdict, result.seen) == ("broken", "(False, False)")


def test_twin_one_slow_commit_passes():
    (result,) = check(OneCommit, only="a_killed_worker_shows").results
    assert result.verdict == "held", str(result)


class SlowWrites(FileHarness):
    loses_writes = False

    @asynccontextmanager
    async def open(self, at):
        async with super().open(at) as store:
            for name in ("record", "supply", "transact"):
                setattr(store.checkpointer, name, self.slowly(getattr(store.checkpointer, name)))
            yield store

    def slowly(self, write):
        async def write_slowly(*arguments, **options):
            await asyncio.sleep(0.15)
            return None if self.loses_writes else await write(*arguments, **options)

        return write_slowly


class LostWrites(SlowWrites):
    loses_writes = True


OUTLIVING = ["it_outlives_the_process", "a_supply_outlives"]


@pytest.mark.parametrize("case", OUTLIVING)
def test_a_slow_write_that_is_lost_is_found(case):
    (result,) = check(LostWrites, only=case).results
    assert result.verdict == "broken"
    assert "are missing" in result.seen


@pytest.mark.parametrize("case", [*OUTLIVING, "it_is_applied_once_over_crashes"])
def test_twin_slow_writes_pass(case):
    (result,) = check(SlowWrites, only=case).results
    assert result.verdict == "held", str(result)


def test_effects_do_not_run_out_before_a_kill(monkeypatch):
    ends = []

    async def kill_late(bench, process, work, _fraction):
        while len(process.call_seconds) < 50 and not work.done():
            await bench.elapse(timedelta(0))
        await process.kill()
        ends.extend(await asyncio.gather(work, return_exceptions=True))

    monkeypatch.setattr(processes, "killed_at_work", kill_late)
    (result,) = check(FileHarness, only="it_is_applied_once_over_crashes", quick=True).results
    assert result.verdict == "held", str(result)
    assert {type(end) for end in ends} == {Died}


def test_twin_a_call_of_a_killed_process_may_renew_its_lease(monkeypatch):
    """As when a server commits that call after the kill."""
    holders = []
    transact = processes._transact

    async def note_holder(process, holder, *arguments):
        holders.append(holder)
        return await transact(process, holder, *arguments)

    async def renew_late(bench, duration):
        await asyncio.sleep(duration.total_seconds())
        assert await bench.checkpointer.renew(holders[-1], bench.window)

    monkeypatch.setattr(processes, "_transact", note_holder)
    monkeypatch.setattr(Bench, "elapse", renew_late)
    (result,) = check(FileHarness, only="it_is_applied_once_over_crashes").results
    assert result.verdict == "held", str(result)


async def test_a_slow_first_call_does_not_delay_the_kill():
    process = SimpleNamespace(call_seconds=[])

    async def answer_calls():
        process.call_seconds += [3600, 0.001, 0.001]
        await asyncio.Event().wait()

    work = asyncio.create_task(answer_calls())
    process.kill = AsyncMock(side_effect=work.cancel)
    async with asyncio.timeout(60):
        await killed_at_work(SimpleNamespace(random=Random(0)), process, work)
    assert work.cancelled()
