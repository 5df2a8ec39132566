"""The members of the five hooks that only flow uses."""

from typing import Never

from durable_core._steps.calling import CallingStep, calling_step
from durable_core.hooks._entities import LineEnd, LineOutcome, LineRestart, LineTurn, RequestTurn
from durable_core.hooks._policies import FlowPolicy
from durable_core.hooks._relay import Ended, Obstacle, Relay
from durable_core.hooks._turn import FlowTurns
from durable_core.run import Run
from durable_core.run._run import Askable, TakesInput, trusted_hooks

__all__ = [
    "Askable",
    "CallingStep",
    "Ended",
    "FlowPolicy",
    "LineEnd",
    "LineOutcome",
    "LineRestart",
    "LineTurn",
    "Obstacle",
    "Relay",
    "RequestTurn",
    "TakesInput",
    "calling_step",
    "trusted_hooks",
    "turns_of",
]


def turns_of(run: Run[Never]) -> FlowTurns:
    """Returns the turn hook of a run."""
    return trusted_hooks(run).turns
