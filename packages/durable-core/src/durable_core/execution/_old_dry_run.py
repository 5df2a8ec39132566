"""Is `_dry_run` for the engine of `durable_core._engine`."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from datetime import timedelta
from typing import Generic, cast

from durable_core import keys
from durable_core._engine.versions import unreached_calls
from durable_core._failure_report import leaves
from durable_core._records.records import Records
from durable_core.contract import Checkpointer, E, Finished, Pass, Recorded, Wait, Written
from durable_core.errors import Cancelled, OutcomeUnknown
from durable_core.execution import ActivePass, StepInterceptor, execute_pass
from durable_core.execution._dry_run import DECIDED_BY_HISTORY, DryRun, detached_claim
from durable_core.history import is_outcome_unknown
from durable_core.history._engine_mark import has_later_engines_mark
from durable_core.history.reader._later_release import of_later_release
from durable_core.run import Run


async def old_dry_run(
    checkpointer: Checkpointer[E],
    workflow: str,
    history: Mapping[str, Written],
    function: Callable[[Run[E]], Awaitable[object]],
    timeout: timedelta,
) -> DryRun:
    """See `dry_run`."""
    loaded = {key: written.value for key, written in history.items()}
    if has_later_engines_mark(loaded):
        raise of_later_release(workflow, "replay")
    copy = cast("Checkpointer[E]", _Copy(checkpointer, history))  # it needs nothing else
    records = Records(copy, detached_claim(workflow, history), loaded, None)
    interceptor = _StopAll(records)
    active = ActivePass(records, interceptor=interceptor)
    ending: Finished[object] | tuple[Wait, ...] | None = None
    error: Exception | None = None
    deadline = asyncio.timeout(timeout.total_seconds())
    try:
        async with deadline:
            ending = (await execute_pass(active, function)).outcome
    except Cancelled:
        pass
    except Exception as raised:
        error = raised
    is_decided = error is not None and (
        bool(active.replay.failures.final_steps)
        or all(isinstance(leaf, DECIDED_BY_HISTORY) for leaf in leaves(error))
    )
    unanswered = (wait.key for wait in active.calls.state.suspended if wait.kind == "value")
    patches = (key for key in records.written if key.startswith(keys.PATCH))
    return DryRun(
        ending,
        error,
        is_decided=is_decided,
        has_timed_out=deadline.expired(),
        stopped=(*interceptor.stopped, *unanswered),
        signals=frozenset(active.early.asked),
        reached=frozenset(active.replay.reached),
        unread=tuple(await unreached_calls(records, active.replay.reached)),
        skipped=tuple(active.replay.order.log.skipped),
        has_new_patch=any(records[key] for key in patches),
    )


class _Copy(Generic[E]):
    """Stands in for a checkpointer.

    The copy has no way to reach the store, and discards the markers that the engine writes.
    """

    def __init__(self, checkpointer: Checkpointer[E], history: Mapping[str, Written]) -> None:
        self.roundtrip = checkpointer.roundtrip
        self._history = history

    async def load(self, workflow: str, /, *, skip: int = 0) -> dict[str, object]:
        return {}

    async def history(self, workflow: str, /) -> Mapping[str, Written]:
        return self._history

    async def record(
        self, holder: Pass, key: str, value: object, /, *, took: timedelta | None = None
    ) -> Recorded:
        return Recorded(self.roundtrip(value), True)


class _StopAll(StepInterceptor[E]):
    """Stops each call that would begin something, and notes the call's key."""

    def __init__(self, records: Records[E]) -> None:
        self._records = records
        self.stopped: list[str] = []

    def may_run(self, key: str) -> bool:
        if is_outcome_unknown(self._records, key):  # as in every pass: it has nothing to begin
            raise OutcomeUnknown(self._records.workflow, key)
        self.stopped.append(key)
        return False

    def may_record(self, key: str) -> bool:
        return key.startswith(keys.PATCH) or self.may_run(key)
