"""The wait lists of limits.

On a cluster a list, its slots and its waiters may be on different nodes, so each call is several
scripts. `enter` alone keeps the limit. No wakeup is lost, because a waiter joins before it looks at
the slots, and a holder leaves before it looks at the list.
"""

from collections.abc import Sequence
from datetime import timedelta
from typing import NamedTuple

from durable_core.backend.microseconds import micros
from durable_core.contract import LimitSeen, Pass, Slot, Standing, WaitList, Withdrawals
from durable_core.keys import (
    FORGOTTEN_AFTER,
    MOST_SHOWN,
    MOST_WOKEN,
    WAKE_SLACK,
    check_limit,
    check_slots,
    check_withdrawal,
)
from durable_redis import _slots
from durable_redis._coding import moment, number, parts, text
from durable_redis._connection import Argument, Reply
from durable_redis._schema import Layout
from durable_redis._server import Server, together

# The prefix of a claim's field that names a wait list which the workflow is on: see
# `mark_waiting.lua`.
_WAITING_IN = "q:"


class Vacancy(NamedTuple):
    """How many slots are free, and when the first waiter who gets none of them should retry."""

    free: int
    soon: int


class RedisWaitLists:
    """The methods of `WaitList` and `Withdrawals`, for `RedisDurable`."""

    _server: Server
    _layout: Layout

    async def acquire(
        self, holder: Pass, slots: Sequence[Slot], patience: timedelta, /
    ) -> Standing | None:
        """Takes the slots, or joins the wait list. Raises: `Fenced`. [LIM-SLOTS] [LIM-ORDER]"""
        check_slots(holder.workflow, slots, patience)
        await _slots.check_holder(self._server, self._layout, holder, slots[0].step)
        name = slots[0].name
        while True:
            usages = await self._usages(holder, slots)
            lacking = {slot: usage for slot, usage in usages.items() if not usage.has_own}
            if not lacking:
                return None
            reply = await self._server.run(
                "line_up",
                self._layout.of_waiters(name),
                *(holder.workflow, self._layout.queue),
                *(*_vacancy(lacking, patience), micros(patience)),
            )
            if not isinstance(reply, int):
                await self._mark_waiting(holder.workflow, name, waits=True)
                await self._advance(holder, slots, patience)
                return _standing(*parts(reply))
            if await self._take_all(holder, list(lacking)):
                if reply:
                    await self._advance(holder, slots, patience, leaving=holder.workflow)
                    await self._mark_waiting(holder.workflow, name, waits=False)
                return None

    async def vacate(self, holder: Pass, slots: Sequence[Slot], patience: timedelta, /) -> None:
        """Releases the slots, and wakes the next waiters. [LIM-WAKE]"""
        check_slots(holder.workflow, slots, patience)
        for slot in slots:
            if slot.keep is None:
                await _slots.leave(self._server, self._layout, holder, slot.name, slot.step)
        line, *_ = self._layout.of_waiters(slots[0].name)
        if await self._server.read("ZCARD", line):
            await self._advance(holder, slots, patience)

    async def withdraw(self, workflow: str, name: str, /) -> None:
        """Removes a workflow from a wait list. [LIM-WITHDRAW]"""
        check_withdrawal(workflow, name)
        await self._leave_wait_list(workflow, name)
        await self._mark_waiting(workflow, name, waits=False)

    async def limits(self, /, *, limit: int = 100) -> Sequence[LimitSeen]:
        """Returns who holds slots and who waits, under the names that are in use.

        A name is in use while it has a slot with `keep`, and for a week after any slot was taken.

        Clauses: [LIM-LIST]
        """
        check_limit(limit)
        names = list[str]()
        for key in self._layout.limit_names():
            names += map(text, parts(await self._server.read("ZRANGE", key, 0, -1)))
        names.sort()
        seen = list[LimitSeen]()
        for first in range(0, len(names), limit):
            page = await together([self._seen(name) for name in names[first : first + limit]])
            seen += [one for one in page if one.taken or one.waiting]
            if len(seen) >= limit:
                break
        return seen[:limit]

    async def _withdraw_everywhere(self, workflow: str) -> None:
        """Removes a workflow from the lists that its claim names. [LIM-DELETED]"""
        claim = self._layout.of(workflow)[2]
        for field in map(text, parts(await self._server.read("HKEYS", claim))):
            if field.startswith(_WAITING_IN):
                await self.withdraw(workflow, field.removeprefix(_WAITING_IN))

    async def _leave_wait_list(self, workflow: str, name: str) -> None:
        """Removes a waiter, and those after it that cannot take over its wakeup. [LIM-GONE]"""
        keys = self._layout.of_waiters(name)
        while heir := parts(await self._server.run("withdraw", keys, workflow)):
            workflow, queue, asks = map(text, heir)
            own_keys = self._layout.of(workflow)
            if await self._server.run("bring_forward", own_keys, workflow, queue, asks, 0):
                return

    async def _mark_waiting(self, workflow: str, name: str, *, waits: bool) -> None:
        arguments = _WAITING_IN + name, "1" if waits else "", workflow
        await self._server.run("mark_waiting", self._layout.of(workflow), *arguments)

    async def _usages(self, holder: Pass, slots: Sequence[Slot]) -> dict[Slot, _slots.Usage]:
        return {
            slot: await _slots.usage(self._server, self._layout, holder, slot) for slot in slots
        }

    async def _take_all(self, holder: Pass, slots: Sequence[Slot]) -> bool:
        """Takes all the slots, or none if another workflow has taken one first."""
        taken = list[Slot]()
        for slot in sorted(slots, key=lambda slot: slot.keep is not None):
            if await _slots.take(self._server, self._layout, holder, slot):
                for one in taken:
                    await _slots.give_back(self._server, self._layout, holder, one)
                return False
            taken.append(slot)
        return True

    async def _advance(
        self, holder: Pass, slots: Sequence[Slot], patience: timedelta, leaving: str = ""
    ) -> None:
        """Wakes a waiter for each free slot, and sets a timer for the next waiter. [LIM-GONE]"""
        keys = self._layout.of_waiters(slots[0].name)
        times = micros(patience), micros(WAKE_SLACK), micros(patience) * FORGOTTEN_AFTER
        while True:
            free, soon = _vacancy(await self._usages(holder, slots), patience)
            most = min(free, MOST_WOKEN)
            waiters = parts(await self._server.run("advance", keys, leaving, most, soon, *times))
            if not waiters:
                return
            reports = await together([self._wake(patience, *parts(one)) for one in waiters])
            await self._server.run("woken", keys, *(part for one in reports for part in one))
            if all(asks for _, _, asks in reports):
                return

    async def _wake(self, patience: timedelta, *waiter: Reply) -> tuple[Argument, ...]:
        """Wakes a waiter that the script `advance` chose. Returns the arguments for `woken`."""
        workflow, queue, state, asks, has_slot = map(text, waiter)
        ahead = micros(patience) if has_slot else 0
        keys = self._layout.of(workflow)
        can_run = await self._server.run("bring_forward", keys, workflow, queue, asks, ahead)
        return workflow, state, asks if can_run else ""

    async def _seen(self, name: str) -> LimitSeen:
        keys = (*self._layout.of_waiters(name), *self._layout.of_places(name))
        reply = await self._server.run("limit", keys, MOST_SHOWN)
        held, kept, first_kept, waiting, first_waiting = parts(reply)
        left = await _slots.left_of_held(self._server, self._layout, held)
        live = [place for (place, _), time in left.items() if time]
        shown = [*live, *parts(first_kept)][:MOST_SHOWN]
        holders = tuple(_slots.holder_of(place) for place in shown)
        line = parts(first_waiting)
        waiters = tuple(zip(map(text, line[::2]), map(moment, line[1::2]), strict=True))
        return LimitSeen(name, len(live) + number(kept), number(waiting), holders, waiters)


def _vacancy(usages: dict[Slot, _slots.Usage], patience: timedelta) -> Vacancy:
    free = min(slot.most - usage.taken for slot, usage in usages.items())
    full = [usage.first_end for slot, usage in usages.items() if usage.taken >= slot.most]
    now = max(usage.now for usage in usages.values())
    return Vacancy(max(free, 0), max(full, default=now + micros(patience)))


def _standing(behind: Reply, waited: Reply, ask_in: Reply) -> Standing:
    return Standing(
        number(behind),
        timedelta(microseconds=number(waited)),
        timedelta(microseconds=number(ask_in)) if ask_in else None,
    )


_: type[WaitList] = RedisWaitLists
_withdrawals: type[Withdrawals] = RedisWaitLists
