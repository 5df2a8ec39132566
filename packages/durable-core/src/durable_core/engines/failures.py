"""How an engine describes, marks and logs a failure."""

lazy from durable_core._details import (
    Details,
    attach_details,
    details_of,
    with_saga,
    with_undecoded_details,
)
lazy from durable_core._exceptions import WithAttributes
lazy from durable_core._failure_report import (
    MAX_REASON,
    MAX_TRACE,
    is_exception_group,
    is_marked_final,
    is_raised_by_workflow,
    leaves,
    may_be_bug,
    message_of,
    origins_of,
    reason_of,
    steps_behind,
    trace_of,
)
lazy from durable_core._introspection.tracebacks import (
    entries_of,
    free_variables,
    has_loop_crashed,
    innermost_file,
    package_of,
    without_library_frames,
)
lazy from durable_core._log import LIBRARY_PACKAGES, enable_loggers, is_first, log
lazy from durable_core._marks import mark_step, needs_restart, step_of, take_decided
lazy from durable_core.history._classes import MissingClasses, ReplayOutdated

__all__ = [
    "LIBRARY_PACKAGES",
    "MAX_REASON",
    "MAX_TRACE",
    "Details",
    "MissingClasses",
    "ReplayOutdated",
    "WithAttributes",
    "attach_details",
    "details_of",
    "enable_loggers",
    "entries_of",
    "free_variables",
    "has_loop_crashed",
    "innermost_file",
    "is_exception_group",
    "is_first",
    "is_marked_final",
    "is_raised_by_workflow",
    "leaves",
    "log",
    "mark_step",
    "may_be_bug",
    "message_of",
    "needs_restart",
    "origins_of",
    "package_of",
    "reason_of",
    "step_of",
    "steps_behind",
    "take_decided",
    "trace_of",
    "with_saga",
    "with_undecoded_details",
    "without_library_frames",
]
