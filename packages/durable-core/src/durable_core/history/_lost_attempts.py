"""How the attempts of a step with `count_lost` are stored, and the request for new ones.

`durable_core._engine.steps.attempt` writes the markers, and `durable_core._engine.records.revival`
decides on a new round. [RUN-STEP-LOST] [RUN-STEP-LOST-REVIVE]
"""

from durable_core import keys
from durable_core.history._records import History
from durable_core.history._retries import attempt_count

NEEDS_REVIVE = "life:needs-revive"
"""The workflow has failed with a call that only `revive` may run again."""
HAS_WAITED = "life:collected"
"""A failure has waited for other branches."""
REVIVED = f"{keys.ENDED}durable:revive/"  # every store accepts `ended:` [DUR-ARRIVE-ENGINE]
"""Followed by the id of a request: somebody has revived such a workflow, or a parent."""

PUT_OFF = f"{HAS_WAITED}:"
"""Followed by the key of a reset: a failure has waited, so that reset waits for a person."""


def begun_key(records: History, step: str) -> str:
    """Returns the key of the marker of a step's current attempt.

    A failed attempt or a new round moves the key on, so only a lost attempt leaves the key taken.
    """
    return f"{keys.ATTEMPT}{attempt_count(records, step) + 1}:{step}"


def read_begun_key(key: str) -> tuple[str, int]:
    """Returns the step of a marker, and the position that the attempt's failure would have."""
    position, _, step = key.removeprefix(keys.ATTEMPT).partition(":")
    return step, int(position)


def counted_steps(records: History) -> set[str]:
    """Returns the steps of which an attempt with `count_lost` has begun."""
    return {read_begun_key(key)[0] for key in records if key.startswith(keys.ATTEMPT)}


def unfinished_counted_steps(records: History) -> set[str]:
    """Returns those of the `counted_steps` that may run again."""
    return {
        step
        for step in counted_steps(records)
        if step not in records and keys.FAILED + step not in records
    }


def tried_since_revival(records: History) -> set[str]:
    """Returns the steps with `count_lost`, and the children, that have run since `revive`.

    A request is spent once the workflow has failed again, also for a call that it has not reached.
    Test: `test_a_second_cancel_does_not_use_the_revival_of_another_step`.
    """
    tried: set[str] = set()
    earlier: set[str] = set()
    for key in records:
        if key.startswith(REVIVED):
            earlier |= tried
            tried.clear()
        elif key.startswith(keys.REVIVABLE) and records[key]:
            tried |= earlier
        elif key.startswith(keys.ATTEMPT):
            tried.add(read_begun_key(key)[0])
        elif key.startswith((keys.CHILD, keys.AGAIN)) and keys.CHILD + keys.call_of(key) in records:
            tried.add(keys.call_of(key))
    return tried
