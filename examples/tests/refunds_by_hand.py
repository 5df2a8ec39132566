"""Workflows that compensate without `Saga` or `finish`, and the conversion of one of them."""

import asyncio
from collections.abc import Awaitable
from typing import TYPE_CHECKING

from durable_flow import Cancelled, GiveUp, Retry, Run, Saga, StepFailed, Undone, workflow

if TYPE_CHECKING:  # the page on parallel steps defines it

    async def arrange(run: Run, item: str) -> str: ...


class Declined(Exception):
    pass


async def charge(key: str) -> None: ...
async def ship(key: str) -> None: ...
async def refund(key: str) -> None: ...


ENDS = (StepFailed, GiveUp, Cancelled)


async def purchase_by_hand(run: Run) -> bool:
    key = run.idempotency_key
    try:
        await run.step("charge", charge, key("charge"), failures=(Declined,), retry=Retry.forever())
        await asyncio.shield(
            run.step("ship", ship, key("ship"), failures=(Declined,), retry=Retry.forever())
        )
    except ENDS:
        await run.step("refund", refund, key("charge"), retry=Retry.forever())
        return False
    return True


async def release(item: str) -> None:  # does nothing if the item is not reserved
    print(f"released {item}")


async def attempt(work: Awaitable[object]) -> bool:
    try:
        await work
    except ENDS:
        return False
    return True


@workflow(retry=Retry())
async def package(run: Run, items: list[str]) -> bool:
    is_complete = False
    try:
        branches = [attempt(arrange(run, item)) for item in items]
        is_complete = all(await asyncio.gather(*branches))
    except ENDS:
        pass
    finally:
        if not is_complete:
            await run.each("release", release, items, retry=Retry.forever())
    return is_complete


@workflow(retry=Retry())
async def part(run: Run, item: str) -> bool:
    try:
        await arrange(run, item)
    except ENDS:
        return False
    return True


@workflow(retry=Retry())
async def large_package(run: Run, items: list[str]) -> bool:
    is_complete = False
    try:
        is_complete = all(await run.children("arrange", part, items))
    except ENDS:
        pass
    finally:
        if not is_complete:
            await run.each("release", release, items, retry=Retry.forever())
    return is_complete


async def ship_in_shield(run: Run) -> None:
    key = run.idempotency_key("ship")
    await asyncio.shield(run.step("ship", ship, key, failures=(Declined,), retry=Retry.forever()))


@workflow(retry=Retry.forever())
async def converted_order(run: Run) -> str:
    is_new = await run.patched("finish")
    key = run.idempotency_key
    try:
        async with Saga(run) as saga:
            saga.undo("refund", refund, key("charge"))
            await run.step("charge", charge, key("charge"), failures=(Declined,))
            if is_new:
                await saga.finish("ship", ship, key("ship"), failures=(Declined,))
            else:
                await ship_in_shield(run)
    except Undone as undone:
        return undone.reason
    return "shipped"
