"""Turns the result of a pass, which has returned or is waiting, into a decision."""

from collections.abc import Mapping
from typing import cast

from durable_core.contract import Wait
from durable_core.engines.records import seal_retry
from durable_core.history.sealing import Sealer
from durable_flow.runtime._engine.pass_warnings import log_unasked
from durable_flow.runtime._engine.passes import WorkerPass
from durable_flow.runtime.execution import PassResult
from durable_flow.runtime.run import Again
from durable_flow.runtime.worker._endings.decisions import Finish, Pause

# How many waits operators are shown. Waits for a value are shown even beyond that, because somebody
# can answer them.
_MAX_WAITS = 20


async def decide_finish(
    active: WorkerPass, result: PassResult[object], value: object
) -> tuple[Finish, list[str]]:
    """Returns the decision for a workflow that has returned, and logs any unread input.

    Also returns the keys of the unread answers that `Again` removes.

    Clauses: [RUN-SIGNAL] [RUN-EARLY]
    """
    workflow = active.records.workflow
    if not isinstance(value, Again):
        log_unasked(workflow, result.unasked, active.records)
        return Finish(value, active.discard_signals(result.seen)), []
    seen, discarded = await active.prepare_again(result.seen)
    unasked = tuple(key for key in result.unasked if key not in discarded)
    log_unasked(workflow, unasked, active.records)
    again = cast("Again[object]", value)  # `Again` may hold any value
    return Finish(again, await active.carry_over(seen), "began again"), discarded


def decide_pause(
    active: WorkerPass, waits: tuple[Wait, ...], sealer: Sealer, traces: Mapping[str, str]
) -> Pause:
    """Returns the decision for a waiting workflow. `traces` has failed steps' tracebacks."""
    due = min((wait.due for wait in waits if wait.due is not None), default=None)
    ending = "waiting" if due is None else "sleeping"
    # Wake up in time to check whether a revived child has ended. [RUN-REVIVED-LOOK]
    if looks := active.looks:
        moments = [due, *(looks.get(wait.key) for wait in waits)]
        due = min(filter(None, moments), default=None)
    for_values = [wait for wait in waits if wait.kind == "value"]
    others = [wait for wait in waits if wait.kind != "value"]
    room = max(0, _MAX_WAITS - len(for_values))
    shown = (*for_values, *others[:room])
    retrying = active.retrying
    if retrying is None:
        return Pause(due, shown, ending)
    key, reason = retrying
    reason = seal_retry(sealer, reason, active.records, key)
    return Pause(due, shown, ending, reason, traces.get(key, ""))
