"""Logging in a workflow function, whose code runs again at each replay.

[RUN-REPEAT] The nth use of a text in a pass is a repeat if an earlier pass has noted n uses. A turn
    that ends at a wait notes its new texts, in one record. A turn without a new text writes
    nothing.
[RUN-REPEAT-FAILED] A turn that fails or is requeued notes only the texts from before its last
    record, and none that was used while an exception was handled. A crash notes none. In the
    handler of a step's exception, each text is new again once the step has been revived.
[RUN-REPEAT-UNWINDING] While a suspension, a shutdown or a lost claim unwinds the workflow, each
    text is a repeat, and is not counted: a later pass runs that `finally` again. That does not
    hold for the handler of an error in that `finally`, or for a task that outlives the turn. If
    a suspending pass fails, `log_once` logs the dropped lines after all.
[RUN-REPEAT-LIMIT] A history has at most 1,000 notes, or a tenth of `SizeLimits.records`, with
    10,000 texts in all. If a pass misses a text of the last note, the turn notes only its last 20
    new texts, and only if the history has grown since. A text that is not noted repeats.
"""

import logging
import sys
from functools import partial

from durable_core.engines.failures import LIBRARY_PACKAGES
from durable_flow.logs._repeats import Repeats, inline_request
from durable_flow.runtime._interface.passes import turns_of
from durable_flow.runtime._interface.steps import attempting
from durable_flow.runtime.hooks.turn import Turns
from durable_flow.runtime.run.current import current_run

__all__ = ["is_repeat", "log_once"]

# The attribute that caches the answer on a log record, which several handlers may filter.
_VERDICT = "_durable_is_repeat"


def log_once(record: logging.LogRecord, /) -> bool:
    """A `logging` filter that drops the lines which a replay repeats, and adds the workflow's id.

    Add the filter to a logger, or to handlers that get the record immediately: to a `QueueHandler`
    or a `MemoryHandler`, and not only to its target.

    It drops only lines of the workflow function, and never those of steps or other code. Two lines
    count as the same if they have the same logger, level and message, and repeats are counted as in
    `is_repeat`.

    Each record gets the attribute `workflow`, unless it has one already. Outside a workflow and its
    steps, the value is "-".

    The workflow remembers its new lines at its next wait, in one record of its history. So a line
    can still repeat:

    - if the worker crashes or the workflow raises before that wait
    - in a fork
    - once the history has 1,000 such records or 10,000 texts. Return `Again` to start a new one.

    Args:
        record: The log record, which `logging` supplies.

    Returns:
        `False` for a line that should be dropped, and otherwise `True`.

    Example:
        ```python
        handler.addFilter(log_once)
        handler.setFormatter(logging.Formatter("%(workflow)s %(message)s"))
        ```
    """
    fields = vars(record)
    place = current_run() or attempting.get()
    workflow = inline_request.get() if place is None else place.workflow
    fields.setdefault("workflow", workflow or "-")
    if _VERDICT not in fields:
        fields[_VERDICT] = _is_repeated_line(record)
    return not fields[_VERDICT]


def _is_repeated_line(record: logging.LogRecord) -> bool:
    run = current_run()
    if run is None or str(record.name).partition(".")[0] in LIBRARY_PACKAGES:
        return False
    try:
        message = record.getMessage()
    # A bad format string is reported by the log handler, and must not fail the workflow.
    except Exception:
        return False
    is_dropped = is_repeat(f"{record.name} {record.levelno} {message}")
    turns = turns_of(run)
    if is_dropped and turns.is_suspending:
        turns.listener(Repeats).if_not_waiting.append(partial(_log_after_all, record))
    return is_dropped


def _log_after_all(record: logging.LogRecord) -> None:
    """Logs a dropped line of a pass that has failed while it suspended.

    Test: `test_a_finally_that_fails_the_workflow_keeps_its_line`.
    """
    vars(record)[_VERDICT] = False
    logging.getLogger(record.name).handle(record)


def is_repeat(text: str, /) -> bool:
    """Returns whether the workflow is replaying a line that it has already reached before.

    Use it for another logging library, a metric or an error report. Never use it to decide on a
    call of `run`, because after a crash it may be `False` again. Outside workflow code it is always
    `False`.

    Each use counts, so ask once for each line. The third use of a text is a repeat if an earlier
    execution of the function has used that text three times.

    A `finally` block also runs when the workflow suspends for a wait. The result is then
    `True`, so update a metric in a step there. It does not detect repeats under the test helper
    `crash_everywhere`, so name your metric in that function's `ignore=`.

    Args:
        text: A text that identifies the line.

    Example:
        ```python
        if not is_repeat("order placed"):
            orders_placed.inc()
        ```
    """
    if (run := current_run()) is None:
        return False
    turns = turns_of(run)
    if turns.is_closing:
        return _will_run_again(turns)
    return turns.listener(Repeats).is_repeat(str(text))


def _will_run_again(turns: Turns) -> bool:
    """Returns whether code that runs while a pass unwinds will run again in a later pass.

    Tests: `test_an_error_while_the_workflow_suspends_is_logged`,
    `test_a_callback_logs_while_its_workflow_waits`.
    """
    handled = interruption = sys.exception()
    while isinstance(interruption, Exception):
        interruption = interruption.__context__
    if interruption is not None:
        return handled is interruption
    return not turns.has_ended
