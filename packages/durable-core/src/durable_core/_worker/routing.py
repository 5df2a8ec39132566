"""Finds the function for a workflow id."""

from collections.abc import Callable
from functools import cache
from typing import cast

from durable_core._failure_report import reason_of
from durable_core.events import log


@cache
def body_of_schedules() -> Callable[..., object] | None:
    """Returns the function that makes the body of all schedules, or says once what is missing."""
    from importlib.metadata import entry_points  # most workers never meet a schedule

    why = "need the package durable-flow: pip install durable-flow"
    for point in entry_points(group="durable.bodies", name="schedule"):
        try:
            return cast("Callable[..., object]", point.load())
        except Exception as error:  # the other workflows of the worker go on
            why = (
                f"are left to other workers, because {point.value} cannot be imported: "
                f"{reason_of(error)}"
            )
    log.warning("schedules %s", why)
    return None
