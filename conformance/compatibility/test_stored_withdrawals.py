"""What a release has noted of a job still decides whether it is withdrawn, and how it is rerun."""

import asyncio
from contextlib import asynccontextmanager

from conformance.compatibility.cases import cases_of
from conformance.compatibility.jobs import client_of
from conformance.compatibility.test_stored_in_flight import restored
from conformance.compatibility.withdrawals import (
    CANCELLED,
    HELD,
    JUST_WITHDRAWN,
    OTHER_QUEUE,
    PAGE,
    RERUN,
    TRIED,
    WITHDRAWN,
    Printer,
)
from durable_core import Finished
from durable_flow.jobs import Withdrawal
from durable_flow.runtime import result


@asynccontextmanager
async def restored_printer(fixture):
    async with restored(fixture, rerun=(f"label/{WITHDRAWN}", f"label/{CANCELLED}")) as opened:
        store, url = opened
        client = client_of(fixture.layout, url)
        try:
            yield store, url, Printer(client)
        finally:
            await asyncio.to_thread(client.close)


@cases_of("withdrawals")
async def test_only_a_job_that_has_not_begun_is_withdrawn(fixture):
    expected = {
        WITHDRAWN: Withdrawal.WITHDRAWN,
        JUST_WITHDRAWN: Withdrawal.WITHDRAWN,
        HELD: Withdrawal.WITHDRAWN,
        TRIED: Withdrawal.BEGUN,
        CANCELLED: Withdrawal.ENDED,
    }
    async with restored_printer(fixture) as (store, _, printer):
        assert {key: await printer.label.handle(key).awithdraw() for key in expected} == expected
        await printer.settle(store)
        for key in JUST_WITHDRAWN, HELD:
            assert (await result(store, f"label/{key}")).cancelled
    assert sorted(printer.printed) == [RERUN, TRIED]


@cases_of("withdrawals")
async def test_a_cancelled_job_runs_again_in_its_queue_from_its_checkpoint(fixture):
    async with restored_printer(fixture) as (store, url, printer):
        for key in WITHDRAWN, CANCELLED:
            assert await asyncio.to_thread(printer.label.handle(key).rerun)
        await printer.settle(store)
        assert sorted(printer.printed) == [HELD, RERUN, TRIED, WITHDRAWN]
        async with fixture.layout.open(url, OTHER_QUEUE) as other:
            await printer.settle(other)
        for key, page in (WITHDRAWN, None), (RERUN, PAGE), (CANCELLED, PAGE):
            assert await result(store, f"label/{key}") == Finished(page), key
