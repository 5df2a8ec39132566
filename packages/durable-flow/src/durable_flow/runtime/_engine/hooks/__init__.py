"""This engine's side of `runtime.hooks`: one module for each hook that needs an adapter."""

from typing import TYPE_CHECKING, Never

from durable_flow.runtime._engine.hooks.turn import TurnsOfPass

if TYPE_CHECKING:
    from durable_flow.runtime._engine.passes import ActivePass
    from durable_flow.runtime.hooks._turn import FlowTurns
    from durable_flow.runtime.hooks.attempt import Attempts
    from durable_flow.runtime.hooks.gate import Gates
    from durable_flow.runtime.hooks.note import Notes
    from durable_flow.runtime.hooks.wait import Waits


class HooksOfPass:
    """Implements `Hooks`. The pass does not refer to it, so it makes no reference cycle."""

    __slots__ = ("_active",)

    def __init__(self, active: ActivePass[Never]) -> None:
        self._active = active

    @property
    def notes(self) -> Notes:
        return self._active.records

    @property
    def attempts(self) -> Attempts:
        return self._active.steps

    @property
    def gates(self) -> Gates:
        from durable_flow.runtime._engine.hooks.gate import GatesOfPass

        return GatesOfPass(self._active.replay)

    @property
    def waits(self) -> Waits:
        from durable_flow.runtime._engine.hooks.wait import WaitsOfPass

        return WaitsOfPass(self._active)

    @property
    def turns(self) -> FlowTurns:
        return TurnsOfPass(self._active)
