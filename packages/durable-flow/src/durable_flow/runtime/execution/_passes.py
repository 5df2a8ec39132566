"""Runs one pass of a workflow."""

import time
from collections.abc import Awaitable, Callable, Mapping
from datetime import timedelta
from typing import cast

from durable_core import Completed, Outcome, Sleeping
from durable_core.contract import Checkpointer, Durable, Finished, Pass
from durable_core.engines.failures import ReplayOutdated
from durable_core.engines.steps import folded
from durable_core.errors import Cancelled, Swallowed
from durable_core.keys import INPUT, check_duration
from durable_flow.runtime._claim import Claim
from durable_flow.runtime._engine.cancellation.children import cancel_children
from durable_flow.runtime._engine.interception import StepInterceptor
from durable_flow.runtime._engine.passes import BUDGET, ActivePass, PassResult, prepare_restart
from durable_flow.runtime._engine.passes.read_ahead import ReadAhead
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._introspection.lazy_imports import finish_own_imports
from durable_flow.runtime._operations.family import PARENT_ENDED
from durable_flow.runtime.events import Observer
from durable_flow.runtime.execution._holds import free_all, free_ended
from durable_flow.runtime.execution._versions import bind_version, find_version, needs_choice
from durable_flow.runtime.history._refusals import force_request
from durable_flow.runtime.run import Again, Run

ALIVE = timedelta(minutes=1)
"""The default of `alive`: how long a lease lasts without a heartbeat."""


async def resume[E, T](
    checkpointer: Checkpointer[E],
    holder: Pass,
    body: Callable[[Run[E]], Awaitable[T]],
    *,
    budget: timedelta = BUDGET,
    alive: timedelta = ALIVE,
    records: Mapping[str, object] | None = None,
    observer: Observer | None = None,
    monotonic: Callable[[], float] = time.monotonic,
    durable: Durable[E] | None = None,
    force: bool = False,
    inspect_only: bool = False,
    interceptor: StepInterceptor[E] | None = None,
) -> Outcome[T]:
    """Advances a workflow by one pass, and returns how the pass ended.

    The caller claims the workflow before and releases the claim afterwards. Only the steps renew
    the claim meanwhile, and the outcome is not recorded.

    [RUN-RESUME-SWALLOWED] `resume` refuses a workflow function that returns after swallowing a
        suspension with `Swallowed`, which names every key for which the pass waits. A `Worker` lets
        such a workflow wait, and warns once for each workflow function.
    [RUN-RESUME-AGAIN] When the workflow function returns `Again`, the workflow is restarted, and
        the restart releases the claim. The outcome is a `Sleeping`, due immediately.

    Args:
        checkpointer: Where the records are.
        holder: The result of `checkpointer.claim(workflow, budget, alive)`.
        body: The workflow function.
        budget: As given to `claim`.
        alive: As given to `claim`.
        records: The result of `load` after the claim. By default `resume` loads the records.
        observer: Is called with the events of the steps.
        monotonic: Returns seconds that advance with the store's clock. For tests that move that
            clock.
        durable: The whole store, which `run.child` needs.
        force: After `HistoryLeft`, go on without the recorded calls that the function misses.
        inspect_only: For tests: a swallowed suspension is returned like any other, and `Again` as
            the value of `Completed`.
        interceptor: For test tools: observes the calls, and decides what the steps do.

    Returns:
        `Completed`, `Sleeping` or `Blocked`.

    Raises:
        Fenced: Another pass has taken the workflow, or the store was unavailable for `alive`.
        Misconfigured: The run began with another version of the function.
        Swallowed: The workflow function swallowed a suspension.
        HistoryLeft: The function would act before it has reached a recorded call.
        NotEncodable: The store cannot hold the workflow's result.
        BaseException: Whatever the workflow function raises.

    Example:
        ```python
        holder = await checkpointer.claim("order/42", budget, alive)
        if holder is not None:
            try:
                outcome = await resume(checkpointer, holder, order, budget=budget, alive=alive)
            finally:
                await checkpointer.release(holder)
        ```
    """
    check_duration(budget, "budget")
    check_duration(alive, "alive")
    if not isinstance(cast("object", holder), Pass):
        raise TypeError(
            f"resume() was given {holder!r} for a pass: `claim` returns None while another one "
            "holds the workflow"
        )
    arrived = monotonic()
    finish_own_imports()
    claim = Claim(holder, budget, alive, monotonic, arrived, arrived)
    if records is None:
        records = await checkpointer.load(holder.workflow)
    if needs_choice(body, records):
        body = await find_version(body, holder.workflow, records, durable)
        records = await bind_version(body, checkpointer, claim, records)
    known = Records(checkpointer, claim, records, observer)
    if force:
        await known.note(*force_request())
    result = None
    while True:
        active = ActivePass(known, durable, interceptor=interceptor)
        try:
            result = await _execute_and_withdraw(active, body)
            break
        except ReplayOutdated:  # [RUN-CAUGHT-LOADED]
            known = Records(checkpointer, claim, await checkpointer.load(holder.workflow), observer)
    if not isinstance(result.outcome, Finished):
        if result.hidden and not inspect_only:
            raise Swallowed(holder.workflow, result.hidden)
        await active.waits.record_read_answers()
        return folded(result.outcome)
    value = result.outcome.value
    if inspect_only:
        return Completed(value)
    if isinstance(value, Again):
        await prepare_restart(durable, known, active, result.seen)
        await checkpointer.restart(holder, cast("Again[object]", value).value, after=result.seen)
        return Sleeping(INPUT, claim.now(), (), ())
    # `resume` records no outcome, so a later pass may replay the workflow. It must not read a
    # message that has arrived since.
    await active.record_empty_reads()
    if durable is not None and known.may_have_children:
        await cancel_children(durable, known, PARENT_ENDED)
    return Completed(value)


async def _execute_and_withdraw[E, T](
    active: ActivePass[E], function: Callable[[Run[E]], Awaitable[T]]
) -> PassResult[T]:
    """Executes a pass, and gives up the slots and wait lists no longer needed.

    Clauses: [RUN-STEP-WITHDRAW] [RUN-HOLD-ENDS]
    """
    try:
        result = await execute_pass(active, function)
    except ReplayOutdated:  # the next pass still needs its slots
        raise
    except Exception, Cancelled:
        await active.steps.limits.withdraw()
        # `resume` never retries a workflow, so its slots are not kept for a retry.
        await free_all(active.records.claim.store, active.records)
        raise
    await active.steps.limits.withdraw()
    if active.records.hold_markers and isinstance(result.outcome, Finished):
        await free_all(active.records.claim.store, active.records)
    elif active.records.hold_markers:
        await free_ended(active)
    return result


async def execute_pass[E, T](
    active: ActivePass[E], body: Callable[[Run[E]], Awaitable[T]]
) -> PassResult[T]:
    """Calls a workflow's function for one pass, and returns how the pass ended.

    `resume`, `replay` and the `Worker` are built on this function, which records no outcome and
    releases no claim. Cancelling this call cancels the workflow function, and waits for the calls
    in flight.

    Args:
        active: A pass that has not been executed yet.
        body: The workflow function.

    Raises:
        Fenced: Another pass has taken the workflow, or the store was unavailable.
        NotEncodable: The store cannot hold the workflow's result.
        BaseException: Whatever the workflow function raises.
    """
    return await active.execute(body, Run(active))


def read_ahead[E](run: Run[E]) -> ReadAhead[E]:
    """Returns the replayer of a workflow's steps in another thread, as for `BlockingRun`."""
    return ReadAhead(run._pass)  # pyright: ignore[reportPrivateUsage]


def check_storable[E](run: Run[E], key: str, value: object) -> None:
    """Checks a value as a record is checked, for a step that must know before returning.

    Any thread may call this function. Nothing is written.

    Raises:
        NotEncodable: The store's codec or the store's size limit refuses the value.
    """
    run._pass.records.as_stored(key, value)  # pyright: ignore[reportPrivateUsage]
