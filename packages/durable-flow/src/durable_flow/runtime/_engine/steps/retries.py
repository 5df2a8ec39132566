"""Records and reports a failed attempt of a step with `retry=`. [RUN-STEP-RETRY]"""

from datetime import timedelta

from durable_core import Retry
from durable_core.contract import Recorded
from durable_core.engines.failures import details_of
from durable_core.engines.records import next_attempt
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._functions.streams import name_of_entries
from durable_flow.runtime.hooks._policies import FlowPolicy

_UNLIMITED = 10**9  # a limit of this many attempts or more is logged as no limit


async def record_failed_attempt(
    records: Records,
    key: str,
    policy: FlowPolicy,
    retry: Retry,
    error: Exception,
    took: timedelta | None,
) -> Recorded:
    """Records a failure with the time of the retry, so that the jitter is drawn only once.

    `took` is `None` for an attempt that was lost.
    """
    now = records.claim.now()
    attempt = next_attempt(records, key, retry, error, now)
    number, due = attempt.number, attempt.due
    again_in = None if due is None else due - now
    is_lost = took is None

    # If a retry follows, omit the error's details: only the last attempt's are read.
    if due is not None:
        recorded = await records.record_attempt(key, attempt, took, None, is_lost=is_lost)
        policy.report_retry(records.workflow, key, retry, attempt)
    elif (result := policy.fallback_result(records.workflow, key, attempt)) is not None:
        recorded = await records.record(key, result, took)
    else:
        details = details_of(error)
        recorded = await records.record_attempt(key, attempt, took, details, is_lost=is_lost)

    records.stream.names[key] = name_of_entries(key, number + 1)
    if records.hooks.on_failure is not None:
        of_step = "" if policy.label else f" of step {key!r}"
        of_all = "" if retry.attempts >= _UNLIMITED else f" of {retry.attempts}"
        records.hooks.on_failure(key, f"attempt {number}{of_all}{of_step}", error, again_in)
    return recorded
