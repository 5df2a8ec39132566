"""Recipes that the guides taught before entities. Programs that have copied them must keep working.

`FormerRecipes` in `pages.py` runs this file, so that a test can replace its functions.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta

from durable_flow import Again, NotAsked, Retry, Run, Store, current_store, workflow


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
