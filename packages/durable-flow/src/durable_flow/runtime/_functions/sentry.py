"""Keeps what Sentry knows of one workflow or attempt from the events of another.

[RUN-WORK-SENTRY] Each turn has a trace of its own, and no breadcrumb from before. Its events have
    the workflow's name as their transaction, and the name and the id as tags.
[RUN-WORK-SENTRY-TASKS] Sentry's `AsyncioIntegration` reports no exception that leaves a task of a
    workflow, or a task of a step while its attempt runs.
"""

import sys
from collections.abc import Callable, Generator
from contextlib import AbstractContextManager, contextmanager, nullcontext

from durable_flow.runtime._operations.carrying import attempting

# The part of a Sentry event that this module reads.
_Event = dict[str, dict[str, list[dict[str, dict[str, str] | None]]]]


def sentry_scope() -> Callable[[], AbstractContextManager[object]] | None:
    """Returns a factory of separate isolation scopes, once Sentry is set up."""
    sentry = sys.modules.get("sentry_sdk")
    # The SDK has `is_initialized` from version 2.
    if sentry is None or not getattr(sentry, "is_initialized", bool)():
        return None
    factory: Callable[[], AbstractContextManager[object]] = sentry.isolation_scope
    return factory


def scope_of_turn(workflow: str) -> AbstractContextManager[None]:
    """Gives the block, and the tasks that are made in it, a new scope of Sentry for a workflow."""
    return nullcontext() if sentry_scope() is None else _new_scope(workflow)


@contextmanager
def _new_scope(workflow: str) -> Generator[None]:
    # `isolation_scope` also copies the current scope, so the changes below stay in this block.
    with sys.modules["sentry_sdk"].isolation_scope() as scope:
        name = workflow.partition("/")[0]
        scope.clear_breadcrumbs()
        scope.set_new_propagation_context()
        scope.set_transaction_name(name, source="task")
        scope.set_tag("durable_name", name)
        scope.set_tag("durable_workflow", workflow)
        scope.add_error_processor(_drop_report_of_task)
        # A span or a trace that surrounds the worker would take precedence. No public call removes
        # such a trace, and a new trace here would hide that of a later `continue_trace`.
        current = scope.get_current_scope()
        current.span = current._propagation_context = current._transaction = None
        yield


def _drop_report_of_task(event: _Event, _exception: object) -> _Event | None:
    """Drops what `AsyncioIntegration` takes for a crash: the workflow or the worker handles it.

    Otherwise each retry and each replay would be an unhandled error, with a message that the log
    may hide. Unlike an event processor, this runs before Sentry notes the exception as reported.
    """
    attempt = attempting.get()
    if attempt is not None and attempt.has_ended:
        # The task has outlived its step, as a connection pool's does, so nobody else handles its
        # error.
        return event
    exceptions = event.get("exception", {}).get("values", [])
    mechanisms = [exception.get("mechanism") or {} for exception in exceptions]
    return None if any(one.get("type") == "asyncio" for one in mechanisms) else event
