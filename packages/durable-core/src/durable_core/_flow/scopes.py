"""What flow's sagas take from core."""

from typing import Never

from durable_core._operations.family import cancel_if_started
from durable_core._records.records import Records
from durable_core._step_options import (
    check_options,
    check_result_type,
    describe_result_type,
    failures_of,
    parser_of,
)
from durable_core._steps.transactional import transactional_call
from durable_core.hooks._scopes import Scope, Scopes, Stopped
from durable_core.run import Run

__all__ = [
    "Records",
    "Scope",
    "Scopes",
    "Stopped",
    "cancel_if_started",
    "check_options",
    "check_result_type",
    "describe_result_type",
    "failures_of",
    "parser_of",
    "records_of",
    "scopes_of",
    "transactional_call",
]


def scopes_of(run: Run[Never]) -> Scopes | None:
    """Returns the scope hook of a run, or `None` unless `_seam.new_engine` runs it."""
    return run._pass.scopes  # pyright: ignore[reportPrivateUsage]


def records_of(run: Run[Never]) -> Records:
    """Returns the records of a run, without the checks of the note hook."""
    return run._records  # pyright: ignore[reportPrivateUsage]
