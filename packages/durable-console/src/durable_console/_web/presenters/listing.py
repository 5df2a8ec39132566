"""The list of runs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple
from urllib.parse import urlencode

from durable_console._service.actions.bulk import APPLIES_TO
from durable_console._service.reading import queries
from durable_console._service.status.obstacles import Obstacle
from durable_console._service.status.remarks import Remarks
from durable_console._web.presenters.frame import Tab
from durable_core.contract import Listed, State

_MOST_OBSTACLES = 3


class ListRow(NamedTuple):
    """A run in the list."""

    listed: Listed
    state: str
    result: queries.Result | None
    has_obstacle: bool
    changed: datetime | None


@dataclass(frozen=True, slots=True)
class ListPage:
    """`fields` is the filter as it was typed, and `states` are those that it admits."""

    found: Sequence[Listed]
    results: Mapping[str, queries.Result]
    remarks: Remarks
    fields: Mapping[str, str]
    states: Sequence[State]

    @property
    def rows(self) -> list[ListRow]:
        """A row for each run."""
        return [self._row(one) for one in self.found]

    def _row(self, one: Listed) -> ListRow:
        result = self.results.get(one.workflow)
        state = result.state if result else self.remarks.state_of(one.workflow, one.state)
        has_obstacle = one.workflow in self.remarks.obstacles
        return ListRow(one, state, result, has_obstacle, changed=one.moved or one.last)

    def tab(self, state: str = "") -> Tab:
        """Returns the link to the same filter in another state, or in all."""
        query = {"state": state} if state else {}
        query |= {name: text for name, text in self.fields.items() if name != "state"}
        if state == "finished":  # which belongs to no queue
            query.pop("queue", None)
        address = f"list?{urlencode(query)}" if query else "list"
        return Tab(address, state or "all", is_current=state == self.fields.get("state", ""))

    @property
    def has_counts(self) -> bool:
        """Whether the counts of the whole store are those of the tabs."""
        return self.fields.keys() <= {"state"}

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
        """The actions that apply to some of the states."""
        return [action for action, states in APPLIES_TO.items() if {*states} & {*self.states}]

    @property
    def omits_finished(self) -> bool:
        """Whether the filter leaves out finished runs without saying so."""
        return "queue" in self.fields and "state" not in self.fields
