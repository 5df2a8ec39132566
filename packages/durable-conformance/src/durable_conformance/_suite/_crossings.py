"""Helpers for `Guarded`: the writes that a pass makes to other workflows, and who makes them."""

from collections.abc import Awaitable, Callable, Mapping
from datetime import timedelta

from durable_conformance._models.programs.model import find, has_method
from durable_conformance._suite._common import above, begun, for_each, superseded
from durable_conformance._suite._plays import Play, Stage
from durable_conformance._suite._subjects import Subject, subjects_of
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import NotApplicable, answers
from durable_core.backend.crossings import Sender, on_behalf_of
from durable_core.contract import Durable, Footed, Guarded, Pass, Start, Turn, offers
from durable_core.errors import Fenced

type _Change = Callable[[Stage, Turn], Awaitable[object]]

_ARGUMENTS: Mapping[str, Callable[[str], tuple[object, ...]]] = {
    "arrive": lambda workflow: (workflow, "k", 1),
    "deliver": lambda workflow: (workflow, 1),
    "delete": lambda workflow: (workflow,),
    "revive": lambda workflow: (workflow,),
    "start_many": lambda workflow: ([Start(workflow, 1)],),
    "start_if_new": lambda workflow: (Start(workflow, 1),),
    "deliver_or_start": lambda workflow: (Start(workflow, 1), 1),
}
_PROBES = 4  # workflows tried per method, so that a sharded store puts some in another shard
_BRIEF = timedelta(milliseconds=2)


def crossings_of(bench: Bench) -> list[Subject]:
    """Returns the example calls of the methods that `Guarded` covers."""
    return subjects_of(bench, lambda row: row.method in _ARGUMENTS)


def one_of_each_call(bench: Bench) -> list[Subject]:
    """Returns the first example call of each method that `Guarded` covers."""
    return list({one.method: one for one in reversed(crossings_of(bench))}.values())


async def cross(play: Play, sender: Sender) -> None:
    """Makes the play's call on behalf of a pass of another workflow."""
    with on_behalf_of(play.on.records, sender.holder, has_ended=sender.has_ended):
        await play.call()


async def is_refused(store: Durable[object], holder: Pass, method: str, workflow: str) -> bool:
    """Writes to a workflow on behalf of a running pass, and returns whether that is fenced."""
    try:
        with on_behalf_of(store.checkpointer, holder):
            await find(store, method)(*_ARGUMENTS[method](workflow))
    except Fenced:
        return True
    return False


async def guarded_stage(bench: Bench) -> Stage:
    """Returns a `Stage`, or ends the case as not applicable if the store checks no sender.

    Every `Footed` checkpointer has `senders`, but a split store may ignore them. So such stores are
    held to the clauses of `Guarded` only if they refuse at least one call.
    """
    is_declared = offers(bench.checkpointer, Guarded)
    if not is_declared and not offers(bench.checkpointer, Footed):
        raise NotApplicable("the checkpointer does not offer Guarded")
    refusals = await answers(_probe(bench), "the calls of a superseded pass", times=12)
    if any(len(of_a_call) > 1 for of_a_call in refusals):
        bench.give_up("the guard of Guarded", "which reaches only some workflows, as in shards")
    if not any(map(any, refusals)) and not (is_declared and bench.description.co_commits):
        bench.give_up("the guard of Guarded", "since the store does not check a sender")
    return Stage(bench, bench.durable, await bench.open())


async def _probe(bench: Bench) -> list[set[bool]]:
    """Returns, per method, whether a superseded pass's writes to several workflows are fenced."""
    stale, _ = await superseded(bench)

    async def try_once(method: str) -> bool:
        workflow = bench.workflow("probe/")
        if await is_refused(bench.durable, stale, method, workflow):
            return True
        await bench.durable.delete(workflow)
        return False

    methods = [one for one in _ARGUMENTS if has_method(bench, one)]
    return [set(await for_each([method] * _PROBES, try_once)) for method in methods]


async def running_turn(stage: Stage) -> Turn:
    """Returns a turn that has written to another workflow, in case a store caches that check."""
    turn = await begun(stage.bench)
    await stage.store.checkpointer.record(turn.holder, "earlier", 1)
    await is_refused(stage.store, turn.holder, "delete", stage.bench.workflow())
    return turn


async def take_over(stage: Stage, holder: Pass) -> Pass | None:
    """Claims the workflow of a pass through the other store object."""
    await stage.other.checkpointer.release(holder)  # simulates a lease expiry
    return await stage.other.checkpointer.claim(holder.workflow, LONG, LONG)


async def _take_over_and_release(stage: Stage, turn: Turn) -> None:
    if successor := await take_over(stage, turn.holder):
        await stage.other.checkpointer.release(successor)


async def _delete_and_claim(stage: Stage, turn: Turn) -> None:
    await stage.other.delete(turn.holder.workflow)
    await stage.other.checkpointer.supply(turn.holder.workflow, "input", 2)
    await stage.other.checkpointer.claim(turn.holder.workflow, LONG, LONG)


_ENDS: Mapping[str, _Change] = {
    "has finished": lambda stage, turn: stage.store.finish(turn, 1),
    "has failed": lambda stage, turn: stage.store.fail(turn, "reason", None),
}
_LOSSES_OF_A_CLAIM: Mapping[str, _Change] = {
    "is superseded": lambda stage, turn: take_over(stage, turn.holder),
    "has a successor that has left": _take_over_and_release,
    "has lost its workflow": lambda stage, turn: stage.other.delete(turn.holder.workflow),
    "belongs to an earlier run": _delete_and_claim,
}
_RELEASES: Mapping[str, _Change] = {
    "is released": lambda stage, turn: stage.other.checkpointer.release(turn.holder),
    "has paused": lambda stage, turn: stage.store.pause(turn, None),
    "has restarted": lambda stage, turn: stage.store.checkpointer.restart(turn.holder, 2),
    **_ENDS,
}


async def _after(stage: Stage, change: _Change) -> Pass:
    turn = await running_turn(stage)
    await change(stage, turn)
    return turn.holder


async def stale_senders(stage: Stage) -> dict[str, Sender]:
    """Returns passes whose workflows are no longer theirs, by their state."""
    passes = {state: await _after(stage, change) for state, change in _LOSSES_OF_A_CLAIM.items()}
    return {state: Sender(holder, has_ended=False) for state, holder in passes.items()}


async def other_fenced_senders(stage: Stage) -> dict[str, Sender]:
    """Returns the passes in other states in which this store refuses a record.

    A second pass in the same state tries the record, because a store may remember a refusal.
    """

    async def never_granted() -> Pass:
        return above((await running_turn(stage)).holder, 1_000)

    pairs = {"was never granted": (await never_granted(), await never_granted())}
    for state, change in _RELEASES.items():
        pairs[state] = await _after(stage, change), await _after(stage, change)
    senders: dict[str, Sender] = {}
    for state, (holder, twin) in pairs.items():
        try:
            await stage.store.checkpointer.record(twin, "late", 1)
        except Fenced:
            senders[state] = Sender(holder, has_ended=False)
    return senders


async def rightful_senders(stage: Stage) -> dict[str, Sender]:
    """Returns passes that may write although they have no live claim, by their state."""
    bench = stage.bench
    senders = {state: Sender(await _after(stage, end), True) for state, end in _ENDS.items()}
    expired = await bench.claim(bench.workflow(), _BRIEF, _BRIEF)
    await bench.elapse(2 * _BRIEF)
    return senders | {"has an expired claim": Sender(expired, has_ended=False)}
