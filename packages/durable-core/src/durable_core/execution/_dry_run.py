"""Replays a history on a copy in memory, up to the first calls that would begin anything."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from datetime import UTC, datetime, timedelta
from itertools import islice
from typing import Generic, NamedTuple, cast

from durable_core import _seam, keys
from durable_core._claim import Claim
from durable_core._failure_report import leaves
from durable_core._marks import step_of
from durable_core._records.probe import CallKind, Probe
from durable_core._records.records import Records
from durable_core.contract import Checkpointer, E, Finished, Pass, Recorded, Wait, Written
from durable_core.errors import Cancelled, GiveUp, OutcomeUnknown, StepFailed
from durable_core.run import Run

DECIDED_BY_HISTORY = (StepFailed, OutcomeUnknown, GiveUp)
PATIENCE = timedelta(seconds=10)  # for a branch that awaits something outside the run

_BUDGET = timedelta(days=1)  # nothing renews this claim


class DryRun(NamedTuple):
    """How a replay without steps and writes has ended.

    Attributes:
        ending: The function's result or its waits, or `None` if it has raised or was cancelled.
        error: What it has raised, or the engine's refusal of the history or of the code.
        is_decided: That error follows from the history, as the failure of a step does.
        has_timed_out: The error is the end of the time limit.
        stopped: The calls that would run, write or wait for a signal next.
        signals: Those of them that are waits for a signal, and perhaps earlier such waits.
        reached: The names of the calls that the function has made.
        unread: The calls that have records, and that it has not made.
        skipped: The parallel calls that it did not make at their position in the order.
        has_new_patch: It has passed a `run.patched` that has no record, and would be true.
    """

    ending: Finished[object] | tuple[Wait, ...] | None
    error: Exception | None
    is_decided: bool = False
    has_timed_out: bool = False
    stopped: tuple[str, ...] = ()
    signals: frozenset[str] = frozenset()
    reached: frozenset[str] = frozenset()
    unread: tuple[str, ...] = ()
    skipped: tuple[str, ...] = ()
    has_new_patch: bool = False


async def dry_run(
    checkpointer: Checkpointer[E],
    workflow: str,
    history: Mapping[str, Written],
    function: Callable[[Run[E]], Awaitable[object]],
    timeout: timedelta,
) -> DryRun:
    """Replays a history that has no outcome. Only the codec of `checkpointer` is used."""
    engine = _seam.new_engine
    assert engine is not None
    claim = detached_claim(workflow, history)
    copy = cast("Checkpointer[E]", _Copy(checkpointer, claim, history))  # it needs nothing else
    loaded = await copy.load(workflow)
    if (refusal := engine.refusal_of(loaded)) is not None:
        return DryRun(None, refusal)
    records = Records(copy, claim, loaded, None)
    records.hooks.probe = _HoldAll()
    ending: Finished[object] | tuple[Wait, ...] | None = None
    error: Exception | None = None
    deadline = asyncio.timeout(timeout.total_seconds())
    try:
        active = engine.new_pass(records, None)
    except Exception as unreadable:
        return DryRun(None, unreadable)
    try:
        async with deadline:
            ending = await active.execute(function, Run[E])
    except Cancelled:
        pass
    except Exception as raised:
        error = raised
    waits = ending if isinstance(ending, tuple) else ()
    patches = (key for key in records.written if key.startswith(keys.PATCH))
    return DryRun(
        ending,
        error,
        is_decided=error is not None and all(map(_is_decided, leaves(error))),
        has_timed_out=deadline.expired(),
        stopped=tuple(wait.key for wait in waits if wait.kind == "value"),
        signals=frozenset(active.early.unanswered),
        reached=frozenset(active.reached),
        unread=await active.unreached(),
        has_new_patch=any(records[key] for key in patches),
    )


def _is_decided(error: BaseException) -> bool:
    return isinstance(error, DECIDED_BY_HISTORY) or step_of(error) is not None


def detached_claim(workflow: str, history: Mapping[str, Written]) -> Claim:
    """Returns a claim that no store knows, as of now."""
    local_time = datetime.now(UTC)  # noqa: TID251 - only a claim has the store's time
    now = max([local_time, *(written.at for written in history.values())])
    began = time.monotonic()
    return Claim(Pass(workflow, 0, now), _BUDGET, PATIENCE, time.monotonic, began, began)


class _HoldAll(Probe):
    def may_begin(self, key: str, kind: CallKind) -> bool:
        return False


class _Copy(Generic[E]):
    """Stands in for a checkpointer. It has no way to reach the store."""

    def __init__(
        self, checkpointer: Checkpointer[E], claim: Claim, history: Mapping[str, Written]
    ) -> None:
        self.roundtrip = checkpointer.roundtrip
        self._claim = claim
        self._history = dict(history)

    async def load(self, workflow: str, /, *, skip: int = 0) -> dict[str, object]:
        return {key: written.value for key, written in islice(self._history.items(), skip, None)}

    async def history(self, workflow: str, /) -> dict[str, Written]:
        return dict(self._history)

    async def record(
        self, holder: Pass, key: str, value: object, /, *, took: timedelta | None = None
    ) -> Recorded:
        new = Written(self.roundtrip(value), self._claim.now(), took, holder.token)
        stored = self._history.setdefault(key, new)
        return Recorded(stored.value, stored is new)
