"""What a turn does when the store does not accept its decision."""

from collections.abc import Sequence
from dataclasses import replace

from durable_core.engines.failures import MAX_REASON, reason_of
from durable_core.engines.records import kind_of
from durable_core.errors import Fenced, Unread
from durable_flow.runtime._engine.passes import WorkerPass
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history._revivals import NEEDS_REVIVE
from durable_flow.runtime.worker._endings.decisions import (
    CLAIM_LOST,
    Decision,
    Fail,
    Finish,
    HandBack,
)
from durable_flow.runtime.worker._failures.retries import Retries
from durable_flow.runtime.worker._features import Feature
from durable_flow.runtime.worker._settings import WorkerSettings, may_log_messages


def decide_after_refusal(
    refused: Decision,
    error: BaseException,
    retries: Retries,
    *,
    active: WorkerPass | None,
    records: Records | None,
    features: Sequence[Feature],
) -> Decision | None:
    """Returns the decision to send instead of one that the store refuses, if any."""
    if is_claim_lost(error):
        is_revivable = active is not None and active.has_final_failure
        needs_revive = records is not None and NEEDS_REVIVE in records
        is_reported = any(feature.has_reported for feature in features)
        if isinstance(refused, Fail) and (is_reported or is_revivable or needs_revive):
            # Send nothing, and let the lease expire. The expiry shows the next pass that nobody has
            # revived the workflow, so that pass fails in the same way.
            return None
        return None if isinstance(refused, HandBack) else CLAIM_LOST
    if not isinstance(refused, Finish):
        return None
    if isinstance(error, Unread):
        # the next pass checks the inbox again, and reads the message [RUN-RECEIVE-NONE]
        if active is not None and active.has_unrecorded_reads:
            return HandBack("a message arrived that the workflow has not read")
        return replace(refused, has_unread=True)
    reason = f"the outcome was refused: {reason_of(error)}"
    return retries.decide(reason[:MAX_REASON], error)


def summarize_error[E](error: BaseException, settings: WorkerSettings[E]) -> str:
    """Returns an error's type and first line, or only its type if messages must not be logged.

    The further lines of a Postgres error quote the statement and the row.
    """
    first_line, _, _ = reason_of(error).partition("\n")
    return first_line if may_log_messages(settings) else kind_of(error)


def is_claim_lost(error: BaseException) -> bool:
    """Returns whether another pass may have the workflow.

    A `Fenced` with a reason means that the store failed. [RUN-STORE]
    """
    return isinstance(error, Fenced) and error.reason is None
