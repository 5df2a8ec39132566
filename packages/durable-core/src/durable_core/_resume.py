"""Runs one pass of a workflow function: for an application with its own queue, and the worker."""

import time
from collections.abc import Awaitable, Callable, Mapping
from datetime import timedelta
from functools import partial
from inspect import iscoroutinefunction, isroutine
from typing import cast

from durable_core import keys
from durable_core._again import Again

# `Run` imports these modules lazily. They are loaded here, so that no pass waits for an import.
from durable_core._engine import steps as steps
from durable_core._engine import waits as waits
from durable_core._engine.active_pass import ActivePass
from durable_core._engine.failures import is_worth_retrying
from durable_core._engine.foreign import refuse_counted_limits
from durable_core._engine.records import Records
from durable_core._outcomes import Completed, Outcome, folded
from durable_core._steps.checks import result_as_declared
from durable_core._steps.storing import as_stored
from durable_core._values.plain_form import is_dict
from durable_core.contract import Checkpointer, Finished, Pass, Wait
from durable_core.engines.claim import ALIVE, BUDGET, Claim
from durable_core.errors import Misconfigured, NeedsFlow, NotEncodable, shortened
from durable_core.history._classes import ReplayOutdated
from durable_core.parsing import signature_of
from durable_core.run import Run

type WorkflowFunction[E, T] = Callable[[Run[E]], Awaitable[T]]


async def resume[E, T](
    checkpointer: Checkpointer[E],
    holder: Pass,
    body: WorkflowFunction[E, T],
    *,
    budget: timedelta = BUDGET,
    alive: timedelta = ALIVE,
    records: Mapping[str, object] | None = None,
) -> Outcome[T]:
    """Advances a workflow by one pass, and returns `Completed`, `Sleeping` or `Blocked`.

    The caller claims the workflow before and releases the claim afterwards. Only the steps renew
    the claim meanwhile, and the outcome is not recorded.

    Args:
        checkpointer: Where the records are.
        holder: The result of `checkpointer.claim(workflow, budget, alive)`.
        body: The workflow function.
        budget: As given to `claim`.
        alive: As given to `claim`.
        records: The result of `load` after the claim. By default `resume` loads the records.

    Raises:
        Fenced: Another pass has taken the workflow, or the store was unavailable for `alive`.
        Swallowed: The workflow function swallowed a suspension.
        HistoryLeft: The function would act before it has reached a recorded call.
        NeedsFlow: The function or its history needs the full engine.
        BaseException: Whatever the workflow function raises.
    """
    keys.check_duration(budget, "budget")
    keys.check_duration(alive, "alive")
    # The caller may have passed on the `None` of a failed `claim` without checking it.
    if not isinstance(cast("object", holder), Pass):
        raise TypeError(
            f"resume() was given {holder!r} for a pass: `claim` returns None while another one "
            "holds the workflow"
        )
    check_function(body)
    refuse_counted_limits(checkpointer)
    now = time.monotonic()
    claim = Claim(holder, budget, alive, time.monotonic, now, now)
    while True:
        history = Records(checkpointer, claim)
        history.add(await checkpointer.load(holder.workflow) if records is None else records)
        try:
            return await _advance(history, body)
        except ReplayOutdated:  # [RUN-CAUGHT-LOADED]
            records = None


async def _advance[E, T](history: Records[E], body: WorkflowFunction[E, T]) -> Outcome[T]:
    # The workflow has finished already, so the queue has delivered it twice.
    if keys.OUTCOME in history.values:
        # The cast holds because the outcome is the stored result of this function.
        return Completed(cast("T", history.values[keys.OUTCOME]))
    active = ActivePass(history, will_retry=is_worth_retrying)
    ended = await execute_pass(active, body)
    if not isinstance(ended, Finished):
        return folded(ended)
    # Record the empty inbox reads, so that a repeated delivery does not read a later message.
    await active.record_what_is_due()
    return Completed(ended.value)


async def execute_pass[E, T](
    active: ActivePass[E], function: WorkflowFunction[E, T]
) -> Finished[T] | list[Wait]:
    """Runs one pass, and returns the result in the form for the store, or else the waits."""
    ended = await active.execute(partial(function, Run(active)))
    if not isinstance(ended, Finished):
        return ended
    value = result_as_declared(function, ended.value)
    if isinstance(value, Again):
        raise NeedsFlow(active.workflow, "returns `Again`")
    if is_dict(value) and keys.CANCELLED in value:
        raise NotEncodable("it would be read as a cancellation", active.workflow, keys.OUTCOME)
    stored = as_stored(active.records.checkpointer, active.workflow, keys.OUTCOME, value)
    # The result is returned in its stored form, as every later reader gets it.
    return Finished(cast("T", stored))


def check_function(given: object) -> None:
    """Refuses anything but an `async def` that takes the run, including a `@workflow` or a job."""
    function: object = getattr(given, "func", given)  # unwraps a `functools.partial`
    if not (callable(given) and isroutine(function) and iscoroutinefunction(function)):
        raise Misconfigured(
            f"core's engine runs a plain `async def`, not {shortened(given)}: for a @workflow or a "
            "job, import from `durable_flow.runtime` in place of `durable_core`"
        )
    try:
        signature_of(given, follow_wrapped=False).bind("run")
    except TypeError:
        raise Misconfigured(
            f"{shortened(given)} must take the run as its only argument: read the input with "
            "`await run.input(...)`"
        ) from None
