"""Reads how workflows ended, and waits for that with few statements."""

from datetime import timedelta
from typing import Self

from durable_core.codec import Coding
from durable_core.contract import Failed, Finished
from durable_core.keys import OUTCOME
from durable_postgres import _sql
from durable_postgres._coding import text
from durable_postgres._connection import READING, Connections
from durable_postgres._notifications import Notifier, Probe, topic_of


class Results:
    """The results of a store's workflows, and who waits for them in this process. [DUR-RESULT]"""

    def __init__(self, connections: Connections, notifier: Notifier, coding: Coding[str]) -> None:
        self._connections = connections
        self._coding = coding
        self.notifier = notifier
        self.watchers: dict[str, list[Watcher]] = {}

    async def read(self, workflow: str) -> Finished[object] | Failed | None:
        """Returns how a workflow ended, or `None`."""
        ((outcome, reason, is_large),) = await self._connections.call(
            _sql.RESULT_SHORT, (workflow,)
        )
        if is_large:
            ((outcome, reason),) = await self._connections.call(
                _sql.RESULT, {"workflow": workflow}, answer=READING
            )
        if outcome is not None:
            return self.finished(workflow, text(outcome))
        return None if reason is None else Failed(text(reason))

    def finished(self, workflow: str, outcome: str) -> Finished[object]:
        """Decodes an outcome. Each caller gets its own copy of the value."""
        return Finished(self._coding.decode(workflow, OUTCOME, outcome))


class Watcher:
    """The reads and waits of one caller who waits for one workflow.

    It counts notifications from before its first read, so a wait needs no read of its own.

    `outcome` is set by a `finish` of this process that was sent after the watcher began. So it was
    the stored outcome at some moment of the caller's wait, as the result of a read is.
    """

    def __init__(self, results: Results, workflow: str) -> None:
        self._results = results
        self._workflow = workflow
        self._topic = results.notifier.topic(topic_of(workflow))
        self._mark = 0  # the number of notifications before the last read
        self.outcome: str | None = None

    def __enter__(self) -> Self:
        self._results.watchers.setdefault(self._workflow, []).append(self)
        self._topic.__enter__()
        return self

    def __exit__(self, *_: object) -> None:
        self._topic.__exit__()
        watchers = self._results.watchers[self._workflow]
        watchers.remove(self)
        if not watchers:
            del self._results.watchers[self._workflow]

    async def result(self, workflow: str, /) -> Finished[object] | Failed | None:
        """Returns how the workflow ended, or `None`."""
        if self.outcome is not None:
            return self._results.finished(workflow, self.outcome)
        self._mark = self._topic.notifications
        return await self._results.read(workflow)

    async def watch(self, workflow: str, wait: timedelta, /) -> None:
        """Returns when the result may have changed since it was last read, or after `wait`."""
        seconds = wait.total_seconds()
        await self._results.notifier.wait(self._topic, self._mark, seconds, Probe(workflow))
