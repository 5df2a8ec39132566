"""Workflows that a body starts: their results and failures reach it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Any, assert_type

import pytest

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import ManualClock, crash_everywhere
from durable_core import Failed, Finished, GiveUp, StepFailed
from durable_core.contract import Recorded, Turn
from durable_core.errors import Fenced, with_details
from durable_flow.runtime import Again, Run, cancel, delete, result, revive, send, start, status
from durable_flow.runtime.events import Event, PassEnded, Retried
from durable_flow.runtime.worker import Worker
from family import BODIES, DAY, careful, child, parent


async def test_child_gives_its_result() -> None:
    """RUN-CHILD: through passes of both, and each child runs once."""
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    await start(durable, "parent/1")
    for _ in range(4):
        await Worker(durable).settle(BODIES)
        clock.advance(DAY)
    assert await result(durable, "parent/1", list[int]) == Finished([0, 1, 4])
    assert len(await durable.workflows()) == 4


async def test_child_that_failed_or_cancelled_does_not_keep_its_parent_waiting() -> None:
    """RUN-CHILD: the parent hears why, and may go on."""
    for is_cancelled, said in ((False, "Failed: no luck"), (True, "Cancelled: not wanted")):
        durable = MemoryDurable()
        await start(durable, "careful/1")
        await Worker(durable).settle(BODIES)
        if is_cancelled:
            await cancel(durable, "broken/1", "not wanted")
        else:
            await durable.arrive("broken/1", "go", True)
        await Worker(durable).settle(BODIES)
        assert await result(durable, "careful/1", str) == Finished(said)


@pytest.mark.parametrize(
    "revived", [["order/1"], ["payment/1", "order/1"], ["order/1", "payment/1"]]
)
async def test_child_runs_again_when_its_parent_is_revived(revived: list[str]) -> None:
    """RUN-CHILD: else it may charge the card, and the order that failed with it never hears of
    that.
    """
    reasons = ["the bank is away", "it is still away"]

    async def payment(run: Run) -> str:
        if reasons:
            raise GiveUp(reasons.pop(0))
        return "receipt"

    async def order(run: Run) -> str:
        return await run.child("pay", "payment/1", returns=str)

    durable = MemoryDurable()
    await start(durable, "order/1")
    await Worker(durable).settle({"order": order, "payment": payment})
    while isinstance(ended := await result(durable, "order/1", str), Failed):
        assert ended.reason.endswith(" away")
        for workflow in revived:
            await revive(durable, workflow, force=workflow == "payment/1")
            await Worker(durable).settle({"order": order, "payment": payment})
    assert ended == Finished("receipt")
    assert not reasons


async def test_child_that_ended_in_an_earlier_life_of_its_parent_is_not_waited_for() -> None:
    """RUN-CHILD: it is started once, and its end is there."""
    durable = MemoryDurable()
    for _ in range(2):
        await start(durable, "parent/1")
        await Worker(durable).settle({"parent": first, "first": child})
        assert await result(durable, "parent/1", int) == Finished(0)
        await durable.delete("parent/1")


async def first(run: Run) -> int:
    return assert_type(await run.child("page", "first/1", 0, returns=int), int)


@pytest.mark.parametrize("page", [0, 1])
async def test_child_with_the_id_of_one_of_an_earlier_turn_is_refused(page: int) -> None:
    """RUN-CHILD, RUN-AGAIN: else a body that begins again would get the result of its first life
    again and again.
    """

    async def again(run: Run) -> Again[int] | int:
        number = await run.input(int)
        squared = await run.child("page", "child/1", number * page, returns=int)
        return Again(2) if number == 0 else squared

    durable = MemoryDurable()
    await start(durable, "again/1", 0)
    await Worker(durable).settle(BODIES | {"again": again})
    ended = await result(durable, "again/1", int)
    assert isinstance(ended, Failed)
    assert (
        "'page' of workflow 'again/1' cannot be the parent of 'child/1', which was started before"
        in ended.reason
    )


async def test_child_with_the_id_of_an_earlier_one_and_another_input_is_refused() -> None:
    """RUN-CHILD: its parent was deleted and began a new life, which would get the result for the
    old input.
    """

    async def parent(run: Run) -> int:
        return await run.child("page", "child/1", await run.input(int), returns=int)

    durable = MemoryDurable()
    for number in range(2):
        await durable.delete("parent/1")
        await start(durable, "parent/1", number)
        await Worker(durable).settle(BODIES | {"parent": parent})
    ended = await result(durable, "parent/1", int)
    assert isinstance(ended, Failed)
    assert (
        "'page' of workflow 'parent/1' starts 'child/1', which was started before with "
        "another input"
    ) in ended.reason


async def test_child_may_begin_anew_before_its_parent_recorded_that_it_was_started() -> None:
    """RUN-CHILD: the worker of its parent died in between.

    The child has another input by now, and is the same one.
    """

    async def again(run: Run) -> Again[int] | int:
        number = await run.input(int)
        return Again(7) if number == 0 else number

    durable = MemoryDurable()
    await start(durable, "parent/1")
    await durable.checkpointer.supply("first/1", "parent:", ["parent/1", "page"])
    await start(durable, "first/1", 0)
    await Worker(durable).settle({"first": again})
    await durable.scheduler.make_due("parent/1")
    await Worker(durable).settle({"parent": first, "first": again})
    assert await result(durable, "parent/1", int) == Finished(7)


async def test_child_of_somebody_else_is_refused() -> None:
    """RUN-CHILD: its worker would not know whom to tell."""
    durable = MemoryDurable()
    await start(durable, "broken/1")
    await start(durable, "careful/1")
    await Worker(durable).settle(BODIES)
    ended = await result(durable, "careful/1")
    assert isinstance(ended, Failed)
    assert "cannot be the parent of 'broken/1', which was started before" in ended.reason


class Losing(MemoryDurable):
    """Loses the claim of a child as it ends, after its parent was told."""

    lost = False

    async def finish(self, turn: Turn, value: object, /, *, seen: str | None = None) -> Recorded:
        if turn.holder.workflow.startswith("child") and not self.lost:
            self.lost = True
            raise Fenced(turn.holder.workflow, turn.holder.token)
        return await super().finish(turn, value, seen=seen)


async def test_child_may_tell_its_parent_twice() -> None:
    """RUN-CHILD: when its worker dies in between, the next one says the same."""
    clock = ManualClock()
    durable = Losing(clock=clock)
    await start(durable, "parent/1")
    for _ in range(6):
        await Worker(durable).settle(BODIES)
        clock.advance(DAY)
    assert await result(durable, "parent/1", list[int]) == Finished([0, 1, 4])


async def turns(run: Run) -> Again[int] | int:
    """Has one child in each of its lives, always under the same name."""
    number = await run.input(int)
    ended = await run.child("it", f"child/{number}", number, returns=int)
    return ended if number == 2 else Again(2)


async def slow(run: Run) -> int:
    number = await run.input(int)
    if number == 2:
        await run.sleep("a minute", timedelta(minutes=1))
    return number


async def test_child_that_tells_its_end_again_is_not_taken_for_the_next_one() -> None:
    """RUN-CHILD: its parent has begun again meanwhile, and waits for another one under the same
    name.
    """
    clock = ManualClock()
    durable = Losing(clock=clock)
    await start(durable, "turns", 1)
    for _ in range(5):
        await Worker(durable).settle({"turns": turns, "child": slow})
        clock.advance(timedelta(seconds=20))
    assert await result(durable, "turns", int) == Finished(2)


async def test_child_that_lost_its_claim_does_not_tell_how_it_ended() -> None:
    """RUN-CHILD: another pass has it, and comes to another end."""
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)

    async def unlucky(run: Run) -> str:
        if not taken:
            clock.advance(DAY)
            taken.extend(await durable.begin(timedelta(0), DAY))
            raise GiveUp("the network of a worker that was cut off")
        return "fine"

    taken: list[Turn] = []
    await start(durable, "careful/1")
    await Worker(durable).settle({"careful": careful, "broken": unlucky})
    [turn] = taken
    await durable.hand_back(turn, timedelta(0))
    clock.advance(DAY)
    await Worker(durable).settle({"careful": careful, "broken": unlucky})
    assert await result(durable, "careful/1") == Finished("fine")


class Dying(MemoryDurable):
    """Its process dies before an end is there."""

    async def finish(self, turn: Turn, value: object, /, *, seen: str | None = None) -> Recorded:
        raise GiveUp("the process is gone")

    async def fail(
        self,
        turn: Turn,
        reason: str,
        again_in: timedelta | None,
        /,
        *,
        trace: str = "",
        attempt: int | None = None,
    ) -> None:
        raise GiveUp("the process is gone")


async def test_child_that_told_its_result_comes_to_no_other_one_by_a_late_message() -> None:
    """RUN-CHILD: its worker died after that, and then the message came."""
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    bodies = {"asking": asking, "reader": reader}
    await start(durable, "asking/1")
    await Worker(durable).settle({"asking": asking})
    clock.advance(DAY)
    await Worker(Dying(memory=durable.memory)).settle({"reader": reader})
    await send(durable, "reader/1", "too late")
    for _ in range(2):
        clock.advance(DAY)
        await Worker(durable).settle(bodies)
    assert [await result(durable, one, int) for one in ("asking/1", "reader/1")] == 2 * [
        Finished(0)
    ]


async def reader(run: Run) -> int:
    return len(await run.pending("mail", str, after=None))


async def asking(run: Run) -> int:
    return await run.child("it", "reader/1", returns=int)


def unlucky_once() -> Callable[[Run], Awaitable[str]]:
    """A body that fails for good the first time, and would charge the second time."""
    tries: list[int] = []

    async def unlucky(run: Run) -> str:
        tries.append(1)
        if len(tries) == 1:
            raise GiveUp("no luck")
        return "charged"

    return unlucky


async def test_child_that_told_of_its_failure_comes_to_no_other_end_also_when_it_is_revived() -> (
    None
):
    """RUN-CHILD: its worker died after that.

    Its parent has given the money back, so nobody may charge it now.
    """
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    unlucky = unlucky_once()

    await start(durable, "careful/1")
    await Worker(durable).settle({"careful": careful})
    clock.advance(DAY)
    await Worker(Dying(memory=durable.memory)).settle({"broken": unlucky})
    for _ in range(2):
        clock.advance(DAY)
        await Worker(durable).settle({"careful": careful, "broken": unlucky})
    assert await result(durable, "careful/1") == Finished("Failed: no luck")
    assert await result(durable, "broken/1") == Failed("no luck")
    assert await revive(durable, "broken/1", force=True)
    await Worker(durable).settle({"broken": unlucky})
    assert await result(durable, "broken/1") == REFUSED


REFUSED = Failed("no luck (careful/1, which started it, has ended without it: start another one)")


@pytest.mark.parametrize("log_messages", [True, False])
async def test_a_refused_retry_of_a_child_keeps_its_reason_and_advises_no_retry(
    caplog, log_messages
):
    store = MemoryDurable()
    functions = {"careful": careful, "broken": unlucky_once()}
    await start(store, "careful/1")
    await Worker(store).settle(functions)
    for _ in range(2):
        caplog.clear()
        assert await revive(store, "broken/1", force=True)
        await Worker(store, log_messages=log_messages).settle(functions)
        assert await result(store, "broken/1") == REFUSED
        assert "broken/1: the retry is refused" in caplog.text
        assert "durable retry" not in caplog.text
        assert ("no luck" in caplog.text) == log_messages


async def test_a_refused_retry_of_a_child_keeps_its_details_and_its_traceback():
    async def out_of_stock(run):
        raise with_details(GiveUp("no luck"), 2)

    store = MemoryDurable()
    functions = {"careful": careful, "broken": out_of_stock}
    await start(store, "careful/1")
    await Worker(store).settle(functions)
    for _ in range(2):
        assert await revive(store, "broken/1", force=True)
        await Worker(store).settle(functions)
        failed = await result(store, "broken/1")
        assert (failed, failed.details_as(int)) == (REFUSED, 2)
        assert "in out_of_stock" in (await store.failure("broken/1")).trace


class Refusing(MemoryDurable):
    """Finds, once, that a failed workflow is not held any more, though nobody else has it."""

    has_refused = False

    async def fail(
        self,
        turn: Turn,
        reason: str,
        again_in: timedelta | None,
        /,
        *,
        trace: str = "",
        attempt: int | None = None,
    ) -> None:
        if not self.has_refused:
            self.has_refused = True
            raise Fenced(turn.holder.workflow, turn.holder.token)
        await super().fail(turn, reason, again_in, trace=trace, attempt=attempt)


async def test_child_that_told_of_its_failure_and_lost_its_claim_comes_to_no_other_end() -> None:
    """RUN-CHILD: also when the store counts no lapse."""
    clock = ManualClock()
    durable = Refusing(clock=clock)
    unlucky = unlucky_once()

    await start(durable, "careful/1")
    for _ in range(3):
        await Worker(durable).settle({"careful": careful, "broken": unlucky})
        clock.advance(DAY)
    assert await result(durable, "careful/1") == Finished("Failed: no luck")
    assert isinstance(await result(durable, "broken/1"), Failed)


async def test_delete_tells_who_waits_for_the_workflow() -> None:
    """RUN-DELETE: a parent would wait for ever."""
    durable = MemoryDurable()
    await start(durable, "careful/1")
    await Worker(durable).settle(BODIES)
    assert await delete(durable, "broken/1") == 2
    await Worker(durable).settle(BODIES)
    assert await result(durable, "careful/1") == Finished("Deleted: somebody deleted 'broken/1'")
    assert await delete(durable, "careful/1") > 0
    assert await delete(durable, "careful/1") == 0


async def test_child_is_started_though_the_store_is_away_for_a_moment(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """RUN-STORE, RUN-DELETE: no failure of the parent; and one that was deleted before that was
    recorded is not run.
    """
    durable, refusals = MemoryDurable(), [ConnectionError("refused"), ConnectionError("refused")]
    arrive = durable.arrive

    async def away(workflow: str, key: str, value: object, **options: Any) -> Recorded:
        if workflow == "broken/1" and refusals:
            raise refusals.pop()
        return await arrive(workflow, key, value, **options)

    monkeypatch.setattr(durable, "arrive", away)
    events: list[Event] = []
    await start(durable, "careful/1")
    await Worker(durable, observer=events.append).settle(BODIES)
    assert isinstance(events[-1], PassEnded)
    assert not refusals
    assert not [event for event in events if isinstance(event, Retried)]
    await start(durable, "careful/2")
    await durable.checkpointer.supply(
        "careful/2", "ended:broken/1", {"kind": "Deleted", "message": "gone"}
    )
    await delete(durable, "broken/1")
    await Worker(durable).settle(BODIES)
    assert await result(durable, "careful/2") == Finished("Deleted: gone")
    assert await status(durable, "broken/1") is None


async def test_child_that_was_deleted_is_not_started_again_under_another_name() -> None:
    """RUN-DELETE: its parent would hear that it was deleted, and it would run on."""

    async def stubborn(run: Run) -> str:
        try:
            return await run.child("it", "broken/1", returns=str)
        except StepFailed:
            return await run.child("once more", "broken/1", returns=str)

    durable = MemoryDurable()
    await start(durable, "stubborn/1")
    await Worker(durable).settle(BODIES | {"stubborn": stubborn})
    await delete(durable, "broken/1")
    await Worker(durable).settle(BODIES | {"stubborn": stubborn})
    ended = await result(durable, "stubborn/1")
    assert isinstance(ended, Failed)
    assert (
        "'once more' of workflow 'stubborn/1' starts 'broken/1', which 'it' has started"
        in ended.reason
    )
    assert [found.workflow for found in await durable.workflows()] == ["stubborn/1"]


async def test_child_survives_every_crash_of_its_parent() -> None:
    """RUN-CHILD: `answers` say how it ends."""
    survived = await crash_everywhere(parent, {f"page {number}": number for number in range(3)})
    assert survived.value == [0, 1, 2]


async def test_child_that_told_its_end_ends_whatever_interrupts_its_worker() -> None:
    """RUN-CHILD: every task is cancelled between the two, as `asyncio.run` does at its end, and a
    message has come.
    """
    passes, sent = 0, list[str | None]()

    class Interrupted(MemoryDurable):
        async def finish(
            self, turn: Turn, value: object, /, *, seen: str | None = None
        ) -> Recorded:
            sent.append(seen)
            if len(sent) == 1:
                await self.deliver("reader/1", "too late")
                answering = asyncio.current_task()
                assert answering is not None
                answering.cancel()
                await asyncio.sleep(0)
            return await super().finish(turn, value, seen=seen)

    async def reader(run: Run) -> int:
        nonlocal passes
        passes += 1
        return len(await run.pending("mail", str, after=None))

    durable = Interrupted()
    await start(durable, "asking/1")
    await Worker(durable).settle({"asking": asking, "reader": reader})
    assert await result(durable, "asking/1", int) == Finished(0)
    assert (await result(durable, "reader/1", int), passes, sent[:2]) == (
        Finished(0),
        1,
        ["", ""],
    )
