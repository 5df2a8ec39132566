"""The wrong engines for what a workflow owns: its values, children, requests and patches."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks("RUN-OWN-COPY", "durable_core._values.copies:copy_of", "the workflow gets the record")
def _(real, stored):
    return stored


@breaks("RUN-OWN-COPY", "durable_core._values.copies:_copy_object", "only JSON is copied")
def _(real, stored, made):
    return stored


@breaks(
    "RUN-OWN-COPY",
    "durable_flow.runtime._engine.records.records:Records.snapshot",
    "a value is written as it is by then",
)
def _(real, records, key, value, workflow=None):
    return value


CHILDREN = "durable_flow.runtime._engine.children.children:Children"


@breaks("RUN-CHILD-ORPHAN", f"{CHILDREN}._note_start", "a child starts before any record of it")
async def _(real, *arguments):
    return None


@breaks("RUN-CHILD-ORPHAN", f"{CHILDREN}._start_to_completion", "a start can be cut off")
async def _(real, children, key, start):
    return await children._start_and_record(key, start)


@breaks("RUN-CHILD-ORPHAN", f"{CHILDREN}._cancel_if_orphaned", "a stalled worker starts an orphan")
async def _(real, *arguments):
    return None


@breaks(
    "RUN-CHILD-ORPHAN",
    "durable_flow.runtime._engine.passes.restart:prepare_restart",
    "children outlive `Again`",
)
async def _(real, durable, *arguments):
    await real(None, *arguments)


@breaks(
    "RUN-CHILD-ORPHAN",
    "durable_flow.runtime.client._cancel:_delete_with_children",
    "children outlive `delete`",
)
async def _(real, durable, workflow, records):
    return await durable.delete(workflow)


@breaks(
    "RUN-CHILD-ORPHAN",
    "durable_flow.runtime._operations.family:_leave_failed_child",
    "the children of a failed child run on",
)
async def _(real, *arguments, **options):
    return None


@breaks("RUN-CHILD-DELETE-RACE", f"{CHILDREN}._cancel_if_deleted", "a running pass leaves a child")
async def _(real, *arguments):
    return None


@breaks("RUN-CHILD-DELETED", f"{CHILDREN}._wait_for_deletion", "a parent acts on its own deletion")
async def _(real, *arguments):
    return None


@breaks(
    "RUN-CHILD-DELETED",
    "durable_flow.runtime.worker._features.parent:ParentLink._is_awaited",
    "an old child reports to a new parent",
)
async def _(real, *arguments):
    return True


REQUESTS = "durable_flow.runtime._engine.waits.requests"


@breaks("RUN-ASK-REFUSED", f"{REQUESTS}:Refusals._objection", "a bad request fails the workflow")
def _(real, *arguments):
    return None


@breaks("RUN-ASK-REFUSED", f"{REQUESTS}:Refusals.without_refused", "a refusal changes a past read")
def _(real, refusals, entries, read):
    return [entry for entry in entries if f"life:refused:{entry}" not in refusals._records]


@breaks("RUN-ASK-DROPPED", f"{REQUESTS}:unanswered_requests", "the caller waits for its timeout")
def _(real, *arguments, **options):
    return []


@breaks(
    "RUN-PATCHED",
    "durable_flow.runtime._engine.waits.read_answers:ReadAnswers.record",
    "an answer that was read does not count",
)
async def _(real, *arguments):
    return None
