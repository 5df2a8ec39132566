"""Renews a turn's lease at the store, and shows operators the long-running steps. [RUN-WORK]"""

import time
from collections.abc import Sequence
from datetime import datetime, timedelta
from enum import Enum, auto

from durable_core.contract import Turn, Wait
from durable_core.errors import Fenced
from durable_flow.runtime._claim import Claim
from durable_flow.runtime.history import OVERDUE_STEP, RUNNING_STEP
from durable_flow.runtime.worker._loop.outage import Outage
from durable_flow.runtime.worker._settings import WorkerSettings, heartbeat_interval
from durable_flow.runtime.worker._shutdown.running import RunningStep

_LONG = 1.5  # seconds after which a running step is shown to operators
_STOPPING = 1.0  # seconds after its timeout in which a step may end by itself
_MAX_STEPS = 20


class Renewal(Enum):
    """The result of one heartbeat."""

    CONFIRMED = auto()
    LOST = auto()
    STORE_UNAVAILABLE = auto()


class RunningSteps:
    """Samples which steps of a pass run at each tick of the heartbeat, at no cost to a step.

    `claimed_at` is the start of the pass by the store's clock, and `claimed` by the monotonic
    clock.

    [RUN-WORK-RUNNING] Within four seconds of starting, a running step is among the waits that the
        store lists for the workflow: of kind "time" and type "running", with the step's start as
        `due`, to the second. The step leaves the list on ending. A quick step causes no call to the
        store.
    """

    def __init__(self, claimed_at: datetime, claimed: float) -> None:
        self._claimed_at = claimed_at
        self._claimed = claimed
        self._first_seen: dict[str, float] = {}

    def sample(self, steps: Sequence[str], now: float) -> tuple[Wait, ...]:
        """Notes which steps are running, and returns the oldest that have done so for long."""
        self._first_seen = {step: self._first_seen.get(step, now) for step in steps}
        long_running = [
            Wait(
                "time",
                step,
                self._claimed_at + timedelta(seconds=seen - self._claimed),
                RUNNING_STEP,
            )
            for step, seen in self._first_seen.items()
            if now - seen >= _LONG
        ]
        return tuple(long_running[:_MAX_STEPS])


def overdue_waits(steps: Sequence[RunningStep], turn: Turn) -> tuple[Wait, ...]:
    """Returns the waits that show operators the steps still running after `timeout`.

    [RUN-WORK-OVERDUE] A step still running two seconds after `timeout` is among the waits that the
        store lists for the workflow: of kind "time" and type "overdue", with the start of the pass
        as `due`. The step stays listed once the step or the pass is cancelled, and leaves the list
        on ending.
    """
    expired_before = time.monotonic() - _STOPPING
    keys = [step.key for step in steps if step.timeout_at < expired_before]
    return tuple(Wait("time", key, turn.holder.at, OVERDUE_STEP) for key in keys[:_MAX_STEPS])


class Lease:
    """A worker's hold on one turn. `sent` is when the worker asked the store for the turn.

    Attributes:
        turn: The turn as returned by the last renewal. Every call to the store needs the current
            turn.
        claim: The pass's view of this lease.
        next_renewal: When the next heartbeat is due, by the worker's monotonic clock.
        is_unconfirmed: Whether a renewal was sent, and none has been confirmed since.
        published_waits: The values that the store knows the workflow to wait for while steps run,
            and the running steps. [DUR-KEEP-SAID]
        running_steps: Since when the steps of the pass have run.
    """

    def __init__(self, turn: Turn, sent: float, settings: WorkerSettings, outage: Outage) -> None:
        now = settings.monotonic()
        self._settings = settings
        self._outage = outage
        self.turn: Turn = turn
        self.claim: Claim = Claim(
            turn.holder, settings.budget, settings.lease, settings.monotonic, sent, now
        )
        self.next_renewal: float = now + heartbeat_interval(settings)
        self.is_unconfirmed: bool = False
        self.published_waits: tuple[Wait, ...] = ()
        self.running_steps: RunningSteps = RunningSteps(turn.holder.at, now)

    @property
    def has_expired(self) -> bool:
        """Whether the store has confirmed no renewal for a whole lease duration."""
        return self.is_unconfirmed and self.claim.window_left <= 0

    def continue_as(self, later: Lease) -> None:
        """Takes over the lease of a later delivery of the same workflow. [RUN-WORK-OVERRUN]"""
        self.turn = later.turn
        self.claim._write_under(later.claim)  # pyright: ignore[reportPrivateUsage]
        self.is_unconfirmed = False

    async def renew(self, waits: tuple[Wait, ...] | None, *, extend_budget: bool) -> Renewal:
        """Sends a heartbeat, which publishes `waits` unless `waits` is `None`."""
        settings = self._settings
        sent = settings.monotonic()
        token = self.turn.holder.token
        self.is_unconfirmed = True
        try:
            if extend_budget:
                await self.claim.top_up(settings.durable.checkpointer)
            renewed = await self._send(waits)
        except Fenced:
            renewed = None
        except Exception as error:
            retry_at = settings.monotonic() + self._outage.note_failure("renew", error)
            self.next_renewal = min(self.next_renewal, retry_at)
            return Renewal.STORE_UNAVAILABLE
        self._outage.note_success("renew")
        # The token differs if `continue_as` has replaced the turn during this renewal.
        if renewed is None or token != self.turn.holder.token:
            return Renewal.LOST
        self.turn = renewed
        self.is_unconfirmed = False
        self.next_renewal = sent + heartbeat_interval(settings)
        self.claim.confirm(sent)
        return Renewal.CONFIRMED

    async def _send(self, waits: tuple[Wait, ...] | None) -> Turn | None:
        store = self._settings.durable
        if waits is None:
            return await store.renew(self.turn)
        renewed = await store.renew(self.turn, waiting=self._settings.sealer.seal_waits(waits))
        self.published_waits = waits
        return renewed
