"""What `finish_with` adds to the kit's cases."""

from datetime import timedelta

import pytest

from durable_core.contract import Start

LONG = timedelta(hours=1)


@pytest.mark.parametrize(("length", "is_shared"), [(400_000, True), (600_000, False)])
async def test_a_large_result_is_left_to_two_commits(durable, length, is_shared):
    """DUR-WITH-DECLINED: two copies of the largest value would not fit into one `jsonb`."""
    await durable.start_many([Start("export/1", None)])
    (turn,) = await durable.begin(LONG, LONG)
    value = "x" * length
    assert await durable.finish_with(turn, "run", value, value, took=LONG) is is_shared
    assert ("run" in await durable.checkpointer.load("export/1")) is is_shared
