"""What flow's sagas take from core."""

from collections.abc import Collection
from typing import Never

from durable_core._functions.scope import scope
from durable_core._operations.family import cancel_if_started
from durable_core._records.cancelled_since import cancelled_since
from durable_core._records.records import Records
from durable_core._step_options import (
    check_options,
    check_result_type,
    describe_result_type,
    failures_of,
    parser_of,
)
from durable_core._steps.transactional import transactional_call
from durable_core.hooks._scopes import TIMED_OUT, Scope, Scopes, Stopped
from durable_core.run import Run

__all__ = [
    "TIMED_OUT",
    "Records",
    "Scope",
    "Scopes",
    "Stopped",
    "calls_of",
    "cancel_if_started",
    "cancelled_since",
    "check_options",
    "check_result_type",
    "describe_result_type",
    "failures_of",
    "is_in_step",
    "parser_of",
    "records_of",
    "scopes_of",
    "transactional_call",
]


def scopes_of(run: Run[Never]) -> Scopes | None:
    """Returns the scope hook of a run, or `None` unless `_seam.new_engine` runs it."""
    return run._pass.scopes  # pyright: ignore[reportPrivateUsage]


def is_in_step() -> bool:
    """Returns whether the caller is a step function."""
    return isinstance(scope.get(), str)


def calls_of(run: Run[Never]) -> Collection[str]:
    """Returns the names of the calls that a run has made so far."""
    return run._pass.called  # pyright: ignore[reportPrivateUsage]


def records_of(run: Run[Never]) -> Records:
    """Returns the records of a run, without the checks of the note hook."""
    return run._records  # pyright: ignore[reportPrivateUsage]
