"""Entities with and without steps, their timers and owed calls, and `run.ask`."""

from dataclasses import dataclass
from datetime import datetime, timedelta

import durable_flow.runtime as client
from conformance.compatibility.histories.outside import Declined, do
from conformance.compatibility.histories.script import OPERATOR, TWICE, Script, call, look, started
from durable_flow import BlockingClient, CurrentRequest, GiveUp, Run, StepFailed, entity, workflow

job = BlockingClient("memory://").job  # it is never opened: `then` uses the worker's store


@job(name="mail", retry=TWICE)
async def mail(text: str) -> None:
    await do(f"mail {text}")


@entity(steps=False)
def basket(request: CurrentRequest, item: str, items: list[str]) -> int:
    if item == "beer":
        raise GiveUp("not sold here")
    items.append(item)
    return len(items)


@entity(retry=TWICE)
async def cart(run: Run, item: str, items: list[str]) -> str:
    try:
        items.append(await run.step("price", do, f"price {item}", failures=(Declined,)))
    except StepFailed as failed:
        if failed.kind == "Declined":
            return "unknown item"
        raise
    await run.step("reserve", do, f"reserve {item}", run.idempotency_key("reserve"))
    return "added"


@dataclass
class Offer:
    status: str = "new"
    expires: datetime | None = None

    def timers(self):
        if self.status == "open":
            yield self.expires, "expire"


@entity(steps=False, timers=Offer.timers)
def offer(request: CurrentRequest, event: str, state: Offer) -> str:
    match state.status, event:
        case "new", "make":
            state.status, state.expires = "open", request.now + timedelta(seconds=20)
            request.then(mail, "offer")
        case "open", "accept":
            state.status = "accepted"
            request.then(basket, request.key, "ticket")
        case "open", "expire":
            state.status = "expired"
            request.then(mail, "expiry")
    return state.status


@workflow(retry=TWICE)
async def shopper(run: Run, item: str) -> list[object]:
    added = await run.ask("cart", cart, "ada", item)
    count = await run.ask("basket", basket, "ada", item)
    return [added, count, await run.step("pay", do, "pay")]


async def state_of(store, one) -> object:
    state = await one.state(store, "ada")
    return state.status if isinstance(state, Offer) else state


def told(one, messages: dict[float, str], *others) -> Script:
    """Sends messages to one key at their times, and in the end reads its state."""
    sends = [call(one.send, "ada", text, once=f"at {at}", at=at) for at, text in messages.items()]
    name = f"{one.workflow_name} gets {' and '.join(messages.values())}"
    first_request = one.id("ada", "at 0")
    return Script(name, [one, *others], first_request, (*sends, look(state_of, one, at=55)))


def shopping(item: str) -> Script:
    script = started(shopper, cart, basket, value=item)
    return script.with_moves(item, look(state_of, cart, at=55), look(state_of, basket, at=56))


async def retry_failed_requests(store) -> None:
    for listed in await client.workflows(store, prefix="cart/ada/", state="failed"):
        await client.revive(store, listed.workflow)


RETRY_REQUEST = call(retry_failed_requests, at=OPERATOR)
TWO_ITEMS = told(cart, {0: "tea", 0.1: "jam"})

SCRIPTS = [
    told(basket, {0: "tea", 0.00001: "jam", 10: "ham"}),
    told(basket, {0: "beer", 10: "tea"}),
    TWO_ITEMS,
    TWO_ITEMS.refusing("price tea"),
    TWO_ITEMS.flaky("reserve tea"),
    TWO_ITEMS.down("reserve tea").retried(),
    TWO_ITEMS.down("reserve tea").given_up("reserve"),
    TWO_ITEMS.killed("reserve tea"),
    told(offer, {0: "make"}, mail.workflow),
    told(offer, {0: "make", 10: "accept"}, mail.workflow, basket).flaky("mail offer"),
    shopping("tea"),
    shopping("beer"),
    shopping("tea").cancelled("price tea"),
    shopping("tea").down("reserve tea").repaired().with_moves("retried", RETRY_REQUEST),
]
