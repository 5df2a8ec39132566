"""Each write that removes records meets more than a page of them, and is cancelled or killed.

Filling a workflow takes long. So one workflow is used, and the call is interrupted later each time,
until it has changed something. By then it must have changed everything.
"""

from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial

from durable_conformance._models.programs.model import find, has_method
from durable_conformance._suite._common import begun, for_each, require, survives_kill
from durable_conformance._suite._edges import (
    LARGE_CALL,
    OVER_A_PAGE,
    every_tenth,
    exactly,
    in_batches,
)
from durable_conformance._suite._ever_later import Interruptions, cancellations, kills
from durable_conformance._suite._trials import settling_time
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import Broken, answers, same
from durable_conformance._support.progress import note_milestone
from durable_core.contract import Durable, Start, Starter, Turn
from durable_core.keys import INBOX, INPUT, LIFE

_NAMES = [f"n{number}" for number in range(OVER_A_PAGE)]
_SECONDS = 3


@dataclass(frozen=True)
class _Removal:
    """A method that removes records, and the keys that it leaves, if any."""

    method: str
    leaves: Sequence[str] = ()
    needs_an_end: bool = False


_REMOVALS = (
    _Removal("delete"),
    _Removal("restart", [INPUT, LIFE]),
    _Removal("file_and_restart", [INPUT, LIFE]),
    _Removal("sweep", needs_an_end=True),
    _Removal("deliver_or_start", [INPUT, LIFE, INBOX], needs_an_end=True),
)
_OF_THE_CHECKPOINTER = (  # In a split store, `delete` and `restart` call these two.
    _Removal("checkpointer.discard"),
    _Removal("checkpointer.restart", [INPUT, LIFE]),
)


async def _send_messages(bench: Bench, workflow: str) -> dict[str, str]:
    messages: dict[str, str] = {}
    try:
        for name in _NAMES:
            messages[name] = (await bench.checkpointer.append(workflow, 1, once=name)).key
            await sleep(0)  # lets Ctrl+C through, even if the store never suspends
            note_milestone()
    except Exception as refusal:  # a store may have a limit, if it raises
        why = f"because the store raised {type(refusal).__name__}"
        bench.leave_out("the removal of a page of messages", why)
    return messages


@dataclass(frozen=True)
class _Large:
    """A workflow with more than a page each of steps, messages and stream entries."""

    bench: Bench
    turn: Turn
    messages: Mapping[str, str]  # each message's key, by its `once` id

    @classmethod
    async def fill(cls, bench: Bench) -> _Large:
        """Starts a workflow, and fills it with steps, messages and stream entries."""
        turn, store = await begun(bench), bench.checkpointer
        holder = turn.holder
        await for_each(_NAMES, lambda name: store.record(holder, name, 1))
        messages = await _send_messages(bench, holder.workflow)
        if has_method(bench, "checkpointer.publish"):
            publish = partial(bench.streams.publish, holder, "step", keep=OVER_A_PAGE)
            await in_batches(publish, _NAMES)
        return cls(bench, turn, messages)

    @property
    def workflow(self) -> str:
        """The workflow's id."""
        return self.turn.holder.workflow

    async def remove(self, method: str, through: Durable[object]) -> None:
        """Calls a method that removes the records. The call may be repeated."""
        call = find(through, method)
        last_message = max(self.messages.values(), default=None)
        match method:
            case "restart":
                await call(self.turn, 2, after=last_message)
            case "checkpointer.restart":
                await call(self.turn.holder, 2, after=last_message)
            case "file_and_restart":
                await call(self.turn, 2, {}, {}, None, after=last_message)
            case "sweep":
                await call(self.turn.holder.at + 24 * LONG)
            case "deliver_or_start":
                await call(Start(self.workflow, 2), 3, once="again")
            case _:
                await call(self.workflow)

    async def keys(self) -> list[str]:
        """Returns the sorted keys of the records, without the numbers of messages."""
        records = await answers(
            self.bench.checkpointer.load(self.workflow), "load", times=LARGE_CALL
        )
        return sorted(INBOX if key.startswith(INBOX) else key for key in records)

    async def check_what_is_left(self, removal: _Removal) -> None:
        """Checks the records, the stream and the ids of messages."""
        bench, after = self.bench, f"after {removal.method}"
        exactly(await self.keys(), removal.leaves, f"the records {after}")
        if not removal.leaves and has_method(bench, "checkpointer.published"):
            entries = await bench.streams.published(self.workflow)
            same(len(entries), 0, f"the number of stream entries {after}")
        repeated = every_tenth(list(self.messages))
        for name in repeated:
            if removal.method == "deliver_or_start":  # see STA-REPEAT
                await bench.as_a(Starter).deliver_or_start(Start(self.workflow), 2, once=name)
            else:
                await bench.checkpointer.append(self.workflow, 2, once=name)
        # A restart remembers the ids, so repeats add nothing. See DUR-RESTART-ONCE.
        promised = removal.leaves or [INBOX] * len(repeated)
        exactly(await self.keys(), promised, f"the records {after} and repeated messages")


async def _interrupt_each(bench: Bench, interruptions: Interruptions, kind: str) -> None:
    candidates = (*_REMOVALS, *_OF_THE_CHECKPOINTER) if bench.description.co_commits else _REMOVALS
    removals = [one for one in candidates if has_method(bench, one.method)]
    is_time_up = bench.allow(_SECONDS)
    for done, removal in enumerate(removals):
        if done and is_time_up():
            bench.leave_out(f"the {kind} of {len(removals) - done} large removals")
            return
        large = await _Large.fill(bench)
        if removal.needs_an_end:
            await bench.durable.finish(large.turn, 1)
        await _interrupt(large, removal, interruptions)
        await _complete(large, removal)
        await large.check_what_is_left(removal)
        await bench.durable.delete(large.workflow)


async def _interrupt(large: _Large, removal: _Removal, interruptions: Interruptions) -> None:
    before = await large.keys()
    call = partial(large.remove, removal.method)
    async with aclosing(interruptions(large.bench, call, removal.method, large.workflow)) as series:
        async for what in series:
            note_milestone()
            await sleep(settling_time().total_seconds())
            if await large.keys() != before:
                await _check_it_is_whole(large, removal, what, len(before))
                return


async def _check_it_is_whole(large: _Large, removal: _Removal, what: str, count: int) -> None:
    """Checks that the removal is complete. It polls, since the store may still be at work."""
    left: list[str] = []
    for _ in range(100):
        if (left := await large.keys()) == sorted(removal.leaves):
            return
        await sleep(settling_time().total_seconds())
    rest = list(removal.leaves) or "none"
    promised = f"{removal.method}, {what}, leaves all {count:,} records or {rest}"
    raise Broken(promised, f"{len(left):,} records")


async def _complete(large: _Large, removal: _Removal) -> None:
    """Repeats the call. A `sweep` may skip a workflow that the interrupted call still locks."""
    for _ in range(100):
        call = large.remove(removal.method, large.bench.durable)
        await answers(call, f"a repeat of {removal.method}", times=LARGE_CALL)
        if removal.method != "sweep" or not await large.keys():
            return
        await sleep(settling_time().total_seconds())


@shows("ANY-WHOLE-LARGE")
async def when_a_removal_is_cancelled(bench: Bench) -> None:
    """A delete, a restart, a purge or a new run removes all of a long history, or none of it."""
    await _interrupt_each(bench, cancellations, "cancellations")


@shows("ANY-WHOLE-LARGE", real=True, when=survives_kill)
async def when_a_removal_is_killed(bench: Bench) -> None:
    """A removal is all or nothing under a kill, which also reaches a call that never suspends."""
    require(bench, "processes")
    await _interrupt_each(bench, kills, "kills")


@shows("ANY-WHOLE-LARGE")
async def when_the_retention_is_over(bench: Bench) -> None:
    """After the retention period, nothing is left of a long history."""
    require(bench, "retention")
    large = await _Large.fill(bench)
    async with bench.opened(retention=bench.window) as store:
        await store.finish(large.turn, 1)
        for _ in range(40):
            await bench.elapse(bench.window / 2)
            await answers(store.begin(NOW, LONG), "begin", times=LARGE_CALL)
            if not await large.keys():
                break
    await large.check_what_is_left(_Removal("the retention period"))


@shows("ANY-WHOLE-LARGE")
async def when_a_pass_with_many_slots_ends(bench: Bench) -> None:
    """When a pass that holds very many slots ends, all of them are free for the next."""
    require(bench, "places")
    store, enter = bench.durable, bench.places.enter
    ends: dict[str, Callable[[Turn], Awaitable[object]]] = {
        "delete": lambda turn: store.delete(turn.holder.workflow),
        "pause": lambda turn: store.pause(turn, None),
        "finish": lambda turn: store.finish(turn, 1),
        "fail": lambda turn: store.fail(turn, "reason", None),
        "release": lambda turn: store.checkpointer.release(turn.holder),
    }

    async def take_all_slots(when: str) -> Turn:
        turn = await begun(bench)
        refusals = await for_each(_NAMES, lambda name: enter(turn.holder, name, "step", most=1))
        same(sum(one is not None for one in refusals), 0, f"how many slots are taken {when}")
        return turn

    is_time_up = bench.allow(_SECONDS)
    running = await take_all_slots("at first")
    for done, (method, end) in enumerate(ends.items()):
        if done and is_time_up():
            bench.leave_out(f"{len(ends) - done} ends of a pass with many slots")
            return
        await answers(end(running), method, times=LARGE_CALL)
        running = await take_all_slots(f"after {method}")
