"""The page of concurrency and rate limits."""

from collections.abc import Sequence
from datetime import datetime
from typing import Literal, NamedTuple

from durable_console._service.reading import queries
from durable_console._service.status.holdings import Holdings, describe_resizing, sizes_of, slots_of
from durable_console._web.presenters.shortlist import Shortlist
from durable_core.contract import LimitSeen
from durable_flow._timeline.wording import is_named_step
from durable_flow.limit._records import period_of, without_suffix

_MOST_RUNS = 20  # the most holders, and the most waiters, that are shown for a limit


class SlotHolder(NamedTuple):
    """A run with a slot. `step` is "" unless the application has named it."""

    workflow: str
    kind: Literal["hold", "step"]
    step: str
    since: datetime | None
    kept_for: Sequence[str]  # the children that must end before the slot is freed


class LimitsPage:
    """The limits that have a holder or a waiter."""

    def __init__(self, found: queries.Limits, holdings: Holdings) -> None:
        self.entries = [LimitEntry(seen, found, holdings) for seen in found.limits]
        self.has_more = found.has_more


class LimitEntry:
    """One limit, with its first holders and waiters."""

    def __init__(self, seen: LimitSeen, found: queries.Limits, holdings: Holdings) -> None:
        self.seen = seen
        self.name = without_suffix(seen.name)
        sizes = sizes_of(seen, found, holdings)
        self.slots = slots_of(seen, sizes)
        self.resizing = describe_resizing(seen, sizes)
        holders = [_holder((seen.name, *holder), found, holdings) for holder in seen.holders]
        self.holders = Shortlist(holders, _MOST_RUNS, total=seen.taken)
        self.waiters = Shortlist(seen.waiters, _MOST_RUNS, total=seen.waiting)
        self.has_several_waiters = seen.waiting > 1

    @property
    def kind(self) -> str:
        """What it limits, if its name in the store shows that."""
        if queries.is_rate(self.seen):
            return f"rate limit, over {period_of(self.seen.name)}"
        return "" if self.name == self.seen.name else "concurrency limit"


def _holder(slot: tuple[str, str, str], found: queries.Limits, holdings: Holdings) -> SlotHolder:
    _, workflow, step = slot
    holding = holdings.get(slot)
    return SlotHolder(
        workflow,
        kind="hold" if holding and holding.most else "step",
        step=step if is_named_step(step) else "",
        since=holding.since if holding else None,
        kept_for=found.kept_for.get(slot, ())[:_MOST_RUNS],
    )
