"""Makes a decision of a pass that has returned, or waits."""

from collections.abc import Mapping
from typing import cast

from durable_core import history, keys
from durable_core._engine.passes.worker_pass import as_old_pass
from durable_core._records.records import Records
from durable_core._records.unasked import log_unasked
from durable_core._seam import TurnPass
from durable_core.contract import Wait
from durable_core.history._snoozes import SNOOZE
from durable_core.history.sealing import Sealer
from durable_core.run import Again
from durable_core.worker._decisions import Finish, Pause
from durable_core.worker._sealing import seal_retry

# waits shown to operators; waits for a value are always shown, because somebody can answer them
_MAX_WAITS = 20


async def decide_finish(
    active: TurnPass, value: object, unasked: tuple[str, ...]
) -> tuple[Finish, list[str]]:
    """Decides for a workflow that has returned, and logs any unread input.

    Also returns the unread answers that `Again` removes.

    Clauses: [RUN-SIGNAL] [RUN-EARLY]
    """
    workflow = active.records.workflow
    early = active.early
    if not isinstance(value, Again):
        log_unasked(workflow, unasked, active.records)
        early.log_unread_signals()
        return Finish(value, early.skip_signals(active.seen)), []
    await active.records.refresh()  # an answer may have come during the last step
    if (old_pass := as_old_pass(active)) is not None:
        old_pass.prepare_again()
    discarded = await early.discarded(active.called)
    early.log_late_signals()
    unasked = tuple(key for key in unasked if key not in discarded)
    log_unasked(workflow, unasked, active.records)
    again = cast("Again[object]", value)  # its value may be anything
    return Finish(again, await early.carry_over(active.seen), "began again"), discarded


def decide_pause(
    active: TurnPass, waits: tuple[Wait, ...], sealer: Sealer, traces: Mapping[str, str]
) -> Pause:
    """Decides for a workflow that waits. `traces` are those of the steps that are retried."""
    if active.records.has_signals and any(wait.kind == "message" for wait in waits):
        active.early.report_unasked_signal()  # [RUN-SIGNAL-STRAY]
    due = min((wait.due for wait in waits if wait.due is not None), default=None)
    ending = "waiting" if due is None else "sleeping"
    if looks := active.looks:  # [RUN-REVIVED-LOOK]
        moments = [due, *(looks.get(wait.key) for wait in waits)]
        due = min(filter(None, moments), default=None)
    for_values = [wait for wait in waits if wait.kind == "value"]
    others = [wait for wait in waits if wait.kind != "value"]
    room = max(0, _MAX_WAITS - len(for_values))
    shown = (*for_values, *others[:room])
    retrying = _retrying(active.records, waits)
    if retrying is None:
        return Pause(due, shown, ending)
    key, reason = retrying
    reason = seal_retry(sealer, reason, active.records, key)
    return Pause(due, shown, ending, reason, traces.get(key, ""))


def _retrying(records: Records, waits: tuple[Wait, ...]) -> tuple[str, str] | None:
    """Returns a step that waits for its retry, and why."""
    for wait in waits:
        may_be_backoff = wait.kind == "time" and wait.type != SNOOZE
        last = history.last_attempt(records, wait.key) if may_be_backoff else None
        if last is not None and last.due is not None and keys.CHILD + wait.key not in records:
            return wait.key, f"step {wait.key!r}: {last.kind}: {last.message}"
    return None
