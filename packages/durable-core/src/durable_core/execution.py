"""One pass of a workflow over a bare checkpointer: for applications that have a queue of their own,
and no `Worker`.
"""

import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from datetime import datetime, timedelta
from typing import Generic, TypeAlias, cast

from durable_core._engine.claim import Claim
from durable_core._engine.passes import BUDGET, ActivePass
from durable_core._engine.records import Records
from durable_core.contract import Checkpointer, Durable, E, Finished, Pass, T, T_co, Value, Wait
from durable_core.deprecation import current_store
from durable_core.errors import Swallowed
from durable_core.events import Observer
from durable_core.keys import INPUT, check_duration
from durable_core.run import Again, Run

__all__ = ["ALIVE", "BUDGET", "Blocked", "Completed", "Outcome", "Sleeping", "resume"]

ALIVE = timedelta(minutes=1)


class Completed(Value, Generic[T_co]):
    """The workflow is finished.

    `value` is what its function returned, as it would come back from the store.
    """

    value: T_co


class Sleeping(Value):
    """The workflow waits, until `due` at the latest; `key` is the wait that is due then.

    `waiting` are the sorted keys of all awaited values and sleeps, `listening` those of all
    receives.
    """

    key: str
    due: datetime
    waiting: tuple[str, ...]
    listening: tuple[str, ...]


class Blocked(Value):
    """The workflow waits for a value or a message, without a deadline.

    The keys are as in `Sleeping`.
    """

    waiting: tuple[str, ...]
    listening: tuple[str, ...]


Outcome: TypeAlias = Completed[T] | Sleeping | Blocked
"""How a pass ended."""


async def resume(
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
    inspect_only: bool = False,
) -> Outcome[T]:
    """Advances a workflow by one pass, and returns how the pass ended.

    The caller claims the workflow before and releases it afterwards. Only the steps renew the claim
    meanwhile, and the outcome is not recorded.

    [RUN-RESUME-SWALLOWED] A body that returns after hiding a suspension is refused with
        `Swallowed`, which names every key that the pass waits for. A `Worker` lets such a workflow
        wait, and logs it once for each body.
    [RUN-RESUME-AGAIN] When the body returns `Again`, the workflow is restarted, which releases the
        claim. The outcome is a `Sleeping` that is due at once.

    Args:
        checkpointer: Where the records are.
        holder: What `checkpointer.claim(workflow, budget, alive)` returned.
        body: The workflow's function.
        budget: As given to `claim`.
        alive: As given to `claim`.
        records: What `load` returned after the claim. By default they are loaded.
        observer: Is called with the events of the steps.
        monotonic: Returns seconds that advance with the store's clock. For tests that move that
            clock.
        durable: The whole store, which `run.child` needs.
        inspect_only: For tests: a hidden suspension is returned like any other, and `Again` as the
            value of `Completed`.

    Returns:
        `Completed`, `Sleeping` or `Blocked`.

    Raises:
        Fenced: Another pass has taken the workflow, or the store did not answer for `alive`.
        Swallowed: The body hid a suspension.
        NotEncodable: The store cannot hold what the body returned.
        BaseException: Whatever the body raises.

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
    checkpointer, arrived = current_store(checkpointer), monotonic()
    claim = Claim(holder, budget, alive, monotonic, arrived, arrived)
    loaded = await checkpointer.load(holder.workflow) if records is None else records
    active = ActivePass(
        Records(checkpointer, claim, loaded, observer),
        None if durable is None else current_store(durable),
    )
    ended = await active.outcome(body)
    if not isinstance(ended, Finished):
        if active.hidden and not inspect_only:
            raise Swallowed(holder.workflow, active.hidden)
        return folded(ended)
    value: object = ended.value
    if isinstance(value, Again) and not inspect_only:
        await checkpointer.restart(
            holder, cast("Again[object]", value).value, after=active.run.seen
        )
        return Sleeping(INPUT, claim.now(), (), ())
    # no outcome is recorded here, and another delivery must not read a message that came since
    if not inspect_only:
        await active.run.record_looks()
    return Completed(ended.value)


def folded(waits: Iterable[Wait]) -> Sleeping | Blocked:
    """Returns the outcome of a pass that suspended: the earliest deadline wins, ties go to the
    least key.

    Clauses: [RUN-RESUME-OUTCOME]
    """
    reached = sorted(waits, key=lambda wait: wait.key)
    waiting = tuple(wait.key for wait in reached if wait.kind != "message")
    listening = tuple(wait.key for wait in reached if wait.kind == "message")
    dues = [(wait.due, wait.key) for wait in reached if wait.due is not None]
    if not dues:
        return Blocked(waiting, listening)
    due, key = min(dues)
    return Sleeping(key, due, waiting, listening)
