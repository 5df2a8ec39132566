"""The kill of a worker comes inside a `finish`, however long that call takes."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from durable_conformance import check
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
