"""Run with the code of a release: leaves kept wakeups, owed and left-out undos, a supplied child.

    python -m conformance.compatibility.keepers COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import TYPE_CHECKING, Never, cast

from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, run_command
from durable_console._service.recovery.supplying import find_target, supply
from durable_core import GiveUp, Retry, Store
from durable_flow import Saga, Undone, workflow
from durable_flow.runtime import Run, Worker, cancel, send, start, status

if TYPE_CHECKING:
    from durable_core.contract import Affinity

# The killed process is the keeper of both.
KEPT_DUE = "chat/due"
KEPT_WAITING = "chat/waiting"

OWING = "checkout/owing", "checkout/also-owing"  # a bug has failed each inside the block
LEFT_OUT = "checkout/left-out"  # was undone without `void`, and waits after the block

PARENT = "order/supplied"  # has failed, and has got a result for its child, but no revival
CHILD = "archive/cancelled"

_MINUTE = timedelta(minutes=1)
_DECADES = timedelta(days=365 * 30)


class Shop:
    """The workflows.

    Attributes:
        done: The effects of each workflow.
        errors: What an effect raises instead, by workflow and effect.
    """

    def __init__(self) -> None:
        self.done: dict[str, list[str]] = defaultdict(list)
        self.errors: dict[tuple[str, str], Exception] = {}
        self.bodies = self._bodies()

    def _bodies(self) -> dict[str, Callable[[Run[Never]], Awaitable[object]]]:
        apply = self._apply

        async def chat(run: Run[Never]) -> str:
            await run.step("greet", apply, run.workflow, "greet")
            messages = await run.receive("next", str, after=None)
            return messages[0].value

        async def checkout(run: Run[Never]) -> str:
            once = Retry(attempts=1)
            try:
                async with Saga(run) as saga:
                    saga.undo("refund", apply, run.workflow, "refund")
                    saga.undo("void", apply, run.workflow, "void", retry=once, optional=True)
                    await run.step("charge", apply, run.workflow, "charge")
                    await run.step("ship", apply, run.workflow, "ship", failures=(LookupError,))
            except Undone as undone:
                await run.awaiting("close", bool)
                return f"{undone.kind} in {undone.key}"
            return "shipped"

        async def archive(run: Run[Never]) -> str:
            return await run.step("upload", apply, run.workflow, "upload")

        async def order(run: Run[Never]) -> str:
            return await run.child("archive", CHILD, returns=str)

        return {one.__name__: workflow(one) for one in (chat, checkout, archive, order)}

    async def _apply(self, caller: str, effect: str) -> str:
        if error := self.errors.get((caller, effect)):
            raise error
        self.done[caller].append(effect)
        return effect


class _Bug(Exception):
    durable_final = True


async def _settle(store: Store, shop: Shop) -> None:
    await Worker(store, name="old worker").settle(shop.bodies)


async def _leave_sagas(store: Store, shop: Shop) -> None:
    shop.errors |= {(one, "ship"): _Bug() for one in OWING}
    shop.errors[LEFT_OUT, "ship"] = LookupError("no such address")
    shop.errors[LEFT_OUT, "void"] = ConnectionError("the printer is unavailable")
    for one in *OWING, LEFT_OUT:
        await start(store, one)
    await _settle(store, shop)


async def _leave_supplied_child(store: Store, shop: Shop) -> None:
    shop.errors[CHILD, "upload"] = GiveUp("no bucket")
    await start(store, PARENT)
    await _settle(store, shop)
    await cancel(store, CHILD)
    await _settle(store, shop)
    parent = await status(store, PARENT)
    assert parent is not None
    target = await find_target(store, parent, "archive", is_safe=True)
    await supply(store, target, "by hand", is_safe=True)


async def _leave_kept_wakeups(store: Store, shop: Shop) -> None:
    """Asks the store directly, because the hints of a worker would soon expire."""
    for one in KEPT_DUE, KEPT_WAITING:
        await start(store, one)
        await _settle(store, shop)
        listed = await status(store, one)
        assert listed is not None
        await store.scheduler.make_due(one)
        (turn,) = await store.begin(_MINUTE, _MINUTE)
        cast("Affinity", store).prefer(turn, _DECADES)  # each layout with a URL has it
        await store.pause(turn, None, waiting=listed.waiting)
    await send(store, KEPT_DUE, "before")


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states, and kills this process."""
    shop = Shop()
    async with layout.open(url) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        await _leave_sagas(store, shop)
        await _leave_supplied_child(store, shop)
        await _leave_kept_wakeups(store, shop)
        die()


if __name__ == "__main__":
    run_command(work, None)
