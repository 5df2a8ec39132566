"""The wrong engines for replays that leave their history, and for background steps."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-CAUGHT-BACKGROUND",
    "durable_flow.runtime.worker._background:BackgroundRetries._fix_next_attempt",
    "a background step waits for the next wakeup",
)
async def _(real, retries, step, error):
    return None


AHEAD = "durable_flow.runtime._engine.added.ahead:HistoryAhead"
BEGUN = "durable_flow.runtime._engine.added.begun:BegunCalls"
REQUIRED = "durable_flow.runtime._engine.added.required:RequiredCalls"


@breaks("RUN-HISTORY", f"{AHEAD}.find_result", "a renamed step charges again")
@breaks("RUN-HISTORY", f"{REQUIRED}.admit_wait", "an added wait passes the history")
@breaks("RUN-HISTORY", f"{REQUIRED}.protect_order", "a timer wins after the rollback")
@breaks("RUN-HISTORY", f"{REQUIRED}._refuse_other_kind", "a step runs again as a child")
@breaks("RUN-HISTORY-FAILURE", f"{REQUIRED}.check_failure", "an added check fails a child")
async def _(*_, **__):
    return None


@breaks("RUN-HISTORY", f"{REQUIRED}._refuse_held", "a neighbour passes a renamed step")
def _(*_):
    return None


@breaks(
    "RUN-HISTORY-AHEAD",
    "durable_flow.runtime._engine.failures.followers:Followers.passes_nothing",
    "a recorded cleanup passes a shipment",
)
def _(*_):
    return False


@breaks("RUN-HISTORY-AHEAD", f"{AHEAD}._has_to_be_reached", "an inner step lies ahead")
def _(*_):
    return True


@breaks("RUN-HISTORY-BEGUN", f"{BEGUN}._look_up", "an open wait is new")
async def _(*_):
    return None


@breaks("RUN-HISTORY-UNMARKED", f"{BEGUN}.note_step", "a stored inner step holds its outer one")
def _(*_):
    return None


@breaks(
    "RUN-HISTORY-UNMARKED",
    "durable_flow.runtime._engine.added.begun:_is_between_steps",
    "an added step that is given the run begins",
)
def _(*_):
    return False


@breaks("RUN-HELD", "durable_flow.runtime.worker._held:delay_of_held", "a held child fails")
async def _(*_):
    return None


MISSED = "durable_flow.runtime._engine.added.missed:MissedCalls"


@breaks(
    "RUN-ADDED-LOST-SAGA", "durable_flow.runtime._engine.added.lost_sagas:undone_calls", "it ships"
)
def _(*_):
    return []


@breaks("RUN-ADDED-REFUSED", f"{MISSED}.check_before_choice", "Cancelled comes at the added step")
async def _(real, missed, waits):
    return None


@breaks("RUN-ADDED-REFUSED", f"{MISSED}.note_cancelled", "a deploy changes what a cleanup undoes")
def _(real, missed):
    return None


@breaks("RUN-ADDED-REFUSED", f"{MISSED}.check_end", "a deploy ends a cleanup")
async def _(real, missed):
    return None


@breaks("RUN-ADDED-HANDLED", f"{MISSED}.check_before_choice", "the cleanup refunds again")
async def _(real, missed, waits):
    missed._required.unreached_in_handlers().clear()
    await real(missed, waits)


@breaks(
    "RUN-ADDED-UNSEEN", "durable_flow.runtime._engine.added.missed:given_up", "it stays refused"
)
def _(real, records):
    return []


TELLING = "durable_flow.runtime._engine.added.telling:Telling"


@breaks("RUN-ADDED-TELL", f"{TELLING}._find_newer", "an added tell replaces a newer state")
async def _(real, telling):
    return frozenset()


@breaks("RUN-ADDED-TELL", f"{TELLING}.end_turn", "a removed tell hides the later ones")
def _(real, telling, waits):
    return None


@breaks(
    "RUN-REPLAY-WAIT",
    "durable_flow.runtime.execution.replay_check:_waits_left",
    "a renamed wait is no problem",
)
def _(real, waiting, new, active):
    return ()


@breaks(
    "RUN-REPLAY-HELD",
    "durable_flow.runtime._engine.dry_run:DryRun.is_amid_history",
    "a report hides the calls behind it",
)
async def _(real, dry_run):
    return False


OVERTAKING = "durable_flow.runtime._engine.order.overtaking:Overtaking"


@breaks("RUN-ORDER-RETRIED", f"{OVERTAKING}.pass_failures", "a retry overtakes other branches")
def _(real, overtaking):
    return False


@breaks("RUN-ORDER-RETRIED", f"{OVERTAKING}.note_failed", "a replay leaves its recorded calls")
def _(real, overtaking, key, find_unreached):
    return real(overtaking, key, tuple)


@breaks(
    "RUN-ORDER-RETRIED",
    "durable_flow.runtime._engine.order.order:Order.note_failure",
    "a step that has failed alone is retried first",
)
def _(real, order, ticket):
    return None


@breaks("RUN-ORDER-KEPT", f"{REQUIRED}._succeeded", "a retried task books twice")
def _(real, required):
    return []


@breaks("RUN-ORDER-KEPT", f"{REQUIRED}.check_return", "the result hides a booking")
@breaks("RUN-RETRY-HANDLER", f"{REQUIRED}.check_return", "the result hides a refund")
async def _(real, required):
    return None
