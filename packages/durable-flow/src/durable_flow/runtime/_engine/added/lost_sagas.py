"""Stops code that has no `Saga` from continuing an undone saga, as after a rollback.

    await run.step("charge", charge)  # recorded in a block, whose undo has refunded it
    await run.step("ship", ship)

The saga code makes this check once the workflow enters a `Saga`, and under `@workflow` from the
first call. It never runs for a plain function that has lost its `Saga`, so the engine checks that
case.
Test: `test_code_from_before_the_saga_neither_ships_nor_refunds`.

[RUN-ADDED-LOST-SAGA] If a workflow that has entered no saga makes one of the first twenty calls of
    an undone block, it fails before it begins another step or child. A retry with the saga's code
    runs the undos that are left.
"""

from collections.abc import Container

from durable_core.errors import Misconfigured
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history._sagas import undone_calls


def refusal_for_lost_saga(records: Records, called: Container[str]) -> Misconfigured | None:
    """Returns the error for a pass without sagas, if it has made a call of an undone block."""
    call = next((call for call in undone_calls(records) if call in called), None)
    if call is None:
        return None
    return Misconfigured(
        f"workflow {records.workflow!r} cannot replay its undone saga at {call!r}: that call is in "
        "no saga now. Restore the code that it ran with, or put the change behind `run.patched`, "
        "and then retry it"
    )
