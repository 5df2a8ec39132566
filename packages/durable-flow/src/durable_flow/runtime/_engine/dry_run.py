"""Lets `replay` find out, without running anything, where a worker would hold a workflow.

    await run.tell("told", "hello")  # added, and a worker goes on
    await run.step("charge card", charge)  # was "charge", so a worker stops here

An interceptor normally stops a new call before the engine checks whether to hold it. In a dry run
those checks come first. A call that a worker never holds, such as "told", gets a record in the copy
of the history. Otherwise the replay would stop there, and not check the later calls.

A dry run has no store. So it asks no guard for a slot, and a call has to get past `before_write` or
`stop_dry_run` of `Admission` before it uses the store. Tests: `test_replay_unchanged.py`.

Clauses: [RUN-REPLAY-HELD]
"""

from durable_flow.runtime._engine.added.required import RequiredCalls
from durable_flow.runtime._engine.suspension import Call


class DryRun:
    """The part of the engine that only `replay` uses.

    Attributes:
        has_ended: Whether the workflow has an outcome, so that no call can be new to it.
        waits: The calls without a record that would wait next, such as a sleep.
        unretried: The stopped steps and transactions whose exception would leave no record.
        misfit: The key of a stored result or message that has not parsed.
        planned_undos: The undos that the sagas which are being undone would call, one by one.
        missing_undos: The undos that those sagas owe, and that the code has not declared.
    """

    def __init__(self, required: RequiredCalls, *, has_ended: bool) -> None:
        self._required = required
        self.has_ended: bool = has_ended
        self.waits: set[str] = set()
        self.unretried: set[str] = set()
        self.misfit: str | None = None
        self.planned_undos: set[str] = set()
        self.missing_undos: list[str] = []

    async def admit_wait(self, call: Call) -> None:
        """Returns if a worker would begin a call that is neither a step nor a child."""
        self.waits.add(call.key)
        await self._required.admit(call)

    async def is_amid_history(self) -> bool:
        """Returns whether recorded calls still lie ahead, so that a later call could be held."""
        return await self._required.find_ahead() is not None
