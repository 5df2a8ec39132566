"""A step that a deploy has added runs before any event that follows it in the code."""

from durable_core._kernel.machine.machine import Machine


def waits_for_added_call(machine: Machine, position: float) -> bool:
    """Returns whether a replay has to make such a call before it gets to a position."""
    if machine.deploys.gap(position) is None:
        return False
    return machine.deploys.added_call(machine.scopes.is_halted) is not None
