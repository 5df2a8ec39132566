"""This engine's side of `RequestTurn`."""

from collections.abc import Awaitable, Collection, Coroutine
from typing import Never

from durable_core import keys
from durable_flow.runtime._engine.passes import ActivePass
from durable_flow.runtime.history import History
from durable_flow.runtime.hooks._entities import Handover, LastCheck


class RequestOfPass:
    """Implements `RequestTurn`."""

    __slots__ = ("_handover", "_records", "_replay")

    def __init__(self, active: ActivePass[Never]) -> None:
        self._records = active.records
        self._replay = active.replay
        self._handover = active.records.handover or Handover()  # `replay` has no worker

    @property
    def lapses(self) -> int:
        return self._handover.lapses

    @property
    def may_log_messages(self) -> bool:
        return self._handover.may_log_messages

    @property
    def earlier(self) -> History:
        return self._records.loaded

    @property
    def calls(self) -> Collection[str]:
        return self._replay.called

    @property
    def has_begun_work(self) -> bool:
        records = self._records
        return any(
            keys.CLOCK + name not in records and keys.SLEEP + name not in records
            for name in self.calls
        )

    def outside[T](self, work: Coroutine[object, object, T], /) -> Awaitable[T]:
        return work  # the workflow function runs on that loop

    def hand_over(self, report: object, check: LastCheck | None, /) -> None:
        self._handover.report = report
        self._handover.check = check
