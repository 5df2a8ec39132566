"""Keeps the rates of a step that has its slots, and then waits for a thread or a write lock.

[RUN-STEP-RATE-LATE] An attempt that begins late counts towards a rate from its beginning, on a
    store with `KeptSlots`. Late means a tenth of the period or a second after it got the slot,
    whichever is shorter. If the rate is used up by then, the step frees its slots and its thread,
    and waits for the limit again. That is no failed attempt.

Reason for RUN-STEP-RATE-LATE: If steps took their thread first, a limit's backlog would fill a
worker that has no free thread. If they kept their slots alive, that worker would stop all others.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from durable_core.contract import KeptSlots, Places, Recorded, Slot, offers
from durable_core.execution.limits import Call, Claim
from durable_flow.limit._slots import give_back, period_of, renumbered

_TOLERATED_SHARE = 0.1  # of a rate's period
_LONGEST_TOLERATED = 1.0  # seconds

# The grants of this process whose attempts have not begun, the oldest first. The key is the `id` of
# the checkpointer, and the name of the rate.
_unused: dict[tuple[int, str], dict[_Grant, None]] = {}


class _RateUsedUp(Exception):
    """Ends an attempt before its function has begun."""


async def attempt_within_rates(
    claim: Claim,
    checkpointer: object,
    call: Call,
    rates: Sequence[Slot],
    attempt: Callable[[], Awaitable[Recorded]],
) -> Recorded | None:
    """Makes an attempt that has just got these slots. Returns `None` if it has to ask again."""
    if not rates or not offers(checkpointer, Places) or not offers(claim.store, KeptSlots):
        return await attempt()
    grants = [_Grant(claim, checkpointer, call.key, slot) for slot in rates]
    call._before_function = partial(_use_all, grants)  # pyright: ignore[reportPrivateUsage]
    try:
        return await attempt()
    except _RateUsedUp:
        return None
    finally:
        call._before_function = None  # pyright: ignore[reportPrivateUsage]
        for grant in grants:
            grant.unlist()


async def _use_all(grants: Sequence[_Grant]) -> None:
    for grant in grants:
        if not await grant.use():
            for unneeded in grants:
                await unneeded.give_back()
            raise _RateUsedUp


class _Grant:
    """The slot of one rate, from the store's reply until the attempt begins."""

    def __init__(self, claim: Claim, places: Places, step: str, slot: Slot) -> None:
        self._claim = claim
        self._places = places
        self._step = step
        self._slot = slot
        self._granted_at = claim.monotonic()
        self._rate = id(places), slot.name
        _unused.setdefault(self._rate, {})[self] = None

    def unlist(self) -> None:
        """Keeps other steps from taking the slot over."""
        listed = _unused.get(self._rate, {})
        listed.pop(self, None)
        if not listed:
            _unused.pop(self._rate, None)

    async def give_back(self) -> None:
        """Ends the slot, under which nothing has begun."""
        self.unlist()
        await self._claim.insist(self._step, partial(give_back, self._claim, [self._slot]))

    async def use(self) -> bool:
        """Returns whether the attempt may begin now. A late attempt gets a new slot for the old."""
        is_taken_over = self not in _unused.get(self._rate, ())
        tolerated = min(_TOLERATED_SHARE * period_of(self._slot), _LONGEST_TOLERATED)
        if self._age <= tolerated and not is_taken_over:
            self.unlist()
            return True
        await self.give_back()
        self._slot = renumbered(self._slot)
        return await self._enter() or await self._take_over()

    @property
    def _age(self) -> float:
        return self._claim.monotonic() - self._granted_at

    async def _enter(self) -> bool:
        """Takes the slot past the wait list, in which the step has had its turn."""
        holder, slot = self._claim.holder, self._slot
        enter = partial(
            self._places.enter, holder, slot.name, slot.step, most=slot.most, keep=slot.keep
        )
        return await self._claim.insist(self._step, enter) is None

    async def _take_over(self) -> bool:
        """Takes the slot of a later step that still waits for its thread.

        If each wait is longer than the period, such steps have all slots, and none would begin.
        Test: `test_twin_a_backlog_moves_although_each_step_waits_for_a_thread`.
        """
        latest = next(reversed(_unused.get(self._rate, {})), None)
        if latest is None or latest._age >= period_of(self._slot):
            return False
        latest.unlist()
        await self._claim.insist(self._step, partial(give_back, latest._claim, [latest._slot]))
        return await self._enter()
