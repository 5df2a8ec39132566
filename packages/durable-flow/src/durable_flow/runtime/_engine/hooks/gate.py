"""`GatesOfPass`: gives a `Guard`, such as that of `run.hold`, access to a pass's state."""

from collections.abc import Collection
from functools import partial
from typing import Never

from durable_core.contract import Wait
from durable_core.errors import Misconfigured
from durable_flow.runtime import history
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._engine.suspension import Call
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime.history._times import background_due, background_retries
from durable_flow.runtime.hooks.gate import GatedCall, Guard


class GatesOfPass:
    """Implements the `Gates` hook, through which a library delays steps, as for a limit."""

    def __init__(self, replay: Replay[Never]) -> None:
        self._replay = replay
        self._calls = replay.calls
        self._records = replay.records

    @property
    def guard(self) -> Guard | None:
        return self._replay.admission.holds

    def install(self, guard: Guard, /) -> None:
        installed = self._replay.admission.holds
        if installed is not None and installed is not guard:
            raise Misconfigured(
                f"workflow {self._records.workflow!r} has the guard {type(installed).__name__}, "
                f"and cannot also have {type(guard).__name__}: `run.hold` needs the only guard of "
                "a pass, so use a step's limit= for one of them"
            )
        self._replay.admission.install_guard(guard)

    @property
    def is_over(self) -> bool:
        return self._calls.state.is_over

    def is_in_step(self, call: GatedCall | None = None, /) -> bool:
        return (scope.get() if call is None else _own(call).made_in) is not self._calls.mark

    @property
    def running_steps(self) -> Collection[str]:
        return self._calls.executing_keys

    @property
    def failed_steps(self) -> Collection[str]:
        return self._replay.failures.errors.keys()

    def may_be_retried(self, step: str, /) -> bool:
        if self.is_over:
            return self._has_background_retry(step)
        failures = self._replay.failures
        if step not in failures.errors or failures.will_retry is None:
            return False
        if failures.is_postponing or history.is_cancellation_pending(self._records):
            return True
        return not failures.unrecorded.raised[step].task.done() or step in failures.in_background()

    def _has_background_retry(self, step: str) -> bool:
        """Returns whether a failed step has a retry scheduled for later. [RUN-CAUGHT-BACKGROUND]"""
        retries = background_retries(self._records, step)
        if not retries or self._records.result_of(step) is not None:
            return False
        return background_due(self._records, step, retries) > self._records.claim.now()

    async def catch_up(self, call: GatedCall, /) -> None:
        _own(call).interrupted = partial(self._replay.order.interrupt, call.key)
        self._calls.state.raise_if_over()
        if self._replay.order.delays_steps:
            await self._replay.order.admit()
        self._calls.state.raise_if_over()

    async def will_go_on(self) -> bool:
        await self._calls.lane.until_quiet()
        main_task = self._calls.main_task
        return self._calls.state.has_returned or (main_task is not None and not main_task.done())

    def expose(self, call: GatedCall, /) -> Wait | None:
        """Lets a cancellation interrupt a step that waits for a slot, even in cleanup code.

            finally:
                async with run.hold("lock", LOCK): ...  # another branch has the slot

        Test: `test_a_cleanup_gets_the_slot_of_a_sibling_that_is_cancelled_too`.
        """
        self._replay.cleanups.unprotect(call.key)
        return self._replay.cancellation.gate_for(_own(call))


def _own(call: GatedCall) -> Call:
    assert isinstance(call, Call)  # a guard only receives calls that this engine has created
    return call
