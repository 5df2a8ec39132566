"""The jobs of `test_flow_mutants.py` that read a wrong state of their key, or wait in vain."""

from datetime import timedelta

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

CATCH_UP = "durable_flow.jobs._catching_up:CatchUp"
DEADLOCKS = "durable_flow.jobs._deadlocks"
HOLDS = "durable_flow.limit._holds"
STORED = "durable_flow._history.catch_ups"
UNHANDLED = "durable_flow._history.unhandled"


@breaks("RUN-ENTITY-STATE-IN-JOB", f"{STORED}:_line_in_note", "a job with key= does not wait")
@breaks("RUN-ENTITY-STATE-IN-JOB", f"{CATCH_UP}.raise_if_behind", "the function goes on")
def _(*_):
    return None


@breaks("RUN-ENTITY-STATE-IN-JOB", f"{UNHANDLED}:_due_timers", "a due timer is left out")
def _(*_):
    return []


@breaks("RUN-ENTITY-STATE-IN-JOB", f"{UNHANDLED}:unhandled_at", "its own report repeats a job")
def _(real, history, moment):
    return real(history, moment + timedelta(days=1))


@breaks("RUN-ENTITY-STATE-IN-JOB", f"{CATCH_UP}.resume", "each look takes a slot of a limit")
@breaks("RUN-ENTITY-STATE-COUNTED", f"{CATCH_UP}._has_to_wait", "the function begins too early")
@breaks("RUN-ENTITY-STATE-IN-JOB", f"{HOLDS}:free_until_next_call", "it keeps a slot")
@breaks("RUN-ENTITY-STATE-DEADLOCK", f"{DEADLOCKS}:find_suspect", "both wait forever")
async def _(*_):
    return None


@breaks("RUN-ENTITY-STATE-BUSY", f"{CATCH_UP}._next_round", "a busy key starves its job")
def _(_real, catch_up):
    return 1, catch_up._began


@breaks("RUN-ENTITY-STATE-BUSY", f"{STORED}:open_round", "a retry inherits the rounds")
def _(_real, records):
    rounds = [records[key] for key in records if key.startswith("life:awaited:")]
    return next(filter(None, reversed(rounds)), None)


@breaks("RUN-ENTITY-STATE-DEADLOCK", f"{DEADLOCKS}:_known_run_time", "a dead worker counts")
async def _(_real, store, listed):
    return await store.scheduler.now() - listed.moved


@breaks("RUN-ENTITY-STATE-DEADLOCK", f"{DEADLOCKS}:_is_before", "a slow step hides a withdrawal")
async def _(*_):
    return True


@breaks("RUN-ENTITY-STATE-DEADLOCK", f"{DEADLOCKS}:_awaited_by", "a child's signal is overlooked")
async def _(*_):
    return []
