"""`durable_core.reference` of the first release."""

from durable_core._compat.moved import moved
from durable_core._compat.renamed import SCHEDULER_METHODS
from durable_core.contract import Pass

with moved(__name__, "durable_conformance.reference"):
    import durable_conformance.reference as current


def release(state: current.State, holder: Pass) -> current.State:
    """Gives the claim back.

    The time of that is only shown to operators, and counts as that of the claim.
    """
    return current.release(state, holder.at, holder)


def __getattr__(name: str) -> object:
    if name.startswith("_"):
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(current, SCHEDULER_METHODS.get(name, name))
