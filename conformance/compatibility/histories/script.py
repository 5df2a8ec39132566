"""A program, the faults of its services, and what clients and operators do to it.

Times are seconds since the start. Moves are far apart, so that neither a backoff nor the lease of a
dead worker decides what they meet.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import TYPE_CHECKING, Any

import durable_flow.runtime as client
from conformance.compatibility.histories.corpus import Ending
from conformance.compatibility.histories.outside import DEPLOY, REPAIR, Fault, Outside, Services
from durable_core import Durable, Retry, errors

if TYPE_CHECKING:
    from conformance.compatibility.histories.stage import Stage

TWICE = Retry(timedelta(seconds=1), timedelta(seconds=1), attempts=2)
FOREVER = Retry.forever(first=timedelta(seconds=8), most=timedelta(seconds=8))
OPERATOR = 40  # when an operator sees to a failure


@dataclass(frozen=True)
class Move:
    """A client's call. If a stop cuts it off, the client repeats it.

    It comes at a time, or else `during` the first call of a service.
    """

    act: Callable[[Stage], Awaitable[object]]
    at: float = 0
    during: str = ""

    async def wait(self, stage: Stage) -> None:
        """Returns when it is time for the move."""
        await asyncio.sleep(self.at - stage.seconds)
        while self.during and not Services.current.count(self.during):  # noqa: ASYNC110
            await asyncio.sleep(0.15)


def call(function: Callable[..., Awaitable[object]], *args: object, at: float = 0, **options: Any):
    """Returns the move that calls a function with the store and these arguments."""
    return Move(lambda stage: function(stage.store, *args, **options), at)


async def retry_in_vain(store: Durable, workflow: str) -> None:
    """Retries a workflow that the release only fails again, and that this code refuses."""
    with suppress(getattr(errors, "RetryRefused", ())):
        await client.revive(store, workflow)


async def retry_despite_loss(store: Durable, workflow: str) -> None:
    """Retries a workflow as the release does after `AttemptLost`, where this code needs `force`."""
    try:
        await client.revive(store, workflow)
    except getattr(errors, "RetryRefused", ()):
        await client.revive(store, workflow, force=True)


def look(function: Callable[..., Awaitable[object]], *args: object, at: float, **options: Any):
    """Is like `call`, and adds what the function returns to the effects."""

    async def act(stage: Stage) -> None:
        Services.current.note(f"a client sees {await function(stage.store, *args, **options)!r}")

    return Move(act, at)


async def _repair(_: Stage) -> None:
    Services.current.note(REPAIR)


async def _deploy(stage: Stage) -> None:
    Services.current.note(DEPLOY)
    await stage.kill()


@dataclass(frozen=True)
class Script:
    """Each method returns a variant with a longer name.

    Attributes:
        functions: What the worker runs.
        workflow: The id that the variants act on.
    """

    name: str
    functions: Sequence[Any]
    workflow: str
    moves: tuple[Move, ...]
    faults: Mapping[str, Fault] = field(default_factory=dict)

    def open_outside(self, stage: Stage, saved: list[Any]) -> Outside:
        """Returns the outside as it was at a stop."""
        return Services(self.faults, saved)

    def functions_for(self, outside: Outside) -> Any:
        """Returns what the worker runs."""
        return self.functions

    def essence(self, ending: Ending) -> Ending:
        """Returns what has to stay the same. Several workflows may interleave their effects."""
        if len(ending.workflows) > 1:
            return replace(ending, effects=sorted(ending.effects))
        return ending

    def with_moves(self, name: str, *moves: Move) -> Script:
        return replace(self, name=f"{self.name}, {name}", moves=self.moves + moves)

    def _with_fault(self, service: str, fault: Fault) -> Script:
        name = f"{self.name}, {service} is {fault}"
        return replace(self, name=name, faults={**self.faults, service: fault})

    def flaky(self, service: str) -> Script:
        return self._with_fault(service, "flaky")

    def refusing(self, service: str) -> Script:
        return self._with_fault(service, "refusing")

    def down(self, service: str) -> Script:
        return self._with_fault(service, "down")

    def repaired(self) -> Script:
        return self.with_moves("repaired", Move(_repair, OPERATOR - 1))

    def retried(
        self, workflow: str = "", revive: Callable[..., Awaitable[object]] = client.revive
    ) -> Script:
        """An operator repairs the services, and retries the workflow."""
        retry = call(revive, workflow or self.workflow, at=OPERATOR)
        return self.with_moves("retried", Move(_repair, OPERATOR - 1), retry)

    def cancelled(self, when: float | str) -> Script:
        """`when` is a time, or a service that is being called."""
        cancel = call(client.cancel, self.workflow, "stop")
        if isinstance(when, str):
            return self.with_moves(f"cancelled during {when}", replace(cancel, during=when))
        return self.with_moves(f"cancelled at {when}", replace(cancel, at=when))

    def given_up(self, step: str) -> Script:
        give_up = call(client.cancel, self.workflow, "stop", give_up=step, at=OPERATOR)
        return self.with_moves("given up", give_up)

    def killed(self, during: str) -> Script:
        """The worker dies, so the later stops have what the next one writes about that."""
        return self.with_moves(f"killed in {during}", Move(lambda stage: stage.kill(), 0, during))

    def deployed(self, at: float) -> Script:
        return self.with_moves(f"deployed at {at}", Move(_deploy, at))

    def lasting(self, seconds: float) -> Script:
        return self.with_moves(f"for {seconds} seconds", Move(lambda _: asyncio.sleep(0), seconds))

    def signalled(self, name: str, value: object = True, at: float = 20) -> Script:
        signal = call(client.signal, self.workflow, name, value, at=at)
        return self.with_moves(f"{name} at {at}", signal)

    def sent(self, message: object, at: float) -> Script:
        send = call(client.send, self.workflow, message, once=f"at {at}", at=at)
        return self.with_moves(f"{message} at {at}", send)


def started(workflow: Any, *others: Any, value: object = None, **options: Any) -> Script:
    """Returns the script that starts a workflow with the key 1. The worker runs the others too."""
    start = call(workflow.start, 1, value, **options)
    return Script(
        " with ".join([workflow.workflow_name, *options]),
        (workflow, *others),
        workflow.id(1),
        (start,),
    )
