"""For test tools: runs a pass under a `Probe`, which observes its calls and decides their fate."""

from collections.abc import Awaitable, Callable
from datetime import timedelta
from functools import partial
from typing import cast

from durable_core import _seam
from durable_core._claim import Claim
from durable_core._records.probe import CallKind, Probe
from durable_core._records.records import Records
from durable_core.client import monotonic_of
from durable_core.contract import Durable, E, Finished, Pass, T
from durable_core.execution._outcomes import Completed, Outcome, folded
from durable_core.run import Run

__all__ = ["CallKind", "Probe", "has_probes", "probed_pass"]


def has_probes() -> bool:
    """Returns whether the engine takes a `Probe`. Otherwise it takes a `StepInterceptor`."""
    return _seam.new_engine is not None


async def probed_pass(
    store: Durable[E],
    holder: Pass,
    function: Callable[[Run[E]], Awaitable[T]],
    probe: Probe,
    *,
    budget: timedelta,
    alive: timedelta,
    again_in: Callable[[int, BaseException], timedelta | None],
) -> Outcome[T]:
    """Advances a workflow by one pass, and retries its steps as a worker does.

    Nothing is recorded about its end, and `Again` is returned as the value of `Completed`.

    Args:
        store: The store.
        holder: The result of `checkpointer.claim(workflow, budget, alive)`.
        function: The workflow function.
        probe: Observes this pass.
        budget: As given to `claim`.
        alive: As given to `claim`.
        again_in: Returns the backoff after so many failures in a row, or `None` to give up.

    Raises:
        Fenced: Another pass has taken the workflow.
        BaseException: Whatever the workflow function raises.
    """
    engine = _seam.new_engine
    assert engine is not None
    monotonic = monotonic_of(store)
    arrived = monotonic()
    claim = Claim(holder, budget, alive, monotonic, arrived, arrived)
    loaded = await store.checkpointer.load(holder.workflow)
    if (refusal := engine.refusal_of(loaded)) is not None:
        raise refusal
    records = Records(store.checkpointer, claim, loaded, None)
    records.hooks.probe = probe
    active = engine.new_pass(records, store, _seam.WorkersRetries(again_in, is_redelivered=True))
    probe.look_now = partial(_look_now, records, probe.look_now)
    outcome = await active.execute(function, Run[E])
    if isinstance(outcome, Finished):
        return Completed(cast("T", outcome.value))  # only its plain form: the reader parses it
    await active.record_read_answers()
    return folded(outcome)


def _look_now(records: Records, poll: Callable[[], None] | None) -> None:
    """A pass polls only while a branch waits. Otherwise it finds the news before its next call."""
    records.make_stale()
    if poll is not None:
        poll()
