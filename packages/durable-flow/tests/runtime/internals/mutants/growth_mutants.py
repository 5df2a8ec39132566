"""The wrong engines for size limits, `each` with many items, and cached workflows."""

from durable_core.errors import StepFailed
from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks("RUN-SIZE", "durable_core.codec:Coding._measure", "characters count as bytes")
def _(real, *arguments):
    return None


@breaks(
    "RUN-SIZE-STEP",
    "durable_flow.runtime._engine.records.records:Records.record_too_large",
    "a refused result leaves no record",
)
async def _(real, records, key, refused):
    return StepFailed(refused.workflow, key, "TooLarge", refused.reason)


@breaks(
    "RUN-EACH-LAZY",
    "durable_flow.runtime._engine.steps.each:Window.__init__",
    "every item has a task",
)
def _(real, window, step, names, items, at_once):
    real(window, step, names, items, len(items))


BACKLOGS = "durable_flow.runtime.worker._backlogs"


@breaks("RUN-BACKLOG", f"{BACKLOGS}:Backlogs.keep", "no message is kept")
def _(real, *arguments):
    return None


@breaks("RUN-BACKLOG", f"{BACKLOGS}:Backlogs.expire", "messages are kept for ever")
def _(real, *arguments):
    return None


@breaks("RUN-BACKLOG-FRESH", f"{BACKLOGS}:_load_behind", "any iteration will do")
async def _(real, entry, checkpointer, workflow):
    life = (await checkpointer.load(workflow)).get("life:")
    return await real(type(entry)(entry.backlog, life, entry.expires), checkpointer, workflow)


KEEPING = "durable_flow.runtime._engine.passes.keeping:Keeping"


@breaks("RUN-CACHE", f"{KEEPING}.keep", "no workflow is kept")
def _(real, *arguments):
    return False


@breaks(
    "RUN-CACHE", "durable_flow.runtime.worker._cache:Cache._evict_entry", "nothing leaves the cache"
)
def _(real, cache, workflow):
    return None


@breaks("RUN-CACHE-SAME", f"{KEEPING}._has_obstacle", "a `finally` runs late")
def _(real, *arguments):
    return False


@breaks("RUN-CACHE-FRESH", f"{KEEPING}._is_expected", "records of another pass are ignored")
def _(real, *arguments):
    return True


@breaks(
    "RUN-CACHE-COST",
    "durable_flow.runtime._engine.lane.lane:Lane.set_aside",
    "every wait is looked at",
)
def _(real, lane, task):
    return None


@breaks(
    "RUN-CACHE-COST",
    "durable_flow.runtime._engine.lane.resting:Resting.add",
    "every branch is looked at",
)
def _(real, resting, tasks):
    return None


@breaks(
    "RUN-CACHE-SAME",
    "durable_flow.runtime._engine.passes.passive:Passive._is_own",
    "a shared lock is held",
)
def _(real, passive, lock, *, presumes_own):
    return True


@breaks(
    "RUN-SIGNAL-COST",
    "durable_flow.runtime.history.signals:_SignalIndex.of",
    "a wait reads all signals",
)
def _(real, index, key):
    return [signal for signal in index.by_origin.values() if signal in real(index, key)]


@breaks(
    "RUN-SIGNAL-COST",
    "durable_flow.runtime.client._signal:load_at_least",
    "a sender loads the whole history",
)
async def _(real, checkpointer, workflow, *arguments, **options):
    return await checkpointer.load(workflow)


@breaks(
    "RUN-CACHE-STAYS",
    "durable_flow.runtime.worker._cache:Cache.ask_for_next",
    "a worker never asks",
)
def _(real, *arguments, **options):
    return None


@breaks(
    "RUN-CACHE-SPREADS", "durable_flow.runtime.worker._affinity:Preferences.ask", "nothing moves"
)
def _(real, *arguments, records, other_turns):
    real(*arguments, records=records, other_turns=0)


@breaks(
    "RUN-CACHE-SPREADS", "durable_flow.runtime.worker._affinity:Preferences.ask", "everything moves"
)
def _(real, *arguments, records, other_turns):
    real(*arguments, records=0, other_turns=other_turns)


@breaks(
    "RUN-CACHE-PACED",
    "durable_flow.runtime.worker._cache:Cache._trim",
    "all that is old goes at once",
)
def _(real, cache):
    while cache._must_evict():
        real(cache)


@breaks(
    "RUN-CACHE-PACED",
    "durable_flow.runtime.worker._cache:Cache.clear",
    "a shutdown evicts all at once",
)
async def _(real, cache):
    for workflow in list(cache._entries):
        cache._evict_entry(workflow)
    await real(cache)


@breaks(
    "RUN-SUSPEND-WALK",
    "durable_flow.runtime._introspection.heap:TaskWalks.is_due",
    "each check makes a walk",
)
def _(real, walks, waited):
    return True


CONTINUITY = "durable_flow.runtime._engine.passes.continuity:Continuity"


@breaks("RUN-CACHE-LOST", f"{CONTINUITY}.holds", "the history's id is enough")
async def _(real, continuity, holder, given):
    return await continuity._has_same_id(holder, given)


@breaks(
    "RUN-LOST-WRITES", "durable_flow.runtime._engine.records.losses:report_loss", "a loss is silent"
)
def _(real, observer, holder):
    return None
