"""How a cancellation is stored, from the request to the outcome.

`durable_flow.runtime.client._cancel` writes the request, which is a reason under `cancel:`. A pass
then records under `cancelled:` which call raises `Cancelled`. If the workflow lets `Cancelled`
propagate, the `outcome:` holds the reason in place of a result. [RUN-CANCEL]

A fork copies none of these records.
"""

import os
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Literal, cast

from durable_core import keys
from durable_core.contract import Failed, Value
from durable_core.engines.records import History, command_line, count_numbered, read_outcome

AFTER_YIELD = "life:after-yield:"
"""Key prefix, followed by the name of a call that raised `Cancelled` after a bare `yield`.

The `yield` is that of a context manager. The value is the source line.
"""
IN_EXCEPT = "life:in-except:"
"""Key prefix, followed by the name of a step that began in an `except` block after `cancel`.

The value is the source line.
"""
PASSED_OVER = "life:passed-over:"
"""Key prefix, followed by the name of a call in a shield.

If that call is chosen to raise `Cancelled`, the exception is raised outside the shield instead.
"""
IN_SHIELD = "life:in-shield:"
"""Key prefix, followed by the name of a shielded step or child that has begun or is about to."""
# The key begins with `ended:`, because every store accepts that from clients. [DUR-ARRIVE-ENGINE]
GIVE_UP = f"{keys.ENDED}durable:give-up/"
"""Key prefix of a `cancel --give-up` request, followed by a random id. The value is the step."""
DISMISSED = f"{keys.ENDED}durable:dismiss"
"""The request to end as cancelled, even if the workflow fails before or in its cleanup."""
BEGUN = "durable:begun "
"""Name prefix of the call just before a saga's point of no return. That step's name follows."""
UNDOING = "durable:undoing "
"""Name prefix, followed by a number, of the call that records a saga's decision to undo a block."""
STOPPING = "durable:stopping "
"""Name prefix, followed by a number, of the call in which a saga waits for its children to end.

The saga itself reports this wait, and handles a request to give it up.
"""
CANCELLED_MENTION = keys.CANCELLED
"""A text in each `cancelled_outcome`, for a store to search for. A result may contain it too."""
_HOLD_UP = "life:held-up:"  # followed by a number; the highest has the current `HoldUp`

# The fields of `HoldUp` that classify its steps, each with the word that messages use for them.
_KINDS = {"shielded": "shielded", "at_pivot": "saga's finishing", "past_pivot": "saga's remaining"}

type Cause = Literal["retried", "limit", "wait", "final", "raised"]


class CancellationPoint(Value):
    """Where a cancelled workflow gets `Cancelled`, in this pass and in every replay."""

    call: str
    """The name of the call that raises `Cancelled`."""
    at: datetime
    """When that call was chosen."""
    rules: int = 1
    """The version of the rules for delivering `Cancelled`: 2, or 1 if the record names none."""

    def as_record(self) -> dict[str, object]:
        """Returns the value to record under `cancelled:`."""
        record: dict[str, object] = {"call": self.call, "at": self.at.isoformat()}
        return record if self.rules == 1 else record | {"rules": self.rules}


def cancellation_point(records: History) -> CancellationPoint | None:
    """Returns where the workflow gets `Cancelled`, or `None` if no pass has chosen."""
    if keys.CANCELLED not in records:
        return None
    match records[keys.CANCELLED]:
        case {"call": str(call), "at": str(at), "rules": int(rules)}:
            return CancellationPoint(call, datetime.fromisoformat(at), rules)
        case {"call": str(call), "at": str(at)}:
            return CancellationPoint(call, datetime.fromisoformat(at))
        case _:
            return None


def is_cancellation_pending(records: History) -> bool:
    """Returns whether a cancellation is requested, and no call is chosen yet to raise."""
    return keys.CANCEL in records and keys.CANCELLED not in records


def cancel_reason(records: History) -> str:
    """Returns the reason of a recorded request to cancel."""
    return str(records[keys.CANCEL])


def has_cancel_reason(records: History) -> bool:
    """Returns whether the cancel request has a reason. `cancel_reason` turns `None` into "None"."""
    return bool(records[keys.CANCEL])


def has_raised_cancelled(records: History, call: str) -> bool:
    """Returns whether a call was chosen to raise `Cancelled`, and no shield has prevented that."""
    point = cancellation_point(records)
    return point is not None and point.call == call and PASSED_OVER + call not in records


def skipped_steps(records: History) -> list[str]:
    """Returns the steps that a deploy added and a cancelled workflow skips to reach its cleanup."""
    if keys.SKIPPED not in records:
        return []
    # the engine writes this form
    return cast("dict[str, list[str]]", records[keys.SKIPPED])["steps"]


def unseen_calls(records: History) -> list[str]:
    """Returns the recorded calls that the replay had not reached when it raised `Cancelled`."""
    if keys.UNSEEN not in records:
        return []
    return cast("list[str]", records[keys.UNSEEN])  # the engine writes a list of names


def failed_cleanup_steps(records: History) -> list[str]:
    """Returns the steps of cleanups that have failed the workflow, and still have no result."""
    steps = (key.removeprefix(keys.FAILED_AT) for key in records if key.startswith(keys.FAILED_AT))
    return [step for step in steps if step not in records]


def cancellation_warnings(records: History) -> list[str]:
    """Returns a sentence for each sign that a cancellation has left work undone.

    Clauses: [RUN-CANCEL-LANDED] [RUN-CANCEL-WENT-ON] [RUN-ADDED-UNSEEN]
    """
    warnings: list[str] = []
    abandoned = set(given_up(records))
    for key in records:
        if key.startswith(keys.CUT_SHORT):
            call = key.removeprefix(keys.CUT_SHORT)
            if call in abandoned:
                warnings.append(f"The cleanup step {call!r} was given up, in {records[key]}")
            else:
                warnings.append(f"Cancelled landed in a cleanup, at {call!r} in {records[key]}")
        elif key.startswith(AFTER_YIELD):
            call = key.removeprefix(AFTER_YIELD)
            warnings.append(f"Cancelled landed at {call!r}, after the yield in {records[key]}")
        elif key.startswith(keys.WENT_ON):
            call = key.removeprefix(keys.WENT_ON)
            where = f"with {call!r} in" if call else "to its return, after"
            warnings.append(
                f"It was cancelled and went on, {where} {records[key]}: Cancelled was "
                "never raised, as after gather(return_exceptions=True)"
            )
        elif key == DISMISSED:
            warnings.append("It was dismissed, so its cleanup may not have run")
    if keys.UNSEEN in records and keys.CANCELLED in records:
        calls = ", ".join(map(repr, unseen_calls(records)))
        warnings.append(f"The cleanup has not seen {calls}: Cancelled came at an earlier call")
    return warnings


def cancelled_outcome(reason: str) -> dict[str, object]:
    """Returns the value of the `outcome:` record of a workflow that ends as cancelled."""
    return {keys.CANCELLED: reason}


def has_ended_as_cancelled(records: History) -> bool:
    """Returns whether the outcome is a cancellation. A workflow may also catch one, and finish."""
    return keys.OUTCOME in records and isinstance(read_outcome(records[keys.OUTCOME]), Failed)


# Steps that delay a cancellation, and requests to give them up [RUN-CANCEL-GIVE-UP]


def give_up_key() -> str:
    """Returns a unique key for a give-up request, so that a repeat is not a plain `cancel`."""
    return GIVE_UP + os.urandom(8).hex()


def given_up(records: History) -> list[str]:
    """Returns the step that each `cancel --give-up` request names, oldest first."""
    return [str(records[key]) for key in records if key.startswith(GIVE_UP)]


@dataclass(frozen=True, slots=True)
class HoldUp:
    """What kept a cancelled workflow from ending, when a pass last paused or failed.

    Attributes:
        steps: The names of the steps that the cancellation waits for.
        cause: "retried" if the steps have failed and can be retried, "limit" if they wait for a
            concurrency or rate limit, and "final" if their failure is permanent. "raised" if the
            workflow has raised the failure after its cleanup, so that `dismiss` ends it. "wait" if
            they are waits that follow a saga's point of no return.
        requests: How many requests to give up a step that pass had seen.
        shielded: The `steps` that are in a shield.
        at_pivot: The `steps` that are a saga's point of no return, and have begun.
        past_pivot: The `steps` in a saga that is past its point of no return.
    """

    steps: tuple[str, ...] = ()
    cause: Cause = "retried"
    requests: int = 0
    shielded: tuple[str, ...] = ()
    at_pivot: tuple[str, ...] = ()
    past_pivot: tuple[str, ...] = ()

    def as_record(self) -> dict[str, object]:
        """Returns the value to record under `next_hold_up_key`."""
        record: dict[str, object] = {
            "steps": list(self.steps),
            "cause": self.cause,
            "requests": self.requests,
        }
        return record | {kind: list(steps) for kind in _KINDS if (steps := getattr(self, kind))}

    @property
    def repeats_nothing(self) -> bool:
        """Whether nothing shields the steps, so that a forced retry raises `Cancelled` there."""
        return self.cause == "raised" and not (self.shielded or self.at_pivot or self.past_pivot)

    @property
    def summary(self) -> str:
        """What has happened, as the end of a sentence about the cancellation."""
        if self.cause in ("final", "raised"):
            names = ", ".join(map(repr, self.steps))
            return f"is held up by the failure of {names}, which a plain retry cannot cure"
        if self.cause == "wait":
            names = ", ".join(map(repr, self.steps))
            return f"waits for {names}, because its saga is past its point of no return"
        by_kind: dict[str, list[str]] = {}
        for step in self.steps:
            words = (word for kind, word in _KINDS.items() if step in getattr(self, kind))
            by_kind.setdefault(next(words, "cleanup"), []).append(repr(step))
        awaited = " and ".join(
            f"the {kind} {'steps' if len(names) > 1 else 'step'} {', '.join(names)}"
            for kind, names in by_kind.items()
        )
        return (
            f"waits for {awaited}, at a limit" if self.cause == "limit" else f"waits for {awaited}"
        )

    def caution_for(self, step: str) -> str:
        """Returns the warning that precedes an offer to give up a step, or `""`."""
        if step in self.at_pivot:
            return (
                f"{step!r} may have taken effect, so check that first: if you give it up, its saga "
                "runs the undos"
            )
        if step in self.past_pivot:
            return f"Giving up {step!r} undoes nothing, and skips the rest of its saga's block"
        if step not in self.shielded:
            return ""
        return (
            f"{step!r} may have taken effect, so check that before you give it up. Do not give it "
            "up if an earlier step of the shield cannot be undone, because a saga would then run "
            "its undos"
        )

    def ways_on(self, workflow: str) -> list[str]:
        """Returns a sentence for each thing that an operator can do, with the command."""
        give_up = give_up_command(workflow, self.steps[0])
        caution = self.caution_for(self.steps[0])
        first = f"{caution}. " if caution else ""
        if self.cause == "raised":
            return [
                f"To end it without `except Cancelled`: {dismiss_command(workflow)}",
                f"{first}To raise Cancelled there, unless it has compensated already: {give_up}",
            ]
        ways = [f"{first}To give it up, and raise Cancelled there: {give_up}"]
        if self.cause == "retried":
            ways.insert(0, f"To retry it: {command_line('retry', workflow)}")
        return ways


def give_up_command(workflow: str, step: str) -> str:
    """Returns the command line that gives up a step."""
    return command_line("cancel", workflow, options=["--give-up", step])


def dismiss_command(workflow: str) -> str:
    """Returns the command line that ends a cancelled workflow which stays failed."""
    return command_line("cancel", workflow, options=["--dismiss"])


def next_hold_up_key(records: History) -> str:
    """Returns the key for the next `HoldUp`."""
    return f"{_HOLD_UP}{count_numbered(records, _HOLD_UP) + 1}"


def last_hold_up(records: History) -> HoldUp:
    """Returns the last `HoldUp` that a pass has noted, or one without steps."""
    count = count_numbered(records, _HOLD_UP)
    record = records[f"{_HOLD_UP}{count}"] if count else None
    match record:
        case {"steps": object() as steps, "cause": str(cause), "requests": int(requests)}:
            # The casts hold because `HoldUp.as_record` wrote the record.
            names = tuple(cast("list[str]", steps))
            lists = cast("dict[str, list[str]]", record)
            kinds = {kind: tuple(lists.get(kind, ())) for kind in _KINDS}
            return HoldUp(names, cast("Cause", cause), requests, **kinds)
        case _:
            return HoldUp()


def open_hold_up(records: History) -> HoldUp | None:
    """Returns the last `HoldUp` without the steps that have since succeeded or been given up.

    Returns `None` if no step is left, or the workflow has an outcome.
    """
    last = last_hold_up(records)
    if not last.steps or keys.OUTCOME in records:
        return None
    requested = given_up(records)[last.requests :]
    steps = tuple(step for step in last.steps if step not in records and step not in requested)
    return replace(last, steps=steps) if steps else None
