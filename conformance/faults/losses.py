"""The runs in which a store loses writes."""

from conformance.faults.plan import Plan

LOSSY = [("postgres", "promote-lagging"), ("redis", "promote-lagging"), ("redis", "snapshot")]


def three_losses(store: str, fault: str) -> Plan:
    """Returns a run that has nothing but this fault, three times."""
    return Plan(store, seed=1, seconds=0, only=(fault,), customers=4, rounds=3)
