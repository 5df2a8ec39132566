"""Reports, in the log and the history, a cancellation that may have left work undone.

[RUN-CANCEL-LANDED] If `Cancelled` is raised inside `finally`, `except` or `__exit__`, the worker
    warns once with the line, and the history gets a note for `durable show`. The same holds if the
    block awaits a task that `Cancelled` has ended, and if a protected step's task is cancelled
    after `Cancelled`, unless by a timeout.
[RUN-CANCEL-EXCEPT] If a protected step begins in an `except` block before `Cancelled` is raised,
    the worker warns, once for each line of such a block.
"""

from functools import cached_property

from durable_core import keys
from durable_core.engines.failures import log
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._introspection.cleanup_blocks import Cleanup
from durable_flow.runtime.history._cancellation import AFTER_YIELD, IN_EXCEPT, given_up


class Reports:
    """Logs the warnings of one pass, and records each so that a replay does not repeat it."""

    def __init__(self, records: Records) -> None:
        self._records = records
        self._unrecorded: dict[str, object] = {}
        # For the latest `run.ask`: the name of its internal first call, and the workflow's name for
        # it.
        self._last_ask: tuple[str, str] | None = None

    @cached_property
    def has_gone_on(self) -> bool:
        """Whether any pass has already warned that the workflow continued after `Cancelled`."""
        return any(key.startswith(keys.WENT_ON) for key in self._records)

    @cached_property
    def _handlers(self) -> set[object]:
        """The lines in `except` blocks that this pass or an earlier one has reported."""
        return {self._records[key] for key in self._records if key.startswith(IN_EXCEPT)}

    def name_ask(self, hidden: str, name: str) -> None:
        """Makes warnings use the `name` of a `run.ask` in place of its internal call `hidden`."""
        self._last_ask = hidden, name

    def report_going_on(self, call: str, line: str, waited_at: str) -> None:
        """Warns that the workflow continues after it has got `Cancelled` as a value.

        `call` is the next call, or `""` if the function returns. The workflow may continue only if
        its `cancelled:` record has `rules` 1. [RUN-CANCEL-WENT-ON]
        """
        self.has_gone_on = True
        log.warning(
            "%s: was cancelled and goes on, %s %s. Cancelled ended a task while it waited "
            "in %s, and was never raised, as when gather(return_exceptions=True) returns it as a "
            "result. Raise it and clean up in `except Cancelled`, or use "
            "run.each(..., return_failures=True)",
            self._records.workflow,
            f"with {call!r} in" if call else "to its return, after",
            line,
            waited_at,
        )
        self._unrecorded[keys.WENT_ON + call] = keys.storable(line)

    def report_handler(self, call: str, cleanup: Cleanup) -> None:
        """Reports a step that begins in `except` before `Cancelled` is raised.

            except StepFailed:
                await run.step("second card", charge)  # looks like a refund to the engine

        Test: `test_a_step_that_begins_in_except_is_logged_once`. [RUN-CANCEL-EXCEPT]
        """
        if not cleanup.is_in_except:
            return
        line = keys.storable(cleanup.line)
        if line not in self._handlers and self._mark(IN_EXCEPT + call, line):
            self._handlers.add(line)
            advice = (
                f". If it undoes nothing, give it cancellable=True, or cancel with give_up={call!r}"
            )
            if (ask := self._last_ask) is not None and ask[0] == call:
                # `run.ask` takes no `cancellable=`, and `give_up` is not advised for it.
                call, advice = ask[1], ""
            log.warning(
                "%s: is cancelled, and still runs %r in %s, because that is an `except` block%s",
                self._records.workflow,
                call,
                cleanup.lines,
                advice,
            )

    def report_landing(self, call: str, line: str) -> None:
        """Reports that a call in a cleanup raises `Cancelled`.

            try:
                await run.step("train", train)  # the workflow is cancelled meanwhile
            finally:
                await run.sleep("cool down", HOUR)  # raises `Cancelled`
                await run.step("give back", give_back)  # never runs

        Test: `test_where_it_lands_in_a_cleanup_it_is_reported_once`.
        """
        if not self._mark(keys.CUT_SHORT + call, line):
            return
        if call in given_up(self._records):
            log.warning(
                "%s: the cleanup step %r was given up, so the rest of the block in %s may not run",
                self._records.workflow,
                call,
                line,
            )
            return
        log.warning(
            "%s: Cancelled landed in a cleanup, at %r in %s, so the rest of that block may not "
            "run: check what it leaves undone. To finish it, catch Cancelled there, or put that "
            "call into asyncio.shield",
            self._records.workflow,
            call,
            line,
        )

    def report_landing_after_yield(self, call: str, line: str) -> None:
        """Reports a `Cancelled` after the `yield` of a context manager whose `with` has succeeded.

            yield
            await run.step("give back", give_back)  # may as well be meant to commit

        Test: `test_a_cancelled_payment_is_not_captured_at_the_end_of_a_with`.
        """
        if self._mark(AFTER_YIELD + call, line):
            log.warning(
                "%s: Cancelled landed at %r, after the `yield` in %s. If that code has to run "
                "in spite of a cancellation, put it into `finally` around the `yield`",
                self._records.workflow,
                call,
                line,
            )

    def _mark(self, marker: str, line: str) -> bool:
        """Queues a marker for `record` to write, unless it exists. Returns whether it is new."""
        if marker in self._records or marker in self._unrecorded:
            return False
        self._unrecorded[marker] = keys.storable(line)
        return True

    async def record(self) -> None:
        """Writes the queued markers.

        They are not written with the warnings, because a write must not delay `Cancelled`.
        """
        while self._unrecorded:
            marker = next(iter(self._unrecorded))
            await self._records.note(marker, self._unrecorded.pop(marker))
