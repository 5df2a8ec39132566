"""Special case: a step is retried in a task whose end the workflow has already seen.

    north = asyncio.create_task(book_if_first("north"))  # its step "quote north" raises once
    await run.step("pack", pack)
    if north.done():
        await run.step("report", report)
    await book_if_first("south")

A replay gets to "report" only if the step returns at the position in the order at which it had
failed, so `overtaking` cannot move it later. But if the step succeeds there, its task continues
ahead of "book south", and would book too. So `required` makes the replay first reach all calls that
have followed the failure.
Tests: `test_order_retried.py`.

[RUN-ORDER-KEPT] Once a step has succeeded at the position of its failure, the workflow begins no
    other step or child, and does not return, until a replay has reached all calls that were
    recorded since that failure. If the replay cannot, the workflow fails permanently, until it is
    cancelled or its retry is forced.
"""

from collections.abc import Collection
from dataclasses import dataclass
from itertools import dropwhile, takewhile
from typing import cast

from durable_core import keys
from durable_core.engines.records import FORCED
from durable_core.errors import Nondeterministic
from durable_flow.runtime._engine.added.ahead import calls_in, load_writers
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history._order import (
    KEEPS_POSITION,
    POSITION_FITS,
    names_in,
    record_of_return,
)


class RetriedTooLate(Nondeterministic):
    """The error of a replay that a successful retry has led away from its recorded calls.

    `key` is the retried call, and `reason` says what was about to happen.
    """

    _text = (
        "workflow {workflow!r} {reason}, which has run since {key!r} has failed in a background "
        "task. The workflow has acted on the end of that task, and the retry has led it another "
        "way: give the step retry=, so that its task does not end before its last attempt"
    )


@dataclass(frozen=True, slots=True)
class KeptPosition:
    """A retried call that keeps the position of its failure in the recorded order.

    `steps` are its failed steps, and `followers` the calls that were recorded after the failure.
    """

    call: str
    steps: list[str]
    followers: list[str]


def unsettled_positions(records: Records) -> list[KeptPosition]:
    """Returns the retried calls whose followers a replay still has to reach.

    That ends once a replay has reached them, or an operator has forced a retry.
    """
    failed: dict[str, list[str]] = {}
    for key in records.loaded_without_backlog:
        if key.startswith(KEEPS_POSITION):
            # The cast holds because `record_positions` wrote this record.
            failed[key.removeprefix(KEEPS_POSITION)] = cast("list[str]", records[key])
        elif failed and key.startswith(FORCED):
            earlier = set(takewhile(key.__ne__, records.loaded_without_backlog))
            failed = {call: steps for call, steps in failed.items() if earlier.isdisjoint(steps)}
    return [
        KeptPosition(call, steps, _followers_of(records, call))
        for call, steps in failed.items()
        if POSITION_FITS + call not in records
    ]


def _followers_of(records: Records, call: str) -> list[str]:
    """Returns the recorded calls that come after a call's failure in the recorded order.

    The order names no call that a step function makes, and no replay has to reach such a call.
    Test: `test_twin_a_step_with_inner_steps_may_follow_the_failure`.
    """
    later = _since_failure(records, call)
    named = {name for key in later if key.startswith(keys.ORDER) for name in names_in(records[key])}
    recorded = dict.fromkeys(calls_in(records.loaded).values())
    return [one for one in recorded if one in named or keys.EACH + one.rpartition(" ")[0] in named]


async def has_followed(records: Records, call: str, others: Collection[str]) -> bool:
    """Returns whether a pass has recorded one of the other calls since a call's failure.

    A signal that came early does not count, nor does an earlier step that a deploy has removed.
    Test: `test_a_record_that_has_not_followed_the_failure_keeps_no_position`.
    """
    writers = await load_writers(records)
    later = _since_failure(records, call)
    names = calls_in(records.loaded)
    return any(key in later and key in writers for key in names if names[key] in others)


def _since_failure(records: Records, call: str) -> set[str]:
    """Returns the key of the order record that has a call's failure, and all later keys."""
    failure = record_of_return(records.loaded, call)
    return set(dropwhile(lambda key: key != failure, records.loaded_without_backlog))
