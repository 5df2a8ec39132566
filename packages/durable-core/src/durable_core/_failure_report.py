"""Describes a failure for the log and the store: its reason, steps and traceback."""

import traceback
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import TypeGuard

from durable_core._introspection.tracebacks import without_library_frames
from durable_core._marks import is_final, step_of
from durable_core.errors import DurableError, GiveUp
from durable_core.history._formats import step_line
from durable_core.keys import storable

MAX_REASON = 4_000
MAX_TRACE = 16_000
_MAX_LEAVES = 10


def reason_of(error: BaseException) -> str:
    """Returns an exception's type and message, as text that every store can hold.

    The reason has at most 4 000 characters, whatever the exception does. [RUN-WORK-RETRY]
    """
    message = message_of(error)
    if isinstance(error, GiveUp):
        return message
    return _truncate(f"{type(error).__name__}: {message}" if message else type(error).__name__)


def message_of(error: BaseException) -> str:
    """Returns an exception's message without its type, even if its `__str__` raises.

        class Declined(Exception):
            def __str__(self):
                return self.reason  # which was never set

    A workflow that raises this still has to fail with a reason.
    Test: `test_work_retry_the_reason_is_total`.
    """
    try:
        if isinstance(error, GiveUp):
            message = error.reason
        elif is_exception_group(error):
            reasons = map(reason_of, islice(leaves(error), _MAX_LEAVES))
            message = f"{error.message}: {'; '.join(reasons)}"
        else:
            message = str(error)
        return _truncate(storable(message[: MAX_REASON + 1]))
    except BaseException as broken:
        # A broken `__str__` must not keep the workflow's failure from being recorded.
        return f"<its message raises {type(broken).__name__}>"


def _truncate(text: str) -> str:
    return text if len(text) <= MAX_REASON else f"{text[: MAX_REASON - 3]}..."


def leaves(error: BaseException) -> Iterator[BaseException]:
    """Returns the exceptions that an exception stands for: itself, or the leaves of a group."""
    if is_exception_group(error):
        for inner in error.exceptions:
            yield from leaves(inner)
    else:
        yield error


def is_exception_group(error: BaseException) -> TypeGuard[BaseExceptionGroup[BaseException]]:
    """Returns whether the exception is a group."""
    return isinstance(error, BaseExceptionGroup)


def trace_of(error: BaseException) -> str:
    """Returns the last 16 000 characters of the traceback, without the frames of this library.

    The last line names the failed step, if any: `in step 'charge'`. Operators see the line.
    """
    try:
        _strip_library_frames(error)
        step = step_of(error)
        where = "" if step is None else step_line(step)
        return storable("".join(traceback.format_exception(error)) + where)[-MAX_TRACE:]
    except Exception:  # a broken exception must not keep the failure from being recorded
        return ""


def origins_of(error: BaseException, seen: set[int]) -> Iterator[BaseException]:
    """Returns an error and the causes, back to the first error that a call has raised.

        except ConnectionError:  # of "ship"
            await run.step("refund", refund)  # raises too, with that of "ship" as its context

    If both are recorded, reviving the workflow must repeat "refund", and not "ship".
    Test: `test_reviving_repeats_a_failed_compensation_and_not_the_step_before_it`.
    """
    if id(error) in seen:
        return
    seen.add(id(error))
    if is_exception_group(error):
        for member in error.exceptions:
            yield from origins_of(member, seen)
        return
    yield error
    if is_raised_by_workflow(error):
        for earlier in (error.__cause__, error.__context__):
            if earlier is not None:
                yield from origins_of(earlier, seen)


def may_be_bug(error: BaseException | None) -> bool:
    """Returns whether an exception follows from the workflow's code, and not from a record."""
    return (
        error is not None and not isinstance(error, TimeoutError) and is_raised_by_workflow(error)
    )


def is_raised_by_workflow(error: BaseException) -> bool:
    """Returns whether an exception comes from the workflow's own code, not from a `Run` call."""
    is_of_library = isinstance(error, DurableError) and not isinstance(error, GiveUp)
    return isinstance(error, Exception) and not is_of_library and step_of(error) is None


def _strip_library_frames(error: BaseException) -> None:
    """Removes this library's frames from the tracebacks of an exception and all causes."""
    seen: set[int] = set()
    pending: list[BaseException | None] = [error]
    while pending:
        current = pending.pop()
        if current is None or id(current) in seen:
            continue
        seen.add(id(current))
        # A frozen exception would refuse an assignment to `__traceback__`.
        current.with_traceback(without_library_frames(current.__traceback__))
        pending += (current.__cause__, current.__context__)
        if is_exception_group(current):
            pending += current.exceptions


def is_marked_final(error: BaseException) -> bool:
    """Returns whether a library marked the exception, or all in a group, as not worth a retry.

    The exception keeps its type for the workflow.
    """
    return all(map(is_final, leaves(error)))


def steps_behind(error: BaseException, among: Mapping[str, Exception]) -> list[str]:
    """Returns the steps that caused `error`, looking through groups and chained exceptions."""
    origins = {id(origin) for origin in origins_of(error, set())}
    return [
        step
        for step, raised in among.items()
        if any(id(leaf) in origins for leaf in leaves(raised))
    ]
