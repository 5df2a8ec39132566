"""Two clients write to one workflow, each in turn between any two requests of the other."""

import itertools
from asyncio.tasks import sleep
from collections.abc import (
    Awaitable,
    Callable,
    Mapping,
)
from contextlib import (
    suppress,
)
from functools import partial

from durable_conformance._suite._common import (
    begun,
    together,
)
from durable_conformance._suite._reads import Call
from durable_conformance._support.case import shows
from durable_conformance._support.context import EVENTUALLY, LONG, NOW, Bench
from durable_conformance._support.expect import (
    answers,
    holds,
    same,
)
from durable_conformance._support.suspensions import MOST_WAITS, interpose
from durable_core import contract
from durable_core.contract import (
    Finished,
    Pass,
    Turn,
)
from durable_core.errors import (
    Fenced,
)

type Race = Callable[[Call, Call], Awaitable[None]]
"""Makes two calls concurrently, in one particular interleaving."""

_HEAD_STARTS = (-4, -2, -1, 0, 0, 1, 2, 4)  # event loop iterations between the two calls


async def _in_every_order(play: Callable[[Race], Awaitable[None]]) -> None:
    """Runs a race once for each interleaving of its two calls."""
    is_reached = False

    async def hold(wait: int, is_swapped: bool, one: Call, other: Call) -> None:
        nonlocal is_reached
        if is_swapped:
            one, other = other, one
        is_reached = await interpose(wait, one(), other)

    for is_swapped in (False, True):
        for wait in range(MOST_WAITS):
            await play(partial(hold, wait, is_swapped))
            if not is_reached:
                break
    # Requests from a thread or another task cannot be held, so also race with head starts.
    for head_start in _HEAD_STARTS:
        await play(partial(_run_freely, head_start))


async def _run_freely(head_start: int, one: Call, other: Call) -> None:
    async def delayed(rounds: int, call: Call) -> None:
        for _ in range(rounds):
            await sleep(0)
        await call()

    await together(delayed(-head_start, one), delayed(head_start, other))


def _acknowledgements(bench: Bench) -> Mapping[str, Callable[[Turn], Awaitable[object]]]:
    """Returns the ends of a turn after which a wakeup makes the workflow due."""
    durable, scheduler = bench.durable, bench.scheduler

    async def renew_first(turn: Turn) -> None:
        await scheduler.done(await scheduler.renew(turn.delivery))

    async def renew_and_pause(turn: Turn) -> None:
        await durable.pause(await durable.renew(turn) or turn, None)

    return {
        "done": lambda turn: scheduler.done(turn.delivery),
        "renew and done": renew_first,
        "wake_at": lambda turn: scheduler.wake_at(turn.delivery, turn.delivery.due + LONG),
        "pause": lambda turn: durable.pause(turn, None),
        "renew and pause": renew_and_pause,
        "pause with a timer": lambda turn: durable.pause(turn, turn.holder.at + LONG),
        "fail": lambda turn: durable.fail(turn, "reason", LONG),
        "hand_back": lambda turn: durable.hand_back(turn, LONG),
        "restart": lambda turn: durable.restart(turn, 1),
    }


@shows("ANY-RACE")
async def no_acknowledgement_loses_a_wakeup(bench: Bench) -> None:
    """A wakeup or a message that comes at any moment of an acknowledgement is delivered."""
    client = await bench.open()
    acknowledgements = _acknowledgements(bench)
    wakeups: dict[str, Callable[[str], Awaitable[object]]] = {
        "make_due": client.scheduler.make_due,
        "deliver": lambda workflow: client.deliver(workflow, "message"),
    }
    # A split store's `arrive` ends with `make_due`, which is already covered.
    if bench.description.co_commits:
        wakeups["arrive"] = lambda workflow: client.arrive(workflow, "k", 1)

    async def play(end: str, wakeup: str, race: Race) -> None:
        turn = await begun(bench)
        workflow = turn.holder.workflow
        await race(partial(acknowledgements[end], turn), partial(wakeups[wakeup], workflow))
        promised = f"next_delivery, after {wakeup} during {end}"
        delivery = await answers(bench.scheduler.next_delivery(EVENTUALLY), promised)
        same(delivery and delivery.workflow, workflow, promised)
        if wakeup == "deliver":
            records = await bench.checkpointer.load(workflow)
            holds("message" in records.values(), f"a message during {end} is kept", records)
        await bench.scheduler.cancel(workflow)

    for end, wakeup in itertools.product(acknowledgements, wakeups):
        await _in_every_order(partial(play, end, wakeup))


@shows("ANY-RACE")
async def no_wakeup_undoes_an_end(bench: Bench) -> None:
    """A workflow that finishes or fails during a wakeup has ended, and can be started again."""
    durable, client = bench.durable, await bench.open()

    async def fails(end: Callable[[Turn], Awaitable[None]], race: Race) -> None:
        turn = await begun(bench)
        workflow = turn.holder.workflow
        await race(partial(end, turn), partial(client.scheduler.make_due, workflow))
        same(await bench.scheduler.given_up(workflow), "reason", "the reason after a wakeup")
        await bench.nothing_due("it has failed during a wakeup")
        await bench.scheduler.make_due(workflow, revive=True)
        await bench.take(workflow)

    async def finishes(race: Race) -> None:
        turn = await begun(bench)
        workflow = turn.holder.workflow
        await race(partial(durable.finish, turn, 2), partial(client.deliver, workflow, 1))
        same(await durable.result(workflow), Finished(2), "the result after a wakeup")
        await bench.no_turn("it has finished during a wakeup")

    await _in_every_order(
        partial(fails, lambda turn: bench.scheduler.give_up(turn.delivery, "reason"))
    )
    await _in_every_order(partial(fails, lambda turn: durable.fail(turn, "reason", None)))
    await _in_every_order(finishes)


@shows("ANY-RACE")
async def a_takeover_stops_the_old_worker(bench: Bench) -> None:
    """No write of the old worker takes effect after its successor has begun."""
    store, successor = bench.checkpointer, await bench.open()
    writes: Mapping[str, Callable[[Turn], Awaitable[object]]] = {
        "record": lambda turn: store.record(turn.holder, "k", 1),
        "renew": lambda turn: store.renew(turn.holder, LONG),
        "extend": lambda turn: store.extend(turn.holder, LONG, LONG),
        "release": lambda turn: store.release(turn.holder),
        "restart": lambda turn: store.restart(turn.holder, 2),
    }

    async def play(name: str, race: Race) -> None:
        turn = await begun(bench)
        workflow = turn.holder.workflow
        loaded: dict[Pass, object] = {}

        async def write() -> None:
            with suppress(Fenced):
                await writes[name](turn)

        async def take_over() -> None:
            await successor.checkpointer.release(turn.holder)  # simulates a lease expiry
            if holder := await successor.checkpointer.claim(workflow, LONG, LONG):
                loaded[holder] = await successor.checkpointer.load(workflow)

        await race(write, take_over)
        for holder, records in loaded.items():
            what = f"after a takeover during {name}"
            same(await store.load(workflow), records, f"the records {what}")
            same(await successor.checkpointer.renew(holder, LONG), True, f"the new claim {what}")
        await bench.scheduler.cancel(workflow)

    for name in writes:
        await _in_every_order(partial(play, name))


@shows("ANY-RACE")
async def no_write_undoes_a_heartbeat(bench: Bench) -> None:
    """A concurrent write does not shorten a lease or budget by writing back stale times."""
    store, other, window = bench.checkpointer, await bench.open(), bench.window
    writes: Mapping[str, Callable[[Pass], Awaitable[object]]] = {
        "record": lambda holder: store.record(holder, "k", 1),
        "renew": lambda holder: store.renew(holder, LONG),
        "extend": lambda holder: store.extend(holder, window * 1.2, LONG),
        "supply": lambda holder: store.supply(holder.workflow, "k", 1),
        "append": lambda holder: store.append(holder.workflow, 1),
    }
    extended: dict[str, str] = {}  # by workflow, the write that raced with `extend`

    async def extend(name: str, race: Race) -> None:
        holder = await bench.claim(bench.workflow(), window, window)
        extension = partial(other.checkpointer.extend, holder, LONG, LONG)
        await race(partial(writes[name], holder), extension)
        extended[holder.workflow] = name

    async def renew(race: Race) -> None:
        await bench.scheduler.make_due(workflow := bench.workflow())
        delivery = await bench.take(workflow)
        await bench.elapse(bench.scheduler.lease * 0.6)
        wakeup = partial(other.scheduler.make_due, workflow)
        await race(wakeup, partial(bench.scheduler.renew, delivery))
        await bench.elapse(bench.scheduler.lease * 0.6)
        await bench.nothing_due("its delivery was renewed during a wakeup")
        await bench.scheduler.cancel(workflow)

    for name in writes:
        await _in_every_order(partial(extend, name))
    await bench.elapse(window * 1.3)
    for workflow, name in extended.items():
        what = f"a claim of a workflow whose pass was extended during {name}"
        same(await store.claim(workflow, LONG, LONG), None, what)
    if bench.manual:  # in real time, each interleaving would take a whole lease
        await _in_every_order(renew)


@shows("ANY-RACE")
async def only_one_of_two_wins(bench: Bench) -> None:
    """Two clients do not both get a claim, a delivery, a key, a message id or the last slot."""
    clients = (bench.durable, await bench.open())

    async def claim(client: int, workflow: str) -> bool:
        return await clients[client].checkpointer.claim(workflow, LONG, LONG) is not None

    async def next_delivery(client: int, _workflow: str) -> bool:
        return await clients[client].scheduler.next_delivery(NOW) is not None

    async def supply(client: int, workflow: str) -> bool:
        return (await clients[client].checkpointer.supply(workflow, "k", client)).value == client

    async def append(client: int, workflow: str) -> bool:
        entry = await clients[client].checkpointer.append(workflow, client, once="once")
        return entry.value == client

    async def enter(client: int, workflow: str) -> bool:
        store = clients[client].checkpointer
        holder = await bench.claim(bench.workflow(), by=store)
        return await bench.as_a(contract.Places, store).enter(holder, workflow, "s", most=1) is None

    async def play(wins: Callable[[int, str], Awaitable[bool]], race: Race) -> None:
        await bench.scheduler.make_due(workflow := bench.workflow())
        results: list[bool] = []

        async def compete(client: int) -> None:
            results.append(await wins(client, workflow))

        await race(partial(compete, 0), partial(compete, 1))
        holds(not all(results), f"one of two concurrent calls of {wins.__name__} loses", "both win")
        await bench.scheduler.cancel(workflow)

    for wins in (claim, next_delivery, supply, append):
        await _in_every_order(partial(play, wins))
    if "places" in bench.harness.offers:
        await _in_every_order(partial(play, enter))
