"""`Gates`: serves the gate hook, which keeps a call from beginning.

    async with run.hold("lock", LOCK):  # a guard, which is asked about each new call
        await run.step("page", render, limit=GPU)  # an entrance, which is around each attempt

A wait at a gate has no record and no ending: the call merely begins later. So no replay asks a
gate, and no slot is taken or freed until the workflow has seen all that is recorded.
"""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Iterable

from durable_core._hold_slots import as_enclosing
from durable_core._kernel.calls import Call, Step
from durable_core._kernel.driver.passage import Passage
from durable_core._kernel.driver.writer import Writer
from durable_core._kernel.machine.machine import Machine
from durable_core._wait_lists import WaitLists, lists_of
from durable_core.contract import Recorded, Wait
from durable_core.errors import Misconfigured
from durable_core.history._holds import Held
from durable_core.hooks.gate import Entrance, Guard, Limiting


class Gates:
    """The limits of one pass, and the guard of its latest replay."""

    def __init__(self, writer: Writer) -> None:
        self.guard: Guard | None = None
        self.passages: dict[str, Passage] = {}
        self._records = writer.records
        self._writer = writer
        self._activities = writer.activities
        self._entrances: dict[Limiting, Entrance] = {}
        self._lists = WaitLists(writer.records)

    def begin_turn(self) -> None:
        """Has the calls ask again, since the wakeup by a wait list leaves no record."""
        for passage in self.passages.values():
            passage.wake_unless_following()

    def begin_replay(self) -> None:
        """Forgets the guard and its answers, because each replay installs its own."""
        self.guard = None
        self.begin_turn()

    def _passage_of(self, call: Call) -> Passage:
        if call.key not in self.passages:
            self.passages[call.key] = Passage(call.key, self._activities.news)
        return self.passages[call.key]

    def wait_of(self, call: Call) -> Wait | None:
        passage = self.passages.get(call.key)
        if passage is None or passage.wait is None:
            return None
        self._writer.waiting.add(call.key)  # again, since a replay may have outdated the entry
        return None if passage.is_woken else passage.wait

    # The guard

    async def admits(self, call: Call) -> bool:
        """Returns whether a call may begin, or ask its limit. The workflow stands still."""
        if (wait := self.wait_of(call)) is not None:
            if wait.due is None or wait.due > self._records.claim.now():
                return False
            self.passages[call.key].is_woken = True
        if self.guard is None or call.is_timer:
            return True
        passage = self._passage_of(call)
        passage.set_wait(None)
        try:
            wait = await asyncio.create_task(self.guard.admit(passage), context=call.context.copy())
        except Misconfigured as refused:
            await self._writer.add_raised(call, refused)
            return False
        if wait is not None:
            self._leave_entrance(passage)
            self._keep_waiting(call, passage, wait)
        return wait is None

    def _keep_waiting(self, call: Call, passage: Passage, wait: Wait) -> None:
        if self.guard is not None and isinstance(call.work, Step):
            wait = self.guard.before_wait(passage, wait)
        passage.set_wait(wait)
        self._writer.waiting.add(call.key)
        if call.is_yielding:  # a cancellation may now go on
            self._activities.news.set()

    def holds_around(self, call: Call) -> list[Held]:
        """Returns the holds of the blocks around a call. [RUN-HOLD-CHILDREN]"""
        holds = as_enclosing(self.guard)
        return [] if holds is None else call.context.run(holds.holds_around)

    # Limits

    async def run_in_slot(
        self, call: Call, limit: Limiting, attempt: Callable[[Passage], Awaitable[Recorded]]
    ) -> None:
        """Makes an attempt if the limit has a slot. An error of the limit is that of the step."""
        passage = self._passage_of(call)
        passage.set_wait(None)
        has_slot = False

        async def in_slot() -> Recorded:
            nonlocal has_slot
            has_slot = True
            passage.entrance = None
            self._lists.note_grant(entrance)
            return await attempt(passage)

        try:
            if limit not in self._entrances:
                store = self._records.checkpointer
                new = call.context.run(limit.entrance, self._records.claim, store)
                self._entrances[limit] = new
            entrance = passage.entrance = self._entrances[limit]
            ended = await entrance.run(passage, in_slot)
        except Exception as error:
            if has_slot:
                raise
            await self._writer.add_raised(call, error)
            return
        if isinstance(ended, Wait):
            passage.entrance = entrance
            self._keep_waiting(call, passage, ended)

    # Leaving

    def drop_stopped(self, machine: Machine) -> None:
        """Takes the calls out of their lines that will not ask again, so that others move up."""
        for key in list(self.passages):
            if key not in self._activities.keys and _is_stopped(machine, machine.calls.get(key)):
                self._drop(key)

    def _drop(self, key: str) -> None:
        passage = self.passages.pop(key)
        passage.set_wait(None)
        self._leave_entrance(passage)

    def _leave_entrance(self, passage: Passage) -> None:
        if passage.entrance is not None:
            passage.entrance.stop_waiting(passage)
            self._lists.abandon(passage.entrance)
            passage.entrance = None

    @property
    def needed_lists(self) -> set[str]:
        """The wait lists in which a step waits."""
        return lists_of(one.entrance for one in self.passages.values() if one.entrance is not None)

    async def tidy_up(self) -> bool:
        """Gives up the slots and positions that no call needs. Returns whether it has freed any."""
        if self._lists and self._activities:
            await sleep(0)  # the attempts that have just begun come to their entrances
            await self._lists.leave_all_but(self.needed_lists)
        if self.guard is None or not self.guard.is_unsettled:
            return False
        await self._writer.flush()  # or after a crash the workflow might be inside again
        await self.guard.settle()
        return not self.guard.is_unsettled

    async def end_turn(self, waits: Iterable[Wait]) -> None:
        """Keeps only the positions of the steps for which the workflow suspends."""
        if self.passages or self._lists:
            for key in self.passages.keys() - {wait.key for wait in waits}:
                self._drop(key)
            await self._lists.leave_all_but(self.needed_lists)
            await self._lists.note(self.needed_lists)


def _is_stopped(machine: Machine, call: Call | None) -> bool:
    if call is None or call.is_interrupted:
        return True
    return machine.cancellation.is_exposed(call) or machine.scopes.is_halted(call)
