"""`Decisions`: matches each recorded decision to undo with its block, or refuses the replay.

A decision belongs to the block that uses the calls and undos that it names. All of them have to
turn up in that one block, as deeply nested as they were. Until a name shows more, the block at the
decision's position is *held back*: it may only replay, so that an added call does not run. If that
was another block, it goes on, or the replay is refused: it is never undone for having been held
back.

Test: `test_a_deploy_that_reshapes_an_undone_block_runs_nothing_until_it_is_restored`.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import NoReturn

from durable_core import keys
from durable_core.errors import Nondeterministic
from durable_flow._saga.block import Block
from durable_flow._saga.records import COMPLETED, Decision, decision_key, decisions_in
from durable_flow.runtime import history
from durable_flow.runtime._failure_report import list_names
from durable_flow.runtime.events import log
from durable_flow.runtime.history._results import WAITING_PREFIXES
lazy from durable_flow.runtime.execution._saga_pass import SagaPass

_KNOWN_BY = 20  # how many of a block's first calls its decision lists, to identify the block


class NondeterministicSaga(Nondeterministic):
    """The code no longer matches the records of an undone saga.

    It has its own text, because the usual advice is harmful here: a fork would complete the undone
    work, and a cancellation would drop an undo.
    """

    _text = (
        "workflow {workflow!r} cannot replay its undone saga at {key!r}: {reason}. Restore the "
        "code that it ran with, or put the change behind `run.patched`, and then retry it"
    )


class Decisions:
    """The recorded decisions to undo a saga, and the blocks of this pass that match them."""

    def __init__(self, active: SagaPass) -> None:
        self._active = active
        self._recorded = decisions_in(active.records)
        self._numbers = {one.number for one in self._recorded}
        self._by_place = {one.place: one for one in self._recorded}
        self._by_undo = {undo: one for one in self._recorded for undo in one.own_undos}
        self._by_call = defaultdict[str, list[Decision]](list)
        for one in self._recorded:
            for call in one.calls:
                self._by_call[call].append(one)
        # The blocks that the name of a call or an undo has identified, by the decision's number.
        self._holders: dict[int, Block] = {}
        # The blocks that match a decision only by their position, by the decision's number.
        self._held_back: dict[int, Block] = {}
        # The blocks at a decision's position that seem to be other blocks. See `check_new_call`.
        self._doubted: dict[Block, Decision] = {}
        self._called = set(active.called)

    def take_number(self) -> int:
        """Returns the number for a new decision."""
        number = 1
        while number in self._numbers:
            number += 1
        self._numbers.add(number)
        return number

    def note_entry(self, block: Block) -> None:
        """Keeps a block from new work if it is at the position of a block that was undone."""
        decision = self._by_place.get(block.place)
        if decision is not None and not decision.is_empty and decision.number not in self._holders:
            block.decision = decision
            self._held_back[decision.number] = block

    def note_failure(self, block: Block) -> None:
        """Matches a block that fails before any call or undo with its decision of an earlier pass.

        Such a block had nothing to undo, so `note_entry` does not use its decision.
        Test: `test_a_deploy_that_reorders_parallel_sagas_undoes_no_healthy_one`.
        """
        decision = self._by_place.get(block.place)
        if decision is not None and decision.is_empty and not block.first_calls:
            block.decision = decision

    def note_undo(self, block: Block, step: str) -> None:
        """Uses an undo's name to tell whether an earlier pass has undone or completed its block."""
        if (decision := self._by_undo.get(step)) is not None:
            self._claim(block, decision, step)
        elif COMPLETED + step in self._active.records:
            self._release(block)
            self._doubted.pop(block, None)

    def note_call(self, blocks: Sequence[Block], key: str) -> None:
        """Uses a call's name to match the saga blocks around it, if any, with their decisions."""
        # A name can be used again after its call was stopped. Only its first use identifies a
        # block.
        # Test: `test_sagas_in_a_loop_may_share_a_name_that_is_free_again`.
        if key in self._called or key.startswith(keys.PATCH):
            return
        self._called.add(key)
        by_depth = {block.depth: block for block in blocks}
        for decision in self._by_call.get(key, ()):
            if decision.depth not in by_depth or decision.calls[key] != blocks[-1].depth:
                self.refuse(decision, f"{key!r} has moved out of its block, or into another")
            self._claim(by_depth[decision.depth], decision, key)
        for block in blocks:
            if len(block.first_calls) < _KNOWN_BY:
                block.first_calls[key] = blocks[-1].depth
            if block.guess is not None and self._has_begun_elsewhere(key, block.guess):
                self._doubted[block] = block.guess
                self._release(block)

    def check_new_call(self, blocks: Sequence[Block], key: str) -> None:
        """Refuses new work at the position of an undone block that was not found elsewhere.

            async with Saga(run) as saga:
                await run.step("quote", quote)  # moved in, so this looks like another block
                await run.step("reserve", reserve)  # added
                saga.undo("refund", refund)  # shows that it is the undone one

        Test: `test_a_deploy_that_reshapes_an_undone_block_runs_nothing_until_it_is_restored`.
        """
        for block in blocks:
            block.last_new_call = key
            decision = self._doubted.get(block)
            if decision is None or block.is_recognized or decision.number in self._holders:
                continue
            if not self._has_begun_elsewhere(key, decision):
                self.refuse(decision, f"{key!r} would run in its place")

    def _has_begun_elsewhere(self, key: str, decision: Decision) -> bool:
        records = self._active.records
        if key in decision.stopped or key in decision.cancelled:
            return False
        return (
            records.result_of(key) is not None
            or history.last_attempt(records, key) is not None
            or any(prefix + key in records for prefix in WAITING_PREFIXES)
        )

    def _release(self, block: Block) -> None:
        """Lets a block do new work again, if only its position had matched it with a decision."""
        if block.guess is None:
            return
        if block.added_calls or block.is_stopping:
            self.refuse(block.guess, "another saga is in its place now")
        del self._held_back[block.guess.number]
        block.decision = None

    def note_exit(self, block: Block) -> None:
        """Counts a decision's calls as made, if a newly added call has ended its block early."""
        if block.decision is not None and block.added_calls:
            self._called.update(block.decision.calls)

    def _claim(self, block: Block, decision: Decision, name: str) -> None:
        holder = self._holders.setdefault(decision.number, block)
        if holder is not block or block.depth != decision.depth:
            self.refuse(decision, f"{name!r} is in another block now")
        if block.is_recognized and block.decision != decision:
            self.refuse(decision, f"{name!r} is in the block of another undone saga now")
        if block.last_new_call is not None and not block.is_recognized:
            log.warning(
                "%s: %r has run in the undone saga in %s, because a change without `run.patched` "
                "has moved that block. Check whether its new calls need an undo by hand",
                self._active.workflow,
                block.last_new_call,
                block.line,
            )
        block.decision = decision
        block.is_recognized = True
        self._release(self._held_back.get(decision.number, block))

    def check_return(self) -> None:
        """Refuses to finish a workflow while an undo of an undone block has yet to run."""
        for decision in self._recorded:
            if decision.owed(self._active.records):
                self.refuse(decision, "the function returns without having run its undos")

    def refuse(self, decision: Decision, why: str) -> NoReturn:
        """Fails the pass, whatever the workflow catches."""
        self._active.raise_if_over()
        self.warn_of_owed()
        key = decision_key(decision.number)
        self._active.abort(NondeterministicSaga(self._active.workflow, key, why))

    def warn_of_owed(self) -> None:
        """Logs the undos that have yet to run when the pass fails."""
        for decision in decisions_in(self._active.records):
            if owed := decision.owed(self._active.records):
                log.warning(
                    "%s: its function has ended, but its saga still owes %s. That runs only if a "
                    "retry or `cancel` reaches the saga's block",
                    self._active.workflow,
                    list_names(owed),
                )
