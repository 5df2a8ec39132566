"""Finds a deadlock: a request waits for a workflow, which asks the request's own key.

[RUN-ENTITY-CIRCLE] If a request waits, with `result_of` or through children, for a workflow that is
    in a `run.ask` of that key, the log names both, and so does `durable list --stuck`. Nothing is
    raised, because a timeout may end the wait. If the request waits for that workflow itself, the
    log says so at once, and otherwise when the `run.ask` next looks.
"""

import hashlib
from typing import NamedTuple, Never

from durable_core import keys
from durable_core.contract import Checkpointer
from durable_core.engines.records import command_line
from durable_core.errors import NotParsed
from durable_flow.entities._records.answers import ASKED, IN_CIRCLE, notice_key, question_of
from durable_flow.entities._records.forms import line_of
from durable_flow.entities._records.roles import role_of
from durable_flow.runtime.events import log
from durable_flow.runtime.history import History
from durable_flow.runtime.history.waiters import awaited_by
from durable_flow.runtime.hooks.note import Notes
lazy from durable_flow.runtime._interface.histories import Inspection

_MOST_READ = 50  # the most workflows that one search reads


class Circle(NamedTuple):
    """A deadlock: `request` waits for the workflow `asker`, whose `run.ask` waits for the key."""

    request: str
    asker: str
    call: str

    def __str__(self) -> str:
        return (
            f"{self.request} and {self.asker} wait for each other: the request waits for the "
            f"workflow to end, and holds up the reply to its run.ask({self.call!r}, ...). Write "
            "run.send there. Unless a timeout ends the wait, skip the request: see "
            f"`{command_line('show', self.request)}`"
        )


async def find_circle(checkpointer: Checkpointer[Never], request: str) -> Circle | None:
    """Follows what an open request waits for, and returns the deadlock if it finds one."""
    found = [request]
    for workflow in found:
        try:
            records = await checkpointer.load(workflow)
        except NotParsed:
            continue
        if keys.OUTCOME in records or (workflow == request and role_of(records) != "request"):
            continue
        if (call := _open_ask(records, line_of(request))) is not None:
            return Circle(request, workflow, call)
        found += [one for one in _awaited(records) if one not in found][: _MOST_READ - len(found)]
    return None


async def warn_if_in_circle(records: Notes, request: str) -> None:
    """Logs a warning if a request is deadlocked, once for the workflow of `records`."""
    if (circle := await find_circle(records.checkpointer, request)) is None:
        return
    warned = IN_CIRCLE + hashlib.sha256(ascii(tuple(circle)).encode()).hexdigest()[:20]
    if warned not in records:
        log.warning("%s", circle)
        await records.note(warned, None)


def _open_calls(records: History, prefix: str) -> list[str]:
    calls = (key.removeprefix(prefix) for key in records if key.startswith(prefix))
    return [call for call in calls if call not in records]


def _open_ask(records: History, line: str) -> str | None:
    for call in _open_calls(records, ASKED):
        question = question_of(records, call)
        request = "" if question is None else question["request"]
        if line_of(request) == line and notice_key(request) not in records:
            return call
    return None


def _awaited(records: History) -> list[str]:
    waits = (awaited_by(records, call) for call in _open_calls(records, keys.WAITS_FOR))
    started = Inspection(records).started_children.values()
    children = (one for one in started if keys.ENDED + one not in records)
    return [*(wait.workflow for wait in waits if wait is not None), *children]
