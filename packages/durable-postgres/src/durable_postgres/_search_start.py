"""Lets a worker's search for work skip the index entries that an open snapshot keeps.

While `pg_dump` or a long report runs, the queue's index keeps an entry for each wakeup since, and a
search from its start passes them all. When the server reports that, a worker resumes each search
where the last one began. That misses what is dated earlier, such as work with a priority, and
expired leases. So the worker also searches from the start: each second, after a hundred workflows,
and when it was notified of work and finds none. See `workflow_begin_v4`.
"""

import time
from datetime import datetime

from durable_postgres._coding import instant, moment
from durable_postgres._driver import Rows

_EVERY = 1.0  # seconds between two searches from the start
# At most so many workflows are taken between two searches from the start. That is well within the
# tolerance of SCH-NEXT-OLDEST.
_MOST_TAKEN = 100


class SearchStart:
    """Where the next search of one queue begins. [SCH-NEXT-DEEP]"""

    def __init__(self) -> None:
        self._resume: datetime | None = None
        self._last_search: datetime | None = None
        self._taken = 0
        self._until = 0.0
        self._has_backlog = False

    def choose(self, *, is_patient: bool) -> tuple[datetime | None, datetime | None]:
        """Returns the due time to resume at and the last search's time, or `None` twice.

        `None` means to search from the start. A caller that does not wait always does, because it
        may not call again, unless it is working through a backlog.
        """
        is_start_due = self._taken >= _MOST_TAKEN or self.seconds_left() <= 0
        may_resume = is_patient or self._has_backlog
        if self._resume is None or is_start_due or not may_resume:
            return None, None
        return self._resume, self._last_search

    def seconds_left(self) -> float:
        """Returns after how long a search has to begin at the start."""
        return self._until - time.monotonic()

    def note(self, rows: Rows, *, was_resumed: bool) -> int:
        """Notes the rows of `_sql.BEGIN`, and returns how many workflows were taken."""
        _, _, at, *_, resume = rows[0]
        taken = sum(workflow is not None for workflow, *_ in rows)
        self._resume, self._last_search = moment(resume), instant(at)
        self._has_backlog = taken == len(rows)
        if was_resumed:
            self._taken += taken
        else:
            self._taken, self._until = 0, time.monotonic() + _EVERY
        return taken

    def reset(self) -> None:
        """Makes the next search begin at the start."""
        self._resume = None
