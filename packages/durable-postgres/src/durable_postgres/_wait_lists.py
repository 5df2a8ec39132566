"""Takes and frees the slots of limits, and keeps the workflows that wait for one in order."""

import json
from collections.abc import Sequence
from datetime import datetime, timedelta
from functools import cached_property
from typing import cast
from weakref import WeakValueDictionary

from durable_core.contract import LimitSeen, Pass, Slot, Standing, WaitList, Withdrawals
from durable_core.errors import Fenced
from durable_core.keys import MOST_SHOWN, check_limit, check_slots, check_withdrawal
from durable_postgres import _sql
from durable_postgres._coding import instant, number, span, text
from durable_postgres._connection import READING, Connections
from durable_postgres._limit_calls import LimitCalls
from durable_postgres._notifications import Notifier
from durable_postgres._ranks import Ranks


class PostgresWaitLists:
    """The methods of `WaitList` and `Withdrawals`, for `PostgresDurable`."""

    _connections: Connections
    _notifier: Notifier
    _queue: str
    _ranks: Ranks

    @cached_property
    def _limit_calls(self) -> WeakValueDictionary[str, LimitCalls]:
        # Weak, because with a limit for each customer there are countless names.
        return WeakValueDictionary()

    def _calls_for(self, name: str) -> LimitCalls:
        calls = self._limit_calls.get(name)
        if calls is None:
            calls = self._limit_calls[name] = LimitCalls(self._connections)
        return calls

    async def acquire(
        self, holder: Pass, slots: Sequence[Slot], patience: timedelta, /
    ) -> Standing | None:
        """Takes the slots, or joins the wait list. Raises: `Fenced`. [LIM-SLOTS] [LIM-ORDER]"""
        check_slots(holder.workflow, slots, patience)
        params = (holder.workflow, holder.token, self._queue, _as_json(slots), span(patience))
        calls = self._calls_for(slots[0].name)
        row = await calls.acquire(slots, (*params, self._ranks.get(holder)))
        fenced, has_woken, behind, waited, ask_in = row
        if fenced:
            raise Fenced(holder.workflow, holder.token, slots[0].step)
        if has_woken:
            self._notifier.advanced(slots[0].name)
        if behind is None:
            return None
        return Standing(number(behind), cast("timedelta", waited), cast("timedelta | None", ask_in))

    async def vacate(self, holder: Pass, slots: Sequence[Slot], patience: timedelta, /) -> None:
        """Gives the slots back, and wakes the next waiters. [LIM-WAKE]"""
        check_slots(holder.workflow, slots, patience)
        params = (holder.workflow, holder.token, _as_json(slots), span(patience))
        ((has_woken,),) = await self._calls_for(slots[0].name).vacate(params)
        if has_woken:
            self._notifier.advanced(slots[0].name)

    async def withdraw(self, workflow: str, name: str, /) -> None:
        """Removes a workflow from a wait list. [LIM-WITHDRAW]"""
        check_withdrawal(workflow, name)
        ((has_woken,),) = await self._connections.call(_sql.WITHDRAW, (workflow, name, True))
        if has_woken:
            self._notifier.advanced(name)

    async def limits(self, /, *, limit: int = 100) -> Sequence[LimitSeen]:
        """Returns who holds slots and who waits, by name. [LIM-LIST]"""
        check_limit(limit)
        params = {"limit": limit, "shown": MOST_SHOWN}
        rows = await self._connections.read(_sql.LIMITS, params, READING)
        return [_seen(*row) for row in rows]


def _as_json(slots: Sequence[Slot]) -> str:
    return json.dumps([{**vars(slot), "keep": slot.keep and span(slot.keep)} for slot in slots])


def _seen(
    name: object, taken: object, waiting: object, holders: object, waiters: object, since: object
) -> LimitSeen:
    pairs = tuple((workflow, step) for workflow, step in cast("list[list[str]]", holders))
    times = map(instant, cast("list[datetime]", since))
    line = tuple(zip(cast("list[str]", waiters), times, strict=True))
    return LimitSeen(text(name), number(taken), number(waiting), pairs, line)


_: type[WaitList] = PostgresWaitLists
_withdrawals: type[Withdrawals] = PostgresWaitLists
