"""The table that counts runs by name and queue."""

from urllib.parse import urlencode

from durable_console._service.reading.known_names import KnownNames
from durable_console._service.summaries.names import MOST_READ, NameReport, NameTable
from durable_console._web.presenters.shortlist import Shortlist


class NamesTable:
    """The first rows of a count by name."""

    states = ("due", "running", "retrying", "failed", "sleeping")
    most_counted = MOST_READ

    def __init__(self, names: NameTable, most: int) -> None:
        self.rows = Shortlist(names.rows, most)
        self.is_complete = names.is_complete
        self.has_estimates = any(row.seen.is_estimate for row in self.rows)

    @staticmethod
    def list_of(row: NameReport, state: str = "") -> str:
        """Returns the address that lists the runs of a row."""
        query = {"name": row.seen.name or "/", "queue": row.seen.queue}
        if state:
            query["state"] = state
        return f"list?{urlencode(query)}"


def other_names(names: NameTable, known: KnownNames) -> list[str]:
    """Returns the names that have no row, and are not listed as entities."""
    return known.others({row.seen.name for row in names.rows})
