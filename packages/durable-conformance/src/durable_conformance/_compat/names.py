"""The former names of this package: where each one is, and what to use instead."""

from typing import TypeAlias

from durable_core.contract import Checkpointer, Durable, E, Scheduler

Stores: TypeAlias = Durable[E] | tuple[Checkpointer[E], Scheduler]

FORMER = {
    module: {"Stores": (f"{__name__}:Stores", "durable_core.Durable")}
    for module in ("durable_conformance", "durable_conformance.harness")
}
