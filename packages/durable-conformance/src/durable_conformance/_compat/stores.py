"""Harnesses and stores of the first release."""

import time
from collections.abc import Callable
from functools import cache
from importlib import import_module
from importlib.resources import files
from typing import TypeAlias

from durable_conformance.clock import ManualClock
from durable_core.contract import Checkpointer, Durable, E, Scheduler
from durable_core.deprecation import warn

Stores: TypeAlias = Durable[E] | tuple[Checkpointer[E], Scheduler]


def paired(halves: tuple[object, ...], clock: ManualClock | None) -> Durable[object]:
    """Returns a `SplitDurable` of the checkpointer and the scheduler that a harness opened."""
    warn(
        "a harness that opens a checkpointer and a scheduler",
        "durable_split.SplitDurable(checkpointer, scheduler)",
    )
    try:
        split: Callable[..., Durable[object]] = import_module("durable_split").SplitDurable
    except ModuleNotFoundError:
        raise ModuleNotFoundError(
            "a harness that opens two halves needs SplitDurable: install the package "
            "durable-split from the repository, not from PyPI"
        ) from None
    return split(*halves, monotonic=time.monotonic if clock is None else clock.monotonic)


@cache
def first_cases() -> frozenset[str]:
    """Returns the current names of the cases that the first release had.

    A store of its contract is held to these alone.

    The case that reads the signatures of a store's class is left out: it would see those of the
    adapter.
    """
    return frozenset(
        files("durable_conformance._compat").joinpath("first_cases.txt").read_text().split()
    )
