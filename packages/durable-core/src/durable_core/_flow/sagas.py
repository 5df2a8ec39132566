"""What flow's sagas take from the inside of a pass. No other module may import this one."""

from durable_core._engine.records.records import Records
from durable_core._engine.suspension import Stopped, is_gate
from durable_core._engine.waits.deciding import DecidingWait
from durable_core._introspection.awaiters import possible_awaiters
from durable_core._introspection.cleanup_blocks import Site, site_of_caller, tasks_in_cleanups
from durable_core._introspection.futures import error_in
from durable_core._introspection.tasks import Task, tasks_awaited_by, waits_for_peer
from durable_core._introspection.variables import calls_on_target, captured_by, mentions
from durable_core._operations.family import cancel_if_started
from durable_core._step_options import (
    check_options,
    check_result_type,
    describe_result_type,
    failures_of,
    parser_of,
)
from durable_core._steps.transactional import transactional_call
from durable_core.execution._saga_pass import SagaPass, sagas_of

__all__ = [
    "DecidingWait",
    "Records",
    "SagaPass",
    "Site",
    "Stopped",
    "Task",
    "calls_on_target",
    "cancel_if_started",
    "captured_by",
    "check_options",
    "check_result_type",
    "describe_result_type",
    "error_in",
    "failures_of",
    "is_gate",
    "mentions",
    "parser_of",
    "possible_awaiters",
    "sagas_of",
    "site_of_caller",
    "tasks_awaited_by",
    "tasks_in_cleanups",
    "transactional_call",
    "waits_for_peer",
]
