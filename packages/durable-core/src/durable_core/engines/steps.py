"""How an engine checks a step, retries it and stores its result."""

lazy from durable_core._again import Again, AgainWithCopy
lazy from durable_core._backoff import (
    SOON,
    STUCK_AT,
    Forever,
    as_policy,
    backoff_of_step,
    is_retryable,
    refuse_time_limit,
    report_if_stuck,
    requested_delay,
    time_limit_of,
    while_store_is_away,
)
lazy from durable_core._engine.scope import refuse_in_small_engine
lazy from durable_core._outcomes import folded
lazy from durable_core._steps.checks import (
    check_result_type,
    checked_policy,
    exception_types,
    final_member,
    parser_of,
    result_as_declared,
)
lazy from durable_core._steps.declared_effects import returning_declared
lazy from durable_core._steps.results import Destination, Planned, record_result, record_typed
lazy from durable_core._steps.storing import as_stored, plain_form_in, store_details
lazy from durable_core._steps.unawaited import (
    NotAwaited,
    Unawaited,
    check_all_awaited,
    must_be_awaited,
)
lazy from durable_core._steps.wait_checks import (
    check_end,
    check_timeout,
    check_timeout_of_wait,
    deadline_of,
)
lazy from durable_core._steps.wrapped import is_nested_loop

__all__ = [
    "SOON",
    "STUCK_AT",
    "Again",
    "AgainWithCopy",
    "Destination",
    "Forever",
    "NotAwaited",
    "Planned",
    "Unawaited",
    "as_policy",
    "as_stored",
    "backoff_of_step",
    "check_all_awaited",
    "check_end",
    "check_result_type",
    "check_timeout",
    "check_timeout_of_wait",
    "checked_policy",
    "deadline_of",
    "exception_types",
    "final_member",
    "folded",
    "is_nested_loop",
    "is_retryable",
    "must_be_awaited",
    "parser_of",
    "plain_form_in",
    "record_result",
    "record_typed",
    "refuse_in_small_engine",
    "refuse_time_limit",
    "report_if_stuck",
    "requested_delay",
    "result_as_declared",
    "returning_declared",
    "store_details",
    "time_limit_of",
    "while_store_is_away",
]
