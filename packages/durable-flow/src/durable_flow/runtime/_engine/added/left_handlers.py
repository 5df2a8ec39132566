"""Special case: a deploy fixes a bug after a step of that bug's handler has begun.

    try:
        await run.step("ship", ship, order["adress"])  # the fix lets this step begin
    except KeyError:
        await run.step("refund", refund)
        await run.sleep("cool off", HOUR)
        raise

The exception has no record, so the steps of its handler get a marker, and `required` makes each
replay reach them. Tests: `test_left_handlers.py`.

[RUN-RETRY-HANDLER] A step or a child that begins while an exception of the workflow function is
    handled records a marker first. A replay that has not reached it is held as in RUN-HISTORY,
    but may begin a step of a handler. No later record passes such a call. Only a worker records the
    marker, and not for a saga's undos, nor for `TimeoutError` and the library's errors, which a
    replay raises again.
[RUN-RETRY-GATHERED] If such an exception ends a task that is awaited or gathered, the next step or
    child of the task's creator gets that marker too, in a handler or not.
"""

from durable_core.engines.records import IN_HANDLER, guarding_keys
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history._sagas import BLOCKED


def marked_calls(records: Records) -> list[str]:
    """Returns the calls begun in the handlers of possible bugs, unless a force excuses them.

    A call inside a step is left out, because no replay has to reach it.
    Test: `test_twin_a_handler_inside_a_step_function_survives_a_crash`.

    So is the step of a blocked saga, which compensates for nothing. [RUN-SAGA-BLOCKED]
    """
    searched = records.loaded_without_backlog
    if records.was_forced:
        searched = list(guarding_keys(records, list(searched)))[::-1]
    return [
        key.removeprefix(IN_HANDLER)
        for key in searched
        if key.startswith(IN_HANDLER) and not records[key] and key != IN_HANDLER + BLOCKED
    ]
