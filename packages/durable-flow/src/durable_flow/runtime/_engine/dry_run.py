"""Lets a pass that begins nothing be held where a worker's pass would be.

    await run.tell("told", "hello")  # added, and a worker goes on
    await run.step("charge card", charge)  # was "charge", so a worker stops here

An interceptor stops a call before the rules have seen it. In a dry run the call meets them first.
And a call that passes nothing gets a record in the copy, or it would hide the calls behind it.

Clauses: [RUN-REPLAY-HELD]
"""

from durable_flow.runtime._engine.added.required import RequiredCalls
from durable_flow.runtime._engine.suspension import Call


class DryRun:
    """The part of the engine that only `replay` uses.

    Attributes:
        waits: The calls without a record that would wait next, such as a sleep.
    """

    def __init__(self, required: RequiredCalls) -> None:
        self._required = required
        self.waits: set[str] = set()

    async def admit_wait(self, call: Call) -> None:
        """Returns if a worker would begin a call that is neither a step nor a child."""
        self.waits.add(call.key)
        await self._required.admit(call)

    async def is_amid_history(self) -> bool:
        """Returns whether a later call could yet be held."""
        return await self._required.find_ahead() is not None
