"""Finds the errors on which many runs are retrying, for the overview and `durable doctor`."""

from collections.abc import Container
from typing import NamedTuple

from durable_console._service.reading import queries
from durable_console._service.reading.held_up_keys import Sample
from durable_console._service.text.formatting import grouped
from durable_flow.runtime._interface.histories import held_at

MANY = 10


class SharedError(NamedTuple):
    """The retrying runs of one name and cause. Unless `are_all`, there may be more."""

    group: queries.Group
    are_all: bool

    @property
    def number(self) -> str:
        """The number of runs as text, with "at least " if there may be more."""
        return f"{'' if self.are_all else 'at least '}{grouped(len(self.group.workflows))}"


def shared_errors(retrying: Sample, *, but: Container[str] = ()) -> list[SharedError]:
    """Returns the errors that `MANY` or more retrying runs share, the largest group first.

    `but` has names to leave out, whose trouble is already known. Held runs are reported separately.
    """
    failing = [one for one in retrying.runs if one.reason and not held_at(one)]
    runs = [one for one in failing if queries.name_of(one.workflow)]
    return [
        SharedError(group, group.body not in retrying.cut_short)
        for group in queries.groups(runs, error_first=True)
        if len(group.workflows) >= MANY and group.body not in but
    ]
