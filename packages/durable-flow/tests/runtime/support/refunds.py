"""A shipment that gives up and asks for a refund, below an order that crashes."""

from unittest.mock import AsyncMock

from orders import ORDER
from shipments import Shipments

from durable_core import GiveUp
from durable_flow.runtime import start


class Refunds(Shipments):
    """Its shipment gives up once, and asks for a refund."""

    def __init__(self, monkeypatch, cache):
        super().__init__(monkeypatch, cache)
        self.functions["shipment"] = self.ship_or_refund

    async def give_up_in_an_outage(self) -> None:
        try:
            self.apply("ship")
        except ConnectionError:
            raise GiveUp("no carrier") from None

    async def ship_or_refund(self, run):
        try:
            await run.step("ship", self.give_up_in_an_outage)
        except GiveUp:
            await run.now("refund")  # a step would keep a retry from shipping
            self.done += [] if "refund" in self.done else ["refund"]
            raise

    def add_level(self):
        self.functions["parcel"] = self.functions["shipment"]

        @self.define
        async def shipment(run):
            await run.child("send", "parcel/1", returns=object)

    async def crash(self):
        """Ends the order's pass without a word to the store, so that its lease expires."""
        self.patch.setattr(type(self.store), "hand_back", AsyncMock())
        await self.lose_claim()

    async def crash_as_the_order_fails(self):
        self.around("fail", ORDER, before=self.crash)
        await start(self.store, ORDER)
        assert await self.settle() is None


def replace_lowest(shop, function):
    shop.functions["parcel" if "parcel" in shop.functions else "shipment"] = function
