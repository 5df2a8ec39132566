"""How an engine describes, marks and logs a failure."""

lazy from durable_core._details import Details as Details
lazy from durable_core._details import attach_details as attach_details
lazy from durable_core._details import details_of as details_of
lazy from durable_core._details import with_saga as with_saga
lazy from durable_core._details import with_undecoded_details as with_undecoded_details
lazy from durable_core._exceptions import WithAttributes as WithAttributes
lazy from durable_core._failure_report import MAX_REASON as MAX_REASON
lazy from durable_core._failure_report import MAX_TRACE as MAX_TRACE
lazy from durable_core._failure_report import is_exception_group as is_exception_group
lazy from durable_core._failure_report import is_marked_final as is_marked_final
lazy from durable_core._failure_report import is_raised_by_workflow as is_raised_by_workflow
lazy from durable_core._failure_report import leaves as leaves
lazy from durable_core._failure_report import may_be_bug as may_be_bug
lazy from durable_core._failure_report import message_of as message_of
lazy from durable_core._failure_report import origins_of as origins_of
lazy from durable_core._failure_report import reason_of as reason_of
lazy from durable_core._failure_report import steps_behind as steps_behind
lazy from durable_core._failure_report import trace_of as trace_of
lazy from durable_core._introspection.tracebacks import entries_of as entries_of
lazy from durable_core._introspection.tracebacks import free_variables as free_variables
lazy from durable_core._introspection.tracebacks import has_loop_crashed as has_loop_crashed
lazy from durable_core._introspection.tracebacks import innermost_file as innermost_file
lazy from durable_core._introspection.tracebacks import package_of as package_of
lazy from durable_core._introspection.tracebacks import (
    without_library_frames as without_library_frames,
)
lazy from durable_core._log import LIBRARY_PACKAGES as LIBRARY_PACKAGES
lazy from durable_core._log import enable_loggers as enable_loggers
lazy from durable_core._log import is_first as is_first
lazy from durable_core._log import log as log
lazy from durable_core._marks import mark_step as mark_step
lazy from durable_core._marks import needs_restart as needs_restart
lazy from durable_core._marks import step_of as step_of
lazy from durable_core._marks import take_decided as take_decided
lazy from durable_core.history._classes import MissingClasses as MissingClasses
lazy from durable_core.history._classes import ReplayOutdated as ReplayOutdated
