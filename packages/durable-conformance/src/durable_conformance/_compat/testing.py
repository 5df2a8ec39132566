"""`one_pass` and `crash_everywhere` with the results that the first release gave."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from types import MappingProxyType
from typing import cast

from durable_conformance import testing
from durable_conformance.memory import MemoryEffect
from durable_core import JsonCodec, keys
from durable_core.client import monotonic_of
from durable_core.contract import CheckpointCodec, Checkpointer, Durable, E, T
from durable_core.errors import DurableError
from durable_core.execution import ALIVE, BUDGET, Outcome, resume
from durable_core.run import Run


async def one_pass(
    store: Durable[E] | Checkpointer[E],
    workflow: str,
    body: Callable[[Run[E]], Awaitable[T]],
    *,
    budget: timedelta = BUDGET,
    alive: timedelta = ALIVE,
) -> Outcome[T]:
    """Claims a workflow, calls `durable_core.resume`, and releases it.

    Raises: `DurableError` when another pass holds it.
    """
    checkpointer = cast("Checkpointer[E]", getattr(store, "checkpointer", store))
    holder = await checkpointer.claim(workflow, budget, alive)
    if holder is None:
        raise DurableError(f"workflow {workflow!r} is held by another pass")
    try:
        return await resume(
            checkpointer, holder, body, budget=budget, alive=alive, monotonic=monotonic_of(store)
        )
    finally:
        await checkpointer.release(holder)


async def crash_everywhere(
    body: Callable[[Run[MemoryEffect]], Awaitable[T]],
    answers: Mapping[str, object] = MappingProxyType({}),
    /,
    *,
    value: object = None,
    workflow: str = "workflow/1",
    codec: CheckpointCodec[str] | None = None,
    ignore: Sequence[object] = (),
) -> testing.Survived[T]:
    """Calls `durable_conformance.testing.crash_everywhere`.

    The value is as it is stored, and the keys are those of format 1.
    """
    survived = await testing.crash_everywhere(
        body, answers, value=value, workflow=workflow, codec=codec or JsonCodec(), ignore=ignore
    )
    return replace(
        survived,
        keys=tuple(_plain_name(key) for key in survived.keys if not key.startswith(keys.LIFE)),
    )


def _plain_name(key: str) -> str:
    return key.partition(":")[2] if key.startswith((keys.SLEEP, keys.CLOCK, keys.READ)) else key
