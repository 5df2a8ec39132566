"""`Agenda`: spares the driver the open calls for which it can do nothing now.

    await asyncio.gather(*(run.step(name, send, retry=RETRY) for name in thousand_names))

If the end of each attempt made the driver inspect all other calls, that would take minutes. So a
call that waits *rests* until its time, or until someone else writes a record.
"""

from collections import deque
from collections.abc import Iterable
from datetime import UTC, datetime

from durable_core import keys
from durable_core._kernel.calls import Call
from durable_core._kernel.driver.activities import Activities
from durable_core._kernel.machine.open_calls import OpenCalls
from durable_core._records.records import Records

NEVER = datetime.max.replace(tzinfo=UTC)


class Agenda:
    """The resting calls of one pass. `next_due` is when the first one wakes by itself."""

    def __init__(self, records: Records, activities: Activities) -> None:
        self.next_due = NEVER
        self._records = records
        self._activities = activities
        self._resting: dict[Call, datetime] = {}
        self._line: deque[Call] = deque()  # those that have a cause, in that order
        self._seen = 0  # of the records that a refresh has found

    def wake_all(self) -> None:
        """Ends every rest."""
        self._resting.clear()
        self._line.clear()
        self.next_due = NEVER
        self._seen = len(self._records.refreshed)

    def awake(self, calls: OpenCalls) -> list[Call]:
        """Returns the calls that are neither at work nor at rest, oldest first."""
        if self._resting or self._line:
            self._wake(calls)
        resting, at_work = self._resting, self._activities.keys
        awake = (call for call in calls if call not in resting or call.is_interrupted)
        return [call for call in awake if call.key not in at_work]

    def _wake(self, calls: OpenCalls) -> None:
        records = self._records
        found = records.refreshed[self._seen :]
        self._seen += len(found)
        if keys.CANCEL in records or not all(map(self._is_own, found)):
            self.wake_all()
        elif self.next_due <= (now := records.claim.now()):
            self._resting = {call: due for call, due in self._resting.items() if due > now}
            self.next_due = min(self._resting.values(), default=NEVER)
        while self._line and self._line[0] not in calls:
            self._line.popleft()
        if self._line:
            self._resting.pop(self._line[0], None)

    def _is_own(self, record: str) -> bool:
        return record in self._records.written or keys.call_of(record) in self._activities.keys

    def rest(self, call: Call, due: datetime | None) -> None:
        """Lets a call rest until a time, if it has one."""
        if not self._resting:
            self._seen = len(self._records.refreshed)
        self._resting[call] = due or NEVER
        self.next_due = min(self.next_due, due or NEVER)

    def break_line(self) -> bool:
        """Wakes a line whose first call has not ended after all. Returns whether there is one."""
        if has_line := bool(self._line):
            self.wake_all()
        return has_line

    def line_up(self, calls: Iterable[Call]) -> None:
        """Lets calls that are about to end rest until those before them have ended."""
        if not self._line:
            self._line.extend(calls)
            for call in self._line:
                self.rest(call, None)
