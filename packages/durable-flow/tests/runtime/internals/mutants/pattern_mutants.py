"""Wrong engines for the clauses on start options, requests, long steps and many children."""

from dataclasses import replace
from datetime import timedelta

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-START-DELAY", "durable_flow.runtime.worker._timing:apply_start_options", "a wakeup ends it"
)
async def _(real, records):
    await real(records)


@breaks(
    "RUN-START-DEADLINE", "durable_flow.runtime.worker._timing:wake_by_deadline", "it wakes nothing"
)
def _(real, decision, records):
    return decision


@breaks(
    "RUN-START-AHEAD", "durable_flow.runtime.history.starts:start_note", "a child has no priority"
)
def _(real, records):
    return replace(real(records), ahead=timedelta(0))


@breaks(
    "RUN-START-OPTIONS",
    "durable_flow.runtime.history._start_checks:_checked_time",
    "any deadline is taken",
)
def _(real, given, what):
    return None if "deadline" in what else real(given, what)


@breaks("RUN-START-WRAPPER", "durable_flow.runtime.client._start:_is_called_by", "it recurses")
def _(*_):
    return False


@breaks(
    "RUN-START-MANY", "durable_flow.runtime.client._start:as_stored", "only each chunk is checked"
)
def _(real, checkpointer, workflow, key, value):
    return value


@breaks("RUN-TAG", "durable_flow.runtime.history.tags:_as_text", "a value is stored as its repr")
def _(real, workflow, name, value):
    return repr(value)


@breaks(
    "RUN-SEND-START",
    "durable_flow.runtime._engine.patterns:Patterns.child_id",
    "runs share child ids",
)
def _(real, patterns, name, key):
    return f"{name}/{key}"


@breaks(
    "RUN-SEND-CANCEL",
    "durable_flow.runtime.client._cancel:_mark_later_calls",
    "one record covers all",
)
async def _(*_):
    return False


@breaks(
    "RUN-SEND-LATE",
    "durable_flow.runtime.worker._next_run:_first_late_call",
    "a deadline covers all",
)
async def _(real, records):
    return None


@breaks(
    "RUN-SEND-UNREAD", "durable_flow.runtime.worker._next_run:next_run", "a late message is lost"
)
async def _(real, records, seen, **options):
    return None


@breaks(
    "RUN-ASK",
    "durable_flow.runtime.history.messages:Envelope.reply_id",
    "all requests share one reply",
)
def _(real, envelope, workflow, entry):
    return real(replace(envelope, request=""), workflow, "")


@breaks(
    "RUN-STEP-CANCELLABLE",
    "durable_flow.runtime._engine.steps.attempt:StepAttempt.stop",
    "the step goes on",
)
def _(real, attempt):
    return None


@breaks(
    "RUN-CHECKPOINT",
    "durable_flow.runtime._steps.checkpoints:StepCheckpoints._gap",
    "every checkpoint is a record",
)
def _(real, checkpoints):
    return 0.0


@breaks(
    "RUN-CHILDREN",
    "durable_flow.runtime._engine.children.fan_out:Batch.part",
    "each group has all of at_once",
)
def _(real, batch, positions, at_once):
    return real(batch, positions, batch.at_once)


GIVER = "durable_flow.runtime._engine.children.idle_slots:_Giver"


@breaks("RUN-CHILDREN-STUCK", f"{GIVER}._siblings", "the shares are fixed")
def _(real, giver):
    return []


@breaks("RUN-CHILDREN-STUCK", f"{GIVER}._find_below", "no slot goes down")
async def _(real, giver):
    await giver._close()


@breaks("RUN-CHILDREN-STUCK", f"{GIVER}._has_input", "a half started group gets a slot")
async def _(real, giver, group):
    return True


@breaks("RUN-CHILDREN-STUCK", f"{GIVER}._count_idle", "a last slot goes up twice")
def _(real, giver):
    return real(giver) + (not giver._unfinished)


@breaks("RUN-CHILDREN-STUCK", f"{GIVER}._give", "a gift that has arrived is given again")
async def _(real, giver, offer, gift):
    return await real(giver, offer, gift) and not gift["offer"].endswith("/1")


@breaks(
    "RUN-CHILDREN-STUCK",
    "durable_flow.runtime._engine.children.fan_out:Batch.is_revived_in",
    "a revived group keeps its gifts",
)
def _(real, batch, records):
    return False


@breaks(
    "RUN-CHILDREN-STUCK",
    "durable_flow.runtime._engine.children.fan_out:FanOut._note_failure",
    "a group is revived beside its siblings",
)
def _(real, fan_out, positions, failed):
    real(fan_out, positions, failed)
    fan_out._replay.replaced = frozenset()


@breaks(
    "RUN-CHILDREN-STUCK",
    "durable_flow.runtime.worker._features.groups:Group.release",
    "a failed group keeps its slots",
)
async def _(real, group, decision):
    pass


@breaks(
    "RUN-CHILDREN-STUCK",
    "durable_flow.runtime._engine.passes.keeping:Keeping._is_expected",
    "a cached group overlooks a gift",
)
def _(real, keeping, key):
    return key.startswith("ended:") or real(keeping, key)


@breaks(
    "RUN-CHILD-QUEUE",
    "durable_flow.runtime._engine.children.children:Children._write_input",
    "the child runs in its parent's queue",
)
def _(real, children, durable, start):
    return real(children, durable, replace(start, queue=""))


WRITE_INPUT = "durable_flow.runtime._engine.children.children:Children._write_input"
AS_INPUT = "durable_flow.runtime._engine.children.fan_out:Batch.as_input"


@breaks("RUN-CHILD-OPTIONS", WRITE_INPUT, "a child has no deadline")
def _(real, children, durable, start):
    return real(children, durable, replace(start, note=None))


@breaks("RUN-CHILD-OPTIONS", WRITE_INPUT, "a child has no tags")
def _(real, children, durable, start):
    return real(children, durable, replace(start, tags={}))


@breaks("RUN-CHILD-OPTIONS", AS_INPUT, "a group drops the options")
def _(real, batch):
    return real(replace(batch, options=None))


@breaks(
    "RUN-ASK", "durable_flow.runtime.client._message:_recorded_reply", "retention loses a reply"
)
async def _(*_):
    return None
