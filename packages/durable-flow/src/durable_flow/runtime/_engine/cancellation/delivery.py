"""`Delivery`: raises `Cancelled` in the chosen call, and then releases the other calls."""

from collections.abc import Collection

from durable_flow.runtime._engine.cancellation.choosing import Chooser
from durable_flow.runtime._engine.cancellation.cleanups import Cleanups
from durable_flow.runtime._engine.cancellation.reaction import Reaction
from durable_flow.runtime._engine.cancellation.shields import Shields
from durable_flow.runtime._engine.cancellation.stage import Stage
from durable_flow.runtime._engine.cancellation.strays import Strays
from durable_flow.runtime._engine.cancellation.waking import Waker
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime._introspection.tasks import Task
from durable_flow.runtime.history._cancellation import PASSED_OVER


class Delivery:
    """Releases the calls that a cancellation holds back, whenever the workflow is idle.

    It implements the protocol `CancellationGate`.

    Attributes:
        waker: Raises `Cancelled` in branches that wait outside a `run` call, such as on a queue.
    """

    def __init__(
        self,
        calls: Calls,
        records: Records,
        stage: Stage,
        chooser: Chooser,
        cleanups: Cleanups,
        shields: Shields,
        strays: Strays,
        reaction: Reaction,
        waker: Waker,
    ) -> None:
        self._calls = calls
        self._records = records
        self._stage = stage
        self._chooser = chooser
        self._cleanups = cleanups
        self._shields = shields
        self._strays = strays
        self._reaction = reaction
        self.waker = waker

    @property
    def is_delivered(self) -> bool:
        """Whether this pass has raised `Cancelled` in the workflow."""
        return self._stage.is_delivered

    def next_released(self, at_gate: Collection[Call]) -> list[str]:
        """Returns the keys of the blocked calls that will be released once the workflow is idle."""
        if self._stage.chosen_call is None:
            return []
        if self._is_cleanup_waiting():
            return [call.key for call in self._shields.protected_among(at_gate)]
        names = [call.key for call in at_gate]
        if not self._stage.is_delivered and self._stage.chosen_call in names:
            return [self._stage.chosen_call]
        return names

    def _is_cleanup_waiting(self) -> bool:
        """Returns whether `Cancelled` was raised, and a cleanup step waits for a retry or a limit.

            async with asyncio.TaskGroup() as group:
                group.create_task(rent(run, "a"))  # has `Cancelled`, and retries in its `finally`
                group.create_task(rent(run, "b"))  # if this raised too, the group would cancel "a"

        Test: `test_no_other_branch_gets_it_while_a_cleanup_waits_for_its_retry`.
        """
        waits = self._calls.all_waits().values()
        return self._stage.is_delivered and any(map(self._cleanups.is_for_protected_step, waits))

    def release(self, at_gate: list[Call], branches: Collection[Task]) -> bool:
        """Releases blocked calls when the workflow is idle. Returns whether it released any."""
        if (
            self._stage.chosen_call is None
        ):  # no call is chosen yet: `Chooser.record_choice` follows the suspension
            return self._chooser.release_shielded(at_gate)
        is_too_late = self._calls.state.has_returned and not self._stage.is_delivered
        if not at_gate or is_too_late:
            return False
        if self._stage.is_delivered:
            return self._release_after_delivery(at_gate)
        tasks = self._calls.all_tasks()
        self._reaction.watch(branches, tasks)
        self._strays.begin(tasks)
        self._shields.remember_awaited()
        for call in at_gate:
            self._strays.set_at_gate(call.task, True)
        self._deliver(at_gate, branches)
        return True

    def _release_after_delivery(self, at_gate: list[Call]) -> bool:
        """Releases the blocked calls after `Cancelled` was raised, or only the shielded ones.

        In the original pass, the shielded calls were released while a cleanup step ran, and the
        other calls only after that step. A replay has to release them in the same order.
        Test: `test_a_heartbeat_goes_on_while_others_work`.
        """
        order = self._calls.order
        shielded = self._shields.protected_among(at_gate)
        if self._is_cleanup_waiting():
            self._shields.admit(shielded)
            return bool(shielded)
        if order is not None and (following := [one for one in shielded if order.is_next(one.key)]):
            self._shields.admit(following)
            return True
        self._shields.admit(shielded)
        for call in at_gate:
            call.go_on()
        return True

    def _deliver(self, at_gate: list[Call], branches: Collection[Task]) -> None:
        """Raises `Cancelled` in the chosen call, and in the other steps of its `each`.

            await asyncio.shield(run.each("notice", send, ["mail", "text"]))

        An `each` is one call to the workflow. If only the step for "mail" raised, the shield would
        let the step for "text" run.
        Test: `test_no_step_of_a_shielded_each_runs_once_one_is_chosen`.
        """
        self._stage.mark_delivered()
        chosen = next((call for call in at_gate if call.key == self._stage.chosen_call), None)
        chosen = chosen or self._substitute_among(at_gate)
        if PASSED_OVER + chosen.key in self._records and self.waker.pass_over(chosen, branches):
            return
        each_of = self._calls.each_of
        group = each_of.get(chosen.key, chosen)
        for call in at_gate:
            if each_of.get(call.key, call) is group:
                self._strays.mark_reached(call.task)
                call.go_on(self._stage.error_at(call.key))

    def _substitute_among(self, at_gate: list[Call]) -> Call:
        """Returns the blocked call that raises `Cancelled` if the chosen call is not waiting.

            await asyncio.wait([paid, expired], ...)  # "paid" came just as "expired" was chosen
            expired.cancel()

        In a replay, a shielded call may have its result, so its branch arrives here sooner than in
        the original pass. Only the recorded order then says which call raised.
        Test: `test_the_substitute_of_a_chosen_call_stays`.
        """
        order = self._calls.order
        unshielded = [call for call in at_gate if not self._shields.protects(call)]
        recorded = (call for call in at_gate if order is not None and order.is_next(call.key))
        return next(recorded, (unshielded or at_gate)[0])
