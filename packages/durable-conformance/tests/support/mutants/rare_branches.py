"""Mutants that are wrong only in a branch that few calls take."""
# mypy: ignore-errors

from dataclasses import replace
from datetime import timedelta

from durable_conformance import memory
from durable_conformance._reference import Wakeup
from durable_conformance.memory import _filing, _starts
from durable_conformance.memory._slots import Slots
from durable_conformance.memory._wait_lists import WaitQueue
from durable_core import keys
from durable_core.contract import Recorded, Torn
from mutants.harness import TearingHarness
from mutants.registry import ledger, mutant
from mutants.store import RULES, Checkpointer, Datastore, Durable


def breaks(clause, text, owner, name, **options):
    return lambda function: mutant(clause, text, owner, **options, **{name: function})


# ------------------------------------------------------------------------------ required protocols


@breaks("ANY-VALID", "an id may be any subclass of str", Checkpointer, "load")
def _(old, self, workflow, **skip):
    return old(self, str(workflow), **skip)


@breaks("ANY-VALID", "a negative delay of fail is a short one", Durable, "fail")
def _(old, self, turn, reason, again_in, **options):
    return old(self, turn, reason, again_in and max(again_in, timedelta.resolution), **options)


@breaks("CKP-TRANSACT-TORN", "arrive succeeds on a torn key", RULES, "arrive", on=TearingHarness)
def _(old, state, now, key, encoded, *rest):
    state, answer = old(state, now, key, encoded, *rest)
    return state, Recorded(encoded, False) if isinstance(answer, Torn) else answer


@breaks("SCH-READY-EVENTUALLY", "revive resets any wakeup", RULES, "make_due")
def _(old, state, now, revive=False):
    return replace(state, wakeup=Wakeup(now)) if revive else old(state, now)


@breaks("DUR-DELIVER-ASKED", "any id is a repeat once another is known", RULES, "unasked")
def _(old, state, now, key, once=None):
    return None if once and state.ledger.sent else old(state, now, key, once)


@breaks("DUR-RESTART-FENCED", "a fenced restart acknowledges", RULES, "restart_turn")
def _(old, state, now, turn, *rest):
    state, refusal = old(state, now, turn, *rest)
    return RULES.wake_at(state, now, turn.delivery, now), refusal


@breaks("DUR-RESTART-ONCE", "any id is a repeat after a restart", RULES, "deliver")
def _(old, state, now, encoded, once=None):
    known = [one.once for one in state.ledger.sent]
    return old(state, now, encoded, known[0] if known and once else once)


# ----------------------------------------------------------------------------------------- catalogs


@breaks("ANY-VALID", "no workflow is in an unknown state", Durable, "workflows")
async def _(old, self, *, state=None, **filters):
    return await old(self, state=state, **filters) if state in (None, *RULES.STATES) else []


@breaks("ANY-VALID", "an id counts as its name", Durable, "workflows_by_name")
def _(old, self, *, name=None, **filters):
    return old(self, name=name and name.partition("/")[0], **filters)


@breaks("ANY-VALID", "the tags beyond the limit are dropped", Durable, "tag")
def _(old, self, holder, tags):
    return old(self, holder, dict(list(tags.items())[: keys.MAX_TAGS]))


@breaks("CAT-LIST", "a released claim counts as a waiting workflow", RULES, "counts")
def _(old, states, now):
    counts = old(states, now)
    unlisted = sum(RULES.listed(state, now) is None for state in states)
    return {**counts, "waiting": counts["waiting"] + unlisted}


@breaks("CAT-QUEUE", "locate sees only the caller's wakeups", Durable, "locate")
def _(old, self, workflow):
    return self.look_up(workflow)


@breaks("DUR-REVIVE", "it wakes a workflow that has not failed", Durable, "revive")
async def _(old, self, workflow):
    has_failed = await old(self, workflow)
    await self.scheduler.make_due(workflow)
    return has_failed


@breaks("TAG-SET", "only a later claim fences", _starts, "tag")
def _(old, state, *rest):
    return (state, None) if state.ledger.claim is None else old(state, *rest)


# ---------------------------------------------------------------------- starts, queues and filing


@breaks("STA-ATOMIC", "an earlier wakeup makes the start's needless", _starts, "start")
def _(old, state, now, given):
    after, answer = old(state, now, given)
    return replace(after, wakeup=state.wakeup or after.wakeup), answer


for option in ("delay", "ahead", "tags", "note"):

    @breaks("STA-ONCE", f"a start with {option} wakes a supplied input", _starts, "_is_plain")
    def _(old, start, option=option):
        return old(start) or bool(getattr(start, option))


@breaks("STA-ONCE", "a start ends any wait", _starts, "_was_only_supplied")
def _(old, state, now):
    return old(state, now) or bool(state.ledger.said.waiting)


@breaks("STA-REPEAT", "an id of an earlier run starts a new one", _starts, "is_repeat")
def _(old, state, once):
    return old(ledger(state, sent=()), once)


@breaks("QUE-VIEW", "the own queue gets a second name", Durable, "in_queue")
def _(old, self, queue):
    return old(self, f"view of {queue}" if queue == self._queue else queue)


@breaks("QUE-PUT-BACK", "it brings back a deleted workflow", Durable, "put_back")
async def _(old, self, turn):
    await old(self, turn)
    if self.memory.see(turn.holder.workflow, self._queue).wakeup is None:
        await self.scheduler.make_due(turn.holder.workflow)


@breaks("FIL-FINISHED", "it replaces an earlier claim", _filing, "_finished")
def _(old, state, *rest):
    return old(ledger(state, claim=None), *rest)


@breaks("DUR-WITH-DECLINED", "a step may be called input", memory, "check_open_key")
def _(old, workflow, key, **_):
    old(workflow, key, allow_input=True)


# ------------------------------------------------------------------------------------------- limits


@breaks("PLC-END", "a sweep frees the slots of what it purges", Datastore, "sweep")
def _(old, self, before):
    swept = old(self, before)
    for slots in self._slots.values():
        for slot in slots.kept(self.clock.now(), ""):
            if slot.workflow not in self._ledgers:
                slots.drop(slot)
    return swept


@breaks("PLC-DROP", "the last slot of a name stays", Slots, "drop")
def _(old, self, slot):
    if len(self) > 1:
        old(self, slot)


@breaks("LIM-WAKE", "only a waiter with a position is woken", Datastore, "_wake")
def _(old, self, waiter, due):
    return self._queue(waiter.queue).keeps_position(waiter.workflow) and old(self, waiter, due)


@breaks("LIM-WITHDRAW", "the wakeup goes to the first waiter, woken or not", WaitQueue, "withdraw")
def _(old, self, workflow, now, wake):
    if any(one.asks for one in self.waiters.values() if one.workflow != workflow):
        self.waiters.pop(workflow, None)
    else:
        old(self, workflow, now, wake)


@breaks("LIM-LIST", "a kept slot is listed until somebody asks", Datastore, "_taken")
def _(old, self, now, places):
    return old(self, now, places) | {one: one.until for one in places if one.until}
