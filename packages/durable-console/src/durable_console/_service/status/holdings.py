"""Which limits a workflow holds, and since when."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime

from durable_console._service.reading import queries
from durable_console._service.reading.concurrency import together
from durable_console._service.text.formatting import grouped
from durable_core import NotParsed, Store
from durable_core.contract import KeptSlots, LimitSeen, Listed, WaitList, Written, offers
from durable_flow._timeline.status import read_history
from durable_flow._timeline.waits import running_steps
from durable_flow.limit._records import without_suffix
from durable_flow.runtime import status
from durable_flow.runtime._interface.holds import Held, hold_key, open_holds

_MOST_LIMITS = 1_000  # how many limits are searched for a running step's slot
_MOST_HOLDERS = 500  # how many holders are read for a list of limits
_AT_ONCE = 10

type Holdings = Mapping[tuple[str, str, str], "Holding"]
"""The held slots, by the limit's name in the store, the workflow and the step."""


@dataclass(frozen=True, slots=True)
class Holding:
    """A slot of a concurrency limit that a workflow has.

    Attributes:
        limit: The name of the limit, as the store lists it.
        step: The step or the hold that it was taken for, as the store lists it.
        since: When it was taken, to a few seconds.
        most: How many slots there are. Only the history of a hold shows that.
    """

    limit: str
    step: str
    since: datetime | None
    most: int | None = None

    @property
    def name(self) -> str:
        """The name that the application has given to the limit."""
        return without_suffix(self.limit)


async def holdings_of(store: Store, one: Listed, history: Mapping[str, Written]) -> list[Holding]:
    """Returns the slots of a workflow: those of its holds, and those of its running steps."""
    limits = await _read_limits(store) if one.state == "running" else ()
    return await _find(store, one, history, limits)


async def _read_limits(store: Store) -> Sequence[LimitSeen]:
    limits = await store.limits(limit=_MOST_LIMITS) if offers(store, WaitList) else ()
    return [queries.with_plain_steps(one) for one in limits]


def sizes_of(limit: LimitSeen, found: queries.Limits, holdings: Holdings) -> list[int]:
    """Returns the sizes under which the first slots of a limit were taken, the smallest first."""
    held = (holdings.get((limit.name, *holder)) for holder in limit.holders)
    return sorted({one.most for one in held if one and one.most} | found.sizes[limit.name])


def slots_of(limit: LimitSeen, sizes: Sequence[int]) -> int | None:
    """Returns how many slots a limit has, unless its holders do not say, or a deploy changed it."""
    return sizes[0] if len(sizes) == 1 and sizes[0] >= limit.taken else None


def describe_resizing(limit: LimitSeen, sizes: Sequence[int]) -> str:
    """Says that a limit's slots were taken under different sizes, or returns ""."""
    if not sizes or slots_of(limit, sizes):
        return ""
    return f"its size has changed: slots were taken when it was {' and '.join(map(grouped, sizes))}"


async def holdings_in(store: Store, limits: Sequence[LimitSeen]) -> Holdings:
    """Returns the slots of the first holders of some limits."""
    holders = [
        workflow for seen in limits if not queries.is_rate(seen) for workflow, _ in seen.holders
    ]
    workflows = list(dict.fromkeys(holders))[:_MOST_HOLDERS]
    found: dict[tuple[str, str, str], Holding] = {}
    for first in range(0, len(workflows), _AT_ONCE):
        batch = workflows[first : first + _AT_ONCE]
        slots = await together(*(_read(store, workflow, limits) for workflow in batch))
        for workflow, holdings in zip(batch, slots, strict=True):
            found |= {(one.limit, workflow, one.step): one for one in holdings}
    return found


async def _read(store: Store, workflow: str, limits: Sequence[LimitSeen]) -> list[Holding]:
    one = await status(store, workflow)
    if one is None:
        return []
    history: Mapping[str, Written] = {}
    with suppress(NotParsed):  # this process lacks the key of the codec
        history = await read_history(store, workflow)
    return await _find(store, one, history, limits)


async def _find(
    store: Store, one: Listed, history: Mapping[str, Written], limits: Sequence[LimitSeen]
) -> list[Holding]:
    found = await _of_holds(store, one, history)
    if one.state != "running":
        return found
    of_holds = {(holding.limit, holding.step) for holding in found}
    began = dict(running_steps(one))
    last_change = max(filter(None, (one.moved, one.last)), default=None)
    for seen in limits:
        steps = [step for workflow, step in seen.holders if workflow == one.workflow]
        for step in () if queries.is_rate(seen) else steps:
            if (seen.name, step) not in of_holds:
                found.append(Holding(seen.name, step, began.get(step, last_change)))
    return found


async def _of_holds(store: Store, one: Listed, history: Mapping[str, Written]) -> list[Holding]:
    """Returns the slots that a workflow has through `run.hold`.

    The history records a hold before the slot is requested, so only the store knows if it was
    granted.
    """
    if not offers(store, KeptSlots):
        return []
    records = {key: written.value for key, written in history.items()}
    found: list[Holding] = []
    for held in open_holds(records, records):
        slots = await store.kept(held.limit, one.workflow)
        if tokens := [slot.token for slot in slots if slot.step == held.name]:
            since = _granted_at(history, held, max(tokens)) or one.moved
            found.append(Holding(held.limit, held.name, since, held.most))
    return found


def _granted_at(history: Mapping[str, Written], held: Held, token: int) -> datetime | None:
    """Returns when a hold's block began or, if it took its slot again, when that pass resumed."""
    order = list(history)
    later = order[order.index(hold_key(held)) + 1 :]
    if held.name in later:
        return history[held.name].at
    return next((history[key].at for key in later if (history[key].token or 0) >= token), None)
