"""The rules know `saga.finish` and `Retry.forever()`."""

from textwrap import indent

import pytest

from checked_shop import check, codes, write_shop

SHIP = 'await saga.finish("ship", ship)'
RESERVE = 'await run.step("reserve", reserve, retry={})'
CLEANUP = 'finally:\n  await run.sleep("pause", DAY)\n  await run.step("unlock", unlock)'
GUARDED = f'try: await run.step("quote", quote, "van")\n{CLEANUP}'
SHARED = "except (Undone, SoldOut, TimeoutError): pass"


def saga(body, handlers="finally: pass"):
    return f"""
from durable_flow import Saga, Undone
try:
  async with Saga(run) as saga:
    saga.undo("refund", refund)
{indent(body, "    ")}
{handlers}
"""


WRONG = {
    "lambda": (saga('await saga.finish("ship", lambda: 1)'), "DUR201", "`saga.finish(name"),
    "repeated name": (saga(f'await run.step("ship", ship)\n{SHIP}'), "DUR202", "ship"),
    "no await": (saga('saga.finish("ship", ship)'), "DUR203", "add `await`"),
    "no await of a signal": (saga('saga.finish_on("collected", bool)'), "DUR203", "add `await`"),
    "own exception": (saga(f"try: {SHIP}\nexcept SoldOut: pass"), "DUR303", "forever"),
    "forever": (
        f"try: {RESERVE.format('Retry.forever()')}\nexcept SoldOut: pass",
        "DUR303",
        "forever",
    ),
    "forever in a variable": (
        f"policy = Retry.forever()\ntry: {RESERVE.format('policy')}\nexcept SoldOut: pass",
        "DUR303",
        "forever",
    ),
    "cleanup around it": (saga(f"try: {SHIP}\n{CLEANUP}"), "DUR304", "shield"),
    "cleanup after the block": (saga(SHIP) + GUARDED, "DUR304", "shield"),
    "exit below it": (saga(f"{SHIP}\nraise SoldOut", SHARED), "DUR306", "may have succeeded"),
    "timeout": (saga(f"async with asyncio.timeout(5): {SHIP}", SHARED), "DUR306", "`deadline=`"),
}
RIGHT = {
    "second carrier": saga(f'try: {SHIP}\nexcept StepFailed: await saga.finish("post", ship)'),
    "retried exception": saga('await saga.finish("reserve", reserve)', SHARED),
    "sleep and child": saga(
        f'{SHIP}\nawait run.sleep("pause", DAY)\nawait run.child("inspect", inspection, 1)'
    ),
    "cleanup below it": saga(f"{SHIP}\n{GUARDED}"),
    "cleanup below a signal": saga(f'await saga.finish_on("collected", bool)\n{GUARDED}'),
    "cleanup in a helper": saga(f"async def bill():\n{indent(GUARDED, ' ')}\n{SHIP}\nawait bill()"),
}


@pytest.mark.parametrize("name", WRONG)
def test_a_mistake_is_reported_with_its_remedy(tmp_path, name):
    body, code, remedy = WRONG[name]
    shop = write_shop(tmp_path, body)
    assert codes(shop) == [code]
    assert remedy in check(shop).output.partition(code)[2]


@pytest.mark.parametrize("name", RIGHT)
def test_twin_a_right_saga_is_not_reported(tmp_path, name):
    assert codes(write_shop(tmp_path, RIGHT[name])) == []


def test_twin_a_def_workflow_does_not_await_its_finish(tmp_path):
    body = saga('saga.finish("ship", ship)').replace("async with", "with")
    assert codes(write_shop(tmp_path, body, head="@workflow\ndef")) == []
