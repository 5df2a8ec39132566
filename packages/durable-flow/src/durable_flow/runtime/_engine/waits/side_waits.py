"""Special case: a task has taken a signal, and the workflow returns `Again` without looking.

    stop = asyncio.create_task(run.awaiting("stop", bool))
    for number in range(10):
        if stop.done():
            return None
        await run.step(f"mail {number}", mail)  # "stop" comes during the last one
    return Again(None)

Tests: `test_a_stop_during_the_last_step_reaches_the_next_iteration`,
`test_a_stop_that_a_listener_takes_during_the_last_step_is_logged`.

[RUN-SIGNAL-UNSEEN] If `run.awaiting` or `run.receive` is a separate task, and nothing has awaited
    the task or looked at the task's end, `Again` keeps the wait's signal or messages. Where the
    engine cannot tell, the signal or messages count as read. If such a wait has ended during the
    last step, while nothing awaited the task, the worker warns once, with the line.
[RUN-SIGNAL-LISTENER] The worker also warns if a listener has gone on to its next wait, sleep or
    reading of the clock during that step, as a loop does.
[RUN-RECEIVE-STOPPED] If a task has received messages, and is stopped before it ends or reads again,
    the worker warns that `Again` deletes them, once for each workflow function. So it does if an
    `asyncio.timeout` around the read expires by then. There is no warning if a later read returns
    the messages again, nor for an `Inbox`, which handles all that it has read.
"""

import asyncio
from dataclasses import dataclass
from itertools import islice
from weakref import WeakKeyDictionary

from durable_core import keys
from durable_core.backend import sizes
from durable_flow.runtime._engine.lane.onlookers import Onlooker
from durable_flow.runtime._engine.lane.wait_tasks import Looks, WaitTask
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._introspection.futures import is_awaited


@dataclass(frozen=True, slots=True)
class _LastNews:
    """A wait that returned to a task that nobody awaited, while `step` was running.

    `calls` is how many calls the workflow had made by then.
    """

    key: str
    line: str
    step: str
    calls: int
    looks: Looks | None


@dataclass(frozen=True, slots=True)
class _Batch:
    """The messages of one read, up to `last`, and the timeouts that were around the read."""

    key: str
    last: str
    timeouts: list[asyncio.Timeout]


class SideWaits:
    """The waits of one pass whose signal or messages the workflow may not have handled."""

    def __init__(self, replay: Replay) -> None:
        self._replay = replay
        # For each wait that is a task of its own: how the workflow has used that task.
        self._looks: dict[str, Looks] = {}
        self._beside_steps: list[_LastNews] = []
        # The read whose messages each task is handling. A strong reference would make the task's
        # result look shared. Test: `test_twin_a_task_reads_once_and_returns_a_queue`.
        self._handling = WeakKeyDictionary[asyncio.Future[object], _Batch | None]()
        # The batches whose task was stopped while handling them, and that no later read has
        # returned.
        self._stopped: list[_Batch] = []

    def line_of_wait(self) -> str:
        """Returns where the workflow has made the current call."""
        if isinstance(task := asyncio.current_task(), WaitTask):
            return task.looks.line
        return self._replay.cleanups.line_of_call(self._replay.calls.main_task)

    def track_return(self, key: str) -> None:
        """Remembers that a wait returns to the calling task."""
        task = asyncio.current_task()
        calls = self._replay.calls
        self._looks.pop(key, None)
        if task is None or task is calls.main_task:
            return
        looks = task.looks if isinstance(task, WaitTask) else None
        if looks is not None:
            self._looks[key] = looks
        if calls.executing_keys and not is_awaited(task):
            step = calls.executing_keys[0]
            news = _LastNews(key, self.line_of_wait(), step, len(self._replay.called), looks)
            self._beside_steps.append(news)

    def track_messages(self, key: str, after: str, last: str) -> None:
        """Remembers that a read returns the messages between two positions to the calling task."""
        self._stopped = [batch for batch in self._stopped if not after < batch.last <= last]
        calls = self._replay.calls
        task = calls.current_task()
        if isinstance(task, WaitTask):
            return
        if task not in self._handling and task is not calls.main_task:
            task.add_done_callback(Onlooker(self._track_end))
        owners = [getattr(one.function, "__self__", None) for one in calls.lane.timers.set_by(task)]
        timeouts = [owner for owner in owners if isinstance(owner, asyncio.Timeout)]
        self._handling[task] = _Batch(key, last, timeouts)

    def mark_handled(self) -> None:
        """Marks that the calling task is done with the messages of its last read."""
        self._track_end(self._replay.calls.current_task())

    def _track_end(self, task: asyncio.Future[object]) -> None:
        if (batch := self._handling.get(task)) is None:
            return
        self._handling[task] = None
        if task.cancelled() or any(timeout.expired() for timeout in batch.timeouts):
            self._stopped.append(batch)
        batch.timeouts.clear()  # the timeouts would keep the task alive

    def log_unhandled(self) -> None:
        """At `Again`, warns if a task was stopped while it was handling the messages of a read.

            for message in await run.receive(...):
                await run.step(message.key, mail)  # the task is cancelled at the first of two

        Test: `test_a_listener_that_is_stopped_between_reads_is_logged`. [RUN-RECEIVE-STOPPED]
        """
        for task in list(self._handling):
            self._track_end(task)
        if self._stopped:
            sizes.warn_once(
                self._replay.workflow,
                "stopped listener",
                f"Again deletes the messages of {self._stopped[0].key!r}, whose task was stopped "
                "or timed out before its next read",
                "Any that it had yet to handle are lost: use an Inbox, or stop listening with the "
                "timeout= of run.receive",
            )

    @property
    def has_news(self) -> bool:
        """Whether a wait has returned during a step, to a task that nothing was awaiting."""
        return bool(self._beside_steps)

    def unseen(self) -> list[str]:
        """Returns the names of the finished waits whose tasks nothing has looked at."""
        return [key for key, looks in self._looks.items() if not looks.is_touched]

    def log_doubtful(self, timed_out: set[str]) -> None:
        """At `Again`, warns of the waits whose results the workflow may have overlooked."""
        listened = {news.key for news in self._beside_steps}
        for news in self._beside_steps:
            is_known = news.looks is not None and (news.looks.is_read or not news.looks.is_touched)
            if is_known or news.key in timed_out or self._has_gone_on(news, listened):
                continue
            sizes.warn_once(
                self._replay.workflow,
                f"overlooked wait in {news.line}",
                f"the wait {news.key!r} in {news.line} ended during the last step before Again, so "
                "the next iteration does not get what it has read",
                "Unless the workflow does so already, test for it after the last step too",
            )

    def _has_gone_on(self, news: _LastNews, listened: set[str]) -> bool:
        """Returns whether the workflow has made a later call, other than to go on listening.

            while True:
                readings.extend(await run.receive(...))  # the next one begins during the same step

        Test: `test_a_message_that_a_listener_loop_takes_during_the_last_step_is_logged`.
        """
        records = self._replay.records
        step_end = records.result_of(news.step)
        since_step = () if step_end is None else records.after(step_end)
        for key in islice(self._replay.called, news.calls, None):
            has_result = key in records or records.failure_of(key) is not None
            if key not in listened and (has_result or keys.CHILD + key in records):
                return True
            # Sleeps and reads only count if recorded after the step ended. Earlier ones are the
            # listener's own.
            is_later = any(kind + key in since_step for kind in (keys.SLEEP, keys.CLOCK, keys.READ))
            if is_later or key in self._replay.admission.empty_reads:
                return True
        return False
