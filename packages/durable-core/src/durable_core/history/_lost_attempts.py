"""How the attempts of a step with `count_lost` are stored, and the request for new ones.

`durable_core._engine.steps.attempt` writes the markers, and `durable_core._engine.records.revival`
decides on a new round. [RUN-STEP-LOST] [RUN-STEP-LOST-REVIVE]
"""

from durable_core import keys
from durable_core.history._records import History
from durable_core.history._retries import attempt_count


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
