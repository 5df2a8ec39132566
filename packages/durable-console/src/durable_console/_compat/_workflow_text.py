"""`tables.workflow` of versions 0.1 and 0.2, which takes the facts of a run one by one."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from types import MappingProxyType

# A package comes before its modules, or two threads that import them can deadlock.
from durable_console import _cli as _cli
from durable_console._cli import workflow_text
from durable_console._service.recovery.offers import Recovery
from durable_console._service.run_view import RunView
from durable_console._service.status.holdings import Holding
from durable_console._service.status.remarks import Remarks
from durable_console._service.status.unknown_outcomes import with_unknown_outcomes
from durable_console._service.text.formatting import one_line
from durable_core.contract import Failure, Listed, Published, Written
from durable_flow._timeline.timeline import Timeline

_NO_REMARKS = Remarks()


def workflow(
    one: Listed,
    told: Timeline,
    failure: Failure | None,
    now: datetime,
    *,
    values: bool,
    history: Mapping[str, Written] = MappingProxyType({}),
    tags: Mapping[str, str] = MappingProxyType({}),
    note: str = "",
    remarks: Remarks = _NO_REMARKS,
    last_entry: Published[object] | None = None,
    holdings: Sequence[Holding] = (),
    queue: str = "",
    noun: str = "workflow",
    is_full: bool = False,
    recovery: Recovery | None = None,
) -> str:
    """Returns all about one workflow: summary, steps, open questions and last failure."""
    view = RunView(
        one,
        history,
        own_queue=queue,
        failure=failure,
        tags=tags,
        holdings=holdings,
        remarks=remarks,
        recovery=recovery or Recovery(),
        last_entry=last_entry,
        now=now,
        timeline=with_unknown_outcomes(told, one, history, now),
        noun="job" if noun == "job" else "workflow",
    )
    lines = workflow_text.workflow(view, values=values, is_full=is_full).split("\n")
    if note:
        lines.insert(1, one_line(note))
    return "\n".join(lines)
