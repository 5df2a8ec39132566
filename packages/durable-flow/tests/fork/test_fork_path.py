"""A fork takes the path of its source up to the fork point, and is free after it."""

import asyncio
import random
from datetime import timedelta

import pytest
from orders import Orders

from durable_core import Finished
from durable_flow.fork import fork
from durable_flow.fork._fork import feature_markers
from durable_flow.runtime import Run, result, send, signal, start
from durable_flow.runtime.history.reader._fork import copied_before

DAY = timedelta(days=1)


class Shop(Orders):
    async def work(self, body, days=0):
        await self.settle_rounds(body, days + 1, DAY)

    async def order(self, run: Run):
        await run.input(str)
        await run.step("charge", self.do, "charge")
        await run.sleep("pack", DAY)
        (note,) = await run.receive("note", str, after=None)
        await run.step("label", self.do, "label")
        confirmed = await run.awaiting("confirmed", bool)
        await run.step("ship", self.do, "ship")
        return [note.value, confirmed]


@pytest.fixture
def shop():
    return Shop()


@pytest.mark.parametrize(
    "moment", ["before the start", "before the first pass", "during the sleep", "in time"]
)
@pytest.mark.parametrize("value", [False, "mistyped"])
async def test_a_fork_before_a_wait_keeps_what_preceded_it(shop, moment, value):
    """RUN-FORK-WAIT: whenever the answer came, and whether or not the source got past it."""

    async def webhook(now):
        if now == moment:
            await shop.store.arrive("a", "confirmed", value)

    await webhook("before the start")
    await start(shop.store, "a", "piano")
    await webhook("before the first pass")
    await shop.work(shop.order)
    await webhook("during the sleep")
    await send(shop.store, "a", "fragile")
    await shop.work(shop.order, days=1)
    await webhook("in time")
    await shop.work(shop.order)
    shop.done.clear()
    await fork(shop.store, "a", "b", before="confirmed")
    await signal(shop.store, "b", "confirmed", True)
    await shop.work(shop.order)
    assert (await result(shop.store, "b"), shop.done) == (Finished(["fragile", True]), ["ship"])


@pytest.mark.parametrize(
    ("before", "runs_again"), [("confirmed", []), ("label", ["label", "ship"]), ("ship", ["ship"])]
)
async def test_a_fork_keeps_a_signal_unless_it_is_for_the_fork_point(shop, before, runs_again):
    """RUN-FORK-WAIT: read or not."""
    await start(shop.store, "a", "piano")
    await signal(shop.store, "a", "confirmed", False)
    await send(shop.store, "a", "fragile")
    await shop.work(shop.order, days=1)
    shop.done.clear()
    await fork(shop.store, "a", "b", before=before)
    await shop.work(shop.order)
    assert (await result(shop.store, "b"), shop.done) == (
        Finished(["fragile", False]) if runs_again else None,
        runs_again,
    )


@pytest.mark.parametrize(
    ("before", "expected"), [("act", ["timer", "timer"]), ("timer", ["approval", "approval"])]
)
async def test_a_fork_keeps_the_winner_of_an_earlier_race(shop, before, expected):
    """RUN-FORK-ORDER: although the loser's answer is there; a race after the fork point is open
    again.
    """

    async def race(run: Run):
        await run.step("open", shop.do, "open")
        timer = asyncio.create_task(run.sleep("timer", DAY))
        approval = asyncio.create_task(run.awaiting("approval", bool))
        done, _ = await asyncio.wait((timer, approval), return_when=asyncio.FIRST_COMPLETED)
        winner = "approval" if approval in done else "timer"
        return [winner, await run.step("act", shop.do, winner)]

    await start(shop.store, "a")
    await shop.work(race, days=1)
    await fork(shop.store, "a", "b", before=before)
    await shop.store.arrive("b", "approval", True)
    await shop.work(race)
    assert await result(shop.store, "b") == Finished(expected)


def test_the_copied_order_ends_at_the_first_call_that_runs_again():
    """RUN-FORK-ORDER: a note may be stored before the results that it names."""
    note = {"order": ["a", "c", {"event": "returned", "call": "b", "at": 1}], "waiting": ["d"]}
    records = {"a": 1, "life:order:1": note, "c": 3, "b": 2, "life:order:2": {"order": ["d"]}}
    skips = {"order": [{"skip": 2}, {"skip": 1}]}
    assert copied_before("w", records, "b", feature_markers()) == {
        "a": 1,
        "life:order:1": note,
        "c": 3,
        "life:order:2": skips,
    }


def test_each_tick_has_a_position_in_the_copied_order_and_the_bar_has_none():
    """RUN-FORK-ORDER: the forms that only some histories have."""
    ticks = {"ticks": ["sleep in poll#1"], "count": 2, "at": 0}
    records = {
        "life:order:1": {"order": [], "waiting": None},
        "life:order:2": {"order": ["a", "b", ticks]},
        "a": 1,
        "b": 2,
    }
    assert copied_before("w", records, "b", feature_markers())["life:order:3"] == {
        "order": [{"skip": 3}]
    }


def test_an_order_in_an_unknown_form_is_not_forked():
    with pytest.raises(ValueError, match="cannot fork"):
        copied_before(
            "w", {"life:order:1": {"order": [{"swap": 1}]}, "b": 2}, "b", feature_markers()
        )


@pytest.mark.parametrize(
    ("before", "copied"),
    [
        ("old", ["nap", "life:format"]),
        ("newest", ["nap", "old", "cancel:hotel", "life:format", "new"]),
    ],
)
def test_the_mark_of_format_1_follows_the_old_records(before, copied):
    """RUN-FORK-ORDER: so the sleep under its plain name does not start again, and no new record
    counts as old.
    """
    records = dict.fromkeys(["nap", "old", "cancel:hotel", "life:format", "new", "newest"], 1)
    assert list(copied_before("w", records, before, feature_markers())) == copied


@pytest.mark.parametrize(
    "marker",
    [
        "life:bad end:1",
        "life:bad end:1, revived",
        "life:saga-entered:1",
        "life:saga-open:1",
        "life:saga-closed:undo: refund",
        "life:saga-look:woken parcel/1",
        "life:saga-signal:collected",
        "life:saga-shut:collected",
    ],
)
def test_a_marker_is_no_step_of_format_1(marker):
    """RUN-FORK: but before the migration, only a step could have its key."""
    steps = ["life:format", "life:insurance"]
    later = dict.fromkeys([*steps, marker, "ship"], 1)
    assert list(copied_before("w", later, "ship", feature_markers())) == steps
    migrated = dict.fromkeys([marker, *steps, "ship"], 1)
    assert list(copied_before("w", migrated, "ship", feature_markers())) == [marker, *steps]


async def test_a_fork_tells_copied_results_from_answers(shop):
    """RUN-FORK-ORDER: and so does a fork of the fork."""
    await start(shop.store, "a", "piano")
    await shop.store.arrive("a", "confirmed", True)
    await send(shop.store, "a", "fragile")
    await shop.work(shop.order, days=1)
    await fork(shop.store, "a", "b", before="ship")
    await fork(shop.store, "b", "c", before="label")
    assert [(await shop.store.checkpointer.load(one))["life:fork"] for one in "bc"] == [
        ["confirmed"]
    ] * 2


@pytest.mark.parametrize("seed", range(4))
async def test_a_fork_of_random_races_reaches_its_step_on_the_same_path(shop, seed):
    """RUN-FORK-ORDER: for every step that follows a race, with all answers there before the fork
    runs.
    """
    chance, paths = random.Random(seed), {}
    plan = {
        f"{branch}{number}": [
            chance.choice(("sleep", "step", "wait")),
            chance.choice(("sleep", "step")),
            chance.randrange(30),
        ]
        for branch in "xy"
        for number in range(3)
    }

    async def slow(turns: int) -> None:
        for _ in range(turns):
            await asyncio.sleep(0)

    async def act(workflow: str, name: str, path: list[str]) -> None:
        paths.setdefault((workflow, name), path)

    async def body(run: Run):
        path = []

        async def call(name, kind, size):
            if kind == "wait":
                await run.awaiting(name, bool)
            else:
                await (
                    run.sleep(name, DAY * (size % 3))
                    if kind == "sleep"
                    else run.step(name, slow, size)
                )
            path.append(name)

        async def branch(prefix):
            for name in (f"{prefix}{number}" for number in range(3)):
                one, other, size = plan[name]
                rivals = [
                    asyncio.create_task(call(f"{name} a", one, size)),
                    asyncio.create_task(call(f"{name} b", other, 14)),
                ]
                await asyncio.wait(rivals, return_when=asyncio.FIRST_COMPLETED)
                for rival in rivals[: size % 3]:
                    rival.cancel()
                await run.step(name, act, run.workflow, name, list(path))

        await asyncio.gather(branch("x"), branch("y"))

    await start(shop.store, "source")
    for name in chance.sample(list(plan), len(plan)):
        await shop.work(body, days=1)
        if plan[name][0] == "wait":
            await shop.store.arrive("source", f"{name} a", True)
    assert await result(shop.store, "source") == Finished(None)
    for name in plan:
        await fork(shop.store, "source", name, before=name)
        for waited in (other for other, calls in plan.items() if calls[0] == "wait"):
            await shop.store.arrive(name, f"{waited} a", True)
    await shop.work(body, days=7)
    assert [await result(shop.store, name) for name in plan] == [Finished(None)] * len(plan)
    assert {name: paths[name, name] for name in plan} == {
        name: paths["source", name] for name in plan
    }


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_a_loser_without_a_result_runs_in_the_fork_unless_it_was_cancelled(
    shop, is_cancelled
):
    """RUN-FORK-ORDER: its branch may yet need the result."""
    began, has_shipped, attempts = asyncio.Event(), asyncio.Event(), []

    async def slow_quote() -> str:
        attempts.append("slow")
        began.set()
        await has_shipped.wait()
        return "slow"

    async def quick_quote() -> str:
        await began.wait()
        return "quick"

    async def order(run: Run):
        slow = asyncio.create_task(run.step("slow", slow_quote))
        quick = asyncio.create_task(run.step("quick", quick_quote))
        done, _ = await asyncio.wait([slow, quick], return_when=asyncio.FIRST_COMPLETED)
        if is_cancelled:
            slow.cancel()
        await run.step("ship", shop.do, "ship")
        has_shipped.set()
        await asyncio.wait([slow])
        return done.pop().result()

    await start(shop.store, "order/1")
    await shop.work(order)
    await fork(shop.store, "order/1", "order/2", before="ship")
    await shop.work(order)
    assert await result(shop.store, "order/2") == Finished("quick")
    assert len(attempts) == (1 if is_cancelled else 2)


def test_a_fork_does_not_copy_that_a_schedule_has_admitted_a_retry():
    """RUN-FORK"""
    records = {"input": 1, "ended:durable:admitted/7": None, "charge": 2, "ship": 3}
    assert copied_before("w", records, "ship", feature_markers()) == {"input": 1, "charge": 2}
