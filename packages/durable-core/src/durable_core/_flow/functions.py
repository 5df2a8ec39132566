"""Helpers for functions, their threads, failures and slots. None reaches into a pass."""

from durable_core._backoff import STUCK_AT, Forever
from durable_core._failure_report import failed_steps_in, leaves, list_names, message_of, reason_of
from durable_core._functions.groups import final_member
from durable_core._functions.sentry import scope_of_turn
from durable_core._functions.step_contexts import (
    check_factory,
    entered,
    innermost_factories,
    start_checks,
    step_factories,
)
from durable_core._hold_slots import HoldSlots
from durable_core._introspection.futures import retrieve_error, share_with_thread
from durable_core._introspection.stacks import bare_traceback, calls_steps
from durable_core._introspection.threads import (
    frames_of_thread,
    futures_in_executors,
    values_on_stack,
)
from durable_core._introspection.uncancellable import until_done
from durable_core._log import LIBRARY_PACKAGES
from durable_core._marks import (
    mark_caution,
    mark_fallbacks,
    mark_killed,
    mark_retry_futile,
    step_of,
)

__all__ = [
    "LIBRARY_PACKAGES",
    "STUCK_AT",
    "Forever",
    "HoldSlots",
    "bare_traceback",
    "calls_steps",
    "check_factory",
    "entered",
    "failed_steps_in",
    "final_member",
    "frames_of_thread",
    "futures_in_executors",
    "innermost_factories",
    "leaves",
    "list_names",
    "mark_caution",
    "mark_fallbacks",
    "mark_killed",
    "mark_retry_futile",
    "message_of",
    "reason_of",
    "retrieve_error",
    "scope_of_turn",
    "share_with_thread",
    "start_checks",
    "step_factories",
    "step_of",
    "until_done",
    "values_on_stack",
]
