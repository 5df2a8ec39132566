"""Run with the code of a release: leaves daily quotas that are used up, or partly used.

    python -m conformance.compatibility.quotas COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The slots end after a day, so read these fixtures through `ages.aged`.

The fixtures hold their histories: leave the limits and the calls of the workflows as they are.
"""

from __future__ import annotations

from typing import Never

from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, run_command
from durable_core import Durable
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, start

# By the name of the workflow that uses each.
LIMITS = {
    "mail": Limit("mail", per_day=2),
    "text": Limit("text", at_once=1, per_minute=100, per_day=1),
    "fax": Limit("fax", per_day=3),
}
SENT = "mail/sent-1", "mail/sent-2", "text/sent", "fax/sent-1", "fax/sent-2"
MAIL_WAITERS = "mail/c", "mail/a", "mail/b"  # in the order in which they asked
TEXT_WAITER = "text/waiter"  # only the daily one of its three limits is used up


class Outbox:
    """The workflows.

    Attributes:
        sent: The workflows whose step has run.
    """

    def __init__(self) -> None:
        self.sent: list[str] = []

    async def settle(self, store: Durable[Never]) -> None:
        """Runs what is due."""
        await Worker(store, name="outbox").settle(dict.fromkeys(LIMITS, self._notify))

    async def _notify(self, run: Run[Never]) -> None:
        channel, _, _ = run.workflow.partition("/")
        await run.step("send", self._send, run.workflow, limit=LIMITS[channel])

    async def _send(self, caller: str) -> None:
        self.sent.append(caller)


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states, and kills this process."""
    outbox = Outbox()
    async with layout.open(url) as store:
        for one in *SENT, *MAIL_WAITERS, TEXT_WAITER:
            await start(store, one)
            await outbox.settle(store)
        die()


if __name__ == "__main__":
    run_command(work, None)
