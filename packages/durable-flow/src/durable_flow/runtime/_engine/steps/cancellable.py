"""Stops the running steps that have `cancellable=True` when the workflow is cancelled.

    await run.step("train", train, cancellable=True)  # takes hours

Tests: `test_a_cancellable_step_stops`, `test_what_a_stopped_step_returns_is_its_result`.

[RUN-STEP-CANCELLABLE] Within a second of a cancellation or of the deadline, the function of a
    cancellable step is cancelled. The step then counts as not begun: no result and no failed
    attempt is recorded, and the workflow receives `Cancelled`. If the step function returns anyway,
    as a thread may, the returned value is the step's result. A step of the cleanup is not stopped.
"""

import asyncio
from collections.abc import Awaitable, Callable

from durable_core.contract import Recorded, Wait
from durable_flow.runtime._engine.cancellation.cancellation import Cancellation
from durable_flow.runtime._engine.listening.listening import Listening
from durable_flow.runtime._engine.suspension import Call


class CancellableSteps:
    """Runs a pass's cancellable steps, and watches for a cancellation while any is running."""

    def __init__(self, cancellation: Cancellation, listening: Listening) -> None:
        self._cancellation = cancellation
        self._listening = listening
        self._running: dict[Call, Callable[[], None]] = {}
        self._stopped: set[str] = set()  # the keys of the steps that are being stopped

    async def run(
        self, call: Call, attempt: Awaitable[Recorded | Wait], stop: Callable[[], None]
    ) -> Recorded | Wait:
        """Returns an attempt's record, or the wait for `Cancelled` if `stop` has ended it.

            except Cancelled:
                await run.step("undo", undo, cancellable=True)

        No cancellation is left to stop a step of the cleanup, so watching for one would only cost a
        load.
        Test: `test_a_cancellable_step_of_the_cleanup_does_not_look`.
        """
        if self._cancellation.is_noticed and self._cancellation.gate_for(call) is None:
            return await attempt
        self._running[call] = stop
        self._listening.listen_for_cancel(self._stop_all)
        self._listening.begin()
        cancellations = call.task.cancelling()
        try:
            return await attempt
        except asyncio.CancelledError:
            gate = self._cancellation.gate_for(call)
            is_only_stopped = call.key in self._stopped and call.task.cancelling() == cancellations
            if gate is None or not is_only_stopped:
                raise
            return gate
        finally:
            self._stopped.discard(call.key)
            del self._running[call]
            if not self._running:
                self._listening.stop_listening_for_cancel()

    def _stop_all(self) -> None:
        self._listening.stop_listening_for_cancel()
        for call, stop in list(self._running.items()):
            if self._cancellation.gate_for(call) is not None:
                self._stopped.add(call.key)
                stop()
