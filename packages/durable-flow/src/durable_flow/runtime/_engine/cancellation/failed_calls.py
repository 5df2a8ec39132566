"""Finds the calls that caused the error with which a cancelled workflow's function ends."""

from collections.abc import Collection

from durable_core import keys
from durable_core.contract import Wait
from durable_core.engines.failures import leaves, step_of
from durable_core.errors import Cancelled, NotParsed, StepFailed
from durable_flow.runtime import history
from durable_flow.runtime._engine.cancellation.cancellation import Cancellation
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension.call import gate_wait
from durable_flow.runtime._failure_report import failed_steps_in


def failed_calls(
    cancellation: Cancellation,
    records: Records,
    error: BaseException,
    called: Collection[str],
    just_failed: Collection[str],
    *,
    may_be_outdated: bool,
) -> tuple[Wait, ...]:
    """Returns a wait for each call whose error ended the function of a cancelled workflow.

        try:
            await run.step("ship", ship, retry=RETRY)  # has used up its attempts
        except Cancelled:
            await run.step("refund", refund)

    The workflow never gets past these calls, so one of them has to raise `Cancelled`. The waits
    make them candidates for that. With `may_be_outdated`, a call whose record cannot be parsed is
    left out, because another version of the code may parse it.
    Test: `test_a_body_is_told_at_the_call_that_made_it_fail`.
    """
    if cancellation.is_delivered or not history.is_cancellation_pending(records):
        return ()
    if cancellation.cleanups.has_failed(error):
        return ()
    given_up = filter(cancellation.cleanups.is_given_up, failed_steps_in(error))
    # Leave out a step with a recorded failure, since a replay would raise that failure before
    # `Cancelled`. `WaysOn.prepare_next_pass` handles such a step.
    names = [step for step in given_up if not history.exhausted_key(records, step)]
    for leaf in leaves(error):
        if isinstance(leaf, StepFailed) and leaf.key in just_failed:
            names.append(leaf.key)
        elif isinstance(leaf, NotParsed) and not may_be_outdated:
            names.append(step_of(leaf) or leaf.key)
    return tuple(gate_wait(name) for name in names if name != keys.INPUT and name in called)


async def include_collected(
    cancellation: Cancellation, records: Records, failed: tuple[Wait, ...], collected: list[str]
) -> tuple[Wait, ...]:
    """Makes each failed call in `collected` raise `Cancelled`, not only those in `failed`.

        await asyncio.gather(book("a"), book("b"), book("c"), return_exceptions=True)

    "a" and "b" have failed, and each has an `except Cancelled`. The earliest failure is chosen,
    since a replay comes to it first.
    Test: `test_twin_each_failed_branch_cleans_up`.
    """
    of_cleanups = cancellation.cleanups.among(collected)
    names = [name for name in collected if name not in of_cleanups]
    for name in names[1:]:
        await records.note(keys.TOLD + name, None)
    return tuple(map(gate_wait, names)) or failed


def lets_others_clean_up(
    cancellation: Cancellation, records: Records, error: BaseException
) -> bool:
    """Returns whether the other branches may still clean up if the main task raises an error.

        await asyncio.gather(rent(run, "a"), rent(run, "b"))  # "a" retries in vain, "b" waits

    Test: `test_the_other_branches_clean_up_if_a_cleanup_uses_up_its_retries`.
    """
    return isinstance(error, Cancelled) or bool(exhausted_cleanups(cancellation, records, error))


def exhausted_cleanups(
    cancellation: Cancellation, records: Records, error: BaseException | None
) -> set[str]:
    """Returns the cleanup steps in `error` that have no attempt left, if `Cancelled` was raised."""
    if error is None or not cancellation.is_delivered:
        return set()
    steps = {leaf.key for leaf in leaves(error) if isinstance(leaf, StepFailed)}
    steps.intersection_update(cancellation.cleanups.protected)
    return {step for step in steps if history.exhausted_key(records, step)}
