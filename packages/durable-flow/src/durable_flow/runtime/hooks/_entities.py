"""The part of the turn hook that only the entities of `durable-flow` use.

A line is never replayed, so it has no pass: the worker calls it with a `LineTurn`. A request is a
workflow, whose turn hook has a `RequestTurn`. `durable_flow.runtime.history._entities` has the
terms.
"""

from collections.abc import Awaitable, Callable, Collection, Coroutine, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple, Never, Protocol

from durable_core.contract import Durable, Wait
from durable_flow.runtime.history import History
from durable_flow.runtime.hooks.note import Notes

type Histories = Mapping[str, Mapping[str, object]]
"""All records of some finished workflows, by their ids."""


class EntityTurn(Protocol):
    """What a line and a request learn of the worker's turn."""

    @property
    def lapses(self) -> int:
        """How many leases have expired in a row before this turn."""
        ...

    @property
    def may_log_messages(self) -> bool:
        """Whether the log may show why a message is refused."""
        ...


class LineTurn(EntityTurn, Protocol):
    """What a line gets from the worker. All its writes to other workflows are crossings."""

    @property
    def notes(self) -> Notes:
        """The records of the line. They lack the marker with which this turn has begun."""
        ...

    @property
    def store(self) -> Durable[Never]:
        """The worker's store."""
        ...

    @property
    def served(self) -> object:
        """What the worker calls for a request: the entity, or a wrapper of the application."""
        ...

    @property
    def due(self) -> datetime | None:
        """The place in the queue that the line has had."""
        ...

    @property
    def first_records(self) -> Mapping[str, object]:
        """What the worker would record before the first pass of a request. [RUN-CODEC-NOTE]"""
        ...

    def count_kept(self) -> int:
        """Returns how many messages the last restart has rewritten."""
        ...

    async def file(self, markers: Mapping[str, object], finished: Histories, /) -> bool:
        """Is `Filer.file`. If it returns true, `notes` has the markers."""
        ...

    async def file_and_restart(
        self, restart: LineRestart, finished: Histories, wait: Wait, /
    ) -> bool:
        """Is `Filer.file_and_restart`. If it returns true, the line returns `wait` immediately."""
        ...

    def announce(self, request: str, /) -> None:
        """Gives the observer the events of a request that the line has filed."""
        ...

    async def delete_request(self, request: str, /) -> None:
        """Deletes a request. Raises: `Fenced` if another worker has had the line since."""
        ...


class LineRestart(NamedTuple):
    """A line begins again, with an input to which no size limit applies.

    `handled` is the key of the last message that has had its turn, or an empty text.
    """

    memory: object
    handled: str


class LineEnd(NamedTuple):
    """A line finishes, unless it has a message after `handled`."""

    handled: str


type LineOutcome = Wait | LineRestart | LineEnd

type LastCheck = Callable[[Collection[str]], Awaitable[None]]
"""May fail a request that has returned. Gets the names of all calls that its code has come to."""


class RequestTurn(EntityTurn, Protocol):
    """What a request learns of its turn, and how it ends. `replay` runs it without a worker."""

    @property
    def earlier(self) -> History:
        """The records that earlier turns have left. Their values are not copies."""
        ...

    @property
    def calls(self) -> Collection[str]:
        """The names of the calls that the function has made so far, whatever became of them.

        A replayed call counts. Whether a call that has raised has a record is up to the engine.
        """
        ...

    @property
    def has_begun_work(self) -> bool:
        """Whether one of `calls` is neither a sleep nor a read of the clock."""
        ...

    def outside[T](self, work: Coroutine[object, object, T], /) -> Awaitable[T]:
        """Runs work on the worker's event loop. It makes no call, and its timers are not stored."""
        ...

    def hand_over(self, report: object, check: LastCheck | None, /) -> None:
        """Gives the worker the report for the line, right before the function returns.

        The worker runs `check` once all branches are over, and then records the ending.
        """
        ...


@dataclass(slots=True)
class Handover:
    """What a worker and the pass of a request leave for each other, behind `RequestTurn`."""

    # from the worker
    lapses: int = 0
    may_log_messages: bool = False
    # from the request
    report: object = None
    check: LastCheck | None = None
