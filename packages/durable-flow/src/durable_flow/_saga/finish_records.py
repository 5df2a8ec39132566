"""How a saga's point of no return is stored.

Before its first attempt, `Saga.finish` records the call `durable:begun <step>`. With a `limit=`,
that attempt has its slot by then, although a stored record may precede the wait for the slot. The
step itself has the records of any step, which say how it has ended. Once one has succeeded, the
block is complete, and a further `finish` in it records nothing of its own.

`Saga.finish_on` records the same call after its wait, once the signal is known to have come first.
Before it waits, it leaves the marker `life:saga-signal:<wait>`, which names its block. If
that block fails, `life:saga-shut:<wait>` separates an answer that counts from one that is too late.

A fork copies the record only together with the end of its step.
"""

from dataclasses import dataclass
from typing import Literal, assert_never

from durable_core import keys
from durable_flow.runtime.history import History
from durable_flow.runtime.history._cancellation import BEGUN as BEGUN
from durable_flow.runtime.history._cancellation import given_up
from durable_flow.runtime.history._sagas import AWAITS as AWAITS
from durable_flow.runtime.history._sagas import BLOCKED as BLOCKED
from durable_flow.runtime.history._sagas import SHUT as SHUT
from durable_flow.runtime.history._sagas import has_succeeded
lazy from durable_flow.runtime.history.reader._inspection import Inspection

type Answer = Literal["pending", "succeeded", "refused", "given up"]


@dataclass(frozen=True)
class Finish:
    """A `Saga.finish` that has begun.

    Attributes:
        place: The position of its block in the workflow, as in `Decision`.
        first_undo: The step of the block's first undo, or `""`.
        returns: The type of the result as in `Wait.type`, or `""`.
        is_cancelled: Whether the workflow's cancellation has been requested.
    """

    step: str
    answer: Answer
    place: str = ""
    first_undo: str = ""
    returns: str = ""
    is_cancelled: bool = False

    def describe(self) -> str:
        """Returns a sentence for the log, `durable show` and the console."""
        match self.answer:
            case "pending":
                waits = "waits" if self.is_cancelled else "would wait"
                return (
                    f"Its saga is at its point of no return: {self.step!r} has begun, and a "
                    f"cancellation {waits} for its answer"
                )
            case "succeeded":
                return (
                    f"Its saga is past its point of no return: {self.step!r} has succeeded, so "
                    "nothing undoes it"
                )
            case "refused" | "given up":
                return f"{self.step!r}, its saga's point of no return, was {self.answer}"
            case _:
                assert_never(self.answer)


def begun_record(place: str, first_undo: str, returns: str) -> dict[str, str]:
    """Returns the value to record under `BEGUN` or `AWAITS`."""
    return {"place": place, "undo": first_undo, "returns": returns}


def answer_of(records: History, step: str) -> Answer:
    """Returns how a step has ended. Any result is a success, even one that cannot be read."""
    if has_succeeded(records, step):
        return "succeeded"
    if Inspection(records).call(step).declared_failure_key:
        return "refused"
    return "given up" if step in given_up(records) else "pending"


def finishes_in(records: History) -> list[Finish]:
    """Returns the calls of `Saga.finish` that have begun, the oldest first."""
    return [_read(records, key, BEGUN) for key in records if key.startswith(BEGUN)]


def awaited_finishes_in(records: History) -> list[Finish]:
    """Returns the calls of `Saga.finish_on` that have waited, whether or not their signals came."""
    return [_read(records, key, AWAITS) for key in records if key.startswith(AWAITS)]


def _read(records: History, key: str, prefix: str) -> Finish:
    step = key.removeprefix(prefix)
    answer = answer_of(records, step)
    is_cancelled = keys.CANCEL in records
    match records[key]:
        case {"place": str(place), "undo": str(first_undo), "returns": str(returns)}:
            return Finish(step, answer, place, first_undo, returns, is_cancelled)
        case _:  # a client without the workflow's codec cannot read the fields
            return Finish(step, answer, is_cancelled=is_cancelled)
