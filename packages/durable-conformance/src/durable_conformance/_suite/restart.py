"""restart: the same id with another input, and nothing of the old run but its unread messages."""

import asyncio
from asyncio.tasks import sleep

from durable_conformance._suite._common import (
    ALMOST_A_DAY,
    begun,
    free,
    held,
    started,
    superseded,
    taken_over,
    unchanged,
    unencodable,
)
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import answers, fenced, holds, raises, same
from durable_core.contract import Entry
from durable_core.errors import NotEncodable


@shows("DUR-RESTART")
async def it_begins_anew_with_another_input(bench: Bench) -> None:
    """A restart keeps only unread messages and the new input, and is due at attempt one."""
    turn = await begun(bench)
    workflow = turn.holder.workflow
    await bench.durable.fail(turn, "once", NOW + LONG / 3_600_000)
    await bench.elapse(LONG / 360_000)
    turn = await bench.turn(workflow)
    read, unread = [await bench.durable.deliver(workflow, name) for name in ("read", "unread")]
    await bench.checkpointer.record(turn.holder, "k", 1)
    before = await bench.checkpointer.history(workflow)
    await answers(bench.durable.restart(turn, (1, 2), after=read.key), "restart")
    kept = {unread.key: "unread", "input": [1, 2], "life:": turn.holder.token}
    same(
        list((await bench.checkpointer.load(workflow)).items()),
        list(kept.items()),
        "load after restart, in its order",
    )
    after = await bench.checkpointer.history(workflow)
    same(after[unread.key], before[unread.key], "the time and value of an unread message")
    same(after["input"].token, turn.holder.token, "the token of the pass that wrote the new input")
    anew = await bench.turn(workflow)
    same(
        (anew.delivery.attempt, anew.delivery.lapses),
        (1, 0),
        "attempt and lapses of the new iteration",
    )
    holds(
        anew.holder.token > turn.holder.token,
        f"a token above {turn.holder.token}",
        anew.holder.token,
    )
    await bench.durable.finish(anew, "done")
    await bench.no_turn("the old iteration left no wakeup")


@shows("DUR-RESTART")
async def without_after_every_message_stays(bench: Bench) -> None:
    """With `after=None` or `after=""`, a restart keeps every message."""
    for after in (None, ""):
        workflow = await started(bench)
        entries = [await bench.durable.deliver(workflow, number) for number in range(2)]
        await bench.durable.restart(await bench.turn(workflow), 2, after=after)
        same(
            list(await bench.checkpointer.load(workflow)),
            [*(one.key for one in entries), "input", "life:"],
            f"keys with after={after!r}",
        )
        await bench.durable.delete(workflow)


@shows("CKP-APPEND-ABOVE")
async def messages_are_numbered_on(bench: Bench) -> None:
    """Message keys keep rising across restarts, so that a reader's cursor stays valid."""
    workflow = await started(bench)
    last = (await bench.durable.deliver(workflow, 0)).key
    for _ in range(2):  # the second restart finds an empty inbox
        await bench.durable.restart(await bench.turn(workflow), 2, after=last)
    for number in range(1, 3):
        key = (await bench.durable.deliver(workflow, number)).key
        holds(key > last, f"a key above {last}, which went with a restart", key)
        await bench.durable.restart(await bench.turn(workflow), 2, after=key)
        last = key


@shows("DUR-RESTART")
async def a_cancellation_and_a_parent_stay(bench: Bench) -> None:
    """A restart keeps the parent, and a cancellation that the workflow has not yet received."""
    workflow = await started(bench)
    for key in ("parent:", "k", "cancel:"):
        await bench.checkpointer.supply(workflow, key, key)
    turn = await bench.turn(workflow)
    await bench.durable.restart(turn, 2)
    kept = {"parent:": "parent:", "cancel:": "cancel:", "input": 2, "life:": turn.holder.token}
    same(await bench.checkpointer.load(workflow), kept, "load after restart")
    await bench.checkpointer.supply(workflow, "cancelled:", "told")
    turn = await bench.turn(workflow)
    await bench.durable.restart(turn, 3)
    kept = {"parent:": "parent:", "input": 3, "life:": turn.holder.token}
    same(
        await bench.checkpointer.load(workflow),
        kept,
        "load once the workflow has received the cancellation",
    )


@shows("DUR-RESTART")
async def a_refused_input_changes_nothing(bench: Bench) -> None:
    """What the codec refuses is refused before anything is written, and the pass continues."""
    turn = await begun(bench)
    async with unchanged(
        bench, turn.holder.workflow, "a restart with a value that the codec refuses"
    ):
        await raises(
            bench.durable.restart(turn, unencodable(bench)),
            NotEncodable,
            "restart with what the codec refuses",
        )
        await raises(
            bench.durable.restart(turn, 1, after="no key"),
            ValueError,
            "restart after what is no key of a message",
        )
    await held(bench, turn.holder.workflow, "its restart was refused")
    await bench.durable.finish(turn, "done")


@shows("DUR-RESTART-FENCED", short=True)
async def by_a_superseded_pass(bench: Bench) -> None:
    """A pass that lost its workflow gets Fenced, and the one that has it continues."""
    old, new = await taken_over(bench)
    async with unchanged(bench, old.holder.workflow, "a restart by a superseded pass"):
        await fenced(bench.durable.restart(old, 2), "restart by a superseded pass")
    holds(
        await bench.durable.renew(new) is not None,
        "the pass that took over holds the workflow",
        "it is lost",
    )
    await bench.durable.finish(new, "done")


@shows("DUR-RESTART-FENCED")
async def after_another_end(bench: Bench) -> None:
    """After a pause of the same turn, and when the workflow has an outcome, it is Fenced and
    changes nothing.
    """
    turn = await begun(bench)
    await bench.durable.pause(turn, None)
    async with unchanged(bench, turn.holder.workflow, "a restart after a pause"):
        await fenced(bench.durable.restart(turn, 2), "restart after a pause of the same turn")
    turn = await begun(bench)
    await bench.checkpointer.supply(turn.holder.workflow, "outcome:", "ended by somebody else")
    async with unchanged(bench, turn.holder.workflow, "a restart of a finished workflow"):
        await fenced(bench.durable.restart(turn, 2), "restart of a finished workflow")


@shows("DUR-RESTART-FENCED")
async def it_does_not_acknowledge(bench: Bench) -> None:
    """A fenced restart does not acknowledge the delivery, which stays taken."""
    turn = await begun(bench)
    await bench.checkpointer.release(turn.holder)
    await bench.checkpointer.release(await bench.claim(turn.holder.workflow))
    await fenced(bench.durable.restart(turn, 2), "restart by a superseded pass")
    await bench.nothing_due("a fenced restart acknowledges nothing")


@shows("DUR-RESTART-FENCED")
async def one_that_landed_may_be_repeated(bench: Bench) -> None:
    """A repeat changes nothing and is no error, also while the next pass is running; in the
    iteration after that it is Fenced.
    """
    turn = await begun(bench)
    workflow = turn.holder.workflow
    await bench.durable.restart(turn, 2)
    await answers(bench.durable.restart(turn, 2), "a repeated restart")
    anew = await bench.turn(workflow)
    await bench.checkpointer.record(anew.holder, "k", 1)
    async with unchanged(bench, workflow, "a repeated restart"):
        await answers(
            bench.durable.restart(turn, 2),
            "a restart that is repeated while the next pass is running",
        )
    holds(
        await bench.durable.renew(anew) is not None,
        "the next pass holds the workflow",
        "it is lost",
    )
    await bench.durable.restart(anew, 3)
    await fenced(
        bench.durable.restart(turn, 2), "a restart that is repeated in the iteration after the next"
    )


@shows("DUR-RESTART-ONCE", "clock")
async def for_seven_days(bench: Bench) -> None:
    """A message id is remembered for seven days, although the workflow restarts every day."""
    workflow = await started(bench)
    entry = await bench.durable.deliver(workflow, "pay", once="id")
    for day in range(8):
        await bench.durable.restart(await bench.turn(workflow), day, after=entry.key)
        again = await bench.durable.deliver(workflow, "pay", once="id")
        same(again, entry, f"what a repeated deliver gives on day {day}")
        await bench.elapse(ALMOST_A_DAY)


@shows("DUR-RESTART-ONCE")
async def a_sender_that_repeats_is_not_heard_twice(bench: Bench) -> None:
    """A message that was read before the restart does not come again, also not after another
    restart.
    """
    workflow = await started(bench)
    entry = await bench.durable.deliver(workflow, "pay", once="id")
    await bench.durable.restart(await bench.turn(workflow), 2, after=entry.key)
    for number in range(2):
        again = await answers(
            bench.durable.deliver(workflow, number, once="id"),
            "a deliver that is repeated after a restart",
        )
        same(again, Entry(entry.key, number), "what a repeated deliver gives")
        again = await answers(
            bench.checkpointer.append(workflow, number, once="id"),
            "an append that is repeated after a restart",
        )
        same(again, Entry(entry.key, number), "what a repeated append gives")
        same(
            list(await bench.checkpointer.load(workflow)),
            ["input", "life:"],
            "the keys after a repeated message",
        )
        await bench.durable.restart(await bench.turn(workflow), 3)
    await bench.durable.delete(workflow)
    await bench.durable.deliver(workflow, "new", once="id")
    same(
        len(await bench.checkpointer.load(workflow)),
        1,
        "how many messages a deleted id has after a new one",
    )


@shows("DUR-RESTART-ONCE")
async def other_messages_are_no_repeats(bench: Bench) -> None:
    """After a restart, a message with another id or with none is added."""
    workflow = await started(bench)
    await bench.durable.deliver(workflow, "read")
    last = await bench.durable.deliver(workflow, "read", once="id")
    await bench.durable.restart(await bench.turn(workflow), 2, after=last.key)
    entries = [await bench.durable.deliver(workflow, "new", once=once) for once in ("other", None)]
    keys = ["input", "life:", *(one.key for one in entries)]
    same(list(await bench.checkpointer.load(workflow)), keys, "the keys after two new messages")


@shows("CKP-RESTART")
async def the_records_half_by_itself(bench: Bench) -> None:
    """The checkpointer's `restart` replaces the records and releases the claim, unless fenced."""
    workflow = bench.workflow()
    holder = await bench.claim(workflow)
    await bench.checkpointer.record(holder, "k", 1)
    entry = await bench.checkpointer.append(workflow, "unread")
    await answers(bench.checkpointer.restart(holder, 2), "restart")
    same(
        await bench.checkpointer.load(workflow),
        {entry.key: "unread", "input": 2, "life:": holder.token},
        "load after restart",
    )
    await free(bench, workflow, "it began again")
    old, _ = await superseded(bench)
    await fenced(bench.checkpointer.restart(old, 2), "restart by a superseded pass")


@shows("CKP-RESTART")
async def in_one_commit(bench: Bench) -> None:
    """Whoever reads meanwhile sees the old iteration or the new one, and never a workflow without
    its input.
    """
    other, workflow, seen = await bench.open(), bench.workflow(), list[dict[str, object]]()
    await bench.checkpointer.supply(workflow, "input", 0)
    states: list[dict[str, object]] = [{"input": 0}]

    async def read() -> None:
        while True:
            seen.append(await other.checkpointer.load(workflow))
            await sleep(0)  # or a read that never suspends would starve the writer

    reading = asyncio.create_task(read())
    for number in range(10):
        holder = await bench.claim(workflow)
        await bench.checkpointer.record(holder, "k", number)
        states.append({**states[-1], "k": number})
        states.append({"input": number + 1, "life:": holder.token})
        await bench.checkpointer.restart(holder, number + 1)
    reading.cancel()
    holds(
        all(one in states for one in seen),
        "every load sees one whole iteration",
        [one for one in seen if one not in states],
    )
