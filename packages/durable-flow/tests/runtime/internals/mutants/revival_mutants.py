"""Wrong engines for revived parents, children and the workflows that wait for them."""

from durable_flow.runtime._operations.waiters import notify_waiters
from durable_flow.runtime.history._records import last_failure_id
from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

CALL = "durable_flow.runtime._engine.children.revived:RevivedCall"
CANCELLATION = "durable_flow.runtime._engine.cancellation.cancellation:Cancellation"
CHECKS = "durable_flow.runtime._operations.retry_checks"
FAILED = "durable_flow.runtime._engine.cancellation.failed_children"
LINK = "durable_flow.runtime.worker._features.parent:ParentLink"
REVIVAL = "durable_flow.runtime._engine.records.revival"


@breaks("RUN-RETRY-CHILD", f"{CHECKS}:deciding_parent", "a child is retried alone")
def _(real, records):
    return None


@breaks(
    "RUN-RETRY-CRASH", f"{REVIVAL}:is_failure_revived", "a crash uses up the retry of a payment"
)
def _(real, records):
    return False


@breaks("RUN-RETRY-CRASH", f"{REVIVAL}:is_failure_revived", "a slow request repeats a payment")
def _(real, records):
    return True


@breaks("RUN-REVIVED-WAKE", f"{LINK}.follow_up", "a child only reports")
async def _(real, link, accepted):
    return None


@breaks("RUN-REVIVED-LOOK", f"{CALL}._look_again", "a parent never looks again")
def _(real, call, *activity):
    return None


@breaks("RUN-REVIVED-GONE", f"{CALL}._end_without_records", "a parent waits for a deleted child")
def _(real, call):
    return None


@breaks(
    "RUN-REVIVED-GONE",
    "durable_flow.runtime.client._cancel:_report_deletion",
    "delete only reports",
)
async def _(real, *arguments):
    await real(*arguments)
    return False


@breaks("RUN-REVIVED-ONCE", f"{CALL}._pass_revival_on", "a revival is kept for a later failure")
async def _(real, call, failed):
    return None if failed is None else await real(call, failed)


@breaks("RUN-REVIVED-ONCE", f"{CALL}._revive", "a revival serves any failure, also after a crash")
async def _(real, call, target):
    return await real(call, last_failure_id(await call._durable.checkpointer.load(call._child)))


@breaks("RUN-REVIVED-ONCE", f"{CALL}._find_target", "a revival dates from the parent's turn")
async def _(real, call):
    return last_failure_id(await call._durable.checkpointer.load(call._child))


@breaks(
    "RUN-REVIVED-ONCE",
    "durable_flow.runtime.history._revived_children:is_following",
    "the next revival misses a child that was revived by hand",
)
def _(real, records, call):
    return False


@breaks(
    "RUN-WAITERS-REVIVED",
    "durable_flow.runtime.worker._finalization:Finalizer.follow_up_failure",
    "a late waiter gets the old failure",
)
async def _(real, finalizer, failure):
    await real(finalizer, failure)
    store, workflow = finalizer._settings.durable, finalizer._workflow
    records = await store.checkpointer.load(workflow)
    await notify_waiters(store, workflow, records, finalizer._as_failed(failure))


@breaks("RUN-COLLECTED-CRASH", f"{REVIVAL}:_having_waited", "a crash renews the attempts")
def _(real, records, failed):
    return set()


@breaks("RUN-COLLECTED-CRASH", f"{REVIVAL}:last_request", "a crash uses a revival up")
def _(real, records):
    return None


@breaks("RUN-COLLECTED-CRASH", f"{REVIVAL}:_reopen_for_cancellation", "cancel replays the failure")
async def _(real, records, calls):
    return None


@breaks("RUN-REVIVED-CRASH", f"{REVIVAL}:_note_crash", "a crash is a revival")
async def _(real, records):
    return None


@breaks("RUN-REVIVED-CANCEL", f"{CALL}._is_second_cancel", "a second cancel has no time")
async def _(real, call):
    return False


@breaks("RUN-REVIVED-GIVE-UP", f"{CANCELLATION}.raise_if_stopped", "giving up is a revival")
async def _(real, cancellation, call):
    return None


@breaks(
    "RUN-CHILD-FAILED-AGAIN",
    "durable_flow.runtime._operations.family:cancel_child",
    "each pass revives a cancelled child",
)
async def _(real, *arguments, is_final=True):
    return await real(*arguments, is_final=True)


@breaks("RUN-CANCEL-FAMILY", f"{FAILED}:_is_active", "a parent waits for no failed child")
def _(real, listed):
    return False


@breaks("RUN-CANCEL-FAMILY", f"{FAILED}:_open_children", "a parent waits for no grandchild")
def _(real, records):
    return []


@breaks("RUN-CANCEL-REVIVED", f"{FAILED}:FailedChildren._take_result", "a late result is dropped")
async def _(real, *arguments):
    return None


@breaks(
    "RUN-CANCEL-REVIVED",
    f"{CANCELLATION}._is_beside_chosen",
    "another branch gets the end of its cancelled child",
)
def _(real, cancellation, call):
    return False
