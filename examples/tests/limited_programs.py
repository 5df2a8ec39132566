"""Programs that run into the manual's known limitations, and some that avoid them."""

import asyncio
from datetime import timedelta

from durable_flow import (
    Again,
    Cancelled,
    GiveUp,
    Retry,
    Run,
    Saga,
    StepFailed,
    Store,
    Undone,
    workflow,
)


class Declined(Exception):
    """The provider has said no, and has done nothing."""


async def charge(key: str) -> None: ...
async def ship(key: str) -> None: ...
async def refund(key: str) -> None: ...  # does nothing if the key has no charge
async def notify(text: str) -> None: ...  # may be sent twice


@workflow
async def checkout(run: Run) -> str:
    key = run.idempotency_key
    try:
        async with Saga(run) as saga:
            saga.undo("refund", refund, key("charge"))
            await run.step(
                "charge", charge, key("charge"), failures=(Declined,), retry=Retry.forever()
            )
            await saga.finish("ship", ship, key("ship"), failures=(Declined,))
    except Undone as undone:
        return undone.reason
    return "shipped"


@workflow
async def refunds_by_hand(run: Run) -> None:
    key = run.idempotency_key
    await run.step("charge", charge, key("charge"), retry=Retry())
    try:
        await run.step("ship", ship, key("ship"))
    except ConnectionError:  # wrong: a retry runs "ship" again
        await run.step("refund", refund, key("charge"), retry=Retry())
        raise


@workflow
async def shipment(run: Run) -> None:
    await run.step("ship", ship, run.idempotency_key("ship"), retry=Retry())


@workflow
async def refunds_for_a_child(run: Run) -> None:
    key = run.idempotency_key
    await run.step("charge", charge, key("charge"), retry=Retry())
    try:
        await run.child("deliver", shipment, key("deliver"))
    except Cancelled:  # wrong: the child may have shipped
        await run.step("refund", refund, key("charge"), retry=Retry())
        raise


@workflow
async def refunds_on_cancel(run: Run) -> None:
    key = run.idempotency_key("charge")
    try:
        await run.step("charge", charge, key, retry=Retry())
        if not await run.awaiting("approved", bool):
            raise GiveUp("not approved")
    except Cancelled:  # wrong: never reached after the `GiveUp`
        await run.step("refund", refund, key, retry=Retry())
        raise


@workflow
async def refunds_or_credits(run: Run) -> None:
    key = run.idempotency_key("charge")
    try:
        await run.step("charge", charge, key, retry=Retry())
        await run.awaiting("delivered", bool)
    except Cancelled:
        try:
            await run.step("refund", refund, key, retry=Retry())
        except StepFailed:  # wrong: the refund may still be paid
            await run.step("voucher", notify, "a voucher", retry=Retry())
            raise
        raise


async def try_notify(run: Run, name: str) -> bool:
    try:
        await run.step(f"notify {name}", notify, name, retry=Retry())
    except StepFailed:
        return False
    return True


@workflow
async def invitations(run: Run) -> int:
    return sum(await asyncio.gather(try_notify(run, "Ada"), try_notify(run, "Bob")))


@workflow
async def ignores_cancel(run: Run) -> None:
    mails = [run.step(name, notify, name, retry=Retry()) for name in ("Ada", "Bob")]
    await asyncio.gather(*mails, return_exceptions=True)  # wrong: also returns `Cancelled`
    await run.step("report", notify, "all are invited", retry=Retry())


@workflow
async def gathers_a_wait(run: Run) -> None:
    mail = run.step("mail", notify, "please approve", retry=Retry())
    outcomes = await asyncio.gather(mail, run.awaiting("approved", bool), return_exceptions=True)
    if isinstance(outcomes[0], StepFailed):
        raise outcomes[0]


@workflow
async def reminder(run: Run) -> None:
    await run.sleep("a day", timedelta(days=1))
    await run.step("remind", notify, "please pay", retry=Retry())


@workflow
async def invoice(run: Run) -> None:
    key = run.idempotency_key("remind")
    reminding = asyncio.create_task(run.child("remind", reminder, key))
    await run.awaiting("paid", bool)
    reminding.cancel()  # wrong: this does not stop the child
    await run.sleep("returns", timedelta(days=14))


async def forward(run: Run) -> None:
    for entry in await run.receive("news", str, after=None):
        await run.step(f"forward {entry.key}", notify, entry.value, retry=Retry())
        await run.sleep(f"pause {entry.key}", timedelta(hours=1))


@workflow
async def drops_messages(run: Run) -> Again[None]:
    forwarding = asyncio.create_task(forward(run))
    await run.awaiting("midnight", bool)
    forwarding.cancel()  # wrong: it may hold messages
    return Again(None)


@workflow
async def relay(run: Run) -> Again[None]:
    for entry in await run.receive("news", str, after=None, timeout=timedelta(hours=1)):
        await run.step(f"forward {entry.key}", notify, entry.value, retry=Retry())
    return Again(None)


async def post(store: Store, user: str, text: str) -> None:
    await relay.send(store, user, text, start=None, tags={"user": user})


@workflow
async def rental(run: Run) -> None:
    if await run.patched("welcome"):  # wrong: above the `try`
        await run.step("welcome", notify, "welcome", retry=Retry())
    try:
        await run.awaiting("done", bool)
    finally:
        await run.awaiting("keys returned", bool)
        await run.step("close", notify, "closed", retry=Retry())
