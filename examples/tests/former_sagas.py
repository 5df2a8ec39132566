"""The sagas with which the tests of the page on sagas check its rules."""

from datetime import timedelta

from durable_flow import GiveUp, Retry, Run, Saga, Store, Undone, workflow


class Declined(Exception):
    """The provider has said no, and has done nothing. A timeout is not a refusal."""


# Each provider carries out a key only once.
async def reserve(key: str) -> None: ...
async def charge(key: str) -> None: ...
async def ship(key: str) -> None: ...


# An undo does nothing if its key is unknown, or is undone already.
async def release(key: str) -> None: ...
async def refund(key: str) -> None: ...


@workflow(retry=Retry.forever())
async def checkout(run: Run) -> str:
    key = run.idempotency_key
    try:
        async with Saga(run) as saga:
            saga.undo("release", release, key("reserve"))
            saga.undo("refund", refund, key("charge"))
            await run.step("reserve", reserve, key("reserve"), failures=(Declined,))
            await run.step("charge", charge, key("charge"), failures=(Declined,))
            if not await run.awaiting("approved", bool, timeout=timedelta(days=1), default=False):
                raise GiveUp("not approved")
            await saga.finish("ship", ship, key("ship"), failures=(Declined,))
    except Undone as undone:
        return undone.reason  # undone: 'charge' failed: Declined: no funds
    return "shipped"


async def place_order(store: Store, number: int) -> None:
    await checkout.start(store, number, deadline=timedelta(days=2))


async def send_invoice(key: str) -> None: ...


@workflow(retry=Retry.forever())
async def ride(run: Run) -> str:
    key = run.idempotency_key
    try:
        async with Saga(run) as saga:
            saga.undo("refund", refund, key("charge"))
            await run.step("charge", charge, key("charge"), failures=(Declined,))
            await saga.finish_on("unlocked", bool, timeout=timedelta(minutes=15))
            await run.step("invoice", send_invoice, key("invoice"))
    except Undone as undone:
        return undone.reason  # undone: 'unlocked' did not come within 0:15:00
    return "ridden"
