"""`GuardedPass`: the gate hook and the slots of `run.hold`, in one object."""

from collections.abc import Collection
from typing import Never

from durable_core.contract import Wait
from durable_flow.runtime._claim import Claim
from durable_flow.runtime._engine.suspension import Call
from durable_flow.runtime._holds.of_pass import HoldSlots
from durable_flow.runtime.history import History
from durable_flow.runtime.hooks.gate import Guard
from durable_flow.runtime.run import Run
from durable_flow.runtime.run._run import trusted_hooks


class GuardedPass(HoldSlots):
    """The pass of a run, as the `Guard` behind `run.hold` sees it. Prefer `hooks_of(run).gates`.

    Attributes:
        claim: The claim of the pass, with the store.
        records: The records that the pass knows.
        checkpointer: Where the records are.
    """

    def __init__(self, run: Run[Never]) -> None:
        hooks = trusted_hooks(run)
        super().__init__(hooks.notes)
        self._gates = hooks.gates
        self.claim: Claim = hooks.notes.claim
        self.records: History = hooks.notes
        self.checkpointer: object = hooks.notes.checkpointer

    @property
    def guard(self) -> Guard | None:
        """The guard that is installed, if any."""
        return self._gates.guard

    def install(self, guard: Guard) -> None:
        """Gives the pass its guard. See `Gates.install`."""
        self._gates.install(guard)

    @property
    def is_over(self) -> bool:
        """Whether the pass has ended. See `Gates.is_over`."""
        return self._gates.is_over

    def is_in_step(self, call: Call | None = None) -> bool:
        """Returns whether a step function has made `call` or, without one, is the caller."""
        return self._gates.is_in_step(call)

    @property
    def running_steps(self) -> Collection[str]:
        """The steps whose functions are running."""
        return self._gates.running_steps

    async def catch_up(self, call: Call) -> None:
        """Waits until the replay has seen all that is recorded. See `Gates.catch_up`."""
        await self._gates.catch_up(call)

    async def will_go_on(self) -> bool:
        """Waits until no task of the workflow can run, and returns false if it has failed."""
        return await self._gates.will_go_on()

    def let_cancellation_land(self, call: Call) -> Wait | None:
        """Keeps a step that waits in a cleanup from delaying a cancellation. See `Gates.expose`."""
        return self._gates.expose(call)

    @property
    def failed_steps(self) -> Collection[str]:
        """The steps that have raised, and whose failure is not settled yet."""
        return self._gates.failed_steps

    def may_be_retried(self, step: str) -> bool:
        """Returns whether the worker may yet withdraw a step's exception, and run it again."""
        return self._gates.may_be_retried(step)
