"""Recipes that the guides no longer teach. Programs that have copied them must keep working.

`FormerRecipes` in `pages.py` runs this file, so that a test can replace its functions.
"""

from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta

from durable_flow import (
    Again,
    Finished,
    GiveUp,
    NotAsked,
    Retry,
    Run,
    Saga,
    StepFailed,
    Store,
    Undone,
    current_store,
    workflow,
)


@dataclass
class Event:
    id: str  # the provider's, and unique among all customers
    text: str


async def apply_event(text: str, key: str) -> None: ...  # the service drops a repeated key


@workflow(retry=Retry.forever())
async def single_event(run: Run, event: Event) -> None:
    key = run.idempotency_key("apply")
    await run.step("apply", apply_event, event.text, key)


async def on_single_event(store: Store, event: Event) -> None:
    await single_event.start(store, event.id, event)


@workflow(retry=Retry.forever())
async def in_order(run: Run) -> None:
    for message in await run.receive("events", Event, after=None, limit=100):
        event = message.value
        key = f"apply {event.id}"  # not `run.idempotency_key`: a late repeat needs the same key
        # Unlimited attempts, because a failed run would refuse each `send`, even with `start=`.
        await run.step(f"apply {message.key}", apply_event, event.text, key)


async def on_event(store: Store, customer: int, event: Event) -> None:
    await in_order.send(store, customer, event, once=event.id, start=None)


@workflow(retry=Retry())
async def receipt(run: Run, decision: tuple[str, bool]) -> None: ...


async def keep_receipt(request_id: str, delivery: str, is_covered: bool) -> tuple[str, bool]:
    started = await receipt.start(current_store(), request_id, (delivery, is_covered))
    return started.value  # the input of the first start under this id


@workflow(retry=Retry.forever())
async def account(run: Run, balance: int) -> Again[int]:
    requests = await run.receive("requests", tuple[str, int], after=None)
    now = await run.now("received")
    for request in requests:
        request_id, amount = request.value
        name = f"receipt {request.key}"
        # Tells a retry of the step from a repeat of the request. It includes the time, because
        # the keys of messages can start over once a workflow has been deleted.
        delivery = f"{request.key} {now.timestamp()}"
        first_delivery, is_covered = await run.step(
            name, keep_receipt, request_id, delivery, balance + amount >= 0
        )
        if is_covered and delivery == first_delivery:
            balance += amount
        await run.reply(request, is_covered)
    return Again(balance)


async def book(store: Store, customer: int, amount: int, request_id: str) -> bool:
    request = (request_id, amount)  # the id must be unique among all customers
    # If the account has failed, this raises NotAsked. Retry it: after a cancel, it restarts at 0.
    return await account.ask(store, customer, request, returns=bool, once=request_id, start=0)


MARGIN = timedelta(minutes=1)  # longer than a request and its transaction can take


@workflow(retry=Retry())
async def offer(run: Run, closes: datetime) -> str | None:
    left = closes + MARGIN - await run.now("opened")  # may be negative
    return await run.awaiting("buyer", str | None, timeout=left, default=None)


async def accept_offer(store: Store, number: int, closes: datetime, buyer: str) -> str:
    is_open = await store.scheduler.now() < closes  # the store's clock, which `simulate` moves too
    try:
        # Signal even when it is late: this may be a repeat of a click that was in time.
        sent = await offer.signal(store, number, "buyer", buyer if is_open else None, once="buyer")
    except NotAsked as refused:
        if refused.state != "finished":
            raise  # not started yet, or deleted by retention: the outcome is unknown
        return "closed"
    return "closed" if sent.value is None else f"sold to {sent.value}"


REDELIVERY = timedelta(days=3)


async def open_for_signing(store: Store, number: int, due: datetime) -> None:
    await offer.start(store, number, due + REDELIVERY)


async def on_signed(store: Store, number: int, due: datetime, buyer: str, at: datetime) -> str:
    if at >= due:  # do not signal, because an event that was in time may still follow
        return "too late"
    return await accept_offer(store, number, due + REDELIVERY, buyer)


async def send_reminder() -> None:  # a retry or a crash may send it twice
    print("please decide")


@workflow(retry=Retry())
async def reminder(run: Run) -> None:
    await run.sleep("three days", timedelta(days=3))
    await run.step("remind", send_reminder)


class Declined(Exception): ...  # the carrier has said no; a timeout is no refusal


async def ship(item: str, key: str) -> None:  # the carrier drops a repeated key
    print(f"{item} is shipped")


async def call_off_payment(order_id: str) -> None:
    """First makes the provider refuse payments for this order. Then refunds it, if it is paid."""


@workflow(retry=Retry.forever())
async def order(run: Run, item: str) -> str:
    key = run.idempotency_key("ship")
    try:
        async with Saga(run) as saga:
            saga.undo("call off", call_off_payment, run.workflow)  # an id such as "order/42"
            if not await run.awaiting("paid", bool, timeout=timedelta(days=2), default=False):
                raise GiveUp("not paid")
            await saga.finish("ship", ship, item, key, failures=(Declined,))
    except Undone as undone:
        return undone.reason
    return "shipped"


async def payment_webhook(store: Store, number: int) -> str:
    try:
        sent = await order.signal(store, number, "paid", True)  # no `once=`, to rely on `first`
    except NotAsked as refused:
        if refused.state != "finished":
            raise  # the order may not have started yet, so the provider has to try again
        return "no open order"  # it was cancelled
    return "received" if sent.first else "too late"


@workflow(retry=Retry())
async def request(run: Run) -> str:
    for number in range(3):
        if number > 0:
            # In an outage, a decision waits for these retries, and the reminder may follow it.
            with suppress(StepFailed):  # a lost reminder does not end the request
                await run.step(f"remind {number}", send_reminder)
        approved = await run.awaiting(
            "approved", bool | None, timeout=timedelta(days=1), default=None
        )
        if approved is not None:
            return "approved" if approved else "rejected"
    return "gave up"


async def decide_request(store: Store, number: int, approved: bool) -> str:
    try:
        # Not `answer`, which drops a decision that comes while a reminder is being sent.
        await request.signal(store, number, "approved", approved)
    except NotAsked as refused:
        return str(refused)
    ended = await request.result(store, number)
    return f"closed: {ended.value}" if isinstance(ended, Finished) else "received"
