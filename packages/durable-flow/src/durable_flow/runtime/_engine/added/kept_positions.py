"""Special case: a step is retried in a task whose end the workflow has already seen.

    north = asyncio.create_task(book_if_first("north"))  # its step "quote north" raises once
    await run.step("pack", pack)
    if north.done():
        await run.step("report", report)
    await book_if_first("south")

A replay gets to "report" only if the step returns where it has failed, so `overtaking` cannot move
it. If it succeeds there, its task goes on ahead of "book south", and would book too. So `required`
makes the replay reach all that has followed the failure first. Tests: `test_order_retried.py`.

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
    """`key` is the retried call, and `reason` says what was about to happen."""

    _text = (
        "workflow {workflow!r} {reason}, which has run since {key!r} has failed in a background "
        "task. The workflow has acted on the end of that task, and the retry has led it another "
        "way: give the step retry=, so that its task does not end before its last attempt"
    )


@dataclass(frozen=True, slots=True)
class KeptPosition:
    """A call that is retried where it has failed, its failed steps, and the calls that followed."""

    call: str
    steps: list[str]
    followers: list[str]


def unsettled_positions(records: Records) -> list[KeptPosition]:
    """Returns the kept positions that neither a replay nor a forced retry has got past."""
    failed: dict[str, list[str]] = {}
    for key in records.loaded_without_backlog:
        if key.startswith(KEEPS_POSITION):
            # as `Replay` wrote it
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
    """Returns the recorded calls that the order has named since a call's failure.

    The order names no call that a step function makes, and no replay has to reach such a call.
    Test: `test_twin_a_step_with_inner_steps_may_follow_the_failure`.
    """
    later = _since_failure(records, call)
    named = {name for key in later if key.startswith(keys.ORDER) for name in names_in(records[key])}
    recorded = dict.fromkeys(calls_in(records.loaded).values())
    return [one for one in recorded if one in named or keys.EACH + one.rpartition(" ")[0] in named]


async def has_followed(records: Records, call: str, others: Collection[str]) -> bool:
    """Returns whether a pass has recorded one of the other calls since a call's failure.

    That rules out an early answer, and an earlier step that a deploy has removed.
    Test: `test_a_record_that_has_not_followed_the_failure_keeps_no_position`.
    """
    writers = await load_writers(records)
    later = _since_failure(records, call)
    names = calls_in(records.loaded)
    return any(key in later and key in writers for key in names if names[key] in others)


def _since_failure(records: Records, call: str) -> set[str]:
    """Returns the keys from that record of the order on which has the failure of a call."""
    failure = record_of_return(records.loaded, call)
    return set(dropwhile(lambda key: key != failure, records.loaded_without_backlog))
