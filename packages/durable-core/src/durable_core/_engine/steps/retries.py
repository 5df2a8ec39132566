"""Records and reports a failed attempt of a step with `retry=`. [RUN-STEP-RETRY]"""

from datetime import timedelta

from durable_core import history
from durable_core._backoff import Retry
from durable_core._details import details_of
from durable_core._engine.records.records import Records
from durable_core._failure_report import message_of
from durable_core.contract import Recorded
from durable_core.hooks._policies import FlowPolicy

_UNLIMITED = 10**9  # attempts: from here on, a limit only stands for "forever"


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
    last = history.last_attempt(records, key)
    number = 1 if last is None else last.number + 1
    again_in = retry.again_in(number, error)
    due = None if again_in is None else records.claim.now() + again_in
    attempt = history.Attempt(type(error).__name__, message_of(error), number, due)
    is_lost = took is None

    if due is not None:  # nobody reads the details of such an attempt
        recorded = await records.record_attempt(key, attempt, took, None, is_lost=is_lost)
        policy.report_retry(records.workflow, key, retry, attempt)
    elif (result := policy.fallback_result(records.workflow, key, attempt)) is not None:
        recorded = await records.record(key, result, took)
    else:
        details = details_of(error)
        recorded = await records.record_attempt(key, attempt, took, details, is_lost=is_lost)

    records.stream.names[key] = f"{key}, attempt {number + 1}"
    if records.hooks.on_failure is not None:
        of_step = "" if policy.label else f" of step {key!r}"
        of_all = "" if retry.attempts >= _UNLIMITED else f" of {retry.attempts}"
        records.hooks.on_failure(key, f"attempt {number}{of_all}{of_step}", error, again_in)
    return recorded
