"""What all pages have: the menu, the time, and the functions that their templates call."""

from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import NamedTuple

from durable_console._service.reading.estimates import Counts, about
from durable_console._service.status.nouns import Noun
from durable_console._service.text.formatting import STATES
from durable_console._web.presenters.inline import age, ago, badge, link, name_link, until
from durable_console._web.presenters.phrases import doing, error_of, obstacle_link, running


class Tab(NamedTuple):
    """An entry of a menu."""

    address: str
    label: str
    is_current: bool


@dataclass(frozen=True, slots=True)
class Frame:
    """What surrounds the page `view`. `noun` is what the runs of the store are called."""

    view: str
    now: datetime
    counts: Counts
    noun: Noun

    @property
    def menu(self) -> list[Tab]:
        """The main pages."""
        views = "overview", "list", "failed", "schedules", "queues", "workers", "limits"
        labels = {"list": f"{self.noun}s"}
        return [Tab(view, labels.get(view, view).capitalize(), view == self.view) for view in views]

    @property
    def variables(self) -> dict[str, object]:
        """The names that every template can use."""
        return {
            "menu": self.menu,
            "now": self.now,
            "noun": self.noun,
            "states": STATES,
            "counts": self.counts,
            "about": about(self.counts.is_estimate),
            "badge": badge,
            "link": link,
            "name_link": name_link,
            "obstacle_link": obstacle_link,
            "error_of": error_of,
            "ago": partial(ago, now=self.now),
            "age": partial(age, now=self.now),
            "until": partial(until, now=self.now),
            "running": partial(running, now=self.now),
            "doing": partial(doing, now=self.now),
        }
