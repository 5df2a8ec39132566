"""Every writing method, when its reply is lost, and some when their request is.

`transact` has tests of its own in each store.
"""

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from datetime import timedelta
from typing import cast

import psycopg
import pytest

from conformance.scenarios.place import MINUTE, Place
from durable_conformance.proxy import Proxy
from durable_core.contract import Turn, Wait
from durable_postgres import PostgresDurable
from durable_redis import RedisDurable

type Store = PostgresDurable | RedisDurable
NOW, HOUR, DAY = timedelta(0), timedelta(hours=1), timedelta(days=1)

CALLS: dict[str, Callable[[Store, Turn], Awaitable[object]]] = {
    "record": lambda store, turn: store.checkpointer.record(turn.holder, "k", 1),
    "supply": lambda store, turn: store.checkpointer.supply(turn.holder.workflow, "k", 1),
    "append": lambda store, turn: store.checkpointer.append(turn.holder.workflow, 1),
    "append once": lambda store, turn: store.checkpointer.append(
        turn.holder.workflow, 1, once="id"
    ),
    "claim": lambda store, turn: store.checkpointer.claim(turn.holder.workflow, DAY, MINUTE),
    "extend": lambda store, turn: store.checkpointer.extend(turn.holder, DAY, DAY),
    "renew claim": lambda store, turn: store.checkpointer.renew(turn.holder, DAY),
    "release": lambda store, turn: store.checkpointer.release(turn.holder),
    "restart records": lambda store, turn: store.checkpointer.restart(turn.holder, 2),
    "discard": lambda store, turn: store.checkpointer.discard(turn.holder.workflow),
    "publish": lambda store, turn: store.checkpointer.publish(turn.holder, "step", [1, 2]),
    "enter": lambda store, turn: store.checkpointer.enter(
        turn.holder, turn.holder.workflow, "step", most=1
    ),
    "leave": lambda store, turn: store.checkpointer.leave(
        turn.holder, turn.holder.workflow, "step"
    ),
    "make_due": lambda store, turn: store.scheduler.make_due(turn.holder.workflow),
    "next_delivery": lambda store, _: store.scheduler.next_delivery(NOW),
    "renew delivery": lambda store, turn: store.scheduler.renew(turn.delivery),
    "wake_at": lambda store, turn: store.scheduler.wake_at(
        turn.delivery, turn.holder.at + DAY, attempt=3
    ),
    "done": lambda store, turn: store.scheduler.done(turn.delivery),
    "give_up": lambda store, turn: store.scheduler.give_up(turn.delivery, "reason"),
    "cancel": lambda store, turn: store.scheduler.cancel(turn.holder.workflow),
    "arrive": lambda store, turn: store.arrive(turn.holder.workflow, "k", 1),
    "deliver": lambda store, turn: store.deliver(turn.holder.workflow, 1),
    "deliver once": lambda store, turn: store.deliver(turn.holder.workflow, 1, once="id"),
    "delete": lambda store, turn: store.delete(turn.holder.workflow),
    "begin": lambda store, _: store.begin(NOW, DAY),
    "renew": lambda store, turn: store.renew(turn, waiting=[Wait("value", "k", None)]),
    "finish": lambda store, turn: store.finish(turn, "done"),
    "restart": lambda store, turn: store.restart(turn, 2),
    "pause": lambda store, turn: store.pause(turn, None),
    "fail": lambda store, turn: store.fail(turn, "reason", DAY),
    "hand_back": lambda store, turn: store.hand_back(turn, NOW),
    "sweep": lambda store, turn: store.sweep(turn.holder.at + DAY),
}
# The call that comes first, so that the one under test has something to change.
FIRST = {
    **dict.fromkeys(("claim", "wake_at", "done"), "release"),
    **dict.fromkeys(("make_due", "arrive", "deliver", "deliver once"), "pause"),
    **dict.fromkeys(("next_delivery", "begin", "cancel"), "hand_back"),
    "leave": "enter",
    "sweep": "finish",
}
ADD_AGAIN = {"append", "deliver", "publish"}  # when their caller repeats them
# A lost request has had no effect, whichever call it was.
LOST = {"reply": CALLS, "request": ["record", "append", "begin", "finish"]}
CASES = [
    (store, lost, call)
    for store in ("postgres", "redis")
    for lost, calls in LOST.items()
    for call in calls
]


def opened(place: Place) -> AbstractAsyncContextManager[Store]:
    # the test names only these two harnesses
    return cast("AbstractAsyncContextManager[Store]", place.open())


async def prepared(store: Store, workflow: str, call: str) -> Turn:
    await store.arrive(workflow, "input", 1)
    (turn,) = await store.begin(NOW, DAY)
    if call in FIRST:
        await CALLS[FIRST[call]](store, turn)
    return turn


async def state(store: Store, turn: Turn) -> list[object]:
    """Returns what the store shows of the workflow, without its id, tokens and exact times."""
    workflow, checkpointer = turn.holder.workflow, store.checkpointer
    other = await checkpointer.claim("other", MINUTE, MINUTE)
    assert other is not None
    has_room = await checkpointer.enter(other, workflow, "step", most=1) is None
    await checkpointer.release(other)
    records = [
        value for key, value in (await checkpointer.load(workflow)).items() if key != "life:"
    ]
    listed = [
        (
            one.state,
            one.attempt,
            one.reason,
            one.waiting,
            one.held_until and one.held_until > turn.holder.at + HOUR,
        )
        for one in await store.workflows(prefix=workflow)
    ]
    return [
        records,
        listed,
        [entry.value for entry in await checkpointer.published(workflow)],
        has_room,
    ]


def comparable(answer: object) -> object:
    """Returns what an answer says apart from ids, tokens and times."""
    return (
        type(answer),
        bool(answer),
        getattr(answer, "first", None),
        getattr(answer, "value", None),
    )


@pytest.mark.slow
@pytest.mark.parametrize(("place", "lost", "call"), CASES, indirect=["place"])
async def test_a_call_that_loses_its_connection_has_its_effect_once(
    place: Place, lost: str, call: str
) -> None:
    """[ANY-REPEAT] It leaves the same state as an undisturbed call.

    Redis repeats it; Postgres may leave that to the caller.
    """
    async with opened(place) as store:
        turn = await prepared(store, "undisturbed", call)
        answer, expected = comparable(await CALLS[call](store, turn)), await state(store, turn)
    with Proxy(place.at.address) as proxy:
        async with opened(
            replace(place, at=replace(place.at, address=proxy.url, queue="victim"))
        ) as store:
            turn = await prepared(store, "victim", call)
            before = await state(store, turn)
            # Every call but `sweep` names the workflow or the queue. What only prepares a
            # connection or a statement does not.
            fault = (proxy.lose_reply if lost == "reply" else proxy.lose_request)(
                b"sweep" if call == "sweep" else b"victim"
            )
            try:
                assert comparable(await CALLS[call](store, turn)) == answer
            except psycopg.OperationalError:
                if lost == "request":
                    assert await state(store, turn) == before
                    assert comparable(await CALLS[call](store, turn)) == answer
            assert fault.struck
            assert await state(store, turn) == expected
            if call not in ADD_AGAIN:
                await CALLS[call](store, turn)
                assert await state(store, turn) == expected
