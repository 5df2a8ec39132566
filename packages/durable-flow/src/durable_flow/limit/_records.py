"""How a `Limit` names its slots in a store: `mail, at once` and `mail, a minute`.

A store does not keep the size of a limit, so the slot of an attempt says it: `send, one of 5`.
"""

from datetime import timedelta

from durable_core.keys import MAX_BYTES

DECLARED = "durable:limit"
"""The prefix of the keys of the blocks of a `limit=`."""
NO_STEP = "life:limit"  # a reserved key, so that no step has a slot under it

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
    """Returns what to call the slot of an attempt. A very long step leaves no room for the size."""
    sized = f"{step}{_ONE_OF}{most}"
    return sized if len(sized.encode(errors="replace")) <= MAX_BYTES else step


def split_size(slot: str) -> tuple[str, int | None]:
    """Returns the step of a slot, and the size of its limit if the slot says that."""
    step, _, most = slot.rpartition(_ONE_OF)
    return (step, int(most)) if step and most.isdecimal() else (slot, None)


def is_declared_limit(step: str) -> bool:
    """Returns whether a key is one under which the `limit=` of a workflow holds a slot."""
    return step.startswith(DECLARED)
