"""Gets the whole result of a call: all its pages, or the class of the error that refuses it."""

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import replace

from durable_conformance._models.programs.calls import Call, Dynamic
from durable_conformance._models.programs.model import find
from durable_conformance._support.expect import holds
from durable_core.errors import Fenced, NotAsked, NotEncodable, NotParsed, Unread

REFUSALS: tuple[type[BaseException], ...] = (Fenced, NotAsked, NotEncodable, NotParsed, Unread)

_ENDLESS = 1_000  # more entries than a program writes
_CURSORS: Mapping[str, Callable[[Dynamic], dict[str, object]]] = {
    "workflows": lambda last: {"after": last.workflow},
    "queue_workflows": lambda last: {"after": last.workflow},
    "workflows_by_name": lambda last: {"after": last.workflow},
    "recent": lambda last: {"before": (last.moved, last.workflow)},
    "checkpointer.published": lambda last: {"after": last.number},
}
_RISING: Mapping[str, Callable[[Dynamic], list[Dynamic]]] = {
    "recent": lambda rows: [(one.moved, one.workflow) for one in reversed(rows)],
    "newest": lambda rows: list(reversed(rows)),
    "due": lambda rows: [one.due for one in rows],
    "checkpointer.published": lambda rows: [one.number for one in rows],
}


async def ask(store: object, call: Call) -> Dynamic:
    """Makes a call, and returns its result, or the exception class if the store refuses it."""
    try:
        answer = await _whole_answer(store, call)
    except REFUSALS as refusal:
        return next(kind for kind in REFUSALS if isinstance(refusal, kind))
    if call.method in _RISING:
        keys = _RISING[call.method](answer)
        holds(keys == sorted(keys), f"{call.method} is sorted", answer)
    return answer


async def _whole_answer(store: object, call: Call) -> Dynamic:
    if call.method in _CURSORS or call.method == "newest":
        return await _all_pages(store, call)
    answer = await _make(store, call)
    if call.method == "sweep":  # one call may purge only some of the workflows
        while 0 < answer < _ENDLESS and (more := await _make(store, call)):
            answer += more
    if call.method == "counts":  # CAT-COUNTS: the counts must match the store's own list
        listed = Counter(one.state for one in await find(store, "workflows")())
        return {f"{state}, less those listed": answer[state] - listed[state] for state in answer}
    return answer


async def _all_pages(store: object, call: Call) -> list[Dynamic]:
    limit = call.args[-1] if call.method == "newest" else call.options.get("limit", _ENDLESS)
    rows: list[Dynamic] = []
    while True:
        page = await _make(store, call)
        rows += page
        holds(len(page) <= limit, f"a page of {call.method} has up to {limit} entries", page)
        holds(len(rows) < _ENDLESS, f"the pages of {call.method} end", rows)
        if len(page) < limit:
            return rows
        if call.method == "newest":
            call = replace(call, args=(*call.args[:2], page[-1], limit))
        else:
            call = replace(call, options={**call.options, **_CURSORS[call.method](page[-1])})


async def _make(store: object, call: Call) -> Dynamic:
    return await find(store, call.method)(*call.args, **call.options)
