"""Puts a workflow into a named state (a "scene") for a call, and reads what the call changed."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from typing import cast

from durable_conformance._models.programs.examples import AT_ONCE, Own, Scene
from durable_conformance._models.programs.table import BRIEF
from durable_conformance._suite._common import together
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.progress import note_milestone
from durable_core import contract
from durable_core.contract import Delivery, Durable, KeptSlot, Pass, Slot, Start, Turn, Wait, offers

FILLER = "filler "  # the prefix of the keys that fill a long history
_LONG_HISTORY = 1_100  # records: more than a page of most databases


@dataclass(frozen=True)
class Target:
    """What an example call works on: a workflow's turn, a store object, and a value to write."""

    bench: Bench
    durable: Durable[object]
    turn: Turn
    value: object = 2

    @property
    def workflow(self) -> str:
        """The workflow's id."""
        return self.turn.holder.workflow

    @property
    def filed(self) -> tuple[str, str]:
        """The ids of two more workflows, which an example adds as finished or starts."""
        return f"{self.workflow}/1", f"{self.workflow}/2"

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
        """The checkpointer of the store object."""
        return self.durable.checkpointer

    def as_a[T](self, protocol: Callable[..., T]) -> T:
        """Returns the store object or its checkpointer, whichever has an optional protocol."""
        of_records = protocol in (contract.Streams, contract.Places)
        # `has_method` has checked that the store offers the protocol.
        return cast("T", self.records if of_records else self.durable)

    def resolve(self, argument: object) -> object:
        """Replaces an `Own` placeholder with its value for this workflow."""
        return _ARGUMENTS[argument](self) if isinstance(argument, Own) else argument


def _start(on: Target) -> Start:
    return Start(on.workflow, on.value, tags={"a": "1"}, note="note")


def _batch(on: Target) -> list[Start]:
    before, after = (Start(one, 1, delay=LONG) for one in on.filed)
    return [before, _start(on), after]


def _scarce_slot(on: Target) -> Slot:
    return Slot(on.workflow, "step", 1)


_ARGUMENTS: Mapping[Own, Callable[[Target], object]] = {
    Own.ID: lambda on: on.workflow,
    Own.TURN: lambda on: on.turn,
    Own.HOLDER: lambda on: on.holder,
    Own.DELIVERY: lambda on: on.delivery,
    Own.DUE: lambda on: on.delivery.due,
    Own.CLAIMED_AT: lambda on: on.holder.at,
    Own.START: _start,
    Own.STARTS: lambda on: [_start(on)],
    Own.SLOTS: lambda on: [_scarce_slot(on)],
    Own.SEVERAL_SLOTS: lambda on: [Slot(f"{on.workflow}/ample", "step", 9), _scarce_slot(on)],
    Own.KEPT_SLOT: lambda on: KeptSlot(on.workflow, "step", on.holder.token),
    Own.EFFECT: lambda on: on.bench.effects.add(on.workflow, on.value),
    Own.FINISHED: lambda on: {one: {"input": 1, "outcome:": on.value} for one in on.filed},
    Own.IDS: lambda on: [on.workflow],
    Own.LATER: lambda on: on.holder.at + LONG,
    Own.VALUE: lambda on: on.value,
    Own.VALUES: lambda on: [1, on.value, 3],
    Own.RECORDS: lambda on: {"a": 1, "b": on.value},
    Own.BATCH: _batch,
}

type Action = Callable[[Target], Awaitable[object]]


async def _fill(on: Target) -> None:
    await on.records.record(on.holder, "k", "first")
    await on.records.append(on.workflow, "unread")


async def _release(on: Target) -> None:
    await on.records.release(on.holder)


async def _enter(on: Target, step: str = "step", keep: timedelta | None = None) -> None:
    await on.as_a(contract.Places).enter(on.holder, on.workflow, step, most=1, keep=keep)


async def _acquire(on: Target, step: str = "step") -> None:
    await on.as_a(contract.WaitList).acquire(on.holder, [Slot(on.workflow, step, 1)], LONG)


async def _furnish(on: Target) -> None:
    """Gives every read of one workflow something to find."""
    await on.records.record(on.holder, "text", ["text", on.value])
    await on.records.append(on.workflow, "unread")
    if "streams" in on.bench.harness.offers:
        await on.as_a(contract.Streams).publish(on.holder, "step", [on.value])
    if offers(store := on.durable, contract.Tags):
        await store.tag(on.holder, {"a": "0"})


async def _queue_amid_others(on: Target) -> None:
    """Makes the workflow neither the first nor the last of a batch."""
    before, after = on.filed
    await on.durable.arrive(before, "input", 1)
    await on.durable.hand_back(on.turn, NOW)
    await on.durable.arrive(after, "input", 1)
    await on.bench.elapse(AT_ONCE)


async def _lengthen(on: Target) -> None:
    for first in range(0, _LONG_HISTORY, 100):
        numbers = range(first, first + 100)
        await together(*(on.records.record(on.holder, f"{FILLER}{one}", 0) for one in numbers))
        note_milestone()


SCENES: Mapping[Scene, Sequence[Action]] = {
    "running": [],
    "filled": [_fill],
    "released": [_release],
    "taken over": [_release, lambda on: on.bench.claim(on.workflow)],
    "woken": [lambda on: on.durable.scheduler.make_due(on.workflow)],
    "due": [lambda on: on.durable.hand_back(on.turn, NOW), lambda on: on.bench.elapse(AT_ONCE)],
    "waiting": [lambda on: on.durable.pause(on.turn, None)],
    "failed": [lambda on: on.durable.fail(on.turn, "reason", None)],
    "finished": [lambda on: on.durable.finish(on.turn, on.value)],
    "deleted": [lambda on: on.durable.delete(on.workflow)],
    "tagged": [lambda on: on.as_a(contract.Tags).tag(on.holder, {"a": "0", "b": "0"})],
    "paused": [lambda on: on.as_a(contract.Queues).pause_queue(on.workflow)],
    "announced": [lambda on: on.as_a(contract.Roster).announce(on.workflow, 1, ["name"], LONG)],
    "in a slot": [_enter],
    "in a kept slot": [partial(_enter, keep=LONG)],
    "at a full limit": [partial(_enter, step="other")],
    "admitted": [_acquire],
    "in a wait list": [_acquire, partial(_acquire, step="other")],
    "behind another step": [partial(_acquire, step="other")],
    "due amid others": [_queue_amid_others],
    "due while held": [
        lambda on: on.durable.scheduler.wake_at(on.delivery, on.delivery.due),
        lambda on: on.bench.elapse(AT_ONCE),
    ],
    "due after its end": [
        lambda on: on.durable.finish(on.turn, on.value),
        lambda on: on.durable.scheduler.make_due(on.workflow),
        lambda on: on.bench.elapse(AT_ONCE),
    ],
    "backing off": [lambda on: on.durable.fail(on.turn, "reason", LONG)],
    # `Stage.play` begins this scene's turn with a lease of `BRIEF`.
    "expired": [lambda on: on.bench.elapse(2 * BRIEF)],
    "asking": [lambda on: on.durable.pause(on.turn, None, waiting=[Wait("value", "k", None)])],
    "furnished": [_furnish],
    "long": [_lengthen],
}


async def _applied(on: Target) -> int:
    return await on.bench.effects.applied(on.workflow)


async def _stream(on: Target) -> object:
    return [one.value for one in await on.as_a(contract.Streams).published(on.workflow)]


async def _tags(on: Target) -> object:
    if not offers(store := on.durable, contract.Tags):
        return None
    found = await store.workflows(prefix=on.workflow, tags={"a": "1"})
    return {"tags": dict(await store.tags_of(on.workflow)), "is found": bool(found)}


async def _is_paused(on: Target) -> bool:
    return any(
        one.paused for one in await on.as_a(contract.Queues).queues() if one.queue == on.workflow
    )


async def _profile(on: Target) -> object:
    roster = await on.as_a(contract.Roster).roster()
    return [(one.concurrency, one.names) for one in roster if one.worker == on.workflow]


async def _is_full(on: Target) -> bool:
    rival = await on.bench.claim(on.bench.workflow(), by=on.records)
    refusal = await on.as_a(contract.Places).enter(rival, on.workflow, "step", most=1)
    await on.records.release(rival)
    return refusal is not None


async def _limit(on: Target) -> object:
    limits = await on.as_a(contract.WaitList).limits(limit=1_000)
    return [(one.taken, one.waiting) for one in limits if one.name == on.workflow]


async def _filed(on: Target) -> object:
    return [await on.records.load(one) for one in on.filed]


_INSPECTIONS: Mapping[tuple[str, ...], Action] = {
    ("FIL-",): _filed,
    ("CKP-TRANSACT",): _applied,
    ("STR-",): _stream,
    ("STA-", "TAG-"): _tags,
    ("QUE-PAUSE", "QUE-RESUME"): _is_paused,
    ("CAT-ANNOUNCE",): _profile,
    ("PLC-",): _is_full,
    ("LIM-",): _limit,
}


def inspection_for(clause: str) -> Action | None:
    """Returns a function that reads what else a clause's writes change, such as tags or slots."""
    return next((read for family, read in _INSPECTIONS.items() if clause.startswith(family)), None)
