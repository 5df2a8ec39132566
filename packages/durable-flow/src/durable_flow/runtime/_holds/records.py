"""The records of the slots that a workflow holds, and of its steps' wait lists. [RUN-HOLD-ENDS]

A *hold* lasts from `life:hold:<name>`, which precedes the request for a slot, until
`life:left:<name>`. A fork copies neither. `durable_flow.runtime._holds.slots` frees the slots.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import astuple, dataclass
from datetime import timedelta
from typing import cast

from durable_core import keys
from durable_core.contract import Slot
from durable_core.engines.records import History, count_numbered
from durable_core.engines.values import is_dict
from durable_core.errors import NotParsed

BEQUEATHED = "life:bequest"
"""The key of the list of children that keep an ended holder's slot taken. [RUN-HOLD-CHILDREN]"""

_FOREVER = timedelta(days=36_500)
_ABOVE = "holds"  # the field of a child's start record that lists its ancestors' holds


@dataclass(frozen=True, slots=True)
class Held:
    """A hold that may have a slot, or a position in a wait list.

    Attributes:
        name: The key of the block. A block that takes a slot again has `again:N:` in front.
        limit: The name of the slots in the store.
        most: How many slots there are.
        token: The pass that recorded the marker. Older slots belong to an earlier run of the id.
    """

    name: str
    limit: str
    most: int
    token: int

    @property
    def key(self) -> str:
        """The key of the block."""
        return self.name.split(":", 2)[2] if self.name.startswith(keys.AGAIN) else self.name

    @property
    def slot(self) -> Slot:
        """The slot to ask the store for."""
        return Slot(self.limit, self.name, self.most, _FOREVER)


Held.__module__ = "durable_core._operations.holds"  # stored pickles name this path


def hold_key(held: Held) -> str:
    """Returns the key of the marker with which a hold begins."""
    return keys.HOLD + held.name


def hold_record(held: Held) -> list[object]:
    """Returns the value to record under `hold_key`."""
    return [held.limit, held.most, held.token]


def next_name(records: History, key: str) -> str:
    """Returns the name of a block's hold: the first name that has not been freed."""
    name = key
    number = 1
    while keys.LEFT + name in records:
        number += 1
        name = f"{keys.AGAIN}{number}:{key}"
    return name


def held_in(records: History, name: str) -> Held | None:
    """Returns the hold of that name, unless it has no marker or was freed."""
    if keys.HOLD + name not in records or keys.LEFT + name in records:
        return None
    # `hold_record` writes these three values.
    limit, most, token, *_ = cast("tuple[str, int, int]", records[keys.HOLD + name])
    return Held(name, limit, most, token)


def open_holds(records: History, among: Iterable[str]) -> list[Held]:
    """Returns the holds that begin at any of the keys `among`, and have not been freed."""
    found: list[Held] = []
    for key in among:
        if key.startswith(keys.HOLD):
            with suppress(NotParsed):  # an unreadable hold must not keep the workflow from ending
                if (held := held_in(records, key.removeprefix(keys.HOLD))) is not None:
                    found.append(held)
    return found


def holds_above(records: History) -> list[tuple[str, Held]]:
    """Returns the holds inside which a child or an ancestor was started, with their workflows."""
    if keys.STARTED not in records or not is_dict(note := records[keys.STARTED]):
        return []
    # `note_for_child` writes this form.
    noted = cast("list[tuple[str, str, str, int, int]]", note.get(_ABOVE, []))
    return [
        (workflow, Held(name, limit, most, token)) for workflow, name, limit, most, token in noted
    ]


def note_for_child(workflow: str, records: History, around: Sequence[Held]) -> dict[str, object]:
    """Returns the fields for a child's start record that name the holds around the child.

    `holds_above` reads them.
    """
    above = [*holds_above(records), *((workflow, held) for held in around)]
    return {_ABOVE: [[holder, *astuple(held)] for holder, held in above]} if above else {}


def noted_lists(records: History) -> set[str]:
    """Returns the wait lists in which the steps of a workflow have last waited."""
    count = count_numbered(records, keys.WAIT_LISTS)
    names = records[f"{keys.WAIT_LISTS}{count}"] if count else ()
    return set(cast("list[str]", names))  # `Limits` writes a list of names
