"""Decides what a retry may repeat when a workflow fails permanently. See `followers`."""

from functools import partial

from durable_core import keys
from durable_core.engines.failures import leaves, origins_of, step_of
from durable_core.errors import GiveUp, StepFailed
from durable_flow.runtime._engine.failures.followers import Followers, is_repeatable
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._failure_report import failed_steps_in
from durable_flow.runtime._marks import why_retry_is_futile
from durable_flow.runtime.history._refusals import Refusal


def find_refusal(records: Records, followers: Followers, error: BaseException) -> Refusal | None:
    """Returns why a retry must not repeat the calls that have failed the workflow, or `None`."""
    if any(map(why_retry_is_futile, origins_of(error, set()))):
        # The error comes from a saga, which keeps its own records of what was undone.
        return Refusal((), "", may_force=False, is_futile=False)
    refusal = partial(Refusal, is_in_cleanup=keys.CANCELLED in records)
    failed = failed_steps_in(error)
    repeatable = [call for call in failed if is_repeatable(records, call)]
    first = {call: follower for call in repeatable if (follower := followers.of_call(call))}
    if not first:
        return None if followers.left is None else refusal((), followers.left)  # [RUN-ORDER-KEPT]
    follower = next(iter(first.values()))
    # Also refuse the other failed calls with the same follower, such as the other items of a
    # `run.each`, which raises only one failure.
    beside = [call for call in followers.followed_by(follower) if is_repeatable(records, call)]
    is_futile = len(first) == len(failed) and all(map(_is_deliberate, leaves(error)))
    return refusal(tuple(dict.fromkeys([*first, *beside])), follower, is_futile=is_futile)


def _is_deliberate(error: BaseException) -> bool:
    """Returns whether an error is a call's failure or `GiveUp`, and so no bug in a handler.

        except ConnectionError:
            await run.step("refund", refund)
            return order["adress"]

    After the fix a plain retry ends this workflow, where a forced one would ship.
    Test: `test_a_plain_retry_gets_past_a_fixed_bug_in_the_handler`.
    """
    return isinstance(error, (StepFailed, GiveUp)) or step_of(error) is not None
