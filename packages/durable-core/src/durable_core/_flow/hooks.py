"""The members of the five hooks that only flow uses."""

from typing import Never

from durable_core.hooks._relay import Ended, Obstacle, Relay
from durable_core.hooks._turn import FlowTurns
from durable_core.run import Run
from durable_core.run._run import Askable, TakesInput

__all__ = ["Askable", "Ended", "Obstacle", "Relay", "TakesInput", "turns_of"]


def turns_of(run: Run[Never]) -> FlowTurns:
    """Returns the turn hook of a run."""
    return run._hooks.turns  # pyright: ignore[reportPrivateUsage]
