"""`SideWaits`: a task has taken a signal or messages, and the workflow returns `Again`.

    stop = asyncio.create_task(run.awaiting("stop", bool))
    for number in range(10):
        if stop.done():
            return None
        await run.step(f"mail {number}", mail)  # "stop" comes during the last one
    return Again(None)

If the task is nothing but the wait, and nothing has looked at its end, the next iteration gets the
signal. Any other task may have acted on it. So it counts as read, and the log says where.
"""

from typing import NamedTuple

from durable_core._interpreter.callers import line_of_application
from durable_core._kernel.calls import Call, is_step
from durable_core._kernel.loop.branch import Branch
from durable_core._kernel.loop.tasks import WaitTask
from durable_core._kernel.machine.machine import Machine
from durable_core.backend import sizes


class _News(NamedTuple):
    """A wait that has ended in a task for which nothing was waiting.

    Attributes:
        moves: Those of the workflow by then, or `None` if no step was open.
    """

    branch: Branch
    line: str
    moves: int | None


class SideWaits:
    """The waits of one replay whose values the workflow function may not have seen."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._news: dict[str, _News] = {}
        self._handling: dict[Branch | None, tuple[str, list[Call]]] = {}  # a read, its timeouts

    def line_of_call(self) -> str:
        """Returns where the application has made the current call, for the log."""
        branch = self._machine.loop.current_branch()
        task = None if branch is None else branch.task
        return task.line if isinstance(task, WaitTask) else line_of_application()

    def note_return(self, name: str) -> None:
        """Notes that a wait returns a signal or messages to the running task."""
        branch = self._machine.loop.current_branch()
        if branch is None or branch.parent is None:
            return
        calls = self._machine.calls
        is_aside = branch.readers.is_in_group and any(one.branch is branch.parent for one in calls)
        if is_aside or not branch.readers.is_awaited:
            moves = calls.moves if any(is_step(call.work) for call in calls) else None
            self._news[name] = _News(branch, self.line_of_call(), moves)

    def unseen(self) -> list[str]:
        """Returns the waits of whose ends the workflow cannot know, and logs the doubtful ones."""
        names: list[str] = []
        for name, (branch, line, moves) in self._news.items():
            if isinstance(branch.task, WaitTask) and branch.task.is_seen:
                continue
            is_touched = branch.readers.is_awaited or branch.readers.is_retrieved
            if isinstance(branch.task, WaitTask) and not is_touched:
                names.append(name)
            elif moves == self._machine.calls.moves:
                sizes.warn_once(
                    self._machine.journal.workflow,
                    f"overlooked wait in {line}",
                    f"the wait {name!r} in {line} ended during the last step before Again, so the "
                    "next iteration does not get what it has read",
                    "Unless the workflow does so already, test for it after the last step too",
                )
        return names

    def note_messages(self, read: str | None) -> None:
        """Notes whose messages the running task is handling: those of a read, or none."""
        branch = self._machine.loop.current_branch()
        if read is None:
            self._handling.pop(branch, None)
            return
        calls = self._machine.calls if self._machine.calls.timers else ()
        self._handling[branch] = (
            read,
            [one for one in calls if one.is_timer and one.branch is branch],
        )

    def log_stopped(self) -> None:
        """Warns of a task that is cancelled, or times out, between two reads."""
        journal = self._machine.journal
        for branch, (read, timers) in self._handling.items():
            if (branch and branch.task.cancelled()) or any(map(journal.ending_of, timers)):
                sizes.warn_once(
                    journal.workflow,
                    "stopped listener",
                    f"Again deletes the messages of {read!r}, whose task was stopped or timed out "
                    "before its next read",
                    "Any that it had yet to handle are lost: use an Inbox, or stop listening with "
                    "the timeout= of run.receive",
                )
