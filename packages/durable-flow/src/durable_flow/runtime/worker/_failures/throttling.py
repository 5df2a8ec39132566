"""Slows down a failing workflow that keeps being woken.

    await run.step("charge", charge)  # fails, and the provider's webhook reports each failure

Each webhook retries the charge without using up an attempt, and so causes the next webhook.
Test: `test_a_failure_that_causes_a_wakeup_is_slowed_down`.

[RUN-WORK-THROTTLE] A pass is early if it begins during a noted backoff. After 20 early passes in
    one row of failures, a wakeup waits until a minute after the last noted failure, or until that
    backoff ends if this is sooner. Besides those of RUN-WORK-ARRIVAL, a backoff is noted if a
    wakeup came during the noted one before it, and after the 32nd failure, the 64th, the 128th and
    so on.
[RUN-WORK-THROTTLE-URGENT] The first `cancel`, a give-up, the deadline and an operator's `retry` or
    `wake` never wait in that way. Nor do the answer and the first 20 signals for a wait that the
    failed pass has left open.
"""

from contextlib import suppress
from datetime import timedelta
from itertools import islice

from durable_core import keys
from durable_core.contract import Delivery
from durable_core.errors import Fenced
from durable_flow.runtime._engine.passes import WorkerPass
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history._backoffs import (
    WOKEN,
    Throttle,
    last_backoff,
    last_throttle,
    next_throttle_key,
    postponed_key,
)
from durable_flow.runtime.history._cancellation import DISMISSED, GIVE_UP
from durable_flow.runtime.worker._endings.decisions import HandBack

_MAX_EARLY_PASSES = 20
# How many signals for one open wait bypass the throttle. It is bounded, because each failure may
# cause another signal of the wrong type.
_MAX_CORRECTIONS = 20
_INTERVAL = timedelta(minutes=1)
# Backoffs are sampled from this many failures on, which the default retry policy never reaches.
_FIRST_SAMPLE = 32
_URGENT = (keys.CANCEL, GIVE_UP, DISMISSED, WOKEN)


async def postpone_wakeup(records: Records, delivery: Delivery) -> HandBack | None:
    """Returns `None` if the workflow may run now, and otherwise the decision."""
    failed_passes = delivery.attempt - 1
    # After a lost turn, the wait for the lease to expire has been delay enough.
    if not failed_passes or delivery.lapses:
        return None
    throttle = last_throttle(records)
    if throttle is None or throttle.failures != failed_passes:
        return None
    if throttle.early_passes < _MAX_EARLY_PASSES:
        return None
    # The workflow's deadline needs no check here, because no backoff ends after it.
    until = min(throttle.due, throttle.failed_at + _INTERVAL)
    left = until - records.claim.holder.at
    if left <= timedelta(0) or _has_urgent_news(records, throttle):
        return None
    # The next pass will begin when the backoff ends, so it needs a record to know of this early
    # wakeup.
    if until == throttle.due:
        await _try_to_note(records, postponed_key(records), None)
    return HandBack("it keeps failing, and has been woken too often", left)


async def note_throttle(
    active: WorkerPass, failures: int, again_in: timedelta, *, is_counted: bool
) -> None:
    """Notes a failed pass, if wakeups may be cutting the workflow's backoffs short."""
    records = active.records
    last = last_throttle(records)
    if last is not None and failures < last.failures:  # the count was reset, so void the last note
        await _try_to_note(records, next_throttle_key(records), None)
        return
    is_early = not is_counted or (last is not None and records.claim.holder.at < last.due)
    was_woken = is_early or postponed_key(records) in records
    if failures == 1 or not (was_woken or _is_sampled(failures)):
        return

    now = records.claim.now()
    due = now + again_in
    if not is_counted and (backoff := last_backoff(records)) is not None:
        # Keep the end of the original backoff, or the retries would last longer than the policy
        # says.
        due = min(due, backoff.due)
    early_passes = (0 if last is None else last.early_passes) + is_early
    open_waits = active.unanswered_waits if early_passes >= _MAX_EARLY_PASSES else ()
    throttle = Throttle(failures, early_passes, now, due, len(records.loaded), open_waits)
    await _try_to_note(records, next_throttle_key(records), throttle.as_record())


def _is_sampled(failures: int) -> bool:
    """Returns whether to note a backoff although no wakeup is known.

    Only a note can show that `make_due` keeps cutting endless retries short. But a note for each
    failure would fill the history of an undisturbed workflow.
    """
    return failures >= _FIRST_SAMPLE and failures.bit_count() == 1


def _has_urgent_news(records: Records, throttle: Throttle) -> bool:
    """Returns whether a cancellation, an operator's request or an awaited signal has arrived.

    Whatever arrived during the failed pass counts too, because that pass may have missed it.
    """
    awaited = set(throttle.open_waits)
    for name in throttle.open_waits:
        signals = records.signals.for_wait(records, name)
        awaited.update(signal.entry for signal in signals[:_MAX_CORRECTIONS])
    news = islice(records, throttle.loaded, None)
    return any(key in awaited or key.startswith(_URGENT) for key in news)


async def _try_to_note(records: Records, key: str, value: object) -> None:
    """Tries once to write a record, and ignores errors: the decision must be sent in any case."""
    if key not in records:
        with suppress(Exception, Fenced):
            await records.checkpointer.record(records.claim.holder, key, value)
