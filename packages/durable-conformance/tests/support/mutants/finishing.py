"""Mutants of `Finisher`."""
# mypy: ignore-errors

import asyncio
from dataclasses import replace

from durable_conformance import _reference as reference
from durable_core.keys import OUTCOME
from mutants.footed import FootedDurable, FootedHarness
from mutants.registry import mutant
from mutants.store import RULES, Checkpointer, Durable


def breaks(clause, text):
    return lambda finish_with: mutant(clause, text, RULES, finish_with=finish_with)


def record_and_finish(state, now, turn, step, outcome):
    state, _ = reference.record(state, now, turn.holder, step.key, step.encoded, step.took)
    state, _ = reference.finish(state, now, turn, outcome)
    return state, True


@breaks("DUR-WITH", "the step is not recorded")
def _(old, state, now, turn, step, outcome):
    _, is_finished = old(state, now, turn, step, outcome)
    return reference.finish(state, now, turn, outcome)[0] if is_finished else state, is_finished


@breaks("DUR-WITH", "the step has no duration")
def _(old, state, now, turn, step, outcome):
    return old(state, now, turn, replace(step, took=None), outcome)


@breaks("DUR-WITH", "the delivery is not acknowledged")
def _(old, state, *rest):
    after, is_finished = old(state, *rest)
    return replace(after, wakeup=state.wakeup), is_finished


@breaks("DUR-WITH-DECLINED", "a supplied result gets another value's outcome")
def _(old, state, now, turn, step, outcome):
    records = state.ledger.records
    is_supplied = step.key in records and records.record(step.key).token is None
    return (record_and_finish if is_supplied else old)(state, now, turn, step, outcome)


@breaks("DUR-WITH-DECLINED", "a message is overlooked")
def _(old, state, *rest):
    return (record_and_finish if state.ledger.records.inbox else old)(state, *rest)


@breaks("DUR-WITH-DECLINED", "a superseded pass finishes")
def _(old, state, now, turn, *rest):
    holder = replace(turn.holder, token=state.ledger.claim.token)
    return old(state, now, replace(turn, holder=holder), *rest)


@breaks("DUR-WITH-DECLINED", "a declined call records the step")
def _(old, state, now, turn, step, outcome):
    state, is_finished = old(state, now, turn, step, outcome)
    return reference.record(state, now, turn.holder, step.key, step.encoded)[0], is_finished


@breaks("DUR-WITH-REPEAT", "a repeat is declined")
def _(old, state, *rest):
    return (state, False) if OUTCOME in state.ledger.records else old(state, *rest)


@breaks("DUR-WITH-REPEAT", "the step alone counts as a repeat")
def _(old, state, now, turn, step, outcome):
    is_recorded = step.key in state.ledger.records
    return (state, True) if is_recorded else old(state, now, turn, step, outcome)


def as_before(old, *arguments, **options):
    return old(*arguments, **options)


# `FootedDurable` inherits a `finish_with` without a check, which no worker would use.
mutant(
    "DUR-WITH-DECLINED",
    "it finishes over a gap",
    FootedDurable,
    on=FootedHarness,
    finish_with=as_before,
)


def replaces_the_method(clause, text):
    """A worker uses `finish_with` only if `finish` and `record` are of the same package."""

    def register(finish_with):
        whole = mutant(clause, text, Durable, finish_with=finish_with, finish=as_before)
        return whole.also(Checkpointer, record=as_before)

    return register


@replaces_the_method("DUR-WITH", "it wakes no watcher")
async def _(old, self, *arguments, **took):
    await asyncio.sleep(0.01)  # for the watch to begin
    self.memory._watchers.clear()
    return await old(self, *arguments, **took)


@replaces_the_method("ANY-WHOLE", "finish_with takes a commit for each record")
async def _(old, self, turn, key, value, outcome, *, took):
    await self.checkpointer.record(turn.holder, key, value, took=took)
    await self.finish(turn, outcome)
    return True


@replaces_the_method("ANY-WHOLE", "finish_with acknowledges first")
async def _(old, self, turn, *rest, **took):
    await self.scheduler.done(turn.delivery)
    await asyncio.sleep(0)
    return await old(self, turn, *rest, **took)


@replaces_the_method("ANY-OUTAGE", "finish_with takes a timeout for a commit")
async def _(old, *arguments, **took):
    try:
        return await old(*arguments, **took)
    except TimeoutError:
        return True
