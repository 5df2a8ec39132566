"""The wrong engines for added steps that fail or meet a cancellation, and for background steps."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-CAUGHT-BACKGROUND",
    "durable_core.worker._background:BackgroundRetries._fix_next_attempt",
    "a background step waits for the next wakeup",
)
async def _(real, retries, step, error):
    return None


@breaks(
    "RUN-ADDED-FAILURE",
    "durable_core._engine.added.failing:AddedFailures.stop_if_ahead",
    "the failure of an added step is compensated",
)
async def _(real, failures, called):
    return None


@breaks(
    "RUN-ADDED-FAILURE",
    "durable_core._engine.added.failing:AddedFailures.raise_if_ahead",
    "the failure of an added step ends the workflow",
)
async def _(real, failures, ending, called):
    return None


@breaks(
    "RUN-ADDED-FAILURE",
    "durable_core._engine.added.ahead:HistoryAhead._passes_all_before",
    "a removed step lies ahead for good",
)
def _(real, ahead, key):
    return False


SKIPPING = "durable_core._engine.added.skipping:Skipping"


@breaks("RUN-ADDED-SKIP", f"{SKIPPING}.skips", "Cancelled comes at the added step")
def _(real, skipping, key, parse, called):
    return False


@breaks("RUN-ADDED-SKIP", f"{SKIPPING}.end_trial", "a step is skipped on the way to a removed one")
async def _(real, skipping):
    skipping._confirmed += skipping._in_doubt
    return await real(skipping)


@breaks("RUN-ADDED-SKIP", f"{SKIPPING}.refuse_return", "a workflow finishes without a step")
def _(real, skipping):
    return None


@breaks("RUN-ADDED-UNSEEN", f"{SKIPPING}._find_unseen", "a cleanup misses calls in silence")
async def _(real, skipping, called):
    return []


@breaks("RUN-ADDED-UNSEEN", f"{SKIPPING}.before_end", "a deploy ends a cleanup in silence")
async def _(real, skipping, called):
    return None


TELLING = "durable_core._engine.added.telling:Telling"


@breaks("RUN-ADDED-TELL", f"{TELLING}._find_newer", "an added tell replaces a newer state")
async def _(real, telling):
    return frozenset()


@breaks("RUN-ADDED-TELL", f"{TELLING}.end_turn", "a removed tell hides the later ones")
def _(real, telling, waits):
    return None


@breaks(
    "RUN-REPLAY-WAIT",
    "durable_core.execution.replay_check:_waits_left",
    "a renamed wait is no problem",
)
def _(real, waiting, new, active):
    return ()
