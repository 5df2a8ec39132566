"""Gives an answer only to the `interrupt` that asks the question which was shown.

    if interrupt({"pay": await price()}):  # 5 is approved, and then the price is 500

LangGraph hands out the answers of a node in the order in which it calls `interrupt`. Here each call
is compared with the recorded questions, and one that has no answer is asked.
Tests: `test_approvals_of_graphs.py`.
"""

# LangGraph's type annotations are incomplete.
# pyright: reportMissingTypeStubs=false, reportTypedDictNotRequiredAccess=false, reportUnknownMemberType=false

import inspect
import re
import threading
import time
import traceback
from collections.abc import Awaitable, Callable, Generator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from types import FrameType
from typing import Any, cast  # noqa: TID251 # a record is what a step put there

from langchain_core.runnables import RunnableConfig
from langchain_core.runnables.config import patch_config
from langgraph._internal._constants import CONFIG_KEY_SCRATCHPAD
from langgraph.checkpoint.serde.base import SerializerProtocol
from langgraph.errors import GraphInterrupt
from langgraph.types import Interrupt
from pydantic import ValidationError

from durable_ai._classes import is_of_runtime
from durable_ai._exact import is_plain
from durable_ai._langgraph.sameness import Comparison, Shape, shape_of
from durable_ai._packed import packed, unpacked

_LIBRARIES = ("langchain", "langgraph", "durable_ai", "functools", "contextlib")
_RUNNERS = ("asyncio", "concurrent", "threading")
_RANDOM_ID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}|[0-9a-f]{16}")

# The unanswered questions of earlier runs of a node, each with the arguments of the task that
# asked. The key is how many answers the run had taken by then.
type Observed = dict[int, tuple[Shape, Shape]]


@dataclass(frozen=True, slots=True)
class Answered:
    """The key and the record of a step that ended at an `interrupt`, and the answer to that."""

    key: str
    record: dict[str, Any]
    answer: object


class Unanswered(GraphInterrupt):
    """What `interrupt` raises for a question without an answer.

    Attributes:
        call: The call of a `ToolNode` that asks, if any.
        is_changed: Whether this question replaces the one that was answered last.
        needs_another_run: Whether to run the node again, to see if the question differs from an
            answered one only in parts that change each time, such as a random id.
        refused: The step whose answer to this question has missed the `response_schema`, if any.
    """

    def __init__(self, question: object, call: str | None) -> None:
        super().__init__((Interrupt(question),))
        self.call = call
        self.is_changed = False
        self.needs_another_run = False
        self.refused: str | None = None


@dataclass(slots=True)
class _Asker:
    """One run of a node, or of a call of a `ToolNode`. `taken` are the numbers of its answers."""

    interrupts: Interrupts
    call: str | None
    observed: Observed
    taken: list[int] = field(default_factory=list[int])
    is_over: bool = False


_asker: ContextVar[_Asker | None] = ContextVar("durable_asker", default=None)


class Interrupts:
    """The calls of `interrupt` in one step.

    Args:
        answered: The node's earlier questions, oldest first.
        given: The node's input.
        serde: The graph's serializer.
        settled: How many of the answers are given in their order, whatever is asked.

    Attributes:
        finished: The calls of a `ToolNode` that have ended: the `output` of each, as it is
            recorded, and the answers that it has `taken`.
    """

    def __init__(
        self,
        answered: Sequence[Answered],
        given: object,
        serde: SerializerProtocol,
        settled: int = 0,
    ) -> None:
        self._answered, self._given, self._settled = answered, given, settled
        self.serde = serde
        self.finished: dict[str, dict[str, Any]] = {}
        for one in answered:
            self.finished |= one.record.get("finished", {})
        self._recorded = set(self.finished)
        self._taken = {number for call in self.finished.values() for number in call["taken"]}
        refused = {one.record.get("refused") for one in answered}
        self._taken |= {number for number, one in enumerate(answered) if one.key in refused}
        # By the frame of an `interrupt` call: the question to ask again if its answer is invalid.
        self._if_refused: dict[FrameType, Unanswered] = {}
        self._node: _Asker | None = None
        self._lock = threading.Lock()  # synchronous tools ask from threads

    @property
    def has_answers(self) -> bool:
        """Whether the node has asked before."""
        return bool(self._answered)

    def question_behind(self, error: BaseException) -> Unanswered | None:
        """Returns the question to ask again, if the error means that its answer was invalid."""
        if isinstance(error, BaseExceptionGroup):
            # The cast only supplies the group's type argument.
            members = cast("BaseExceptionGroup[BaseException]", error).exceptions
            found = map(self.question_behind, members)
        elif isinstance(error, ValidationError):
            frames = (frame for frame, _ in traceback.walk_tb(error.__traceback__))
            found = map(self._if_refused.get, frames)
        else:
            return None
        return next(filter(None, found), None)

    def config_for(self, config: RunnableConfig) -> RunnableConfig:
        """Returns a configuration with which `interrupt` gets its answers from this object."""
        scratchpad = replace(
            config["configurable"][CONFIG_KEY_SCRATCHPAD],
            interrupt_counter=self._number_of_answer,
            resume=[one.answer for one in self._answered],
        )
        return patch_config(config, configurable={CONFIG_KEY_SCRATCHPAD: scratchpad})

    async def run[T](
        self, work: Callable[[], Awaitable[T]], call: str | None = None
    ) -> tuple[T, list[int]]:
        """Runs a node or a call, and returns its result with the answers that it has taken.

        If it asks something else than was shown, it runs again, to show what differs each time.
        """
        observed: Observed = {}
        while True:
            with self.running(observed, call) as taken:
                try:
                    return await work(), taken
                except Unanswered as asked:
                    if not asked.needs_another_run:
                        raise
                except Exception as error:
                    if (again := self.question_behind(error)) is None:
                        raise
                    raise again from None
            self._taken.difference_update(taken)

    @contextmanager
    def running(self, observed: Observed, call: str | None = None) -> Generator[list[int]]:
        """Serves answers to `interrupt` during one run of a node, and yields the numbers taken."""
        asker = _Asker(self, call, observed)
        if call is None:
            self._node = asker
        outer = _asker.set(asker)
        try:
            yield asker.taken
        finally:
            _asker.reset(outer)
            # Other branches of a failed `gather` may still be running, and must take no answer.
            asker.is_over = True

    def unread(self) -> list[Answered]:
        """Returns the answers that no `interrupt` has taken, and no changed question replaces."""
        unread: list[Answered] = []
        for number, one in enumerate(self._answered):
            if one.record.get("changed"):
                unread.clear()
            if number not in self._taken:
                unread.append(one)
        return unread

    def record_of(self, asked: Unanswered) -> dict[str, object]:
        """Returns the record of a step that has ended at a question."""
        record = record_of_question(asked.args[0][0].value, self.serde) | {"at": _now()}
        if asked.is_changed:
            record["changed"] = True
        if asked.refused is not None:
            record["refused"] = asked.refused
        if asked.call is not None:
            new = self.finished.keys() - self._recorded
            record["call"] = asked.call
            record["finished"] = {call: self.finished[call] for call in sorted(new)}
        return record

    def _number_of_answer(self) -> int:
        """Is called by `interrupt`, which returns that answer.

        LangGraph passes the question to nothing that can be replaced, so it is read from the frame.
        """
        frame = inspect.currentframe()
        asking = frame.f_back if frame is not None else None
        asker = _asker.get()
        if asker is None or asker.interrupts is not self:
            # The caller is a thread that got the configuration, but not the context variables.
            asker = self._node
        assert asking is not None
        assert asker is not None
        with self._lock:
            number = len(asker.taken)
            if number >= self._settled:
                number = self._find_answer(asker, asking.f_locals["value"], asking)
            self._taken.add(number)
            asker.taken.append(number)
            again = self._if_refused[asking] = Unanswered(asking.f_locals["value"], asker.call)
            again.refused = self._answered[number].key
        return number

    def _find_answer(self, asker: _Asker, question: object, frame: FrameType) -> int:
        """Returns the number of the question's answer. Raises: `Unanswered`."""
        unanswered = Unanswered(question, asker.call)
        free = [
            number
            for number, one in enumerate(self._answered)
            if number not in self._taken and one.record.get("call", asker.call) == asker.call
        ]
        if asker.is_over or not free:
            raise unanswered
        asked = shape_of(unpacked(packed(question, self.serde), self.serde))
        if (number := self._first_answer(free, asked, asked)) is not None:
            return number
        place, branch = len(asker.taken), self._branch_of(frame, asker)
        if place not in asker.observed:
            asker.observed[place] = asked, branch
            unanswered.needs_another_run = True
            raise unanswered
        before, its_branch = asker.observed[place]
        if branch == its_branch and (number := self._first_answer(free, asked, before)) is not None:
            return number
        unanswered.is_changed = len(self._answered) - 1 in free
        raise unanswered

    def _first_answer(self, numbers: list[int], asked: Shape, before: Shape) -> int | None:
        for number in numbers:
            record = self._answered[number].record
            shown = shape_of(unpacked(record["interrupt"], self.serde))
            if Comparison(record.get("at"), _now()).is_same(shown, asked, before):
                return number
        return None

    def _branch_of(self, frame: FrameType | None, asker: _Asker) -> Shape:
        """Returns the arguments with which the task or thread that asks has begun.

            await asyncio.gather(pay(5), pay(500), pay(700))  # each calls `interrupt`

        If 500 asks first in one run and 700 in the next, the amount must not pass for a random id.
        Tests: `test_branches_that_race_do_not_look_like_a_random_id`, and its twin after it.
        """
        arguments: list[object] = []
        is_called_by_tool = False
        while frame is not None:
            module = str(frame.f_globals.get("__name__"))
            if module.partition(".")[0] in _RUNNERS or is_of_runtime(module):
                break
            if module.startswith("langchain_core.tools"):
                is_called_by_tool = True
            elif not module.startswith(_LIBRARIES):
                code = frame.f_code
                names = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount]
                arguments = [frame.f_locals.get(name) for name in names]
            frame = frame.f_back
        if any(one is self._given for one in arguments):
            return []  # the node itself asks, and its state may have changed since it began
        if is_called_by_tool and asker.call is not None:
            return []  # the tool itself asks, and may have reassigned a parameter
        return shape_of([one for one in arguments if is_plain(one) and not self._is_new_id(one)])

    def _is_new_id(self, argument: object) -> bool:
        """Returns whether an argument looks like a random id, and is not from the node's input."""
        if not isinstance(argument, str) or not _RANDOM_ID.search(argument):
            return False
        return argument not in str(shape_of(self._given))


def record_of_question(question: object, serde: SerializerProtocol) -> dict[str, object]:
    """Returns how a question is recorded: also as a text, if JSON has no such value."""
    parts = packed(question, serde)
    return {"interrupt": parts} if len(parts) == 1 else {"interrupt": parts, "text": str(question)}


def _now() -> float:
    return time.time()  # noqa: TID251 # the clock that a node reads for its question
