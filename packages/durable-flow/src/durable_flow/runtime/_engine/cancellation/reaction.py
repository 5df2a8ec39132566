"""`Reaction`: keeps a workflow from continuing or ending as if it had handled `Cancelled`."""

import asyncio
import sys
from collections.abc import Collection
from functools import partial

from durable_core.errors import Cancelled
from durable_flow.runtime._engine.cancellation.cleanups import Cleanups
from durable_flow.runtime._engine.cancellation.landings import Landings
from durable_flow.runtime._engine.cancellation.overlooked import Overlooked
from durable_flow.runtime._engine.cancellation.races import HandlersOfRaces
from durable_flow.runtime._engine.cancellation.readers import Readers
from durable_flow.runtime._engine.cancellation.reports import Reports
from durable_flow.runtime._engine.cancellation.shields import Shields
from durable_flow.runtime._engine.cancellation.skipped import SkippedCleanups
from durable_flow.runtime._engine.cancellation.stage import Stage
from durable_flow.runtime._engine.cancellation.strays import (
    Strays,
    handles_cancellation,
    is_cancellation,
)
from durable_flow.runtime._engine.cancellation.swallowed import CancellationSwallowed
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime._introspection.futures import error_in
from durable_flow.runtime._introspection.tasks import Task, handled_exceptions
from durable_flow.runtime.history._cancellation import dismiss_command
from durable_flow.runtime.history._kinds import kind_of
from durable_flow.runtime.history._sagas import UNDONE


class Reaction:
    """Finds a `Cancelled` that the workflow has swallowed or overlooked, and skipped handlers."""

    def __init__(
        self,
        calls: Calls,
        records: Records,
        stage: Stage,
        cleanups: Cleanups,
        shields: Shields,
        strays: Strays,
        readers: Readers,
        reports: Reports,
        landings: Landings,
    ) -> None:
        self._calls = calls
        self._records = records
        self._stage = stage
        self._cleanups = cleanups
        self._shields = shields
        self._strays = strays
        self._readers = readers
        self._reports = reports
        self._landings = landings
        self._overlooked = Overlooked(readers)
        self._races = HandlersOfRaces()
        self._skipped = SkippedCleanups(records.workflow, calls.lane.habits)

    @property
    def holders(self) -> list[object]:
        """The containers in which this object keeps tasks, which may have ended.

        References from them do not count as a sign that a task's objects are shared outside the
        workflow.
        """
        return [self._readers.tasks, *self._overlooked.holders, *self._races.holders]

    def watch(self, branches: Collection[Task], tasks: Collection[Task]) -> None:
        """Notes the races and handlers around the tasks, just before `Cancelled` is raised."""
        self._overlooked.watch(branches, tasks)
        self._races.watch(branches)
        self._skipped.handlers.collect_interruptible(self._calls.main_task, tasks)

    # At each call after `Cancelled` was raised

    def check_handlers(self) -> None:
        """Notes which handlers `Cancelled` has skipped or entered so far.

        This cannot wait for the end of the pass, because the workflow may catch `Cancelled`.
        """
        self._skipped.report(sys.exception())
        self._races.drop_running_handlers()

    def refuse_if_swallowed(self, call: Call | None) -> None:
        """Fails the pass if the workflow continues after it has got `Cancelled` as a value.

        `call` is the workflow's next call, or `None` if the workflow function returns.

        Test: `test_going_on_after_it_was_only_returned_fails_the_workflow`. [RUN-CANCEL-WENT-ON]
        """
        if not self._stage.is_delivered or self._calls.state.is_over or self._reports.has_gone_on:
            return
        caller = self._calls.current_task() if call is None else call.task
        if handles_cancellation(caller) or not (found := self._strays.gone_on_from(caller)):
            return
        if call is not None and self._may_follow_swallowed(call):
            return
        task, waited_at = found
        name = "" if call is None else self._cleanups.name_of(call.key)
        line = self._cleanups.line_of_call(task) if name else waited_at
        if self._stage.has_former_rules:
            self._reports.report_going_on(name, line, waited_at or line)
            return
        refused = (name,) if name else ()
        error = CancellationSwallowed(self._records.workflow, refused, waited_at or line)
        self._calls.abort(error)
        self._calls.state.raise_if_over()

    def _may_follow_swallowed(self, call: Call) -> bool:
        """Returns whether a call may run even after the workflow has swallowed `Cancelled`.

        A saga undoes a block that has swallowed `Cancelled`, and then records its end.
        Test: `test_a_block_cannot_swallow_a_cancellation`.
        """
        if call.key.startswith(UNDONE):
            return True
        is_in_cleanup = self._cleanups.around_call(call.key) is not None
        return is_in_cleanup or self._shields.protects(call)

    def take_overlooked(self, key: str | None = None) -> Cancelled | None:
        """Returns, once, a `Cancelled` that the workflow has overlooked in `asyncio.wait`.

        `key` is the workflow's next call, or `None` if the workflow returns. A recorded call does
        not raise that `Cancelled`, and neither does the cleanup of a branch that is being
        cancelled:

            finally:  # another branch has overlooked `Cancelled`
                await run.sleep("grace", HOUR)
                await run.step("release", release)  # would not run if the sleep raised

        Test: `test_a_wait_in_a_cleanup_does_not_get_what_another_branch_has_overlooked`.
        """
        if key is not None and self._records.result_of(key):
            return None
        handled = handled_exceptions(self._calls.current_task())
        if any(isinstance(one, asyncio.CancelledError) or is_cancellation(one) for one in handled):
            return None
        overlooked = self._overlooked.take(partial(self._runs_before, key))
        if overlooked is None and key is None:
            self.refuse_if_swallowed(None)
        if overlooked is not None and key is not None:
            self._strays.mark_reached(self._calls.current_task())
            if self._landings.cleanup_of(overlooked.key) is None:
                self._landings.report(key, self._cleanups.around_call(key))
        return overlooked

    def _runs_before(self, key: str | None, overlooked: Cancelled) -> bool:
        """Returns whether a call is a protected step that runs before an overlooked `Cancelled`.

            except StepFailed:  # `Cancelled` lands in `paid`, which was created in this block
                done, _ = await asyncio.wait([paid, overdue], return_when=FIRST_COMPLETED)
                if paid in done:
                    await run.step("ship", ship)

        A step in `finally` is usually meant for any end of the race, and so runs.
        Tests: `test_a_race_inside_an_except_block_does_not_go_on`,
        `test_a_race_inside_finally_goes_on`.
        """
        if key is None or key not in self._cleanups.protected:
            return False
        cleanup = self._cleanups.protected[key]
        landed_in = self._landings.cleanup_of(overlooked.key)
        is_in_same_block = landed_in is not None and cleanup.blocks <= landed_in.blocks
        return not (is_in_same_block and cleanup.is_in_except)

    # At the end of the pass

    def close(self) -> None:
        """Reports the cleanups that `Cancelled` has cut short or skipped, and drops the tasks."""
        for cancelled, line in self._readers.raised_in_cleanups():
            self._reports.report_landing(self._cleanups.name_of(cancelled.key), line)
        for task in (self._calls.main_task, *self._readers.tasks):
            self._skipped.report(error_in(task))
        self._races.close([self._calls.main_task, *self._readers.tasks])
        self._overlooked.forget()

    def refusal_to_end(self) -> str | None:
        """Returns why the workflow must stay failed if it has skipped a cleanup, or else `None`.

        Clauses: [RUN-CANCEL-RACE-SKIPPED] [RUN-CANCEL-PASSED-BY]
        """
        if kind_of(self._records).may_skip_cleanup:
            return None
        if (line := self._races.skipped) is not None:
            problem = (
                f"has left the `try` of its `except Cancelled` in {line} without reading the "
                "result of `asyncio.wait`. Call `result()` on the winner inside the `try`"
            )
        elif (line := self._skipped.with_work) is not None:
            problem = (
                f"has skipped its `except asyncio.CancelledError` in {line}. Catch "
                "`durable_core.Cancelled` there too"
            )
        else:
            return None
        workflow = self._records.workflow
        return (
            f"workflow {workflow!r} is cancelled, but {problem}, and cancel it again. Or end it "
            f"with `{dismiss_command(workflow)}`, and then undo by hand what is left"
        )
