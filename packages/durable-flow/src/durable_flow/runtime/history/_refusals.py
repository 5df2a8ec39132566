"""Records why a plain retry must not repeat a failure, and the forced retry that overrides this.

| Key | Written by | Value |
| --- | --- | --- |
| `life:followed:<n>` | a failing pass | a `Refusal` |
| `life:followed:<n>` | a later pass | `None`: the refusal before it no longer holds |
| `ended:durable:revive/force/<id>` | `revive(force=True)` | `None` |

A fork copies none of these records. An earlier release ignores a refusal, and takes the request for
that of a plain retry. `durable_flow.runtime._engine.failures.followers` has the rule.
"""

import os
from dataclasses import dataclass
from itertools import dropwhile, takewhile
from typing import cast

from durable_core import keys
from durable_core.engines.records import FORCED, History, count_numbered, exhausted_key
from durable_flow.runtime.history._children import child_end_key
from durable_flow.runtime.history._revivals import ends_with_reset, noted_steps
from durable_flow.runtime.history._sagas import BLOCKED
from durable_flow.runtime.history.reasons import split_reason

REFUSED = "life:followed:"
FIRST_REFUSAL = f"{REFUSED}1"
NOT_RETRIED = ". It is not retried without force, because "  # appended to a failure's reason


@dataclass(frozen=True, slots=True)
class Refusal:
    """Why a plain retry is refused: a step or child may have compensated for the failure.

    Attributes:
        calls: The failed calls that only a forced retry runs again. It is empty if the workflow
            function has raised the exception itself, and then only a forced retry runs the
            function.
        follower: The first step or child that ran after the failure.
        may_force: Whether a forced retry overrides the refusal. It does not reopen an undone saga.
        is_futile: Whether a plain retry is known to fail again. Otherwise the handler of the
            failure has raised another exception, and a plain retry gets past that after a fix.
        failure: The reason of the failure, if a retry does not run the function.
        is_in_cleanup: Whether the cleanup of a cancellation had begun, so that another
            cancellation changes nothing. It is derived from the order of the records.
    """

    calls: tuple[str, ...]
    follower: str
    may_force: bool = True
    is_futile: bool = True
    failure: str = ""
    is_in_cleanup: bool = False

    @property
    def keeps_function_from_running(self) -> bool:
        """Whether a plain retry must not even call the workflow function.

        That is so if the function raised the exception itself. The exception then has no record, so
        a replay of fixed code would continue past it.
        """
        return self.may_force and not self.calls

    @property
    def reason(self) -> str:
        """Why the retry is refused, as text that can follow "because"."""
        if not self.may_force:
            return "its saga is undone"
        failure = "an exception of the workflow function"
        if self.calls:
            failure = f"the failure of {self.calls[0]!r}"
        return f"{self.follower!r} has run since {failure}, and may have compensated for it"

    @property
    def remedy(self) -> str:
        """What an operator can do, as a sentence."""
        if not self.may_force:
            return "Start a new run"
        end = (
            "end it with `durable cancel --dismiss`"
            if self.is_in_cleanup
            else "cancel the workflow"
        )
        return f"If it has, {end}. Otherwise use `durable retry --force`"

    def add_to(self, failure: str, most: int) -> str:
        """Returns a failure's reason with this refusal appended, in at most `most` characters."""
        return self.remove_from(failure)[: most - len(self._addition)] + self._addition

    def remove_from(self, failure: str) -> str:
        """Returns the reason of a failure without what `add_to` has added."""
        return failure.removesuffix(self._addition)

    @property
    def _addition(self) -> str:
        return f"{NOT_RETRIED}{self.reason}. {self.remedy}"

    def as_record(self) -> dict[str, object]:
        """Returns the value to record under `next_refusal_key`."""
        flags = {"force": self.may_force, "futile": self.is_futile, "failure": self.failure}
        return {"calls": list(self.calls), "follower": self.follower, **flags}


def next_refusal_key(records: History) -> str:
    """Returns the key for the next refusal, or for the `None` that ends the last one."""
    return f"{REFUSED}{count_numbered(records, REFUSED) + 1}"


def last_refusal_key(records: History) -> str:
    """Returns the key of the latest refusal. It has no record if nothing was ever refused."""
    return f"{REFUSED}{count_numbered(records, REFUSED)}"


def standing_refusal(records: History) -> Refusal | None:
    """Returns the refusal that holds for the workflow's last permanent failure, if any."""
    key = last_refusal_key(records)
    match records[key] if key in records else None:
        case {"follower": follower} if follower == BLOCKED:  # pyright: ignore[reportUnknownVariableType]
            # A stored history may name a saga's `BLOCKED` step here, which compensates for nothing.
            return None
        case {
            "calls": names,  # pyright: ignore[reportUnknownVariableType]
            "follower": str(follower),
            "force": bool(may_force),
            "futile": bool(is_futile),
            "failure": str(failure),
        }:
            calls = tuple(cast("list[str]", names))  # `Refusal.as_record` wrote the names
            is_in_cleanup = may_force and keys.CANCELLED in takewhile(key.__ne__, records)
            return Refusal(calls, follower, may_force, is_futile, failure, is_in_cleanup)
        case _:
            return None


def unrecorded_refusal(records: History, reason: str) -> Refusal | None:
    """Returns the refusal that a stored history lacks, if a step has run after its failure.

    This is needed if the failing pass has also reset the attempts of a parallel call:

        try:
            await asyncio.gather(send("a"), send("b"))  # "b" fails while the refund for "a" runs
        finally:
            await run.step("refund", refund)

    The replay would run "b" before it finds that "refund" has followed "a".
    Test: `test_a_stored_failure_that_has_reopened_a_parallel_call_is_refused_too`.
    """
    raised, _ = split_reason(reason)
    if not raised or FIRST_REFUSAL in records or keys.CANCEL in records:
        return None
    if raised in noted_steps(records) or ends_with_reset(records, raised):
        return None
    tried = {keys.call_of(key) for key in records if key.startswith(keys.AGAIN)}
    if not any(call not in records and ends_with_reset(records, call) for call in tried):
        return None
    failure = exhausted_key(records, raised) or child_end_key(records, raised)
    later = dropwhile(lambda key: key != failure, records)
    results = [key for key in later if not keys.is_reserved(key)]
    return Refusal((raised,), results[-1]) if results else None


def refusal_to_run(records: History) -> Refusal | None:
    """Returns the refusal that makes a workflow fail again without running its function, if any.

    A cancelled workflow still runs, to reach its cleanup, unless that had begun before the failure.
    Test: `test_a_cancellation_that_has_met_the_bug_gets_to_its_cleanup_after_the_fix`.
    """
    refusal = standing_refusal(records)
    if refusal is None or not refusal.keeps_function_from_running:
        return None
    return None if keys.CANCEL in records and not refusal.is_in_cleanup else refusal


def force_request() -> tuple[str, None]:
    """Returns the key and value of a forced retry's request, which also counts as a plain one."""
    return FORCED + os.urandom(8).hex(), None


def is_forced(records: History) -> bool:
    """Returns whether a forced retry was requested since the last refusal was recorded or ended."""
    is_requested = False
    for key in records:
        if key.startswith((FORCED, REFUSED)):
            is_requested = key.startswith(FORCED)
    return is_requested
