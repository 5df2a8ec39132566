"""Tells any code whether it runs in a pass of this engine, without loading the engine."""

from contextvars import ContextVar
from typing import NoReturn, Protocol


class _Pass(Protocol):
    def refuse(self, what: str) -> NoReturn: ...


running: ContextVar[_Pass | None] = ContextVar("durable_small_pass", default=None)
"""The pass whose function or step is running."""
is_in_call: ContextVar[bool] = ContextVar("durable_is_in_call", default=False)
"""Whether the running code is a step function or the engine, and not the workflow function."""


def refuse_in_small_engine(function: str, *, in_steps: bool = True) -> None:
    """Raises `NeedsFlow` inside a pass of the small engine.

    Functions of flow call this if they would otherwise silently do nothing there.
    """
    active = running.get()
    if active is not None and (in_steps or not is_in_call.get()):
        active.refuse(f"calls `{function}`")
