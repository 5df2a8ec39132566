"""The rules know `run.ask`, and find an entity's `ask` where it would take a slot."""

import asyncio
import re
import runpy
from datetime import timedelta

import pytest

from checked_shop import PAGE, check, codes
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Retry
from durable_flow.runtime import Worker, status

HEAD = """
import asyncio, uuid
from functools import partial
from durable_flow import BlockingClient, Limit, Run, Saga, current_store, entity, workflow
client = BlockingClient("memory://")
@entity
async def stock(run: Run, count: int) -> bool: return True
@workflow
async def chat(run: Run) -> None: ...
async def reserve(count: int) -> bool: return await stock.ask(current_store(), 7, count, once="a")
async def ship() -> None: ...
"""
(EXAMPLE,) = re.findall(r"### DUR205\n.*?```diff\n(.*?)```", PAGE.read_text("utf-8"), re.S)
ADVICE = "`run.ask(name, entity, key, message)`"


def order(*lines, head="@workflow\nasync def"):
    return f"{head} order(run):\n" + "".join(f"    {line}\n" for line in lines)


def example(is_right):
    dropped = "-" if is_right else "+"
    return order(*(line[1:] for line in EXAMPLE.splitlines() if line[:1] != dropped))


def with_step(function):
    return f"{function}\n" + order('await run.step("look", look)')


IN_ENTITY = "@entity\nasync def"
JOB = "@client.job\nasync def pay() -> None: await reserve(1)\n"
RIGHT = {
    "example": example(is_right=True),
    "job": JOB + order("await run.step('pay', pay.aenqueue, returns=str)"),
    "job as a step": JOB + order("await run.step('pay', pay)"),
    "handler": "async def view(store): return await stock.ask(store, 7, 1, once='a')",
    "blocking handler": "def view(): return client.ask(stock, 7, 1, once='a')",
    "limit": order("await run.step('a', reserve, 1, limit=Limit('asks', at_once=5))"),
    "hold": order("async with run.hold('a', Limit('a', 5)): await run.step('b', reserve, 1)"),
    "own queue": "@entity(queue='seats')\nasync def seat(run, number): ...\n"
    + order("await run.step('a', seat.ask, store, 7, 1)"),
    "unknown options": order("await run.step('a', reserve, 1, **options)"),
    "send": with_step("async def look() -> None: await stock.send(store, 7, 1, once='a')"),
    "run.send": order("await run.send('a', stock, 7, 1)"),
    "a workflow": with_step("async def look() -> None: await chat.ask(store, 7, 'hello')"),
    "another ask": with_step("async def look() -> None: await model.ask('why')"),
    "recursion": with_step("async def look() -> None: await look()"),
    "undo": order("async with Saga(run) as saga: saga.undo('free', reserve, -1)"),
    "finish": order("async with Saga(run) as saga: await saga.finish('take', reserve, 1)"),
    "def": order("run.ask('a', stock, 7, 1)", head="@workflow\ndef"),
    "gathered": order("await asyncio.gather(*(run.ask(f'{n}', stock, n, 1) for n in range(3)))"),
    "cleanup": order(
        "try: await run.step('ship', ship)",
        "finally: await run.ask('free', stock, 7, -1); await run.step('tell', ship)",
    ),
    "helper of both": "async def take(run: Run): await run.ask('a', stock, 7, 1)\n"
    + order("await take(run)")
    + "@entity\nasync def cart(run, is_workflow):\n    if is_workflow: await take(run)\n",
}
WRONG = {
    "example": (example(is_right=False), "DUR205", ADVICE),
    "helper": (with_step("async def look() -> bool: return await reserve(1)"), "DUR205", "line 10"),
    "client": (with_step("def look() -> None: client.ask(stock, 7, 1, once=1)"), "DUR205", ADVICE),
    "call": (with_step("def look() -> None: client.call(stock.ask, 7, 1)"), "DUR205", ADVICE),
    "method": (order("await run.step('a', stock.ask, store, 7, 1)"), "DUR205", ADVICE),
    "partial": (order("await run.step('a', partial(stock.ask, once=1), 7, 1)"), "DUR205", ADVICE),
    "each": (order("await run.each('a', reserve, [1, 2])"), "DUR205", ADVICE),
    "def": (order("run.step('a', reserve, 1)", head="@workflow\ndef"), "DUR205", ADVICE),
    "no step": (order("await stock.ask(store, 7, 1, once='a')"), "DUR205", ADVICE),
    "step of entity": (order("await run.step('a', reserve, 1)", head=IN_ENTITY), "DUR205", "then"),
    "in an entity": (order("await run.ask('a', stock, 7, 1)", head=IN_ENTITY), "DUR205", "then"),
    "run.ask in a step": (
        order(
            "async def take() -> bool: return await run.ask('a', stock, 7, 1)",
            "await run.step('take', take, limit=Limit('asks', at_once=5))",
        ),
        "DUR205",
        "pass the reply to the step",
    ),
    "run.ask in a step that gets the run": (
        "async def take(run: Run) -> bool: return await run.ask('a', stock, 7, 1)\n"
        + order("await run.step('take', take, run)"),
        "DUR205",
        "pass the reply to the step",
    ),
    "run.send in a step": (
        "async def tell(run: Run) -> None: await run.send('a', stock, 7, 1)\n"
        + order("await run.step('tell', tell, run)"),
        "DUR205",
        "send in the workflow function",
    ),
    "one send": (order("for n in 1, 2: await run.send('a', stock, n, 1)"), "DUR202", "own name"),
    "send without await": (order("run.send('a', stock, 7, 1)"), "DUR203", "add `await`"),
    "no await": (order("if run.ask('a', stock, 7, 1): pass"), "DUR203", "add `await`"),
    "one name": (order("for n in 1, 2: await run.ask('a', stock, n, 1)"), "DUR202", "own name"),
    "random name": (order("await run.ask(str(uuid.uuid4()), stock, 7, 1)"), "DUR101", "replay"),
    "cut cleanup": (
        order(
            "try: await run.step('ship', ship)",
            "finally: await run.sleep('rest', DAY); await run.ask('free', stock, 7, -1)",
        ),
        "DUR304",
        "shield",
    ),
}


def written(tmp_path, program):
    path = tmp_path / "shop.py"
    path.write_text(HEAD + program, "utf-8")
    return path


@pytest.mark.parametrize("name", RIGHT)
def test_twin_a_right_question_is_not_reported(tmp_path, name):
    assert codes(written(tmp_path, RIGHT[name])) == []


@pytest.mark.parametrize("name", WRONG)
def test_a_mistake_is_reported_with_its_remedy(tmp_path, name):
    program, code, remedy = WRONG[name]
    shop = written(tmp_path, program)
    assert codes(shop) == [code]
    assert remedy in check(shop).output.partition(code)[2]


def test_the_entity_and_the_step_may_be_in_other_modules(tmp_path):
    written(tmp_path, "")
    flows = tmp_path / "flows.py"
    imports = "import shop\nfrom durable_flow import workflow\n"
    flows.write_text(imports + order("await run.step('a', shop.reserve, 1)"), "utf-8")
    assert codes(flows) == ["DUR205"]


@pytest.mark.parametrize(("is_right", "state"), [(False, "failed"), (True, "finished")])
async def test_only_the_mistake_keeps_the_entity_from_the_last_slot(tmp_path, is_right, state):
    shop = runpy.run_path(str(written(tmp_path, example(is_right))))
    clock = ManualClock()
    store = MemoryDurable(clock=clock, lease=timedelta(days=1))
    await shop["order"].start(store, 1)
    worker = Worker(store, limit=1, retry=Retry(attempts=1), budget=timedelta(days=1))
    async with worker.running([shop["order"], shop["stock"]]):
        while (one := await status(store, "order/1")).state not in ("failed", "finished"):
            await asyncio.sleep(0.001)
            clock.advance(timedelta(seconds=1))
    assert one.state == state
    assert is_right or "TimeoutError" in one.reason
