"""Hands recorded results to a workflow in a thread, so a replay need not switch threads.

[RUN-READ-AHEAD] Only a step that would return a record immediately is replayed ahead. Every other
    step is left to the run: a step with a failure, a used name or a record that the parser refuses,
    and all steps in a pass with parallel calls, a cancellation or an interceptor. The run learns of
    the replayed steps, in order, before the next call.
[RUN-THREAD-TURN] While the workflow's thread runs, no other branch does, as between two awaits of
    an async workflow. Such a branch is a task left behind by an async part.
"""

import sys
from itertools import islice
from typing import Never

from durable_core import keys
from durable_core.contract import Finished, Torn
from durable_core.parsing import Parser, parsed
from durable_flow.runtime._engine.passes.active_pass import ActivePass
from durable_flow.runtime._functions.arguments import NOTHING
from durable_flow.runtime._introspection.blocks import blocks_around_caller
from durable_flow.runtime._introspection.callers import current_frame
from durable_flow.runtime._step_options import Returns, parser_of_step

_BATCH = 256  # records that are decoded in one round of the event loop


class ReadAhead[E = Never]:
    """Replays steps for a thread that alternates with the workflow's task.

    `take` and `note_caller` are for the workflow's thread, while the task waits. The other methods
    are for the task.

        def total(run: BlockingRun) -> int:
            return sum(run.step(f"step {n}", double, n) for n in range(300))

    Without this class, a replay would switch to the event loop and back for each step.
    Test: `test_a_replay_switches_threads_once_for_many_steps`.
    """

    def __init__(self, active: ActivePass[E]) -> None:
        self._replay = active.replay
        self._records = active.records
        self._upcoming = iter(active.records.loaded)
        self._decoded: dict[str, object] = {}
        # Whether the thread asked for a recorded step that was not decoded yet.
        self._has_missed = False
        self._taken: list[tuple[str, object, tuple[object, ...]]] = []
        self._last_function: object = NOTHING
        self._last_returns: Returns = None
        self._last_parser: Parser[object] = object

    def take(
        self, key: str, effect: object, args: tuple[object, ...], returns: Returns
    ) -> Finished[object] | None:
        """Returns the result of a step, or `None` if only `Run.step` can replay the step."""
        workflow = self._replay.workflow
        if type(key) is not str:
            return None
        if key not in self._decoded:
            self._has_missed = key in self._records.loaded
            return None
        stored = self._decoded.pop(key)
        if stored is NOTHING or key in self._replay.called:
            return None
        # A step in an exception handler goes through the run, which has to see the exception.
        if sys.exception() is not None:
            return None
        try:
            if effect is not self._last_function or returns is not self._last_returns:
                self._last_parser = parser_of_step(workflow, key, effect, returns)
                self._last_function = effect
                self._last_returns = returns
            value = parsed(workflow, key, self._last_parser, stored)
        except Exception:
            return None  # `Run.step` raises the same error
        self._taken.append((key, effect, args))
        return Finished(value)

    def note_caller(self) -> None:
        """Lets the run know whether the thread's next call is in `except` or in a cleanup."""
        handled = sys.exception()
        where = None if handled is None else (handled, blocks_around_caller(None))
        self._replay.failures.follow_thread(where)
        self._replay.cleanups.follow_thread(current_frame())

    def catch_up(self) -> None:
        """Registers with the pass the steps that `take` has replayed in the thread."""
        self._replay.failures.mark_thread_waiting()
        taken, self._taken = self._taken, []
        for key, function, args in taken:
            self._replay.names.reserve(key, function, args)
            self._replay.followers.add_effect(key, function, None)
            if self._records.events is not None:
                self._records.events.emit_replayed(key)

    def prepare(self) -> None:
        """Decodes the next records, and pauses the other branches, before the thread continues."""
        self._pause_other_branches()
        self._replay.failures.mark_thread_running()
        if not self._is_sequential():
            self._decoded.clear()
            return
        if not self._has_missed:
            return
        self._has_missed = False
        called = self._replay.called
        unasked = (key for key in self._upcoming if key not in called)
        results = {key: self._result_under(key) for key in islice(unasked, _BATCH)}
        self._decoded = results or self._decoded

    def _pause_other_branches(self) -> None:
        """Keeps all other branches from running until the thread makes the next call.

            task = run.call(start_background)  # an async part, which leaves a task behind
            time.sleep(0.05)
            path.append("thread")  # the task appends to `path` too

        If the task ran meanwhile, the order in `path` would depend on the thread's speed.
        Test: `test_the_task_does_not_run_while_the_thread_does`.
        """
        calls = self._replay.calls
        if calls.state.is_over:
            return
        has_other_branches = self._replay.order.callers() or len(calls.lane.branches()) > 1
        if has_other_branches:
            calls.lane.reserve_for(calls.current_task())

    def _is_sequential(self) -> bool:
        """Returns whether each recorded step of this pass returns immediately."""
        replay = self._replay
        is_watched = replay.interceptor is not None or replay.cancellation.is_noticed
        # After a failed step, the engine has to see which call the workflow makes next.
        is_watched = is_watched or bool(replay.failures.errors)
        return not (is_watched or replay.calls.state.is_over or replay.order.log.exists)

    def _result_under(self, key: str) -> object:
        records = self._records
        if key == keys.INPUT or keys.is_reserved(key):
            return NOTHING
        if records.has_failures and records.failure_of(key) is not None:
            return NOTHING
        try:
            stored = records[key]
        except Exception:
            return NOTHING  # the step that reads this record will get the error
        return NOTHING if type(stored) is Torn else stored
