"""`ReplayGates`: the gate hook of one replay."""

from collections.abc import Collection

from durable_core._functions.scope import scope
from durable_core._kernel.driver.driver import Driver
from durable_core._kernel.machine.machine import Machine
from durable_core.errors import Misconfigured
from durable_core.history._engine_events import key_of
from durable_core.hooks.gate import GatedCall, Guard


class ReplayGates:
    """Implements `Gates`. A guard is asked only while the workflow is quiet and has not failed."""

    def __init__(self, machine: Machine, driver: Driver) -> None:
        self.guard: Guard | None = None
        self._machine = machine
        self._driver = driver

    def install(self, guard: Guard, /) -> None:
        if self.guard is not None and self.guard is not guard:
            raise Misconfigured(
                f"workflow {self._machine.journal.workflow!r} has the guard "
                f"{type(self.guard).__name__}, and cannot also have {type(guard).__name__}: "
                "`run.hold` needs the only guard of a pass, so use a step's limit= for one of them"
            )
        self.guard = guard
        if not self.is_over:
            self._driver.gates.guard = guard

    @property
    def is_over(self) -> bool:
        machine = self._machine
        is_replaced = machine is not self._driver.machine
        return machine.is_closed or machine.failures.has_skipped or is_replaced

    def is_in_step(self, call: GatedCall | None = None, /) -> bool:
        return call is None and isinstance(scope.get(), str)

    @property
    def running_steps(self) -> Collection[str]:
        recorded = self._machine.journal.positions
        return [key for key in self._driver.steps.running if key not in recorded]

    @property
    def failed_steps(self) -> Collection[str]:
        return list(map(key_of, self._machine.failures.withdrawable()))

    def may_be_retried(self, step: str, /) -> bool:
        return not self.is_over and step in map(key_of, self._machine.uncaught())

    async def catch_up(self, _call: GatedCall, /) -> None:
        await self._driver.writer.flush()

    async def will_go_on(self) -> bool:
        return True

    def expose(self, call: GatedCall, /) -> None:
        if (own := self._machine.calls.get(call.key)) is not None:
            own.is_yielding = True
