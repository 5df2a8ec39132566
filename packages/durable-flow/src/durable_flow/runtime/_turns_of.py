"""Gives flow's features the private members of the turn hook."""

from typing import Never

from durable_flow.runtime.hooks._turn import FlowTurns
from durable_flow.runtime.run import Run
from durable_flow.runtime.run._run import trusted_hooks


def turns_of(run: Run[Never]) -> FlowTurns:
    """Returns the turn hook of a run."""
    return trusted_hooks(run).turns
