"""The concurrent calls for one limit share a commit, and keep their order.

The server takes one transaction of a limit at a time, and refuses the others after 50 ms. Sent side
by side, a burst would join the wait list in the order of its retries, and keep all connections from
the steps that hold a slot. Sent one by one, it would admit one workflow for each round trip.
"""

import asyncio
import time
from asyncio.tasks import sleep
from collections import deque
from collections.abc import Sequence
from contextvars import Context

from psycopg.errors import LockNotAvailable

from durable_core.contract import Slot
from durable_postgres import _sql
from durable_postgres._batches import QueuedCall, is_refusal
from durable_postgres._callers import Caller
from durable_postgres._connection import PATIENCE, Connections
from durable_postgres._driver import Rows
from durable_postgres._statements import FIRST_PAUSE, LONGEST_PAUSE, Call, held, together

_GROUP = 32  # calls in one commit at most: other processes wait for the limit's lock meanwhile
_UNORDERED = 4  # statements in flight at once, for calls whose order does not matter
_CYCLE = 5  # a short step holds its slot for about so many round trips
_MOST_PACED = 64  # with more calls waiting, groups are full and `_pace_of` is ignored
# Seconds that calls wait behind one statement. After that each is sent alone, so that in an outage
# they do not time out one after the other.
_LONGEST_WAIT = 5.0
_MOST_WAITERS = 10_000  # bounds the set of known waiters, since a burst may never end


def _pace_of(slots: Sequence[Slot]) -> int:
    """Returns how many new callers go in one group: about as many as short steps free slots.

    Any more would be suspended, and each slot would then be idle while its next waiter is woken.
    """
    paces = [max(slot.most // _CYCLE, 1) for slot in slots if slot.keep is None]
    return min(paces, default=_GROUP)


class _Lane:
    """A queue of calls of one statement. At most `width` groups of them are in flight."""

    def __init__(self, text: str, *, width: int) -> None:
        self.text = text
        self.width = width
        self.pace = _GROUP  # the size of a group while few calls wait: see `_pace_of`
        self.waiting: deque[QueuedCall] = deque()
        self.senders: set[object] = set()  # a token for each task that sends groups

    def is_wanted(self, call: QueuedCall) -> bool:
        """Returns whether to send a call: a release always, others only while the caller waits.

        A cancelled caller may have released its slot already, and would never release a new one.
        """
        return self.text == _sql.VACATE or not call.caller.reply.cancelled()

    def take(self, size: int) -> list[QueuedCall]:
        """Removes and returns the next group."""
        if len(self.waiting) <= _MOST_PACED:
            size = min(size, self.pace)
        group: list[QueuedCall] = []
        while self.waiting and len(group) < size:
            call = self.waiting.popleft()
            if self.is_wanted(call):
                group.append(call)
        return group


class LimitCalls:
    """Sends one process's calls for one limit. The first parameter of each is its workflow.

    Only workflows that are not yet on the wait list queue behind each other. If a release, or the
    call of the next waiter, queued behind a burst, its slot would be idle meanwhile.
    """

    def __init__(self, connections: Connections) -> None:
        self._connections = connections
        self._newcomers = _Lane(_sql.ACQUIRE, width=1)
        self._returning = _Lane(_sql.ACQUIRE, width=_UNORDERED)
        self._leaving = _Lane(_sql.VACATE, width=_UNORDERED)
        self._waiters: set[object] = set()  # the workflows that are on the wait list
        # The groups of `acquire` calls in flight, each under a future that is done when it ends.
        self._acquiring: dict[asyncio.Future[None], Sequence[QueuedCall]] = {}

    async def acquire(self, slots: Sequence[Slot], params: Call) -> Call:
        """Returns the row of `_sql.ACQUIRE`. A call that is cancelled in the queue is not sent."""
        self._newcomers.pace = _pace_of(slots)
        workflow = params[0]
        lane = self._returning if workflow in self._waiters else self._newcomers
        (row,) = await self._enqueue(lane, params)
        _, _, behind, _, _ = row
        if behind is None:
            self._waiters.discard(workflow)
        elif len(self._waiters) < _MOST_WAITERS:
            self._waiters.add(workflow)
        return row

    async def vacate(self, params: Call) -> Rows:
        """Runs `_sql.VACATE`, even if the caller is cancelled."""
        return await self._enqueue(self._leaving, params)

    def _enqueue(self, lane: _Lane, params: Call) -> asyncio.Future[Rows]:
        loop = self._connections.home.check()
        call = QueuedCall(params, PATIENCE, Caller(lane.text, params, loop))
        lane.waiting.append(call)
        if len(lane.senders) < lane.width:
            sender = object()
            lane.senders.add(sender)
            # The task gets an empty context. In its caller's context it would belong to that pass,
            # which would run it before any other pass could add a call to the group.
            _ = Context().run(self._connections.spawn, self._send_all(lane, sender))
        return call.caller.reply

    @property
    def _can_group(self) -> bool:
        """Whether calls may share a commit: not on Citus, nor before the layout has been read."""
        layout = self._connections.layout
        return layout is not None and not layout.is_distributed

    async def _send_all(self, lane: _Lane, sender: object) -> None:
        """Sends what waits. A refused group is halved, until the call at fault is alone."""
        loop = asyncio.get_running_loop()
        size = _GROUP
        group: list[QueuedCall] = []
        try:
            while group := lane.take(size if self._can_group else 1):
                timer = loop.call_later(_LONGEST_WAIT, self._bypass, lane, sender)
                try:
                    is_answered = await self._send(lane, group)
                finally:
                    timer.cancel()
                if is_answered:
                    size = min(size * 2, _GROUP)
                else:
                    lane.waiting.extendleft(reversed(group))
                    size = len(group) // 2
        except asyncio.CancelledError:  # the event loop is shutting down
            for call in (*group, *lane.waiting):
                call.caller.reply.cancel()
            lane.waiting.clear()
            raise
        finally:
            lane.senders.discard(sender)

    def _bypass(self, lane: _Lane, sender: object) -> None:
        """Sends each waiting call alone, because the statement ahead of them is stuck."""
        lane.senders.discard(sender)
        while lane.waiting:
            _ = self._connections.spawn(self._send_alone(lane, lane.waiting.popleft()))

    async def _send(self, lane: _Lane, group: Sequence[QueuedCall]) -> bool:
        """Returns whether each call has its row or its error. Otherwise nothing was written."""
        if len(group) == 1:
            await self._send_alone(lane, group[0])
            return True
        try:
            rows = await self._attempt(lane, group)
        except Exception as error:
            if is_refusal(error):
                return False
            for call in group:
                call.fail(error)
        else:
            for call, row in zip(group, rows, strict=True):
                call.succeed([row])
        return True

    async def _send_alone(self, lane: _Lane, call: QueuedCall) -> None:
        try:
            await self._retry_while_locked(lane, call)
        except Exception as error:
            call.fail(error)
        finally:
            call.caller.reply.cancel()  # has an effect only if this task was cancelled

    async def _retry_while_locked(self, lane: _Lane, call: QueuedCall) -> None:
        until = time.monotonic() + call.patience
        pause = FIRST_PAUSE
        while lane.is_wanted(call):
            try:
                return call.succeed(await self._attempt(lane, [call]))
            except LockNotAvailable as error:
                if time.monotonic() + pause > until:
                    raise held(lane.text, call.params, call.patience) from error.__cause__
            await sleep(pause)
            pause = min(pause * 2, LONGEST_PAUSE)

    async def _attempt(self, lane: _Lane, group: Sequence[QueuedCall]) -> Rows:
        """Sends a group once. Raises: `LockNotAvailable`, and the driver's other errors."""
        statement, params = together(lane.text, [call.params for call in group])
        ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        if lane is self._leaving:
            await self._wait_for_cancelled({call.params[0] for call in group})
        else:
            self._acquiring[ended] = group
        try:
            return await self._connections.call(statement, params, patience=0, is_shielded=True)
        finally:
            self._acquiring.pop(ended, None)
            ended.set_result(None)

    async def _wait_for_cancelled(self, workflows: set[object]) -> None:
        """Waits for calls that were cancelled in flight: a release must not overtake them."""
        ends = [
            ended
            for ended, group in self._acquiring.items()
            if any(call.caller.reply.cancelled() and call.params[0] in workflows for call in group)
        ]
        if ends:
            await asyncio.wait(ends)
