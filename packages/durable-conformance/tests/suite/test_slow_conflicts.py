"""A transaction of the application may conflict with a write that has yet to return."""

import asyncio

import pytest

from durable_conformance import check
from durable_conformance._support import suspensions
from mutants.harness import LabHarness
from mutants.store import Durable


class Distant(Durable):
    """Gets the replies to some writes after the suite has stopped waiting for them."""

    async def pause(self, *arguments, **options):
        return await late(super().pause(*arguments, **options))

    async def restart(self, *arguments, **options):
        return await late(super().restart(*arguments, **options))


class DistantHarness(LabHarness):
    durable = Distant


async def late(call):
    reply = await call
    await asyncio.sleep(3 * suspensions._HOLD)
    return reply


@pytest.mark.slow
@pytest.mark.parametrize("case", ["a_pass_beside_an_open", "also_beside_an_open"])
def test_an_optimistic_store_may_be_slow(case):
    report = check(DistantHarness, only=case)
    (result,) = report.results
    assert result.verdict == "not applicable", str(result)
    assert result.left_out.endswith("since each commit has failed")
