"""Turns each example and variant of the table into a call that a test can interrupt."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import cache
from random import Random
from typing import Literal

from durable_conformance._models.programs.calls import Dynamic, Row, format_arguments
from durable_conformance._models.programs.examples import WITH_A_VALUE, Example, Own, Scene
from durable_conformance._models.programs.model import find, has_method
from durable_conformance._models.programs.table import (
    EVERYTHING,
    FILINGS,
    READ_ROWS,
    WRITE_ROWS,
    WRITES,
)
from durable_conformance._suite._scenes import FILLER, Target
from durable_conformance._suite._writes import ANSWER_VARIES, is_repeatable
from durable_conformance._support.context import Bench
from durable_conformance._support.expect import mapping, sequence
from durable_core import contract
from durable_core.keys import INBOX, LIFE

LARGE = 90_000  # a value size in characters that every store accepts, see ANY-RANGE
HUGE = 1_100_000  # a value size that a store may refuse
OWN_VALUE, RIVAL_VALUE = 2, 5
_CONDITIONS = frozenset({"asked", "seen"})  # options that a split store does not check atomically
_OF_A_HALF = ("checkpointer.", "scheduler.")
_AT_REST: tuple[Scene, ...] = ("waiting", "asking", "backing off", "failed")
_FINISHED: tuple[Scene, ...] = ("finished", "due after its end")
_WITHOUT_A_PASS: tuple[Scene, ...] = (*_AT_REST, *_FINISHED, "due", "due amid others", "deleted")


@dataclass(frozen=True)
class Subject:
    """A call under test: a method, its arguments, and the workflow's state (`scene`) before it.

    Attributes:
        size: How many characters its values have, or 0 for small values.
        earlier: Who has made the same call before, so that this one is a repeat or loses.
    """

    row: Row
    example: Example
    scene: Scene
    size: int = 0
    earlier: Literal["", "itself", "a winner"] = ""

    def __str__(self) -> str:
        arguments = format_arguments(self.example.args, self.example.options)
        size = f", with values of {self.size:,} characters" if self.size else ""
        earlier = f", after {self.earlier}" if self.earlier else ""
        return f"{self.method}({arguments}) [{self.scene}{earlier}{size}]"

    @property
    def method(self) -> str:
        """The dotted name of the method, such as `scheduler.done`."""
        return self.row.method

    @property
    def is_write(self) -> bool:
        """Whether the call changes the store."""
        return self.method in WRITES

    @property
    def is_of_a_half(self) -> bool:
        """Whether the call is to the checkpointer or scheduler, and so atomic in a split store."""
        return self.method.startswith(_OF_A_HALF)

    @property
    def is_repeatable(self) -> bool:
        """Whether a second call changes nothing more."""
        return is_repeatable(self.row, self.example)

    @property
    def is_contested(self) -> bool:
        """Whether the call is made in this state only because `Row.contest` names it."""
        return self.scene in self.row.contested and self.scene not in self.example.scenes

    @property
    def has_a_value(self) -> bool:
        """Whether it writes a value, which differs from that of a rival."""
        return any(one in WITH_A_VALUE for one in self.example.args)

    @property
    def has_neighbours(self) -> bool:
        """Whether it also writes or takes other workflows."""
        is_batch = Own.BATCH in self.example.args or self.scene == "due amid others"
        return is_batch or self.method in FILINGS

    @property
    def has_a_pass(self) -> bool:
        """Whether the workflow's turn has not been ended when the call is made."""
        return self.scene not in _WITHOUT_A_PASS

    @property
    def is_at_rest(self) -> bool:
        """Whether the workflow is waiting, backing off or failed when the call is made."""
        return self.scene in _AT_REST

    @property
    def has_finished(self) -> bool:
        """Whether the workflow has finished when the call is made."""
        return self.scene in _FINISHED

    def larger(self) -> Iterator[Subject]:
        """Yields the call with larger values, if it writes or reads any."""
        # Large values are tried only as a first write, and after a rival's write.
        if self.is_contested or self.earlier == "itself":
            return
        reads_value = self.row not in EVERYTHING.lists and self.scene in ("furnished", "finished")
        if self.has_a_value if self.is_write else reads_value:
            yield replace(self, size=LARGE)
            # the slowest size gets only the first scene
            if self.scene not in self.example.scenes[1:]:
                yield replace(self, size=HUGE)

    async def call(self, on: Target) -> Dynamic:
        """Makes the call, and returns its whole answer."""
        options = {name: on.resolve(one) for name, one in self.example.options.items()}
        return await find(on.durable, self.method)(*map(on.resolve, self.example.args), **options)

    def view(self, answer: Dynamic, on: Target) -> object:
        """Returns the part of a result that is the same for any workflow and correct store."""
        if self.method in (*ANSWER_VARIES, "sweep"):
            return None
        if self.method == "begin":
            return [turn.delivery.attempt for turn in answer]
        if self.method == "scheduler.next_delivery":
            return answer and answer.attempt
        if self.method == "checkpointer.last_number":
            return bool(answer)
        # only the middle start is ours; the others may commit separately
        if self.method == "start_many":
            return plain(answer[len(answer) // 2], self.size)
        if self.method in ("checkpointer.having", "checkpointer.mentioning"):
            return on.workflow in answer
        if self.method == "newest":
            return [one for _, one in answer].count(on.workflow)
        if self.row in EVERYTHING.lists:  # a list need not be a snapshot, so count only our row
            return sum(getattr(one, "workflow", None) == on.workflow for one in answer)
        return plain(answer, self.size)


def subjects_of(bench: Bench, is_wanted: Callable[[Row], bool] = bool) -> list[Subject]:
    """Returns the calls that a store has, with small values."""
    rows = [row for row in (*WRITE_ROWS, *READ_ROWS) if is_wanted(row)]
    return [
        Subject(row, example, scene)
        for row in rows
        if has_method(bench, row.method)
        for example in (*row.examples, *row.variants)
        for scene in example.scenes
        if "tags" not in example.options or has_method(bench, "tag")
        if bench.description.co_commits or _CONDITIONS.isdisjoint(example.options)
    ]


@cache
def sized(value: int, size: int) -> object:
    """Returns `value` if `size` is 0, or else a random text of that size, seeded by `value`."""
    return Random(value).randbytes(size // 2).hex() if size else value


def plain(answer: Dynamic, size: int) -> object:
    """Makes a result comparable: drops times and the store's numbers, and reverses `sized`."""
    match answer:
        case str():
            small = (one for one in (OWN_VALUE, RIVAL_VALUE) if answer == sized(one, size))
            return next(small, answer)
        case contract.Recorded():
            return plain(answer.value, size), answer.first
        case contract.Entry() | contract.Written() | contract.Published() | contract.Finished():
            return [plain(vars(answer)["value"], size)]
        case contract.Failed() | contract.Failure():
            return answer.reason
        case contract.Value() | datetime() | timedelta():
            return type(answer).__name__
        case _ if issubclass(type(answer), Mapping):
            return _plain_records(mapping(answer), size)
        case _ if issubclass(type(answer), (list, tuple)):
            return [plain(one, size) for one in sequence(answer)]
        case _:
            return answer


def _plain_records(records: Mapping[object, object], size: int) -> object:
    pairs: list[tuple[str, object]] = []
    fillers = 0
    for key in map(str, records):
        if key.startswith(FILLER):
            fillers += 1
        elif key == LIFE:
            pairs.append((key, "a token"))
        else:
            pairs.append((INBOX if key.startswith(INBOX) else key, plain(records[key], size)))
    return [*pairs, (FILLER, fillers)] if fillers else pairs
