"""Builds the log line of one failure: what has failed, why, where, and what comes next."""

import asyncio
import logging
from datetime import timedelta
from functools import partial

from durable_core.contract import Delivery
from durable_core.engines.failures import enable_loggers, is_first, leaves, log, origins_of, step_of
from durable_core.engines.records import command_line
from durable_core.errors import GiveUp, StepFailed
from durable_flow.runtime._functions.groups import explain_give_up
from durable_flow.runtime._introspection.stacks import keep_bare
from durable_flow.runtime._introspection.tracebacks import location_of
from durable_flow.runtime._marks import take_caution, why_retry_is_futile
from durable_flow.runtime.history._traces import in_words_of_jobs
from durable_flow.runtime.history.reasons import split_reason
from durable_flow.runtime.hooks._policies import StepPolicies
from durable_flow.runtime.worker._failures.repeated_tracebacks import omit_repeated_traceback

# This filter must come first, because another one formats the traceback in order to escape it.
log.filters.insert(0, omit_repeated_traceback)


class RetryRefused(GiveUp):
    """Repeats the failure of a workflow that must not run again. The log advises no retry."""


def log_failure(
    delivery: Delivery,
    reason: str,
    error: BaseException | None,
    again_in: timedelta | None,
    *,
    messages: bool,
    step: str = "",
    without_retry: str = "not tried again",
    raised: BaseException | None = None,
    caution: str = "",
    may_retry_harm: bool = False,
    policies: StepPolicies | None = None,
) -> None:
    """Logs a failed attempt of a workflow, or of the step that `step` describes.

    `raised` is the step function's own exception, which the record has in place of a `StepFailed`.
    `caution` precedes the command at the line's end. People paste that command, so with
    `may_retry_harm` it is `durable show`. `policies` are those of the pass, if one has run.

    A process prints the traceback only once for each type of exception and line of code. Otherwise
    a service that is down would fill the log with a thousand equal tracebacks.

    [RUN-WORK-TRACKER] The log record of every failed attempt has the exception as `exc_info`,
        unless messages are left out of the log. A logging configuration that disables all existing
        loggers does not silence a worker.
    """
    if step:
        what = f"{step} failed"
        next_try = without_retry
    else:
        what = _describe_attempt(delivery, error, policies, is_last=again_in is None)
        next_try = _way_on(delivery.workflow, may_retry_harm=may_retry_harm)
    if caution:
        next_try = f"{caution}; {next_try}"
    if error is not None and not step:
        next_try = _adapt_to(error, next_try)
    if isinstance(error, RetryRefused):
        what, next_try = "the retry is refused", without_retry
    if isinstance(error, StepFailed):
        reason = split_reason(reason)[1]
    if again_in is not None:
        next_try = f"next try in {again_in.total_seconds():.1f} s"

    if raised is not None:
        error = raised
    location = ""
    is_repeat = False
    if error is not None:
        leaf = next(leaves(error))
        keep_bare(leaf)
        # In `raise ExceptionGroup("no card", [RuntimeError()])` only the group has a line.
        # Test: `test_work_log_each_line_that_raises_a_group_gets_its_traceback`.
        location = location_of(leaf) or location_of(error)
        if not messages:
            reason = leaf.kind if isinstance(leaf, StepFailed) else type(leaf).__name__
        else:
            is_repeat = not is_first("traceback", type(leaf), location)

    enable_loggers()
    level = logging.WARNING if step or again_in else logging.ERROR
    emit = partial(
        log.log,
        level,
        "%s: %s: %s%s; %s",
        delivery.workflow,
        what,
        _as_shown(reason, delivery.workflow, policies),
        f" ({location})" if location else "",
        next_try,
        exc_info=error if messages else None,
        extra={
            "durable_workflow": delivery.workflow,
            "durable_attempt": delivery.attempt,
            "durable_repeat": is_repeat,
        },
    )
    if messages:
        emit()
    # Log from a fresh stack: an error tracker may send the local variables of all callers, which
    # hold the exception's message.
    else:
        # Test: `test_what_is_hidden_from_the_log_is_hidden_from_the_tracker`.
        asyncio.get_running_loop().call_soon(emit)


def _way_on(workflow: str, *, may_retry_harm: bool) -> str:
    if may_retry_harm:
        return f"not tried again until you decide: {command_line('show', workflow)}"
    return f"not tried again until: {command_line('retry', workflow)}"


def _adapt_to(error: BaseException, next_try: str) -> str:
    """Adds the warnings and explanations attached to an exception to the advice `next_try`.

    They go in front, so that a command to paste stays at the end of the line.
    """
    if own_caution := take_caution(error):
        next_try = f"{own_caution}; {next_try}"
    else:
        next_try = _why_no_retry(error) or next_try
    explanation = explain_give_up(error)
    return f"{explanation}; {next_try}" if explanation else next_try


def _why_no_retry(error: BaseException) -> str:
    """Returns why a retry would fail in the same way, or "".

    For a `GiveUp`, it also examines the exceptions that led to it.
    """
    for leaf in leaves(error):
        for origin in origins_of(leaf, set()) if isinstance(leaf, GiveUp) else [leaf]:
            if why := why_retry_is_futile(origin):
                return why
    return ""


def _describe_attempt(
    delivery: Delivery, error: BaseException | None, policies: StepPolicies | None, *, is_last: bool
) -> str:
    """Returns words such as "attempt 2 failed in step 'charge'".

    The number is left out for a step that counts and logs its own attempts.
    """
    if isinstance(error, StepFailed):
        key = error.key
    else:
        key = "" if error is None else step_of(error) or ""
    is_whole_workflow = policies is not None and bool(policies.label_of(key))
    has_own_count = isinstance(error, StepFailed) or (is_whole_workflow and is_last)
    what = "failed" if has_own_count else f"attempt {delivery.attempt} failed"
    return what if is_whole_workflow or not key else f"{what} in step {key!r}"


def _as_shown(reason: str, workflow: str, policies: StepPolicies | None) -> str:
    """Rewords a failure's reason so that it speaks of a job, and not of the job's one step.

    The reason may quote those of other workflows. Only this workflow's own steps can be known to be
    ordinary steps, which keep their wording.
    """
    is_ordinary = policies is not None and not any(one.label for one in policies.values())
    return in_words_of_jobs(reason, except_for=workflow if is_ordinary else "")
