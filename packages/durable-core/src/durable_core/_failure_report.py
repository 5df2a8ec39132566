"""What is said of a failure, to the log and to the store: the reason, the step, the line of code
and the traceback.
"""

import logging
import os
import traceback
from collections.abc import Iterator
from datetime import timedelta
from itertools import islice
from types import FrameType, TracebackType
from typing import TypeGuard

from durable_core.contract import Delivery
from durable_core.errors import GiveUp, Swallowed
from durable_core.keys import storable

MAX_REASON = 4_000
_MAX_TRACE = 16_000
_MAX_LEAVES = 10
_MAX_SHOWN = 10_000

_OURS = tuple(
    f"durable_{name}"
    for name in ("core", "sqlite", "postgres", "redis", "split", "flow", "ai", "conformance")
)
_PYTHON = os.path.dirname(os.__file__)
_shown: set[tuple[object, ...]] = set()  # what the log has said once, and need not say again


# no handler: Python prints warnings and errors where none is set up
log: logging.Logger = logging.getLogger("durable_core")


def _on_one_line(record: logging.LogRecord) -> bool:
    """Escapes control characters: ids and messages come from outside, and must not look like lines
    of the log.
    """
    if isinstance(record.args, tuple):
        record.args = tuple(
            repr(one)[1:-1] if isinstance(one, str) and not one.isprintable() else one
            for one in record.args
        )
    return True


log.addFilter(_on_one_line)


def reason_of(error: BaseException) -> str:
    """Puts an exception into words that every store can hold: at most 4 000 characters, whatever it
    is.

    Clauses: [RUN-WORK-RETRY]
    """
    message = message_of(error)
    if isinstance(error, GiveUp):
        return message
    return _cut(f"{type(error).__name__}: {message}" if message else type(error).__name__)


def message_of(error: BaseException) -> str:
    """Returns the message alone, without the type: as `reason_of` has it."""
    try:
        if isinstance(error, GiveUp):
            message = error.reason
        elif is_group(error):
            message = (
                f"{error.message}: "
                f"{'; '.join(reason_of(leaf) for leaf in islice(leaves(error), _MAX_LEAVES))}"
            )
        else:
            message = str(error)
        return _cut(storable(message[: MAX_REASON + 1]))
    except BaseException as broken:
        # what an exception's own methods raise is no reason to lose a workflow
        return f"<its message raises {type(broken).__name__}>"


def _cut(text: str) -> str:
    return text if len(text) <= MAX_REASON else f"{text[: MAX_REASON - 3]}..."


def leaves(error: BaseException) -> Iterator[BaseException]:
    """Returns the exceptions that an exception stands for: itself, or the leaves of a group."""
    if is_group(error):
        for inner in error.exceptions:
            yield from leaves(inner)
    else:
        yield error


def is_group(error: BaseException) -> TypeGuard[BaseExceptionGroup[BaseException]]:
    """Says whether the exception is a group."""
    return isinstance(error, BaseExceptionGroup)


def trace_of(error: BaseException) -> str:
    """Returns the traceback as text, at most the last 16 000 characters, without the frames of this
    library.

    Its last line names the step that failed, if one did: `in step 'charge'`. Operators are shown
    that.
    """
    try:
        leave_out_our_frames(error)
        step = step_of(error)
        where = "" if step is None else f"in step '{step}'\n"
        return storable("".join(traceback.format_exception(error)) + where)[-_MAX_TRACE:]
    except Exception:  # as in `reason_of`
        return ""


def step_of(error: BaseException) -> str | None:
    """Returns the key of the step, or of another call, that an exception of the body came from."""
    key: object = getattr(next(leaves(error)), "durable_step", None)
    return key if isinstance(key, str) else None


def leave_out_our_frames(error: BaseException) -> None:
    """Takes our frames out of the tracebacks of an exception and of all that led to it: they are
    many, and say nothing.
    """
    seen: set[int] = set()
    left: list[BaseException | None] = [error]
    while left:
        if (one := left.pop()) is not None and id(one) not in seen:
            seen.add(id(one))
            one.__traceback__ = _without_ours(one.__traceback__)
            left += (one.__cause__, one.__context__, *(one.exceptions if is_group(one) else ()))


def _without_ours(trace: TracebackType | None) -> TracebackType | None:
    entries, kept = list[TracebackType](), None
    while trace is not None:
        entries.append(trace)
        trace = trace.tb_next
    for entry in reversed(entries):
        if not _is_ours(entry.tb_frame):
            entry.tb_next, kept = kept, entry
    return kept


def _is_ours(frame: FrameType) -> bool:
    return str(frame.f_globals.get("__name__")).startswith(_OURS)


def is_marked_final(error: BaseException) -> bool:
    """Says whether a library marked the exception, or all in a group, as not worth a retry.

    It keeps its type for the body.
    """
    return all(getattr(leaf, "durable_final", False) is True for leaf in leaves(error))


def place_of(error: BaseException) -> str:
    """Returns the innermost line of the application that the exception passed, such as
    `shop.py:8`.
    """
    frame, line = min(
        [*traceback.walk_tb(error.__traceback__)][::-1],
        key=lambda one: _distance(one[0]),
        default=(None, 0),
    )
    return "" if frame is None else f"{os.path.basename(frame.f_code.co_filename)}:{line}"


def _distance(frame: FrameType) -> int:
    """Returns 0 for a line of the application, 1 for one of an installed package, and 2 for one of
    Python's own.
    """
    file = frame.f_code.co_filename
    return 1 if "site-packages" in file or _is_ours(frame) else 2 if file.startswith(_PYTHON) else 0


def log_failure(
    delivery: Delivery,
    reason: str,
    error: BaseException | None,
    again_in: timedelta | None,
    *,
    messages: bool,
    step: str = "",
) -> None:
    """Logs in one line that an attempt of a workflow failed, or that of a step with `retry`, which
    `step` names.

    A process logs the traceback only once for each type of exception and line of code. Otherwise a
    service that is down would fill the log with a thousand equal tracebacks.
    """
    leaf = None if error is None else next(leaves(error))
    what, after = f"{step} failed", "not tried again"
    if not step:
        key = None if error is None else step_of(error)
        what = f"attempt {delivery.attempt} failed" + (f" in step {key!r}" if key else "")
        after = f"not tried again until revive(store, {delivery.workflow!r})"
    if again_in is not None:
        after = f"next try in {again_in.total_seconds():.1f} s"
    line = "" if leaf is None else place_of(leaf)
    trace = error if messages and _is_first(type(leaf), line) else None
    said = reason if messages or leaf is None else type(leaf).__name__
    extra = {"durable_workflow": delivery.workflow, "durable_attempt": delivery.attempt}
    write = log.warning if step or again_in else log.error
    write(
        "%s: %s: %s%s; %s",
        delivery.workflow,
        what,
        said,
        line and f" ({line})",
        after,
        exc_info=trace,
        extra=extra,
    )


def log_unasked(workflow: str, names: tuple[str, ...]) -> None:
    """Logs, once for each function, which saved results a body that has ended did not ask for.

    Clauses: [RUN-WORK-LOG]
    """
    if names and _is_first(workflow.partition("/")[0], *names):
        why = "a step that was renamed has run again; one that was removed does no harm"
        log.warning(
            "%s: ended, and did not ask for what is saved as %s: %s",
            workflow,
            ", ".join(map(repr, names)),
            why,
        )


def log_hidden(workflow: str, keys: tuple[str, ...]) -> None:
    """Logs, once for each function, that a body returned after it had hidden a suspension.

    Clauses: [RUN-RESUME-SWALLOWED]
    """
    if keys and _is_first(Swallowed, workflow.partition("/")[0]):
        log.warning(
            "%s. What it returned is ignored, and the workflow waits",
            str(Swallowed(workflow, keys)),
        )


def log_timer(workflow: str, key: str) -> None:
    """Logs, once for each function and call, that something outside the run has cancelled a call.

    Clauses: [RUN-ORDER-TIMER]
    """
    if _is_first("timer", workflow.partition("/")[0], key):
        advice = (
            "which every later pass has to repeat: prefer `timeout=` at the call, or a race "
            "against `run.sleep`"
        )
        log.warning(
            "%s: %r was cancelled by a timer of asyncio or by something else outside the run, %s",
            workflow,
            key,
            advice,
        )


def _is_first(*said: object) -> bool:
    if said in _shown:
        return False
    if len(_shown) == _MAX_SHOWN:
        _shown.clear()
    _shown.add(said)
    return True
