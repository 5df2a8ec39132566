"""Human in the loop: each question of an agent is recorded, and the workflow awaits its answer."""

import asyncio
import time
from asyncio.tasks import sleep
from collections.abc import Coroutine, Iterable, Mapping
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Literal, Never, cast  # noqa: TID251 # a record is what `ask` put there

from durable_ai._names import names_of
from durable_core import Store
from durable_core.keys import check_duration
from durable_core.parsing import Parser
from durable_flow.runtime import status, tell
from durable_flow.runtime.history.reader import Reader
from durable_flow.runtime.hooks.attempt import internal_step
from durable_flow.runtime.run import Run

# Text answers that count as a bool. Any other text denies the call, with that text as the reason.
_WORDS = {"yes": True, "true": True, "no": False, "false": False}
ASKED = "/asked"  # appended to the key of an answer: the step that records the question
ANSWER = "/answer"  # appended to the name of a graph's step: the key of its answer


@dataclass(frozen=True, slots=True)
class Question:
    """A pending approval, external tool result or interrupt of an agent.

    Answer it with `await answer(store, workflow, question.key, True)`. `kind` determines the
    answer:

    - "approval": whether a tool may be called with these `arguments`. `True` approves it. `False`
      denies it, and so does a string, which the model receives as the reason.
    - "result": the result of a tool that runs elsewhere.
    - "interrupt": whatever a LangGraph graph asks. `tool` is its step, and `arguments` is what it
      passed to `interrupt`.
    """

    key: str
    kind: Literal["approval", "result", "interrupt"]
    tool: str
    arguments: Any


async def ask(
    run: Run[Never],
    name: str,
    kind: Literal["approval", "result"],
    tool: str,
    arguments: object,
    *,
    tells: bool,
    waits: bool | timedelta,
) -> object:
    """Records a question, and suspends the workflow until it is answered.

    After a timeout, the answer is a text that says so.
    """
    with names_of(run).step(f"{name}/{kind}") as key:

        @internal_step
        async def question() -> object:
            asked = {"kind": kind, "tool": tool, "arguments": arguments}
            if tells:
                tell({"question": {"key": key, **asked}})
            return asked

        await run.step(key + ASKED, question, returns=object, retry=None)
        union = cast("Parser[object]", bool | str)  # type checkers take no union for a type
        wanted = union if kind == "approval" else object
        if waits is True:
            answer = await run.awaiting(key, wanted)
        else:
            limit = cast("timedelta", waits)
            # A timeout of zero would silently deny every call.
            check_duration(limit, f"the timeout of {key!r}")
            answer = await run.awaiting(
                key, wanted, timeout=limit, default=f"nobody answered within {limit}"
            )
        if kind == "approval" and isinstance(answer, str):
            return _WORDS.get(answer.strip().lower(), answer)
        return answer


async def together(answers: Iterable[Coroutine[Any, Any, object]]) -> list[object]:
    """Returns the answers to several questions that are asked concurrently."""
    try:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(answer) for answer in answers]
    except BaseExceptionGroup as raised:
        # Usually the tasks raise `Suspended`, and one of these is enough to suspend the workflow.
        raise raised.exceptions[0] from None
    return [task.result() for task in tasks]


async def questions(
    store: Store, workflow: str, *, wait: timedelta = timedelta(0)
) -> list[Question]:
    """Returns the pending questions of a workflow's agents and graphs, once it has suspended.

    `wait` is how long to wait for a question. A workflow that has ended has none.
    """
    until = time.monotonic() + wait.total_seconds()
    while True:
        found = await status(store, workflow)
        if found is not None and found.state in ("finished", "failed"):
            return []
        keys = [wait.key for wait in found.waiting] if found is not None else []
        records = await store.checkpointer.load(workflow) if keys else {}
        unanswered = (key for key in keys if not Reader(records).call(key).has_result)
        asked = [one for key in unanswered if (one := _question(key, records)) is not None]
        if asked or time.monotonic() >= until:
            return asked
        await sleep(0.1)  # no store can say when a workflow begins to wait


def _question(key: str, records: Mapping[str, Any]) -> Question | None:
    """Returns what is asked under a key, or `None` for a wait of the workflow function itself."""
    if (asked := records.get(key + ASKED)) is not None:
        return Question(key, **asked)
    step = key.removesuffix(ANSWER)
    match records.get(step) if step != key else None:
        case {"interrupt": [plain]}:
            return Question(key, "interrupt", step, plain)
        case {"interrupt": parts, **rest}:
            from durable_ai._classes import UnknownClass

            # Imported here, because it needs LangGraph, and only a graph asks in this form.
            from durable_ai._packed import unpacked

            try:
                return Question(key, "interrupt", step, unpacked(parts))
            except UnknownClass:  # the process that answers need not have the graph's code
                return Question(key, "interrupt", step, rest.get("text"))
        case _:
            return None
