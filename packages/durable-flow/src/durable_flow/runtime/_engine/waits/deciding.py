"""`DecidingWait`: a wait whose signal counts if it has arrived before a cancellation.

    await saga.finish_on("collected", bool)  # the signal, then `cancel`, and then a worker

It takes two calls. The wait records the signal. The second call, whose key is `BEGUN` plus the
wait's name, records that the signal has come first, or else raises `Cancelled`. The wait alone
cannot decide that, because a client may write its record after the cancellation.
Tests: flow's `test_finish_on.py`.
"""

from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from itertools import dropwhile, takewhile
from typing import cast

from durable_core import keys
from durable_core.codec import is_same_value
from durable_core.contract import Durable, Recorded, Wait, Written
from durable_core.engines.steps import check_timeout
from durable_core.errors import NotParsed
from durable_core.parsing import Parser, check_parser, parsed
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._engine.suspension import Call
from durable_flow.runtime._engine.waits.waits import Waits
from durable_flow.runtime._functions.arguments import NOTHING
from durable_flow.runtime._operations.cancelled_above import cancelled_above
from durable_flow.runtime._operations.deciding_signals import deadline_in, is_in_time
from durable_flow.runtime.history._cancellation import BEGUN
from durable_flow.runtime.history._sagas import TIMED_OUT, is_shut_out

# How often a child checks on a cancelled ancestor. A cancellation that reaches the child wakes it,
# but nothing wakes it if a shield protects it.
_LOOK_AT_PARENT = timedelta(minutes=1)


class DecidingWait[T]:
    """One wait in one pass, which decides whether a signal or a cancellation came first.

    Attributes:
        name: The wait's name. It differs from the signal's if the workflow waits again.
    """

    def __init__(
        self, replay: Replay, waits: Waits, key: str, returns: Parser[T], timeout: timedelta | None
    ) -> None:
        check_parser(returns)
        if timeout is not None:
            timeout = check_timeout(timeout, f"the timeout of {key!r}")
        self._replay = replay
        self._records = replay.records
        self._cancellation = replay.cancellation
        self._waits = waits
        self._returns = returns
        self._timeout = timeout
        self.name: str = waits.name_for(key, returns, timeout)

    async def wait(self) -> bool:
        """Waits for the signal, and returns whether it came before the timeout."""
        self._cancellation.expect_deciding_wait()
        self._spare_if_first(self.name)
        default = NOTHING if self._timeout is None else TIMED_OUT
        stored = await self._waits.await_named(
            self.name, self._returns, self._timeout, default, read_as=object
        )
        return not is_same_value(stored, TIMED_OUT)

    async def decide(self, record: object) -> None:
        """Writes `record` if the signal came before any cancellation, or raises `Cancelled`."""
        key = BEGUN + self.name
        if key not in self._records:
            self._spare_if_first(key)
            self._cancellation.request_poll()
        await self._replay.call(key, key, object, partial(self._write, record))

    async def has_accepted_answer(self, *, outlasts_cancellation: bool) -> bool:
        """Returns whether the sender of an answer may have been told that it counts.

        With `outlasts_cancellation`, `Cancelled` was raised elsewhere and has left the wait open,
        as in a shield. An answer since then is accepted too.
        """
        written = await self._read_history()
        answer = written.get(self.name)
        # A pass writes the record for a signal from the inbox, whose sender was promised nothing.
        if answer is None or answer.token is not None or is_same_value(answer.value, TIMED_OUT):
            return False
        if is_shut_out(written, self.name):
            return False
        if outlasts_cancellation and self.name in dropwhile(keys.CANCELLED.__ne__, written):
            return True
        return is_in_time({self.name}, written, await self._ends(written))

    @property
    def value(self) -> T:
        """The value of the signal."""
        return parsed(self._records.workflow, self.name, self._returns, self._records[self.name])

    async def _write(self, record: object, call: Call) -> Recorded:
        is_spared = keys.CANCEL in self._records and self._cancellation.gate.spares(call.key)
        if is_spared and not await self._is_in_time():
            self._cancellation.gate.stop_sparing(call.key)
        await self._replay.admission.before_write(call)
        while await self._has_to_await_parent():
            due = self._records.claim.now() + _LOOK_AT_PARENT
            await self._replay.calls.wait_for(call, Wait("time", call.key, due))
            await self._replay.admission.before_write(call)
        return await self._records.record(call.key, record)

    async def _has_to_await_parent(self) -> bool:
        """Returns whether an ancestor was cancelled before the signal came, and has not ended.

        This child then has to wait: the cancellation may yet reach it, or a shield may protect it.

        Test: `test_the_cancellation_of_a_parent_counts_from_its_arrival`.
        """
        records = self._records
        # `ActivePass` has set it to its `Durable`.
        durable = cast("Durable | None", records.claim.store)
        if durable is None or keys.CANCEL in records:
            return False
        for ancestor in await self._cancelled_above():
            if await records.claim.insist(None, partial(durable.result, ancestor)) is None:
                return not await self._is_in_time()
        return False

    async def _cancelled_above(self) -> dict[str, datetime]:
        records = self._records
        if keys.PARENT not in records:
            return {}
        now = records.claim.now()
        ask = partial(cancelled_above, records.checkpointer, records.workflow, records, now)
        return await records.claim.insist(None, ask)

    def _spare_if_first(self, key: str) -> None:
        """Exempts a call from `Cancelled` if the signal was stored before the cancellation."""
        if keys.CANCEL not in self._records:
            return
        before_request = takewhile(keys.CANCEL.__ne__, self._records)
        if not self._arrivals().isdisjoint(before_request):
            self._cancellation.gate.spare(key)

    def _arrivals(self) -> set[str]:
        """Returns the keys under which the value may be stored: the wait's, and its signal's."""
        # A signal of the wrong type does not count: it may yet be corrected.
        with suppress(NotParsed):
            if (signal := self._waits.early.signal_for(self.name, self._returns)) is not None:
                return {self.name, signal.entry}
        return {self.name}

    async def _is_in_time(self) -> bool:
        """Returns whether the signal came before the deadline, and any ancestor's cancellation.

        A worker only records those two cancellations later, so this compares times, not positions.
        """
        written = await self._read_history()
        ends = await self._ends(written)
        return is_in_time(self._arrivals(), written, ends)

    async def _read_history(self) -> Mapping[str, Written]:
        records = self._records
        read = partial(records.checkpointer.history, records.workflow)
        return await records.claim.insist(None, read)

    async def _ends(self, written: Mapping[str, Written]) -> list[datetime]:
        return [*deadline_in(written, self._records), *(await self._cancelled_above()).values()]
