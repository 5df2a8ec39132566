"""Keeps the writes of a client from a real store during `simulate`."""

from durable_core.simulation import Simulator


def refuse_real_store(store: object) -> None:
    """Refuses a real store during `simulate`, and otherwise does nothing."""
    if (simulator := Simulator.of_caller()) is not None:
        simulator.check_store(store, type(store).__name__)
