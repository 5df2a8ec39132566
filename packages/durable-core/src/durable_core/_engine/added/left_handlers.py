"""Special case: a deploy fixes a bug while a step of that bug's handler is unfinished.

    try:
        await run.step("ship", ship, order["adress"])  # the fix lets this step begin
    except KeyError:
        await run.step("refund", refund)  # done
        await run.step("release", release)  # is cut off, waits for its retry, or has failed
        raise

The exception has no record, so the steps of its handler get a marker. A step that has ended proves
nothing, because a deploy may add a step before it. Beside another task, a new step proves nothing
either, because that task may yet get to the handler. Tests: `test_left_handlers.py`.

[RUN-RETRY-HANDLER] A step or a child that begins while an exception of the workflow function is
    handled records a marker first. While such a call has no result, and no other step has followed
    it, a replay that has not reached it begins no step or child outside a handler. The workflow
    fails permanently instead, as after [RUN-RETRY-BUG], until it is cancelled or its retry is
    forced. The rule needs a worker and a replay with a single task. It leaves out sagas, and the
    handlers of `TimeoutError` and of the library's errors, which a replay raises again.
"""

from collections.abc import Collection

from durable_core import keys
from durable_core._engine.added.ahead import load_writers
from durable_core._engine.failures.followers import Followers
from durable_core._engine.order.order import Order
from durable_core._engine.records.records import Records
from durable_core._engine.suspension import Call, Calls
from durable_core.errors import Nondeterministic
from durable_core.history._refusals import FORCED, IN_HANDLER
from durable_core.history._revived_children import has_failed_child


class HandlerLeft(Nondeterministic):
    """`key` is the new call, and `reason` names the unfinished one."""

    _text = (
        "workflow {workflow!r} was about to begin {key!r}, but {reason}. The code no longer raises "
        "that exception, or a deploy has added the call without run.patched"
    )


class LeftHandlers:
    """Marks the calls of handlers in one pass, and stops a replay that has left such a call."""

    def __init__(self, calls: Calls, records: Records, order: Order, followers: Followers) -> None:
        self._calls = calls
        self._records = records
        self._order = order
        self._followers = followers
        self._unfinished: list[str] | None = None

    async def before_effect(self, call: Call, called: Collection[str]) -> None:
        """Records the marker of a step or a child that is about to begin, or ends the pass."""
        key = call.key
        if key in self._followers.of_bugs:
            await self._mark(key, is_nested=call.made_in is not self._calls.mark)
            return
        if self._unfinished is None:
            self._unfinished = await self._find_unfinished()
        if not self._unfinished:
            return
        await self._wait_for_replay()
        reached = {*called, *self._calls.each_of}
        self._unfinished = [one for one in self._unfinished if one not in reached]
        if self._unfinished and len(self._calls.lane.paths()) == 1:
            left = self._followers.left = self._unfinished[0]
            reason = f"{left!r} is unfinished in the handler of an exception"
            self._order.abort(HandlerLeft(self._records.workflow, key, reason))
            self._calls.state.raise_if_over()

    async def _mark(self, key: str, *, is_nested: bool) -> None:
        """Marks a call. One inside a step is never unfinished, because no replay has to reach it.

        Test: `test_twin_a_handler_inside_a_step_function_survives_a_crash`.
        """
        if IN_HANDLER + key in self._records:
            return
        await self._wait_for_replay()
        await self._records.note(IN_HANDLER + key, is_nested)
        self._calls.state.raise_if_over()

    async def _wait_for_replay(self) -> None:
        """The replay may yet cancel the call. And a marker must not precede its order."""
        if self._order.delays_steps:
            await self._order.admit()
        self._calls.state.raise_if_over()

    async def _find_unfinished(self) -> list[str]:
        """Returns the marked calls without a result that no other step or force has followed."""
        records = self._records
        stored = records.loaded_without_backlog
        marked = {key.removeprefix(IN_HANDLER) for key in stored if key.startswith(IN_HANDLER)}
        outermost = (call for call in marked if not records[IN_HANDLER + call])
        unfinished = {call for call in outermost if not self._has_result(call)}
        if not unfinished:
            return []
        of_passes = await load_writers(records)
        found: list[str] = []
        for key in stored:
            call = keys.call_of(key)
            is_effect = key.startswith((keys.CHILD, keys.FAILED)) or not keys.is_reserved(key)
            is_other = is_effect and call not in marked and not records.signals.of(call)
            if key.startswith(FORCED) or (is_other and key in of_passes):
                found.clear()
            elif key.startswith(IN_HANDLER) and key.removeprefix(IN_HANDLER) in unfinished:
                found.append(key.removeprefix(IN_HANDLER))
        return found

    def _has_result(self, call: str) -> bool:
        records = self._records
        has_failed = records.failure_of(call) is not None or has_failed_child(records, call)
        return records.result_of(call) is not None and not has_failed
