"""Keeps the writes of a client from a real store during `simulate`."""

from durable_core.simulation import Simulator


def refuse_real_store(store: object) -> None:
    """Does nothing outside a simulation."""
    if (simulator := Simulator.of_caller()) is not None:
        simulator.check_store(store, type(store).__name__)
