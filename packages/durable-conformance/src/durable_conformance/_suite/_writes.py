"""Every write of the contract that names its workflow, as a table.

Takes, their renewals and `sweep` are checked in another way: see `_batch_writes`.
"""

from __future__ import annotations

from collections.abc import (
    Awaitable,
    Callable,
    Mapping,
    Sequence,
)
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from typing import Literal, TypeAlias, TypeVar, cast

from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.protocols import QueueViews
from durable_core import contract
from durable_core.contract import (
    Delivery,
    Durable,
    KeptSlot,
    Pass,
    Slot,
    Start,
    Turn,
    offers,
)

T = TypeVar("T")

SOON = timedelta(milliseconds=1)


@dataclass(frozen=True)
class Target:
    """A workflow in a turn, and the instance through which it is written or read.

    The workflow's id is also the name of its limit, counter, worker and paused queue.
    """

    bench: Bench
    durable: Durable[object]
    turn: Turn

    @property
    def workflow(self) -> str:
        """The id."""
        return self.turn.holder.workflow

    @property
    def holder(self) -> Pass:
        """The turn's pass."""
        return self.turn.holder

    @property
    def delivery(self) -> Delivery:
        """The turn's delivery."""
        return self.turn.delivery

    @property
    def records(self) -> contract.Checkpointer[object]:
        """The instance's checkpointer."""
        return self.durable.checkpointer

    @property
    def queue(self) -> contract.Scheduler:
        """The instance's scheduler."""
        return self.durable.scheduler

    def as_a(self, protocol: Callable[..., T]) -> T:
        """Returns the part of the instance that has an optional protocol."""
        of_records = protocol in (contract.Streams, contract.Places)
        return cast("T", self.records if of_records else self.durable)  # see `writes_of`


Action: TypeAlias = Callable[[Target], Awaitable[object]]


@dataclass(frozen=True)
class Write:
    """One call that changes a workflow.

    Attributes:
        name: The method, and what distinguishes this call of it.
        call: Makes the call.
        prepare: What happens to the workflow before.
        inspect: Reads what the call changes besides records, claim and wakeup.
        commits: Whether all changes are "one" commit, only where the store co-commits ("shared"),
            or each "apart".
        is_repeatable: Whether a second call changes nothing more.
    """

    name: str
    call: Action
    prepare: Sequence[Action] = ()
    inspect: Action | None = None
    commits: Literal["one", "shared", "apart"] = "one"
    is_repeatable: bool = True


def writes_of(bench: Bench) -> list[Write]:
    """Returns the writes that a store has."""
    writes = [*_OF_CHECKPOINTER, *OF_SCHEDULER, *_OF_BOTH]
    for protocol, optional in _BY_PROTOCOL.items():
        if offers(bench.durable, protocol):
            writes += optional
    if "streams" in bench.harness.offers:
        writes.append(Write("publish", _publish, inspect=_stream, is_repeatable=False))
    if "places" in bench.harness.offers:
        writes += _OF_PLACES
        if offers(bench.durable, contract.KeptSlots):
            writes.append(Write("drop", _drop, [partial(_enter, keep=LONG)], _is_full))
    if "effects" in bench.harness.offers and bench.description.transacts:
        writes.append(Write("transact", _transact, inspect=_applied))
    return writes


# ------------------------------------------------------------------------------------ required part


async def _fill(on: Target) -> None:
    await on.records.record(on.holder, "k", "first")
    await on.records.append(on.workflow, "unread")


async def _release(on: Target) -> None:
    await on.records.release(on.holder)


async def _claim(on: Target) -> bool:
    if await on.records.claim(on.workflow, LONG, LONG) is None:
        raise TimeoutError("the claim was refused")  # as good as an error: see ANY-OUTAGE
    return True


async def _record(on: Target) -> object:
    return await on.records.record(on.holder, "k", 2)


async def _extend(on: Target) -> bool:
    return await on.records.extend(on.holder, LONG, LONG)


async def _renew(on: Target) -> bool:
    return await on.records.renew(on.holder, LONG)


async def _pause(on: Target) -> None:
    await on.durable.pause(on.turn, None)


async def _fail(on: Target) -> None:
    await on.durable.fail(on.turn, "reason", None)


async def _finish(on: Target) -> object:
    return await on.durable.finish(on.turn, 2)


async def _delete(on: Target) -> None:
    await on.durable.delete(on.workflow)  # the count of a repeat differs


async def _discard(on: Target) -> None:
    await on.records.discard(on.workflow)


async def _make_due(on: Target) -> None:
    await on.queue.make_due(on.workflow)


_OF_CHECKPOINTER = (
    Write("record", _record),
    Write("record under a used key", _record, [_fill]),
    Write("record by a superseded pass", _record, [_release, _claim]),
    Write("supply", lambda on: on.records.supply(on.workflow, "k", 2)),
    Write("append", lambda on: on.records.append(on.workflow, 2), is_repeatable=False),
    Write("append with once", lambda on: on.records.append(on.workflow, 2, once="once")),
    Write("claim", _claim, [_release], is_repeatable=False),
    Write("extend", _extend),
    Write("extend of a lost claim", _extend, [_release]),
    Write("renew of a claim", _renew),
    Write("renew of a lost claim", _renew, [_release]),
    Write("release", _release),
    Write("restart of the checkpointer", lambda on: on.records.restart(on.holder, 2), [_fill]),
    Write("discard", _discard, [_fill], commits="apart"),
)
OF_SCHEDULER = (
    Write("make_due", _make_due, [_pause]),
    Write("make_due with revive", lambda on: on.queue.make_due(on.workflow, revive=True), [_fail]),
    Write("wake_at", lambda on: on.queue.wake_at(on.delivery, on.delivery.due, attempt=5)),
    Write("done", lambda on: on.queue.done(on.delivery)),
    Write("done after a wakeup", lambda on: on.queue.done(on.delivery), [_make_due]),
    Write("give_up", lambda on: on.queue.give_up(on.delivery, "reason")),
    Write("cancel", lambda on: on.queue.cancel(on.workflow)),
)
_transition = partial(Write, commits="shared")
_OF_BOTH = (
    _transition("arrive", lambda on: on.durable.arrive(on.workflow, "k", 2), [_pause]),
    _transition("deliver", lambda on: on.durable.deliver(on.workflow, 2, once="once"), [_pause]),
    _transition(
        "deliver without once",
        lambda on: on.durable.deliver(on.workflow, 2),
        [_pause],
        is_repeatable=False,
    ),
    _transition("delete", _delete, [_fill]),
    _transition("finish", _finish),
    _transition("restart", lambda on: on.durable.restart(on.turn, 2), [_fill]),
    _transition("pause", lambda on: on.durable.pause(on.turn, on.holder.at)),
    _transition("fail", lambda on: on.durable.fail(on.turn, "reason", SOON)),
    _transition("fail permanently", _fail),
    _transition("hand_back", lambda on: on.durable.hand_back(on.turn, NOW)),
)

# ------------------------------------------------------------------------------- optional protocols


async def _transact(on: Target) -> object:
    return await on.records.transact(on.holder, "k", on.bench.effects.add(on.workflow, 1))


async def _applied(on: Target) -> int:
    return await on.bench.effects.applied(on.workflow)


async def _publish(on: Target) -> None:
    await on.as_a(contract.Streams).publish(on.holder, "step", [1, 2, 3])


async def _stream(on: Target) -> object:
    return [one.value for one in await on.as_a(contract.Streams).published(on.workflow)]


def _start_of(on: Target) -> Start:
    return Start(on.workflow, 2, tags={"a": "1"}, note="note")


async def _start_many(on: Target) -> object:
    return list(await on.as_a(contract.Starter).start_many([_start_of(on)]))


async def _start_if_new(on: Target) -> None:
    await on.as_a(contract.StartReporter).start_if_new(_start_of(on))  # false after a lost reply


async def _deliver_or_start(on: Target, once: str | None = "once") -> object:
    return await on.as_a(contract.Starter).deliver_or_start(_start_of(on), 3, once=once)


async def _revive(on: Target) -> None:
    await on.as_a(contract.Reviver).revive(on.workflow)


async def _prioritize(on: Target) -> None:
    await on.as_a(contract.Prioritizer).prioritize(on.workflow, LONG)


async def _tag(on: Target, **tags: str | None) -> None:
    await on.as_a(contract.Tags).tag(on.holder, tags)


async def _tags(on: Target) -> object:
    if not offers(store := on.durable, contract.Tags):
        return None
    found = await store.workflows(prefix=on.workflow, tags={"a": "1"})
    return {"tags": dict(await store.tags_of(on.workflow)), "is found": bool(found)}


async def _pause_queue(on: Target) -> None:
    await on.as_a(contract.Queues).pause_queue(on.workflow)


async def _resume_queue(on: Target) -> None:
    await on.as_a(contract.Queues).resume_queue(on.workflow)


async def _is_paused(on: Target) -> bool:
    return any(
        one.paused for one in await on.as_a(contract.Queues).queues() if one.queue == on.workflow
    )


async def _announce(on: Target, concurrency: int = 1) -> None:
    await on.as_a(contract.Roster).announce(on.workflow, concurrency, ["name"], LONG)


async def _profile(on: Target) -> object:
    roster = await on.as_a(contract.Roster).roster()
    return [(one.concurrency, one.names) for one in roster if one.worker == on.workflow]


async def _enter(on: Target, step: str = "step", keep: timedelta | None = None) -> bool:
    places = on.as_a(contract.Places)
    return await places.enter(on.holder, on.workflow, step, most=1, keep=keep) is None


async def _leave(on: Target) -> None:
    await on.as_a(contract.Places).leave(on.holder, on.workflow, "step")


async def _drop(on: Target) -> None:
    slot = KeptSlot(on.workflow, "step", on.holder.token)
    await on.as_a(contract.KeptSlots).drop(on.workflow, slot)


async def _is_full(on: Target) -> bool:
    rival = await on.bench.claim(on.bench.workflow(), by=on.records)
    return await on.as_a(contract.Places).enter(rival, on.workflow, "step", most=1) is not None


def _slots(on: Target, step: str) -> list[Slot]:
    return [Slot(on.workflow, step, 1)]


async def _acquire(on: Target, step: str = "step") -> bool:
    return await on.as_a(contract.WaitList).acquire(on.holder, _slots(on, step), LONG) is None


async def _vacate(on: Target) -> None:
    await on.as_a(contract.WaitList).vacate(on.holder, _slots(on, "step"), LONG)


async def _withdraw(on: Target) -> None:
    await on.as_a(contract.Withdrawals).withdraw(on.workflow, on.workflow)


async def _limit(on: Target) -> object:
    limits = await on.as_a(contract.WaitList).limits(limit=1_000)
    return [(one.taken, one.waiting) for one in limits if one.name == on.workflow]


_OF_PLACES = (
    Write("enter", _enter, inspect=_is_full),
    Write("enter of a full limit", partial(_enter, step="second"), [_enter]),
    Write("leave", _leave, [_enter], _is_full),
)
_BY_PROTOCOL: Mapping[type, Sequence[Write]] = {
    contract.Starter: (
        Write("start_many", _start_many, [_delete], _tags),
        Write("deliver_or_start", _deliver_or_start, [_delete], _tags),
        Write("deliver_or_start after the end", _deliver_or_start, [_finish], _tags),
        Write(
            "deliver_or_start without once",
            partial(_deliver_or_start, once=None),
            [_pause],
            _tags,
            is_repeatable=False,
        ),
    ),
    contract.StartReporter: [Write("start_if_new", _start_if_new, [_delete], _tags)],
    contract.Prioritizer: [Write("prioritize", _prioritize)],
    contract.Reviver: [Write("revive", _revive, [_fail])],
    contract.Tags: [
        Write("tag", partial(_tag, a="1", b=None), [partial(_tag, a="0", b="0")], _tags)
    ],
    contract.Queues: (
        Write("pause_queue", _pause_queue, inspect=_is_paused),
        Write("resume_queue", _resume_queue, [_pause_queue], _is_paused),
    ),
    QueueViews: [_transition("put_back", lambda on: on.as_a(QueueViews).put_back(on.turn))],
    contract.Roster: [Write("announce", partial(_announce, concurrency=2), [_announce], _profile)],
    contract.WaitList: (
        Write("acquire", _acquire, inspect=_limit),
        Write("vacate", _vacate, [_acquire], _limit),
    ),
    contract.Withdrawals: [
        Write("withdraw", _withdraw, [_acquire, partial(_acquire, step="second")], _limit)
    ],
}
