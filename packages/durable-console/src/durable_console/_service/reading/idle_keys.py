"""Tells how many of the workflows that a store counts as waiting are idle keys of entities.

No store counts those, so this reads the first waiting workflows of each name.
"""

from typing import NamedTuple

from durable_console._service.reading.estimates import Counts
from durable_console._service.reading.other_queues import may_be_due
from durable_console._service.reading.queries import name_of
from durable_core import Store
from durable_core.contract import Listed, Locator, offers
from durable_flow.entities._records.seen import is_idle_line

_PAGE = 200
_MOST_PAGES = 10


class IdleKeys(NamedTuple):
    """The number of idle entity keys without a timer, which a store counts as waiting.

    Attributes:
        others: How many other workflows wait.
        is_estimate: Whether `number` was computed as the store's count minus `others`.
        is_lower_bound: Whether both kinds were too many to read, so that `others` includes keys.
    """

    number: int = 0
    others: int = 0
    is_estimate: bool = False
    is_lower_bound: bool = False

    @property
    def roughly(self) -> str:
        """The prefix of their number: "at least ", "about " or ""."""
        if self.is_lower_bound:
            return "at least "
        return "about " if self.is_estimate else ""

    def subtracted_from(self, counts: Counts) -> Counts:
        """Returns the counts with the idle keys taken out of "waiting"."""
        if not self.number:
            return counts
        return Counts({**counts, "waiting": self.others}, is_estimate=counts.is_estimate)


async def count_idle_keys(store: Store, counts: Counts) -> IdleKeys:
    """Counts the idle keys of entities. The count is exact unless one name fills a whole page."""
    waiting = counts["waiting"]
    if not waiting:
        return IdleKeys()
    idle = others = 0
    has_skipped_keys = has_skipped_others = False
    after: str | None = None
    for _ in range(_MOST_PAGES):
        page = await store.workflows(state="waiting", after=after, limit=_PAGE)
        counted = [one for one in page if not _is_in_other_state(store, one)]
        in_page = sum(map(is_idle_line, counted))
        idle, others = idle + in_page, others + len(counted) - in_page
        if len(page) < _PAGE:
            break
        after = page[-1].workflow
        if (name := name_of(after)) and name == name_of(page[0].workflow):
            after = max(after, f"{name}/\U0010ffff")
            has_skipped_keys |= in_page > 0
            has_skipped_others |= in_page == 0
    else:
        has_skipped_keys = has_skipped_others = True
    if not has_skipped_keys:
        return IdleKeys(idle, max(waiting - idle, 0) if has_skipped_others else others)
    if has_skipped_others:
        return IdleKeys(idle, max(waiting - idle, others), is_lower_bound=True)
    return IdleKeys(max(waiting - others, idle), others, is_estimate=True)


def _is_in_other_state(store: Store, one: Listed) -> bool:
    """Returns whether a workflow that is listed as waiting is really due, retrying or sleeping.

    A store with the `Locator` protocol lists those of other queues as waiting.
    """
    if not one.other_queue or not offers(store, Locator):
        return False
    return may_be_due(one) or not one.waiting or any(wait.due for wait in one.waiting)
