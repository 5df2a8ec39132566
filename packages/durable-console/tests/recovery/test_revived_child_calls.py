"""The call of a revived child shows the child's current end, and not its first failure."""

import pytest
from desk import Desk, text_of

from durable_core import GiveUp, Retry
from durable_flow import workflow
from durable_flow.runtime import Run, Worker, revive


@pytest.mark.parametrize("is_delivered", [True, False])
@pytest.mark.parametrize("revived", [["order/1"], ["shipment/1", "order/1"]])
async def test_the_call_is_open_and_then_ends_as_the_child_does(monkeypatch, revived, is_delivered):
    desk, errors = Desk(monkeypatch), [OSError("carrier down")]

    async def send() -> None:
        if errors:
            raise errors.pop()

    @workflow
    async def shipment(run: Run, parcel: int) -> dict[str, int]:
        await run.step("send", send, retry=Retry(attempts=1))
        if not await run.awaiting("delivered", bool):
            raise GiveUp("returned")
        return {"value": parcel}

    @workflow
    async def order(run: Run) -> None:
        await run.child("ship", shipment, 1, 7)

    async def settled_call():
        await Worker(desk.store).settle([order, shipment])
        (call,) = await order.calls(desk.store, 1)
        return call

    await order.start(desk.store, 1)
    for one in revived:
        assert (await settled_call()).status == "failed"
        await revive(desk.store, one, force=one != "order/1")
    assert (await settled_call()).status == "open"

    await shipment.signal(desk.store, 1, "delivered", is_delivered)
    call = await settled_call()
    if is_delivered:
        assert (call.status, call.result) == ("succeeded", {"value": 7})
    else:
        assert call.status == "failed"
        assert "returned" in call.failure
    if not call.failed_attempts:
        assert "carrier down" not in await desk.cli("show", "order/1")
        assert "carrier down" not in text_of(await desk.page("workflow?id=order/1"))
