"""Wrappers of the hooks for libraries, which refuse a mistake before the engine acts on it.

Flow's own code uses the engine's hooks directly. It has to write the engine's own markers, and
should not pay for these checks.
"""

from collections.abc import Callable
from dataclasses import dataclass

from durable_flow.runtime.hooks import Hooks
from durable_flow.runtime.hooks._checked.attempt import CheckedAttempts
from durable_flow.runtime.hooks._checked.note import CheckedNotes
from durable_flow.runtime.hooks._checked.wait import CheckedWaits
from durable_flow.runtime.hooks.attempt import Attempts
from durable_flow.runtime.hooks.gate import Gates
from durable_flow.runtime.hooks.note import Notes
from durable_flow.runtime.hooks.turn import TurnListener, Turns
from durable_flow.runtime.hooks.wait import Waits


class CheckedHooks:
    """Implements `Hooks` by wrapping the engine's hooks with checks."""

    def __init__(self, hooks: Hooks) -> None:
        self._hooks = hooks

    @property
    def notes(self) -> Notes:
        return CheckedNotes(self._hooks.notes)

    @property
    def attempts(self) -> Attempts:
        return CheckedAttempts(self._hooks.attempts, self._hooks.notes.workflow)

    @property
    def gates(self) -> Gates:
        return self._hooks.gates

    @property
    def waits(self) -> Waits:
        return CheckedWaits(self._hooks.waits, self._hooks.notes)

    @property
    def turns(self) -> Turns:
        return _CheckedTurns(self._hooks.turns)


class _CheckedTurns:
    def __init__(self, turns: Turns) -> None:
        self._turns = turns

    @property
    def is_closing(self) -> bool:
        return self._turns.is_closing

    @property
    def is_suspending(self) -> bool:
        return self._turns.is_suspending

    @property
    def has_ended(self) -> bool:
        return self._turns.has_ended

    def listener[Listener: TurnListener](self, create: Callable[[Notes], Listener], /) -> Listener:
        return self._turns.listener(_WithCheckedNotes(create))

    def never_cache(self) -> None:
        self._turns.never_cache()


@dataclass(frozen=True)
class _WithCheckedNotes[Listener: TurnListener]:
    """Wraps `create`, and is equal for an equal `create`, so that the pass reuses the listener."""

    create: Callable[[Notes], Listener]

    def __call__(self, notes: Notes) -> Listener:
        return self.create(CheckedNotes(notes))
