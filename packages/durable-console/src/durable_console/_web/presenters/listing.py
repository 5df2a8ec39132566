"""The list of runs."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import NamedTuple
from urllib.parse import urlencode

from durable_console._service.actions.bulk import APPLIES_TO
from durable_console._service.reading import queries
from durable_console._service.status.obstacles import Obstacle
from durable_console._service.summaries.listing import Listing
from durable_console._web.filters import Search, respelled
from durable_console._web.presenters.frame import Tab
from durable_core.contract import Listed
from durable_flow.entities._records.seen import is_idle_line

_MOST_OBSTACLES = 3


class ListRow(NamedTuple):
    """A run in the list."""

    listed: Listed
    state: str
    result: queries.Result | None
    has_obstacle: bool
    changed: datetime | None
    missing_undos: Sequence[str]

    @property
    def is_wrapped(self) -> bool:
        """Whether the row's text wraps, because it is too important to be cut off."""
        return self.has_obstacle or bool(self.missing_undos)


class ListPage:
    """The list of runs. `fields` is its exact filter, in the spelling that has found something."""

    def __init__(self, listing: Listing, search: Search, *, is_first: bool) -> None:
        self._listing = listing
        self._selection = selection = listing.selection
        self._query = respelled(search.fields, selection) if listing.is_respelled else search.fields
        is_before_a_cursor = selection.is_by_time and not is_first
        self.fields: Mapping[str, str] = {} if is_before_a_cursor else self._query
        self.search = search._replace(fields=self.fields)
        self.found = listing.page.workflows
        self.remarks = listing.remarks
        self.is_respelled = listing.is_respelled
        self.searched_to = listing.page.searched_to

    @property
    def next_page(self) -> str:
        """The address at which the list or the search goes on, or ""."""
        if self.searched_to is not None:
            return f"list?{urlencode({**self._query, 'after': self.searched_to})}"
        if not self._listing.page.has_more:
            return ""
        last = self.found[-1]
        query = {**self._query, "after": last.workflow}
        if self._selection.is_by_time and last.moved:
            query["before"] = last.moved.isoformat()
        elif self._selection.is_by_time:
            # The page ends with runs that have not run yet. They have no time, so continue by state
            # and id.
            query["state"] = last.state
        return f"list?{urlencode(query)}"

    @property
    def rows(self) -> list[ListRow]:
        """A row for each run."""
        return [self._row(one) for one in self.found]

    def _row(self, one: Listed) -> ListRow:
        result = self._listing.results.get(one.workflow)
        state = result.state if result else self.remarks.state_of(one.workflow, one.state)
        if state == "waiting" and is_idle_line(one):
            state = "idle"
        has_obstacle = one.workflow in self.remarks.obstacles
        undos = self._listing.missing_undos.get(one.workflow, ())
        return ListRow(one, state, result, has_obstacle, one.moved or one.last, undos)

    def tab(self, state: str = "") -> Tab:
        """Returns the link to the same filter in another state, or in all."""
        query = {"state": state} if state else {}
        query |= {name: text for name, text in self.search.as_typed.items() if name != "state"}
        if state in ("finished", "cancelled"):  # An ended run belongs to no queue.
            query.pop("queue", None)
        address = f"list?{urlencode(query)}" if query else "list"
        return Tab(address, state or "all", is_current=state == self.fields.get("state", ""))

    @property
    def has_counts(self) -> bool:
        """Whether the counts of the whole store are those of the tabs."""
        return self.fields.keys() <= {"state"}

    def shows(self, number: int | None) -> bool:
        """Returns whether a tab shows its count. No store counts some of the states."""
        return self.has_counts and number is not None

    @property
    def obstacles(self) -> list[Obstacle]:
        """The first reasons why runs of this page do not run."""
        return self.remarks.distinct_obstacles[:_MOST_OBSTACLES]

    @property
    def chosen_name(self) -> str:
        """The name of the runs, if the filter admits only one."""
        name, slash, _ = self.found[0].workflow.partition("/")
        is_chosen = self.fields.get("name") or "/" in self.fields.get("prefix", "")
        return name if slash and is_chosen else ""

    @property
    def bulk_actions(self) -> list[str]:
        """The bulk actions that apply to some of the states which the filter admits."""
        admitted = {*self._selection.states}
        return [action for action, states in APPLIES_TO.items() if {*states} & admitted]

    @property
    def omits_finished(self) -> bool:
        """Whether the filter leaves out finished runs without saying so."""
        return "queue" in self.fields and "state" not in self.fields
