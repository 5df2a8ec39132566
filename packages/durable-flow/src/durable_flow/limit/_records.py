"""How a `Limit` names its slots in a store: `mail, at once` and `mail, a minute`.

A store does not keep the size of a limit, so the slot of an attempt says it: `send, one of 5`.
"""

from datetime import timedelta

from durable_core.keys import MAX_BYTES

DECLARED = "durable:limit"
"""The prefix of the keys under which a workflow or a job holds the slots of its `limit=`."""
# A step name for probing or leaving a wait list. It is reserved, so no real step has it.
NO_STEP = "life:limit"

_ONE_OF = ", one of "
CONCURRENCY_SUFFIX = ", at once"
RATE_SUFFIXES = {
    timedelta(seconds=1): ", a second",
    timedelta(minutes=1): ", a minute",
    timedelta(hours=1): ", an hour",
    timedelta(days=1): ", a day",
}


def period_of(slots: str) -> str:
    """Returns the period in the name of a rate's slots, such as "a minute"; "" for other slots."""
    suffix = next(filter(slots.endswith, RATE_SUFFIXES.values()), "")
    return suffix.removeprefix(", ")


def without_suffix(slots: str) -> str:
    """Returns the name that the application has given to the limit of some slots."""
    suffixes = (CONCURRENCY_SUFFIX, *RATE_SUFFIXES.values())
    return slots.removesuffix(next(filter(slots.endswith, suffixes), ""))


def with_size(step: str, most: int) -> str:
    """Returns the name of an attempt's slot: the step, and the limit's size if that fits."""
    sized = f"{step}{_ONE_OF}{most}"
    return sized if len(sized.encode(errors="replace")) <= MAX_BYTES else step


def split_size(slot: str) -> tuple[str, int | None]:
    """Returns the step of a slot, and the size of its limit if the slot says that."""
    step, _, most = slot.rpartition(_ONE_OF)
    return (step, int(most)) if step and most.isdecimal() else (slot, None)


def is_declared_limit(step: str) -> bool:
    """Returns whether a key is one under which the `limit=` of a workflow holds a slot."""
    return step.startswith(DECLARED)
