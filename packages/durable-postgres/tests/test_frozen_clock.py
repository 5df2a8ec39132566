"""A caller's wait ends under freezegun, which leaves only the event loop's clock running."""

import asyncio
from datetime import timedelta

import pytest
from freezegun import freeze_time

from durable_postgres import PostgresDurable

BRIEFLY = timedelta(milliseconds=20)


@pytest.mark.slow
async def test_a_wait_for_a_result_or_a_stream_ends(durable: PostgresDurable) -> None:
    with freeze_time("2020-01-01", real_asyncio=True):
        async with asyncio.timeout(30):
            await durable.watch("w", BRIEFLY)
            assert not await durable.checkpointer.published("w", wait=BRIEFLY)
