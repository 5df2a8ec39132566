"""Reports every call of a workflow to `Effects`, and lets it run the step functions."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import TypeVar, cast

from durable_conformance.memory import MemoryDurable, MemoryEffect
from durable_conformance.testing._effects import Branch, Effects
from durable_conformance.testing._io.hook import enter_call
from durable_conformance.testing._observing import (
    InterceptedTransaction,
    current_branch,
    noting_end,
)
from durable_conformance.testing._variations import Outage
from durable_core.contract import Pass
from durable_core.errors import DurableError
from durable_core.execution import ALIVE, Outcome
from durable_core.execution.probing import CallKind, Probe, probed_pass
from durable_core.run import Run

E = TypeVar("E")
T = TypeVar("T")

_BACKOFF = timedelta(milliseconds=1)  # so that the pass ends, and no timeout of a wait comes first


class EffectsProbe(Probe):
    """Lets `effects` decide what the steps of each pass do."""

    is_isolated = True

    def __init__(self, effects: Effects) -> None:
        self._effects = effects
        self._retries_outages = False
        self._root: Branch | None = None

    def retry_outages(self) -> None:
        """Has the engine retry a step whose `Outage` nothing catches, as under a worker."""
        self._retries_outages = True

    async def run_pass(
        self,
        store: MemoryDurable,
        holder: Pass,
        body: Callable[[Run[MemoryEffect]], Awaitable[T]],
        budget: timedelta,
    ) -> Outcome[T]:
        """Advances a claimed workflow by one pass."""
        return await probed_pass(
            store, holder, body, self, budget=budget, alive=ALIVE, again_in=self._again_in
        )

    def _again_in(self, _failures: int, error: BaseException) -> timedelta | None:
        """The engine also asks about what the workflow function has made of an `Outage`."""
        is_of_step = type(error) is not Outage and type(error) in self._effects.raised
        is_final = is_of_step or isinstance(error, DurableError)
        return _BACKOFF if self._retries_outages and not is_final else None

    def is_retried(self, _error: BaseException) -> bool:
        """Returns whether another pass follows one that has raised. A pass retries by itself."""
        return False

    def poll(self) -> None:
        """Has the pass look at the store now, if a branch waits."""
        if self.look_now is not None:
            self.look_now()

    def on_call(self, key: str) -> None:
        """Reports the call. It passes over no failure, as the engine records each that it sees."""
        branch = current_branch()
        if self._root is not branch.root:
            self._root = branch.root
            self._effects.begin_replay()
        Effects.ask(self._effects, key, branch)
        enter_call(key)

    def on_interrupted(self, key: str) -> None:
        """Notes the call as the loser of a race."""
        self._effects.losers.add(key)

    def on_ending(self, name: str) -> None:
        """Notes the order in which the workflow sees its calls end."""
        self._effects.order.add(name)

    def may_begin(self, key: str, kind: CallKind) -> bool:
        """Returns whether `effects` lets a step run."""
        return kind != "step" or self._effects.may_run(key)

    async def run_step(self, key: str, function: Callable[[], Awaitable[object]]) -> object:
        """Has `effects` run the function of a step, or pretend to."""
        with noting_end(self._effects, key):
            return await self._effects.run(key, function)

    def wrap_transaction(self, key: str, effect: E) -> E:
        """Has `effects` apply the effect of a transaction, or pretend to."""
        original = cast("MemoryEffect", effect)  # or the store forwards it to a real one
        return cast("E", InterceptedTransaction(self._effects, key, original))
