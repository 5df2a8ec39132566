"""Keeps a step within its rate limits if it gets its slots, and then has to wait to begin.

Such a step waits for a thread, a lock or a connection.

[RUN-STEP-RATE-LATE] An attempt that begins late counts towards a rate from its beginning, on a
    store with `KeptSlots`. Late means a tenth of the period or a second after it got the slot,
    whichever is shorter. If the rate is used up by then, the step frees its slots and its thread,
    and waits for the limit again. That is no failed attempt.

Reason for RUN-STEP-RATE-LATE: If steps took their thread first, a limit's backlog would fill a
worker that has no free thread. If they kept their slots alive, that worker would stop all others.

[RUN-STEP-RATE-CONNECTION] In a worker command, the same holds after a wait of that length for the
    attempt's first connection of Django or SQLAlchemy. If the rate is used up, the function waits
    at its query, and leaves the connection to others after a second. The wait for the rate does
    not count towards its `timeout`.

Reason for RUN-STEP-RATE-CONNECTION: The function has begun, so it cannot go back to the wait list.
If steps took their connection first, those that never query would wait for one too.
"""

import asyncio
import os
import threading
import time
from collections.abc import Awaitable, Callable, Sequence
from concurrent import futures
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from typing import Protocol, cast

from durable_core.contract import Checkpointer, KeptSlots, Places, Recorded, Slot, offers
from durable_flow.limit._slots import give_back, period_of, renumbered
from durable_flow.runtime.hooks.gate import GatedCall
lazy from durable_flow.runtime.execution.limits import Claim

# An attempt may begin this share of a rate's period after it got its slot, without a new one.
_TOLERATED_SHARE = 0.1
_LONGEST_TOLERATED = 1.0  # seconds; the upper bound of that tolerance
_UNLIMITED = 2**31 - 1  # the largest limit that every store can count
_CHECK_EVERY = 1.0  # seconds between a waiting thread's checks whether the attempt has ended
_SHORT_PAUSE = 1.0  # seconds for which a step keeps its connection while it waits for its rate
_LONGEST_PAUSE = 5.0  # seconds between two requests for a slot, at most
_GIVE_UP_AFTER = 3600.0  # seconds without a slot, after which the query raises
_BLOCKED_AFTER = 5.0  # seconds without a response, after which the event loop counts as blocked
# The least seconds added to a waiting step's timeout, so that its timer does not spin.
_LEAST_EXTRA_TIME = 0.1

# The rate slots in this process whose attempts have not begun or wait for a connection, the oldest
# first. The key is the `id` of the checkpointer, and the name of the rate.
_unused: dict[tuple[int, str], dict[_Grant, None]] = {}

# The rates of the attempt to which the calling code belongs.
attempt_rates: ContextVar[AttemptRates | None] = ContextVar("durable_attempt_rates", default=None)


class _RateUsedUp(Exception):
    """Ends an attempt before its function has begun, because a rate has no slot for it now."""


async def attempt_within_rates(
    claim: Claim,
    checkpointer: object,
    call: GatedCall,
    rates: Sequence[Slot],
    attempt: Callable[[], Awaitable[Recorded]],
) -> Recorded | None:
    """Makes an attempt that has just got the slots `rates`.

    Returns `None` if it began too late to use them, and has to wait for the limit again.
    """
    if not rates or not offers(checkpointer, Places) or not offers(claim.store, KeptSlots):
        return await attempt()
    grants = [_Grant(claim, checkpointer, call.key, slot) for slot in rates]
    of_pass = cast("Checkpointer", checkpointer)  # the engine passes the pass's own checkpointer
    own = AttemptRates(grants, partial(claim.ready, of_pass, call.key, None))
    try:
        with call.checking(own.use, own.take_extra_time):
            recorded = await attempt()
        # A thread that outlives the function must not ask for slots any more.
        own.is_settled = True
        return recorded
    except _RateUsedUp:
        return None
    finally:
        own.has_ended = True
        for grant in grants:
            grant.unlist()


class Checkout(Protocol):
    """A function's hold on one of a limited number of connections."""

    def acquire(self) -> None:
        """Waits for the connection, unless the function has it."""

    def release(self) -> None:
        """Leaves the connection to others."""

    def wait(self, reply: futures.Future[float | None], seconds: float) -> None:
        """Suspends the function until the future is done, or for so many seconds."""


class AttemptRates:
    """The rates of one attempt. Its threads call `note_wait` and `wait_for_slots`.

    Attributes:
        is_settled: Whether the attempt has had a connection, so that later waits do not count.
    """

    def __init__(
        self, grants: Sequence[_Grant], restart_budget: Callable[[], Awaitable[None]]
    ) -> None:
        self.is_settled = False
        self.has_ended = False
        self._grants = grants
        self._restart_budget = restart_budget
        self._loop = asyncio.get_running_loop()
        self._process = os.getpid()
        self._thread = threading.get_ident()
        self._has_waited = False
        self._has_paused = False
        self._held_since: float | None = None
        self._extra_time = 0.0
        self._renewing: asyncio.Lock | None = None  # created on demand, as few attempts need it

    async def use(self) -> None:
        """Lets the function begin, in the attempt's own task. Raises: `_RateUsedUp`."""
        for grant in self._grants:
            if not await grant.use():
                for unneeded in self._grants:
                    await unneeded.give_back()
                raise _RateUsedUp
        attempt_rates.set(self)

    def note_wait(self) -> None:
        """Says that the function waits for a connection, so that others may take its slots over."""
        # A forked child process has no running event loop to notify.
        if not self._has_waited and os.getpid() == self._process:
            self._has_waited = True
            self._call_in_loop(self._pause)

    @property
    def is_in_loop(self) -> bool:
        """Whether the caller is in the thread of the worker's event loop, and so must not block."""
        return threading.get_ident() == self._thread

    def wait_for_slots(self, checkout: Checkout, error: Callable[[str], Exception]) -> None:
        """Returns when the function has both its connection and the slots of its rates.

        Raises: `Fenced`, or `error` if the step has ended or has waited for an hour.
        """
        try:
            self._ask_until_granted(checkout, error)
        finally:
            if self._has_waited:  # also after an error, which the function may catch
                self._call_in_loop(self._end_hold)

    def _ask_until_granted(self, checkout: Checkout, error: Callable[[str], Exception]) -> None:
        """Asks for the slots until they are granted, and keeps the connection in some pauses.

        It keeps the connection in every other short pause. Otherwise the slot could always go to
        another worker, while this function waits for its connection again.
        """
        began = time.monotonic()
        keeps_connection = False
        while (pause := self._renew(checkout)) is not None:
            if self.has_ended:
                raise error("the step has ended while it waited for a connection")
            if time.monotonic() - began >= _GIVE_UP_AFTER:
                raise error(
                    "the step has lost the slot of its rate limit while it waited for a "
                    f"connection, and has got no other for {_GIVE_UP_AFTER:.0f} s: allow the "
                    "worker more connections, or close them before the slow part of a long step"
                )
            keeps_connection = pause <= _SHORT_PAUSE and not keeps_connection
            if not keeps_connection:
                checkout.release()
            checkout.wait(futures.Future(), min(pause, _LONGEST_PAUSE))
            checkout.acquire()

    def _renew(self, checkout: Checkout) -> float | None:
        """Runs `resume` in the event loop, and waits for its result in the function's thread."""
        if self.is_settled or not self._has_waited:
            return None
        if self.has_ended:
            return 0.0
        began = time.monotonic()
        reply = asyncio.run_coroutine_threadsafe(self.resume(), self._loop)
        try:
            while not self.has_ended:
                checkout.wait(reply, _CHECK_EVERY)
                if reply.done():
                    return reply.result()
                if not self._has_paused and time.monotonic() - began >= _BLOCKED_AFTER:
                    # Go on without a slot: an async function may be blocking the loop until this
                    # thread ends.
                    return None
        finally:
            reply.cancel()
        return 0.0  # type: ignore[unreachable]  # another thread sets `has_ended`

    def take_extra_time(self) -> float:
        """Returns for how many seconds the rates have held the function up since the last call."""
        extra, self._extra_time = self._extra_time, 0.0
        if self._held_since is not None:
            now = self._loop.time()
            extra += max(now - self._held_since, _LEAST_EXTRA_TIME)
            self._held_since = now
        return extra

    def _end_hold(self) -> None:
        if self._held_since is not None:
            self._extra_time += self._loop.time() - self._held_since
            self._held_since = None

    def _call_in_loop(self, call: Callable[[], None]) -> None:
        with suppress(RuntimeError):  # the worker has ended, and has closed its loop
            self._loop.call_soon_threadsafe(call)

    def _pause(self) -> None:
        self._has_paused = True
        if not self.has_ended:
            for grant in self._grants:
                grant.pause()

    async def resume(self) -> float | None:
        """Returns `None` if the function may go on, or else the seconds until it asks again."""
        self._renewing = self._renewing or asyncio.Lock()
        async with self._renewing:
            # A step that waits for a rate is not stuck, so renew the time that it may keep its
            # claim.
            if self._held_since is not None:
                await self._restart_budget()
            # Always take the slots in the same order, or two attempts could each keep the slot that
            # the other one needs.
            for grant in sorted(self._grants, key=_Grant.rank):
                if not await grant.resume():
                    if self._held_since is None:
                        self._held_since = self._loop.time()
                        await self._restart_budget()
                    return grant.free_in
        self._end_hold()
        return None


class _Grant:
    """The slot of one rate, from when the store grants it until the attempt is really running."""

    def __init__(self, claim: Claim, places: Places, step: str, slot: Slot) -> None:
        self._claim = claim
        self._places = places
        self._step = step
        self._slot = slot
        self._granted_at = claim.monotonic()
        self._waits_since = self._granted_at
        self._tolerated = min(_TOLERATED_SHARE * period_of(slot), _LONGEST_TOLERATED)
        self._has_slot = True
        self.free_in = 0.0  # seconds until a slot is free, as the store's last refusal has said
        self._rate = id(places), slot.name
        _unused.setdefault(self._rate, {})[self] = None

    def rank(self) -> tuple[float, str]:
        """Returns a sort key with the longest period first.

        A slot of a short period would expire during the wait for one of a long period.
        """
        return -period_of(self._slot), self._slot.name

    def pause(self) -> None:
        """Lets other steps take the slot over while this attempt waits for a connection."""
        self._waits_since = self._claim.monotonic()
        _unused.setdefault(self._rate, {})[self] = None

    async def resume(self) -> bool:
        """Returns whether the attempt may go on after `pause`.

        After a long pause it needs a new slot, which it takes before it gives up an unexpired one.
        """
        self.unlist()
        if self._has_slot and self._claim.monotonic() - self._waits_since <= self._tolerated:
            return True
        old = self._slot
        if not self._has_slot or self._age >= period_of(old) - self._tolerated:
            return await self._replace()
        self._slot = renumbered(old)
        await self._enter(_UNLIMITED)
        await self._claim.insist(self._step, partial(give_back, self._claim, [old]))
        return True

    def unlist(self) -> None:
        """Keeps other steps from taking the slot over."""
        listed = _unused.get(self._rate, {})
        listed.pop(self, None)
        if not listed:
            _unused.pop(self._rate, None)

    async def give_back(self) -> None:
        """Returns the unused slot to the store."""
        self.unlist()
        self._has_slot = False
        await self._claim.insist(self._step, partial(give_back, self._claim, [self._slot]))

    async def use(self) -> bool:
        """Returns whether the attempt may begin now. A late one swaps its slot for a new one."""
        if self._has_slot and self._age <= self._tolerated:
            self.unlist()
            return True
        return await self._replace()

    async def _replace(self) -> bool:
        await self.give_back()
        self._slot = renumbered(self._slot)
        return await self._enter() or await self._take_over()

    @property
    def _age(self) -> float:
        return self._claim.monotonic() - self._granted_at

    async def _enter(self, most: int | None = None) -> bool:
        """Takes a slot without queuing, since the step has had its turn in the wait list."""
        holder, slot = self._claim.holder, self._slot
        enter = partial(
            self._places.enter, holder, slot.name, slot.step, most=most or slot.most, keep=slot.keep
        )
        if (after := await self._claim.insist(self._step, enter)) is not None:
            self.free_in = after.total_seconds()
            return False
        self._has_slot = True
        self._granted_at = self._waits_since = self._claim.monotonic()
        return True

    async def _take_over(self) -> bool:
        """Takes the slot of a later step that still waits for its thread or connection.

        If each wait is longer than the rate's period, the waiting steps have all slots, and without
        this none would begin.

        Test: `test_twin_a_backlog_moves_although_each_step_waits_for_a_thread`.
        """
        latest = next(reversed(_unused.get(self._rate, {})), None)
        if latest is None or latest._age >= period_of(self._slot):
            return False
        latest.unlist()
        latest._has_slot = False
        await self._claim.insist(self._step, partial(give_back, latest._claim, [latest._slot]))
        return await self._enter()
