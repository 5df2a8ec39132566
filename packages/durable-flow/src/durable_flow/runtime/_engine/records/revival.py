"""Lets a step whose exception failed the workflow run again when the workflow is retried.

    try:
        await run.step("ship", ship)  # fails, and the exception is recorded
    except ConnectionError:
        await run.sleep("cool off", HOUR)
        raise

`revive` has to run "ship" again, but neither a crash nor a cancellation may. If a step has followed
the failure, only a forced retry may. Tests: `test_refused_retries.py`,
`test_no_crash_lets_a_workflow_go_on_past_its_compensation`,
`test_cancelling_a_workflow_that_has_compensated_does_not_compensate_again`.

Clauses: [RUN-CAUGHT-FINAL] [RUN-RETRY-FOLLOWED] [RUN-RETRY-FORCE]

A new *round* of attempts cannot be recorded when the workflow fails: if the worker died before the
store had the failure, the next worker would run the step although nobody has asked. So the failing
pass only notes the steps, and the next pass decides. It then records an empty list of steps, to
show that it has decided.

[RUN-STEP-LOST-REVIVE] Only `revive` gives new attempts to a step with `count_lost`, also through
    the workflow's parents: no crash does, and no `cancel`. One revival serves the steps whose
    failures have ended the workflow, and the steps that were cut off beside them.
[RUN-COLLECTED-CRASH] A crash gives no new attempts to a failure that has waited for other branches,
    also through the workflow's parents, unless the crashed workflow has a deadline or is cancelled.
    A crash after `revive` does not take the new attempts away. After `cancel`, the failed call
    raises `Cancelled`.
"""

from collections.abc import Sequence, Set
from dataclasses import replace

from durable_core import keys
from durable_core.engines.records import read_caught
from durable_flow.runtime import history
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._operations.cautions import has_step_after
from durable_flow.runtime._operations.revivals import why_needs_revive
from durable_flow.runtime.history._children import child_calls
from durable_flow.runtime.history._lost_attempts import (
    begun_key,
    counted_steps,
    unfinished_counted_steps,
)
from durable_flow.runtime.history._refusals import (
    Refusal,
    is_forced,
    last_refusal_key,
    next_refusal_key,
    standing_refusal,
)
from durable_flow.runtime.history._revivals import (
    HAS_WAITED,
    NEEDS_REVIVE,
    NEW_ROUND,
    PUT_OFF,
    is_failure_revived,
    last_request,
    next_note_key,
    noted_steps,
    tried_since_revival,
)
from durable_flow.runtime.history._revived_children import crash_key, is_following


async def reserve_for_revive(
    records: Records, failed: Set[str], interrupted: Set[str], left_behind: Set[str]
) -> set[str]:
    """Returns the calls of a failing workflow that may only run again after `revive`.

        await run.step("pay", pay, retry=ONCE)  # fails, and the worker dies before it says so

    Granting new attempts now would let the next worker pay again. The same holds for a child that
    has failed at such a step. The workflow has never seen the end of the `interrupted` steps. The
    calls that are `left_behind` wait in any case.
    Tests: `test_no_crash_at_the_failure_runs_it_again`,
    `test_no_crash_at_the_failure_of_a_parent_runs_it_again`.
    """
    unfinished = unfinished_counted_steps(records)
    ended = failed | interrupted
    calls = {step for step in unfinished if step in ended or begun_key(records, step) in records}
    waited = _having_waited(records, failed)
    for call in failed:
        child = records.get(keys.CHILD + call)
        cause = None if child is None else await why_needs_revive(records.checkpointer, str(child))
        if cause is not None:
            (calls if cause == "counted" else waited).add(call)
    # A cancelled workflow is exempt, because a second `cancel` has to retry its cleanup. So is one
    # with a deadline: a retry after the deadline looks like a `cancel`. [RUN-CANCEL-DEADLINE]
    if keys.CANCEL not in records and records.deadline is None:
        for call in sorted(waited - calls):
            await records.note(PUT_OFF + history.next_attempt_key(records, call), None)
        calls |= waited
    calls |= left_behind
    if (unfinished or calls) and NEEDS_REVIVE not in records:
        await records.note(NEEDS_REVIVE, True)
    # Add the calls that wait for a child which somebody else has retried: it may fail again before
    # the next `revive`. [RUN-REVIVED-ONCE]
    # The children's ids are not decoded, because a decoding error may be why the workflow fails.
    return calls | {call for call in child_calls(records) if is_following(records, call)}


def _having_waited(records: Records, failed: Set[str]) -> set[str]:
    """Returns the failed steps and children for which another branch may have compensated.

        await asyncio.gather(ship(), refund_if_failed(), return_exceptions=True)  # then raises

    Test: `test_no_crash_ships_what_another_branch_has_paid_back`.
    """
    if HAS_WAITED not in records:
        return set()
    return {
        call
        for call in failed
        if history.exhausted_key(records, call) or keys.CHILD + call in records
    }


async def record_revivable(records: Records, steps: Sequence[str]) -> None:
    """Records the steps that `revive` runs again, as the workflow fails permanently."""
    if steps and noted_steps(records) != list(steps):
        await records.note(next_note_key(records), list(steps))


async def record_refusal(
    records: Records, refusal: Refusal | None, reason: str, noted: Sequence[str]
) -> None:
    """Records why a permanently failed workflow may not be retried, or that it may be.

    Most failures need no record. One is written if the refusal has changed, or if `_unjudged` would
    otherwise take the `noted` calls for an earlier release's.
    """
    if refusal is not None and refusal.keeps_function_from_running:
        refusal = replace(refusal, failure=reason)
    is_news = refusal != standing_refusal(records) or (refusal is not None and is_forced(records))
    if is_news or _unjudged(records, noted):
        await records.note(next_refusal_key(records), refusal and refusal.as_record())


def _unjudged(records: Records, noted: Sequence[str]) -> set[str]:
    """Returns the calls that an earlier release noted for a retry, if a step has followed them.

    Such a history has no refusal record, and lists a failed call even if the workflow compensated
    for it. The next pass replays the failure instead of retrying the call, and so finds out whether
    a retry is safe. Test: `test_a_failure_of_an_earlier_release_is_refused_too`.
    """
    if last_refusal_key(records) in records:
        return set()
    suspects = (call for call in noted if HAS_WAITED in records or _is_caught(records, call))
    return {call for call in suspects if has_step_after(records, call)}


def _is_caught(records: Records, call: str) -> bool:
    key = history.exhausted_key(records, call)
    return key is not None and read_caught(records[key]) is not None


async def apply_force(records: Records) -> None:
    """On a forced retry, gives new attempts to the calls that were refused one.

    Clauses: [RUN-RETRY-FORCE]
    """
    refusal = standing_refusal(records)
    if refusal is None or not refusal.may_force or not is_forced(records):
        return
    for call in refusal.calls:
        has_first_end = keys.CHILD + call in records and not history.attempt_count(records, call)
        # If neither holds, an earlier pass already reset this call and then crashed.
        if has_first_end or history.exhausted_key(records, call):
            await records.note(history.next_attempt_key(records, call), dict(NEW_ROUND))
    await records.note(next_refusal_key(records), None)


async def revive_steps(records: Records, *, is_redelivered: bool) -> None:
    """Gives new attempts to the failed steps, unless this pass follows a crash or a `cancel`."""
    if steps := noted_steps(records):
        await _decide_on(records, steps, is_redelivered=is_redelivered)
    if is_redelivered:
        await _mark_crash(records)


async def _decide_on(records: Records, steps: list[str], *, is_redelivered: bool) -> None:
    is_revived = not is_redelivered or last_request(records) is not None
    if _is_for_cancellation(records):
        await _reopen_for_cancellation(records, steps)
    elif is_revived:
        counted = counted_steps(records)
        # A second `cancel` leaves no record, and so looks like a `revive` whose request is missing.
        # Withhold the steps that were already tried since the last real one.
        # Test: `test_a_second_cancel_does_not_repeat_a_lost_refund`.
        withheld = tried_since_revival(records) if keys.CANCEL in records else set[str]()
        if not is_forced(records):
            withheld |= _unjudged(records, steps)
        # An older worker may have listed calls whose retry is refused.
        if (refusal := standing_refusal(records)) is not None:
            withheld.update(refusal.calls)
        # A `revive` of an earlier failure gives no new attempts to `count_lost` steps.
        if is_redelivered and not is_failure_revived(records):
            withheld |= counted
        # These calls are reset even if they have a result. An operator may have supplied it, and
        # the recorded failure would take precedence over it.
        reserved = steps if HAS_WAITED in records else {*counted, *records.children()}
        for step in steps:
            if step not in withheld and (step not in records or step in reserved):
                await records.note(history.next_attempt_key(records, step), dict(NEW_ROUND))
    await records.note(next_note_key(records), [])


async def _mark_crash(records: Records) -> None:
    """After a crash, marks the child calls that were reset but have not retried their child.

    Clauses: [RUN-REVIVED-CRASH]

        await run.children("send", parcel, items, at_once=1)  # two have failed

    Only a later pass may get to such a call, and that pass does not know of the crash.
    Test: `test_a_crash_revives_no_child_that_only_a_later_pass_reaches`.
    """
    for call in child_calls(records):
        has_round = history.attempt_count(records, call) > 0 and call not in records
        if has_round and history.last_attempt(records, call) is None:
            await records.note(crash_key(records, call), None)


async def _reopen_for_cancellation(records: Records, calls: Sequence[str]) -> None:
    """Resets failures that waited for other branches, so that their calls raise `Cancelled`.

        if any(isinstance(outcome, StepFailed) for outcome in outcomes):
            raise GiveUp("not shipped")  # inside a `try` whose `except Cancelled` refunds

    A replay of the failure would skip the refund.
    Test: `test_twin_cancel_refunds_after_a_failure_that_has_waited`.
    """
    for call in calls:
        reset = history.next_attempt_key(records, call)
        if PUT_OFF + reset in records:
            await records.record(reset, None)


def _is_for_cancellation(records: Records) -> bool:
    """Returns whether a cancellation has come since the failure.

        finally:
            await run.step("refund", refund)  # fails the workflow, which is cancelled already

    This cancellation is older than the failure, and so must not keep `revive` from running "refund"
    again. Test: `test_a_protected_step_that_keeps_failing_leaves_a_failed_workflow`.
    """
    return history.is_cancellation_pending(records) and keys.FAILED_SINCE_CANCEL not in records
