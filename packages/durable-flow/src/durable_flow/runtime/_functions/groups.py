"""Special case: a step with `retry=` raises its final answer inside an exception group.

    async with mcp.Client(url) as bank:  # holds a task group, which wraps any exception
        raise Declined

The policy would retry the group, maybe forever.
Test: `test_a_group_of_final_answers_is_not_retried`.

[RUN-STEP-GROUP] For a step with `retry=`, an exception group of only `GiveUp` and `failures`, at
    any depth, counts as its first `GiveUp`, or else as its first member. That does not hold if
    `failures` covers the group itself, or after a timeout or a cancellation of the step. For the
    point of no return of a saga, see RUN-SAGA-GROUP.

Reason for RUN-STEP-GROUP: Without `retry=` the workflow gets the group, and may have an `except*`
for it.

[RUN-STEP-GROUP-LOG] If such a `GiveUp` fails the workflow permanently, the log of that failure
    names the step, and says that `except StepFailed` does not catch the `GiveUp`. That does not
    hold for a job or its `on_failure`. No record tells of the group, so the log does not say this
    if the workflow fails only in a later replay, as after a cleanup that sleeps.
"""

from durable_core.engines.failures import origins_of
from durable_core.errors import GiveUp
from durable_flow.runtime._marks import take_step_of_group


def explain_give_up(error: BaseException) -> str:
    """Returns a hint for the log if a `GiveUp` from an exception group caused a failure, or "".

        try:
            await run.step("ship", ship, retry=Retry())  # raises `GiveUp` in a `TaskGroup`
        except StepFailed:
            await run.step("refund", refund)  # does not run

    Nothing else would point to the missing refund.
    Test: `test_the_log_says_that_a_give_up_in_a_group_is_no_step_failed`.
    """
    give_ups = (origin for origin in origins_of(error, set()) if isinstance(origin, GiveUp))
    steps = [step for step in map(take_step_of_group, give_ups) if step is not None]
    if not steps:
        return ""
    return (
        f"step {steps[0]!r} raised GiveUp in an exception group, which is not a StepFailed, so "
        "`except StepFailed` does not catch it: to handle it there, add GiveUp to the step's "
        "failures="
    )
