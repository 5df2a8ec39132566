"""`Replay`: one call of the workflow function, with all that its `Run` needs."""

from asyncio import CancelledError
from collections.abc import Awaitable, Callable
from typing import TypeVar
from weakref import ref

from durable_core import keys
from durable_core._functions.scope import running, scope
from durable_core._functions.streams import current
from durable_core._functions.workflow_functions import call_workflow_function, result_as_declared
from durable_core._kernel.api.caller import Caller
from durable_core._kernel.api.children import ChildCalls
from durable_core._kernel.api.gates import ReplayGates
from durable_core._kernel.api.hooks import Hooks, Turns, TurnState
from durable_core._kernel.api.scopes import ScopeCalls
from durable_core._kernel.api.steps import StepCalls
from durable_core._kernel.api.waits import WaitCalls
from durable_core._kernel.calls import current_batch
from durable_core._kernel.driver.driver import Driver
from durable_core._kernel.loop.scopes import current_scope
from durable_core._kernel.machine.machine import Machine
from durable_core._patterns import Patterns
from durable_core._records.telling import Telling
from durable_core.errors import DurableError

R = TypeVar("R")  # `Run`


class Replay:
    """Implements `RunCalls`."""

    def __init__(self, machine: Machine, driver: Driver, state: TurnState) -> None:
        caller = Caller(machine)
        self.machine = machine
        self.state = state
        self.records = caller.records
        self.not_awaited = caller.not_awaited
        self.mark = caller.mark
        self.rejections = caller.rejections
        self.called = machine.calls.named
        steps = self.steps = StepCalls(caller, driver.steps)
        self.waits = self.patches = WaitCalls(caller, driver.waits.refusals)
        self.children = ChildCalls(caller)
        self.patterns = Patterns(
            self.records, self.not_awaited, steps, self.children, driver.durable
        )
        self.scopes = ScopeCalls(caller)
        self.telling = Telling(self.records, caller, machine.calls.made)
        turns = Turns(caller, steps, self.waits, state)
        self.hooks = Hooks(caller, steps, ReplayGates(machine, driver), turns)

    async def call_function(self, function: Callable[[R], Awaitable[object]], run: R) -> object:
        """Calls the workflow function, in the main task. `sys.exit()` there only fails it."""
        workflow = self.records.workflow
        scope.set(self.mark)
        running.set(ref(run))
        current.set(self.records.stream)
        current_batch.set(None)
        current_scope.set(None)
        try:
            value = await call_workflow_function(function, run, workflow, self.not_awaited)
        except (SystemExit, GeneratorExit) as left:
            if scope.get() is not self.mark:
                raise  # the coroutine is thrown away, and its task does not run it
            raised = f"{type(left).__name__}({left})"
            raise DurableError(f"the function of workflow {workflow!r} raised {raised}") from left
        except BaseException as error:
            if self.machine.is_closed and isinstance(error, CancelledError):
                return None  # or the task would keep the traceback, and so all locals
            await self._end_sagas(error)
            raise
        await self._end_sagas(None)
        return result_as_declared(function, value)

    async def _end_sagas(self, error: BaseException | None) -> None:
        listener = self.machine.scopes.listener
        if listener is not None and not self.machine.is_closed:
            await listener.before_end(error, is_cancelled=self.state.is_cancelling_failure)

    @property
    def unasked(self) -> tuple[str, ...]:
        made = self.machine.calls.made
        stored = (key for key in self.records.loaded_without_backlog if key not in made)
        return tuple(key for key in stored if key != keys.INPUT and not keys.is_reserved(key))
