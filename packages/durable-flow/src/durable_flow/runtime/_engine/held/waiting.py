"""Keeps held calls waiting, and fails the pass once its other branches wait too.

    await asyncio.gather(run.step("upload", upload), book_elsewhere(run))  # the second is held

Ending the pass immediately would interrupt "upload", and would do so again at each retry.
Test: `test_a_running_step_ends_before_the_workflow_is_held`.
"""

import asyncio
from collections.abc import Mapping

from durable_core import keys
from durable_core.contract import Wait
from durable_core.errors import Held
from durable_flow.runtime import history
from durable_flow.runtime._engine.failures.followers import only_reports
from durable_flow.runtime._engine.order.order import Order
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime.hooks._policies import FlowPolicy


class HeldCalls:
    """Keeps the calls waiting that a pass does not let begin, each with the error to fail with.

    Attributes:
        policies: The policies of special steps, such as a saga's undos, by key.
    """

    def __init__(self, calls: Calls, records: Records, order: Order) -> None:
        self._order = order
        self._calls = calls
        self._records = records
        self.policies: Mapping[str, FlowPolicy] = {}
        self._errors: dict[Call, Held] = {}

    def use_policies(self, policies: Mapping[str, FlowPolicy]) -> None:
        """Sets the policies of special steps, such as a saga's undos, by key."""
        self.policies = policies

    async def hold(self, call: Call, error: Held) -> None:
        """Waits until the call is woken, or the pass ends.

            with suppress(TimeoutError):
                await asyncio.wait_for(run.step("hostel", book_hostel), 60)  # is held for longer

        The workflow must not go on without the call, so cancelling the call's task also ends the
        pass.
        Test: `test_a_timeout_does_not_skip_a_held_step`.
        """
        self._errors[call] = error
        try:
            await self._calls.hold(call, Wait("time", call.key, None))
        except asyncio.CancelledError:
            if not self._calls.state.is_over and keys.CANCEL not in self._records:
                self._order.abort(error)
            raise
        del self._errors[call]

    def wake(self) -> None:
        """Lets the held calls check again whether they may begin."""
        if not self._calls.state.is_over:
            for call in list(self._errors):
                call.go_on()

    def raise_if_any(self) -> None:
        """Raises the error of the first call that was still held when the pass ended."""
        state = self._calls.state
        has_other_end = state.lost is not None or state.aborted is not None
        if self._errors and not has_other_end and keys.CANCEL not in self._records:
            raise next(iter(self._errors.values()))

    def was_let_through(self, key: str, function: object) -> bool:
        """Returns whether the history shows that a call has begun which would now be held.

        Only a release that held no calls can have stored such a history, and those workflows have
        to continue.
        Test: `test_a_workflow_that_is_stored_past_its_fallback_goes_on`.
        """
        is_inner = scope.get() is not self._calls.mark
        is_undo = key in self.policies and self.policies[key].is_undo
        if is_inner or is_undo or only_reports(function):
            return False
        markers = (keys.CHILD + key, keys.START + key, history.attempt_key(key, 1))
        has_marker = any(marker in self._records for marker in markers)
        return has_marker or self._records.result_of(key) is not None
