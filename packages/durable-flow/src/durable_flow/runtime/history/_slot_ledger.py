"""The records of the slots that groups of children hand to each other. [RUN-CHILDREN-STUCK]

A *group* is a workflow that starts a part of a large `run.children`. A *slot* is the right to run
one child. A group has as many slots as the `at_once` of its input, plus those that it was given.

| Key | Written by | Value |
| --- | --- | --- |
| `GIFT` and a number | a sibling or the parent | a `Gift` |
| the same | the group, which *closes* with it | `None`: nothing below the group needs a slot |
| `RETURNED` and an id | a group below it | a `Gift` |
| `OFFER` and a number | the group, before it gives | an `Offer` |
| `ANSWER` and that number | the group | whether the receiver has the slots |
| `UNWANTED` | the group | `None`: no other group needs a slot either |

The first writer of a key wins. So a gift either comes before the group closes, or is refused.
"""

from typing import TypedDict, cast

from durable_core.engines.records import History, count_numbered
from durable_flow.runtime.history._children import NOTICE

# These keys begin with `NOTICE`, because a store accepts such a record only for a workflow that
# exists and has not ended.
SLOTS = f"{NOTICE}slots/"
GIFT = f"{SLOTS}given/"
RETURNED = f"{SLOTS}returned/"

OFFER = "life:slots:offer:"
ANSWER = "life:slots:answer:"
UNWANTED = "life:slots:unwanted"


class Gift(TypedDict):
    """Concurrency slots that one group of children hands to another. `offer` is a unique id."""

    offer: str
    slots: int


class Offer(TypedDict):
    """Slots that are about to be written to the group `to`, under `key`."""

    to: str
    key: str
    slots: int


def count_received(records: History) -> int:
    """Returns how many slots others have handed to a group."""
    values = [records[key] for key in records if key.startswith(SLOTS)]
    gifts = cast("list[Gift | None]", values)  # see the table at the top of this module
    return sum(gift["slots"] for gift in gifts if gift is not None)


def count_given(records: History) -> int:
    """Returns how many slots a group has given away, including offers that have no answer yet."""
    offers = offers_in(records).items()
    return sum(offer["slots"] for number, offer in offers if not is_refused(records, number))


def is_refused(records: History, offer: int) -> bool:
    """Returns whether the offer with this number was refused, so that the group keeps the slots."""
    answer = f"{ANSWER}{offer}"
    return answer in records and not records[answer]


def offers_in(records: History) -> dict[int, Offer]:
    """Returns a group's offers by their numbers, oldest first."""
    numbers = range(1, count_numbered(records, OFFER) + 1)
    # The cast holds because only `Offer` values are written under these keys.
    return {number: cast("Offer", records[f"{OFFER}{number}"]) for number in numbers}


def next_gift_key(records: History) -> str | None:
    """Returns the first key that is free for a `Gift`, or `None` if the group accepts no more."""
    used = count_numbered(records, GIFT)
    is_closed = used > 0 and records[f"{GIFT}{used}"] is None
    return None if is_closed else f"{GIFT}{used + 1}"
