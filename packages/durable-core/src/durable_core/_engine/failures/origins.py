"""Finds the steps from whose exceptions an error of the workflow has followed."""

from collections.abc import Mapping

from durable_core._engine.failure_report import leaves, origins_of


def steps_behind(error: BaseException, among: Mapping[str, Exception]) -> list[str]:
    """Returns the steps whose exceptions an error is, holds, or was raised because of."""
    origins = {id(origin) for origin in origins_of(error, set())}
    return [
        step
        for step, raised in among.items()
        if any(id(leaf) in origins for leaf in leaves(raised))
    ]
