"""Runs again what has failed, for the command and for the page."""

from __future__ import annotations

from durable_console._service.encoded import check_codec
from durable_core import Store, keys
from durable_core.contract import Listed


async def run_again(store: Store, one: Listed) -> None:
    """Lets a failed or retrying workflow run now.

    A step with `retry=` has recorded when its next attempt is due, and would wait for that. So it
    gets a new round of attempts.
    """
    if one.state == "retrying" and (
        waits := [wait.key for wait in one.waiting if wait.kind == "time"]
    ):
        records = await store.checkpointer.load(one.workflow)
        for step in waits:
            last = 0
            while f"{keys.AGAIN}{last + 1}:{step}" in records:
                last += 1
            match records.get(f"{keys.AGAIN}{last}:{step}"):
                case {"due": str()} if step not in records:
                    await check_codec(store, one.workflow)
                    await store.checkpointer.supply(
                        one.workflow, f"{keys.AGAIN}{last + 1}:{step}", None
                    )
                case _:
                    pass
    await store.scheduler.make_due(one.workflow, revive=True)
