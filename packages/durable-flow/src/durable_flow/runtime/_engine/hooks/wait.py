"""Implements the wait hook, with which a library defines its own kind of waiting call.

The library supplies a `look` function, which returns a result (`Found`) or what to wait for
(`Pause`). This module reserves the call's name, calls `look` until it has a result, and records it.
"""

from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Never

from durable_core.contract import Recorded
from durable_core.engines.stores import thresholds
from durable_core.errors import Misconfigured, NotParsed
from durable_flow.runtime._engine.names import Route
from durable_flow.runtime._engine.passes import ActivePass
from durable_flow.runtime._engine.results import reading_result
from durable_flow.runtime._engine.suspension import Call
from durable_flow.runtime.hooks.wait import Found, Pause

_Look = Callable[[], Awaitable[Found | Pause]]


class WaitsOfPass:
    """Implements `Waits`."""

    def __init__(self, active: ActivePass[Never]) -> None:
        self._replay = active.replay
        self._records = active.records
        self._listening = active._listening  # pyright: ignore[reportPrivateUsage]

    @property
    def is_isolated(self) -> bool:
        interceptor = self._replay.interceptor
        return interceptor is not None and interceptor.answers_for_others

    def parsing(self, result: object, /) -> AbstractContextManager[None]:
        return reading_result(self._replay, result)

    async def call(self, key: str, look: _Look, /, *, other: str = "") -> object:
        await self._replay.names.before_reserve(key, WaitsOfPass, other)
        route = self._replay.names.reserve(key, WaitsOfPass, other)
        self._replay.abandoned.forget(other)
        work = self._resolve(key, route, look, other)
        return await self._replay.in_order(key, work, is_wait=True)

    async def _resolve(self, key: str, route: Route, look: _Look, other: str) -> object:
        """Returns the record of the call, with the metadata that a parser would drop."""
        replay = self._replay
        if route is Route.VIA_GATE:
            await replay.wait_at_gate(key)
        if key not in self._records:
            await replay.execute(key, key, self._wait_and_record, look, other)
        return replay.look_up(key, key)

    async def _wait_and_record(self, call: Call, look: _Look, other: str) -> Recorded:
        replay = self._replay
        await replay.admission.before_write(call)
        await replay.required.admit_wait(call)
        await replay.admission.stop_dry_run(call)
        await replay.required.mark_if_inner(call)
        while isinstance(seen := await self._look(look), Pause):
            await self._pause(call, seen, other)
        if isinstance(seen.cause, str):
            replay.order.rank_by_arrival(call.key, seen.cause)
        elif seen.cause is not None:
            replay.order.rank_by_deadline(call.key, seen.cause)
        await replay.admission.before_write(call)
        with thresholds.copying() if other else nullcontext():
            return await self._records.record(call.key, seen.value)

    async def _look(self, look: _Look) -> Found | Pause:
        """Calls `look`, and fails the pass if it raises: a replay might not raise the same.

            try:
                await hooks_of(run).waits.call("file", look)  # raises once
            except OSError:
                await run.step("give up", give_up)  # a replay would go on without it

        Test: `test_a_workflow_cannot_act_on_the_exception_of_a_look`.
        """
        try:
            return await look()
        except Misconfigured, NotParsed:  # a replay raises these too
            raise
        except Exception as error:
            self._replay.order.abort(error)
            self._replay.calls.state.raise_if_over()
            raise

    async def _pause(self, call: Call, pause: Pause, other: str) -> None:
        replay = self._replay
        call._pause = pause.wait  # pyright: ignore[reportPrivateUsage]
        # A wait for a value needs no second look: the next pass finds the value as the call's
        # record.
        if pause.wait.kind == "value":
            return await replay.calls.wait_for(call, pause.wait)
        await self._listening.wait(call, pause.wait, pause.record, other)
        if not call.is_woken_early:
            replay.calls.state.raise_if_over()
            # Check for new records, with one load that all waiting calls share.
            await replay.cancellation.poll_once()
        if (gate := replay.cancellation.gate_for(call)) is not None:
            await replay.calls.wait_for(call, gate)
