"""How the steps of an agent are named.

A name must be the same on every pass, whatever ended first. So it says what a step does, in which
run of which agent, at which turn; the calls of a tool have the id that the model gave them, which
is recorded with its response.
"""

import asyncio
import hashlib
from collections import Counter
from collections.abc import Generator
from contextlib import contextmanager
from contextvars import ContextVar
from datetime import timedelta
from secrets import token_hex
from typing import Never, TypedDict, cast
from weakref import WeakKeyDictionary, ref

from durable_core.errors import Misconfigured
from durable_flow.runtime.events import log
from durable_flow.runtime.run import Run
from durable_flow.runtime.run.current import running

type Task = asyncio.Task[object]


class StepOptions(TypedDict, total=False):
    """The `run.step` options for the steps of a tool.

    Attributes:
        within: As in `Run.step`.
        timeout: As in `Run.step`.
        at_most_once: As in `Run.step`.
    """

    within: timedelta
    timeout: timedelta
    at_most_once: bool


class Names:
    """The names that the agents of one pass have used.

    Attributes:
        tools: The tools of its runs of the OpenAI Agents SDK, or `None` if some are unknown.
    """

    def __init__(self) -> None:
        self.tools: set[str] | None = set()
        self._done: Counter[str] = Counter()
        self._runs: dict[str, tuple[ref[Task], int]] = {}
        self._given: dict[str, ref[Task]] = {}

    def of_run(self, agent: str, asked: bytes, to_name_it: str) -> str:
        """Returns a name for an agent's run that depends on its input, not on when it starts.

        A repeated input gets a number. Only one branch of the workflow can count them: two would
        race.
        """
        name = f"{agent}-{hashlib.sha256(asked).hexdigest()[:8]}"
        task = cast(Task, asyncio.current_task())  # a workflow function always runs in a task
        first, count = self._runs.get(name, (ref(task), 0))
        if first() is not task:
            raise Misconfigured(
                f"two branches of a workflow run agent {agent!r} with the same input, so a replay "
                f"cannot tell them apart: give each run a name of its own, {to_name_it}"
            )
        self._runs[name] = first, count + 1
        return name if count == 0 else f"{name}.{count + 1}"

    def of_branch(self, name: str) -> str:
        """Returns a name that the application gave to a run, unless another task has used it.

        Two branches with one name would take each other's responses.
        """
        task = cast(Task, asyncio.current_task())
        if self._given.setdefault(name, ref(task))() is not task:
            raise Misconfigured(
                f"two branches of a workflow have a run of an agent named {name!r}: give each a "
                "name of its own"
            )
        return name

    @contextmanager
    def step(self, name: str) -> Generator[str]:
        """Yields the key of a step.

        A repeat of a completed step gets a number; a failed step keeps its key. So a fallback
        model's response is replayed as the first model's on the next pass.
        """
        yield self.next_key(name)
        self._done[name] += 1

    def next_key(self, name: str) -> str:
        """Returns the key that the next step of this name gets."""
        count = self._done[name]
        return name if count == 0 else f"{name}.{count + 1}"


_of_pass: WeakKeyDictionary[Run[Never], Names] = WeakKeyDictionary()


_tool: ContextVar[tuple[object, str]] = ContextVar("durable_tool", default=(None, ""))


def calls_tool(call: object, key: str) -> None:
    """Notes which tool call a step function runs, and its idempotency key.

    The step function is a task, so the note ends with it.
    """
    _tool.set((call, key))


def key_of_call(call: object) -> str:
    """Returns the idempotency key of a tool's call."""
    known, key = _tool.get()
    if known == call:
        return key
    if running.get() is None:
        return token_hex(32)  # outside a workflow nothing is repeated, so any key will do
    missing = Misconfigured(
        "this tool has no idempotency key, because it is no step of its own: it runs in the "
        "workflow function, or its agent runs inside another step. Create a key with "
        "`run.idempotency_key(...)` in the workflow function, and pass it to the tool"
    )
    log.warning("%s", missing)  # a framework may report the error only to the model
    raise missing


def names_of(run: Run[Never]) -> Names:
    """Returns the names of the pass that a run belongs to."""
    return _of_pass.setdefault(run, Names())
