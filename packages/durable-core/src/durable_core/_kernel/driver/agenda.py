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
from durable_core._kernel.driver.writer import Writer
from durable_core._kernel.machine.open_calls import OpenCalls
from durable_core.contract import Wait

NEVER = datetime.max.replace(tzinfo=UTC)
_IN_LINE = Wait("time", "", None)


class Agenda:
    """The resting calls of one pass. `next_due` is when the first one wakes by itself."""

    def __init__(self, writer: Writer) -> None:
        self.next_due = NEVER
        self._records = writer.records
        self._at_work = writer.activities.keys
        self._resting: dict[Call, Wait] = {}
        self._line: deque[Call] = deque()  # those that have a cause, in that order
        self._seen = 0  # of the records that a refresh has found

    def wake_all(self) -> None:
        self._resting.clear()
        self._line.clear()
        self.next_due = NEVER
        self._seen = len(self._records.refreshed)

    def awake(self, calls: OpenCalls) -> list[Call]:
        """Returns the calls that are neither at work nor at rest, oldest first."""
        if self._resting or self._line:
            self._wake(calls)
        idle = [call for call in calls if call.key not in self._at_work]
        return [call for call in idle if call not in self._resting or call.is_interrupted]

    def may_ask(self, calls: OpenCalls) -> list[Call]:
        """Returns the calls that may wait for a value, for the heartbeat to publish."""
        resting = self._resting
        idle = [call for call in calls if call.key not in self._at_work]
        return [call for call in idle if call not in resting or resting[call].kind == "value"]

    def _wake(self, calls: OpenCalls) -> None:
        records = self._records
        found = records.refreshed[self._seen :]
        self._seen += len(found)
        if keys.CANCEL in records or not all(map(self._is_own, found)):
            self.wake_all()
        elif self.next_due <= (now := records.claim.now()):
            resting = self._resting.items()
            self._resting = {call: wait for call, wait in resting if (wait.due or NEVER) > now}
            self.next_due = min([one.due or NEVER for one in self._resting.values()], default=NEVER)
        while self._line and self._line[0] not in calls:
            self._line.popleft()
        if self._line:
            self._resting.pop(self._line[0], None)

    def _is_own(self, record: str) -> bool:
        return record in self._records.written or keys.call_of(record) in self._at_work

    def rest(self, call: Call, wait: Wait) -> None:
        """Lets a call rest, at most until its wait is due."""
        if not self._resting:
            self._seen = len(self._records.refreshed)
        self._resting[call] = wait
        self.next_due = min(self.next_due, wait.due or NEVER)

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
                self.rest(call, _IN_LINE)
