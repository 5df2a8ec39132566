"""Turns the examples of the table of calls into writes that a test can disturb."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Literal

from durable_conformance._models.programs.calls import Row, format_arguments
from durable_conformance._models.programs.examples import Example, Scene
from durable_conformance._models.programs.model import find, has_method
from durable_conformance._models.programs.table import WRITE_ROWS
from durable_conformance._suite._scenes import Action, Target, inspection_for
from durable_conformance._support.context import Bench

TAKES = ("begin", "scheduler.next_delivery")
MESSAGES = ("checkpointer.append", "deliver", "deliver_or_start")
RENEWALS = ("renew", "scheduler.renew")

_REMOVALS = ("delete", "checkpointer.discard", "drop", "withdraw")
ANSWER_VARIES = (*_REMOVALS, "checkpointer.publish", "start_if_new", "revive", "prioritize")


@dataclass(frozen=True)
class Write:
    """One call that changes a workflow.

    Attributes:
        method: The dotted name of the method.
        arguments: The arguments as a report shows them.
        call: Makes the call.
        scene: The state of the workflow before the call.
        inspect: Reads what the call changes besides records, claim and wakeup.
        commits: Whether its changes are always "one" commit, are one only if checkpointer and
            scheduler share a datastore ("shared"), or may be separate commits ("apart").
        is_repeatable: Whether a second call changes nothing more.
        has_once: Whether it sends a message with an id.
    """

    method: str
    arguments: str
    call: Action
    scene: Scene = "running"
    inspect: Action | None = None
    commits: Literal["one", "shared", "apart"] = "one"
    is_repeatable: bool = True
    has_once: bool = False

    @property
    def name(self) -> str:
        """The call and the workflow's state before it, as a report shows them."""
        return f"{self.method}({self.arguments}) [{self.scene}]"


def all_writes_of(bench: Bench) -> list[Write]:
    """Returns the writes that a store has."""
    rows = [row for row in WRITE_ROWS if has_method(bench, row.method)]
    return [write for row in rows for write in _of_row(row)]


def writes_of(bench: Bench) -> list[Write]:
    """Returns the store's writes except takes and renewals, which are in `_batch_writes`."""
    return [one for one in all_writes_of(bench) if one.method not in (*TAKES, *RENEWALS)]


def one_of_each_method(writes: Sequence[Write]) -> list[Write]:
    """Returns the first example of each method."""
    return list({write.method: write for write in reversed(writes)}.values())


def for_another_process(writes: Sequence[Write]) -> list[Write]:
    """Returns the writes whose arguments can be sent to another process. An effect cannot."""
    return [write for write in writes if write.method != "checkpointer.transact"]


def _of_row(row: Row) -> Iterator[Write]:
    for example in row.examples:
        for scene in example.scenes:
            yield Write(
                row.method,
                format_arguments(example.args, example.options),
                partial(_make, row.method, example),
                scene,
                inspection_for(row.clause),
                _commits(row),
                is_repeatable(row, example),
                has_once="once" in example.options,
            )


def _commits(row: Row) -> Literal["one", "shared", "apart"]:
    if row.method == "checkpointer.discard":
        return "apart"
    changes_both_halves = row.clause.startswith(("DUR-", "QUE-PUT-BACK")) and row.method != "revive"
    return "shared" if changes_both_halves else "one"


def is_repeatable(row: Row, example: Example) -> bool:
    """Returns whether ANY-REPEAT requires a call to be idempotent."""
    if "once" in row.options:
        return "once" in example.options
    return row.method not in ("checkpointer.claim", "checkpointer.publish", *TAKES)


async def _make(method: str, example: Example, on: Target) -> object:
    """Makes a call, and returns the part of its result that no workflow or retry changes."""
    answer = await find(on.durable, method)(*map(on.resolve, example.args), **example.options)
    if method == "checkpointer.claim" and answer is None:
        # ANY-OUTAGE allows a refusal instead of an error
        raise TimeoutError("the claim was refused")
    if method in ("checkpointer.claim", *TAKES, *RENEWALS):
        return bool(answer)
    if method in ("checkpointer.enter", "acquire"):
        return answer is None
    if method == "start_many":
        return list(answer)
    return None if method in ANSWER_VARIES else answer
