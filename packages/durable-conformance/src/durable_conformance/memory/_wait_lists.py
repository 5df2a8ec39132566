"""The wait list of one limit, in the memory store."""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta

from durable_core.contract import Standing
from durable_core.keys import FORGOTTEN_AFTER, MOST_WOKEN, WAKE_SLACK


@dataclass(slots=True)
class Waiter:
    """A workflow in a wait list. `asks` is when it will ask again; `None` until it is woken."""

    workflow: str
    queue: str
    ticket: int
    since: datetime
    asks: datetime | None = None


@dataclass(frozen=True, slots=True)
class Vacancy:
    """How many slots are free, and when the first waiter who gets none of them should ask."""

    free: int
    soon: datetime


class WaitQueue:
    """The waiters of one limit, in the order of their arrival."""

    def __init__(self) -> None:
        self.waiters: dict[str, Waiter] = {}

    def ahead_of(self, workflow: str, overdue: datetime, most: int) -> int:
        """Counts those that come before a workflow, up to `most`. [LIM-ORDER] [LIM-OVERDUE]"""
        ahead = 0
        for waiter in self.waiters.values():
            if waiter.workflow == workflow or ahead == most:
                break
            ahead += waiter.asks is None or waiter.asks >= overdue
        return ahead

    def join(self, workflow: str, queue: str, now: datetime, asks: datetime | None) -> Standing:
        """Adds a workflow at the end, unless it has a position. [LIM-KEPT]"""
        last = next(reversed(self.waiters.values()), None)
        new = Waiter(workflow, queue, 0 if last is None else last.ticket + 1, now)
        waiter = self.waiters.setdefault(workflow, new)
        waiter.asks = asks
        behind = waiter.ticket - next(iter(self.waiters.values())).ticket
        return Standing(behind, now - waiter.since, None if asks is None else asks - now)

    def withdraw(
        self, workflow: str, now: datetime, wake: Callable[[Waiter, datetime], bool]
    ) -> None:
        """Removes a workflow, and passes its wakeup on to the next waiter. [LIM-WITHDRAW]"""
        left = self.waiters.pop(workflow, None)
        if left is None or left.asks is None:
            return
        due = max(left.asks, now)
        gone = list[str]()
        for waiter in self.waiters.values():
            if waiter.ticket < left.ticket or (waiter.asks is not None and waiter.asks <= due):
                continue
            if wake(waiter, due):
                waiter.asks = due
                break
            gone.append(waiter.workflow)
        for other in gone:
            del self.waiters[other]

    def advance(
        self,
        vacancy: Vacancy,
        now: datetime,
        patience: timedelta,
        wake: Callable[[Waiter, datetime], bool],
    ) -> None:
        """Wakes those for whom there is a slot, and sets the timer of the next. [LIM-WAKE]

        `wake` returns whether the workflow can still run.
        """
        window = min(vacancy.free, MOST_WOKEN)
        position = 0
        gone = list[str]()
        for waiter in self.waiters.values():
            if waiter.asks is not None and waiter.asks < now - patience:
                # No case: LIM-OVERDUE allows a store to forget a waiter, but does not require it.
                if waiter.asks < now - patience * FORGOTTEN_AFTER:
                    gone.append(waiter.workflow)
                continue
            has_slot = position < window
            latest = now if has_slot else vacancy.soon + WAKE_SLACK
            if waiter.asks is None or waiter.asks > latest:
                if not wake(waiter, now - patience if has_slot else vacancy.soon):
                    gone.append(waiter.workflow)
                    continue
                waiter.asks = now if has_slot else vacancy.soon
            if not has_slot:
                break
            position += 1
        for workflow in gone:
            del self.waiters[workflow]
