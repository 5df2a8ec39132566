"""Reduces a call's result to the part that the contract specifies, and compares two such parts."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from durable_conformance import _reference as reference
from durable_conformance._models.programs.calls import IDS, Call, Dynamic
from durable_conformance._models.programs.freedoms import Freedoms
from durable_conformance._models.programs.table import WAIT_LISTS, ZERO
from durable_conformance._support.expect import Broken, holds, mapping, sequence
from durable_core.contract import Listed, Value

ROUNDING = timedelta(milliseconds=1)

_PAGES = ("workflows", "queue_workflows", "workflows_by_name", "taken_workflows", "recent", "due")
# These reads need not show the wakeups of another queue.
_OF_OWN_QUEUE = ("workflows", "look_up", "recent")
_TOTALS = ("ended", "workers", "queues", "counts_by_name")


def view(freedoms: Freedoms, call: Call, answer: Dynamic) -> object:
    """Returns the part of a call's result that is compared with the model."""
    if call.method in _PAGES:
        return _page(freedoms, call, answer)
    if call.method in _TOTALS:
        return _totals(freedoms, call, answer)
    match call.method:
        case "checkpointer.load" | "checkpointer.history" | "checkpointer.excerpt":
            return in_order(answer)
        case "locate" | "look_up":
            return answer and _row(freedoms, call, answer)
        case "newest":
            return sorted((workflow, at) for at, workflow in answer)
        case "checkpointer.published":
            entries = [replace(one, number=0) for one in answer]
            kept = len(freedoms.model.state(call.workflow).ledger.stream)
            return entries[-kept:] if call.workflow in freedoms.trimmed else entries
        case "checkpointer.enter":
            return "a positive duration" if answer is not None and answer > ZERO else answer
        case "acquire":
            return None if answer is None else "a Standing"
        case "limits":
            return [
                (one.name, one.taken, one.waiting, sorted(one.holders), one.waiters)
                for one in answer
                if one.name in WAIT_LISTS
            ]
        case "roster" if not freedoms.abilities.has_queues:
            return [replace(one, queue="") for one in answer]
        case "renew" | "scheduler.renew" | "checkpointer.last_number" | "checkpointer.publish":
            return bool(answer)
        case "kept" | "checkpointer.having":
            return sorted(answer, key=repr)
        case _:
            return answer


def in_order(records: Mapping[str, object]) -> object:
    """Wraps records so that a comparison includes their order, which a dict's ignores."""
    return {"order": list(records), "records": dict(records)}


def _totals(freedoms: Freedoms, call: Call, answer: Dynamic) -> object:
    """Returns the counts to compare, or `None` if a counted workflow's state is unspecified."""
    has_foreign = any(freedoms.model.is_foreign(call, one) for one in IDS)
    has_vague = any(map(freedoms.is_vague, IDS))
    match call.method:
        case "ended" if not freedoms.abilities.has_two_clocks:
            failed = None if has_foreign else sum(one.failed for one in answer)
            return {"finished": sum(one.finished for one in answer), "failed": failed}
        case "workers" if not has_foreign:
            return [(one.worker, one.holds) for one in answer if one.holds]
        case "queues" if not (freedoms.stirred or has_vague):
            return [(one.queue, one.paused, one.due) for one in answer if one.paused or one.due]
        case "counts_by_name" if not has_vague:
            return [replace(one, oldest=None) for one in answer]
        case _:
            return None


def _page(freedoms: Freedoms, call: Call, rows: Sequence[Listed]) -> object:
    by_id = {row.workflow: row for row in rows}
    holds(len(by_id) == len(rows), f"{call.method} has each workflow once", rows)
    return {
        workflow: _row(freedoms, call, row)
        for workflow, row in by_id.items()
        if not _is_optional(freedoms, call, workflow)
    }


def _is_optional(freedoms: Freedoms, call: Call, workflow: str) -> bool:
    """Returns whether a correct store may either list a workflow or leave it out."""
    if call.method == "recent":
        return freedoms.is_reborn(workflow)
    if call.method == "due" and workflow in freedoms.unranked:
        return True
    is_by_wakeup = call.options.get("state", "finished") != "finished"
    if is_by_wakeup or call.method in ("due", "taken_workflows"):
        return freedoms.model.is_foreign(call, workflow) or freedoms.is_vague(workflow)
    return False


def _row(freedoms: Freedoms, call: Call, row: Listed) -> object:
    return {name: getattr(row, name) for name in _decided_fields(freedoms, call, row)}


def _decided_fields(freedoms: Freedoms, call: Call, row: Listed) -> Iterator[str]:
    workflow = row.workflow
    state = freedoms.model.state(workflow)
    yield "first"
    if workflow not in freedoms.rewound:
        yield from ("records", "last")
    if row.state == "finished":
        yield from ("state", "waiting", "reason")
        if not freedoms.abilities.is_split:
            yield "moved"
    elif freedoms.model.is_foreign(call, workflow) and call.method in _OF_OWN_QUEUE:
        if state.ledger.queue or reference.given_up(state):
            yield "other_queue"
    elif not freedoms.is_vague(workflow):
        yield from ("state", "waiting", "reason", "failed_at", "worker", "other_queue")
        if workflow not in freedoms.expiries and workflow not in freedoms.rewound:
            yield "held_until"
        if not (freedoms.is_reborn(workflow) or freedoms.abilities.is_split):
            yield "moved"
        if row.state in ("sleeping", "retrying") and workflow not in freedoms.waited:
            yield "due"
        if state.wakeup is None or row.state == "failed":
            return
        has_lapsed = state.wakeup.receipt is not None and state.wakeup.due <= freedoms.model.now
        if not has_lapsed:
            yield "attempt"
        if "queues" in freedoms.abilities.methods and not (has_lapsed and row.held_until):
            yield "lapses"


def agree(seen: object, promised: object, what: str, slack: timedelta | None) -> None:
    """Checks that two results are equal, and names the first difference.

    An instant may be up to `slack` later than promised. With `slack=None`, any instant passes.
    """
    if seen is promised:
        return
    parts = None if isinstance(promised, (str, int, datetime)) else _parts(seen, promised)
    promised_parts = None if parts is None else _parts(promised, promised)
    if parts is not None and promised_parts is not None:
        for name, part in promised_parts.items():
            if name in parts:
                agree(parts[name], part, f"{what}{name}", slack)
        is_equal = parts.keys() == promised_parts.keys()
    elif isinstance(seen, datetime) and isinstance(promised, datetime):
        is_equal = slack is None or -ROUNDING <= seen - promised <= slack + ROUNDING
    else:
        is_equal = seen == promised and isinstance(seen, bool) == isinstance(promised, bool)
    if not is_equal:
        raise Broken(f"{what} is {promised!r}", repr(seen))


def _parts(value: object, like: object) -> dict[str, object] | None:
    """Returns a value's items or fields, or `None` unless it is a container like `like`."""
    kinds = type(value), type(like)
    if all(issubclass(kind, Mapping) for kind in kinds):
        return {f"[{key!r}]": part for key, part in mapping(value).items()}
    if all(issubclass(kind, (list, tuple)) for kind in kinds):
        return {f"[{index}]": part for index, part in enumerate(sequence(value))}
    if issubclass(*kinds) and isinstance(like, Value):
        return {f".{name}": getattr(value, name) for name in vars(like)}
    return None
