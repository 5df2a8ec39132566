"""A client that lacks the application's codec leaves no record that a worker cannot read."""

import json

import durable_core
from durable_console._service.recovery.surveys import survey_of
from durable_core import Finished, JsonCodec, Retry
from durable_flow._recovery.families import Families
from durable_flow.runtime import Worker, result, revive, start


class Envelope:
    """The default codec reads this output without an error, but as another value."""

    def encode(self, value):
        return json.dumps({"sealed": JsonCodec().encode(value)})

    def decode(self, encoded):
        return JsonCodec().decode(json.loads(encoded)["sealed"])


async def test_a_client_that_misreads_the_codec_revives_a_parent(tmp_path):
    outages = [ConnectionError("the bank is unavailable")]

    async def pay() -> None:
        if outages:
            raise outages.pop()

    async def payout(run):
        await run.step("pay", pay, retry=Retry(attempts=1, count_lost=True))

    async def order(run):
        await run.child("pay out", "payout/1", returns=object)

    functions = {"order": order, "payout": payout}
    url = f"sqlite:///{tmp_path}/shop.db"
    async with durable_core.open(url, codec=Envelope()) as store, durable_core.open(url) as plain:
        await start(store, "order/1")
        await Worker(store).settle(functions)
        failed = await plain.workflows(state="failed")
        survey = await survey_of(Families(plain), failed)
        assert survey.having("unread", failed) == ["order/1", "payout/1"]
        assert await revive(plain, "order/1")
        await Worker(store).settle(functions)
        assert await result(store, "order/1") == Finished(None)
