"""DUR308 and DUR309 report the programs that a worker holds, and none that it finishes."""

import re
import runpy
from datetime import timedelta
from textwrap import dedent

import pytest

from checked_shop import PAGE, codes, write_shop
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker

PRELUDE = """
from contextlib import suppress
from durable_flow import Saga, Undone
FIRST, HOUR = asyncio.FIRST_COMPLETED, timedelta(hours=1)
async def buy(name):
    await run.step(f"ask {name}", quote, name)
    await run.step(f"buy {name}", ship)
async def refuse():
    await run.sleep("search", HOUR)
    await run.step("reserve", reserve, retry=ONCE)
"""
SHIP = 'await run.step("ship", ship)'
# Each is wrong with a plain child, and right with `cancellable=`.
CHILDREN = {
    "wait_for": f"""
        with suppress(TimeoutError):
            await asyncio.wait_for(CHILD, 60)
        {SHIP}""",
    "children": f"""
        with suppress(TimeoutError):
            async with asyncio.timeout(60):
                await run.children("inspect", inspection, [None] OPTIONS)
        {SHIP}""",
    "child in a helper": f"""
        async def inspect(): await CHILD
        with suppress(TimeoutError):
            await asyncio.wait_for(inspect(), 60)
        {SHIP}""",
    "timeout in a helper": f"""
        async def inspect():
            with suppress(TimeoutError):
                await asyncio.wait_for(CHILD, 60)
        await inspect()
        {SHIP}""",
    "task under a timeout": f"""
        task = asyncio.create_task(CHILD)
        with suppress(TimeoutError):
            await asyncio.wait_for(task, 60)
        {SHIP}""",
    "cancelled task": f"""
        task = asyncio.create_task(CHILD)
        await run.sleep("patience", HOUR)
        task.cancel()
        {SHIP}""",
    "race": f"""
        tasks = [asyncio.create_task(CHILD), asyncio.create_task(run.sleep("patience", HOUR))]
        _, pending = await asyncio.wait(tasks, return_when=FIRST)
        for loser in pending:
            loser.cancel()
        {SHIP}""",
    "race in a helper": f"""
        async def race(*calls):
            tasks = [asyncio.create_task(call) for call in calls]
            await asyncio.wait(tasks, return_when=FIRST)
            for task in tasks:
                task.cancel()
        await race(CHILD, run.sleep("patience", HOUR))
        {SHIP}""",
    "group": f"""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(CHILD)
                group.create_task(refuse())
        except* StepFailed:
            {SHIP}""",
}
LEFT_TASKS = {
    "a gather whose failure is caught": """
        try:
            await asyncio.gather(buy("a"), buy("b"))
        except Exception:
            return""",
    "a gather whose failure is suppressed": """
        with suppress(StepFailed):
            await asyncio.gather(buy("a"), buy("b"), return_exceptions=False)""",
    "variable": 'mail = asyncio.create_task(buy("a"))',
    "child": 'asyncio.ensure_future(run.child("inspect", inspection, 1))',
    "loser": """
        tasks = [asyncio.create_task(buy(name)) for name in "ab"]
        done, _ = await asyncio.wait(tasks, return_when=FIRST)
        assert any(task in done for task in tasks)""",
    "appended": """
        tasks = []
        for name in "ab":
            tasks.append(asyncio.create_task(buy(name)))""",
}
RIGHT = {
    "a gather whose failure fails the workflow": """
        try:
            await asyncio.gather(buy("a"), buy("b"))
        except Exception:
            raise""",
    "a gather under a timeout": """
        try:
            await asyncio.wait_for(asyncio.gather(buy("a"), buy("b")), 60)
        except TimeoutError:
            return""",
    "a gather whose timeout is suppressed": """
        with suppress(TimeoutError):
            async with asyncio.timeout(60):
                await asyncio.gather(buy("a"), buy("b"))""",
    "a gather whose handler cancels the tasks": """
        with suppress(StepFailed):
            try:
                await asyncio.gather(*(tasks := [asyncio.create_task(buy(name)) for name in "ab"]))
            except StepFailed:
                for task in tasks:
                    task.cancel()
                raise""",
    "a gather of single steps": """
        async def order_one(name):
            if name == "a":
                await run.step(f"buy {name}", ship)
            else:
                await run.step(f"rent {name}", ship)
        with suppress(StepFailed):
            await asyncio.gather(order_one("a"), order_one("b"))""",
    "child without a later step": """
        with suppress(TimeoutError):
            await asyncio.wait_for(CHILD, 60)""",
    "child awaited again": f"""
        try:
            await asyncio.wait_for(CHILD, 60)
        except TimeoutError:
            await CHILD
        {SHIP}""",
    "shielded child": f"""
        with suppress(TimeoutError):
            await asyncio.wait_for(asyncio.shield(CHILD), 60)
        {SHIP}""",
    "child that is not cancelled": f"""
        task = asyncio.create_task(CHILD)
        await asyncio.wait([task], timeout=60)
        {SHIP}""",
    "child cancelled after its end": f"""
        task = asyncio.create_task(CHILD)
        try:
            await task
        finally:
            task.cancel()
        {SHIP}""",
    "group that fails the workflow": f"""
        async with asyncio.TaskGroup() as group:
            group.create_task(CHILD)
            group.create_task(buy("a"))
        {SHIP}""",
    "group in a saga": f"""
        try:
            async with Saga(run), asyncio.TaskGroup() as group:
                group.create_task(CHILD)
                group.create_task(refuse())
        except Undone:
            {SHIP}""",
    "cancelled losers": """
        tasks = {asyncio.create_task(buy(name)): name for name in "ab"}
        _, pending = await asyncio.wait(tasks, return_when=FIRST)
        for loser in pending:
            loser.cancel()""",
    "gathered": """
        tasks = []
        for name in "ab":
            tasks.append(asyncio.create_task(buy(name)))
        await asyncio.gather(*tasks)""",
    "awaited in a loop": """
        pending = {asyncio.create_task(buy(name)) for name in "ab"}
        while pending:
            _, pending = await asyncio.wait(pending, return_when=FIRST)""",
    "returned": """
        def begin(): return asyncio.create_task(buy("a"))
        await begin()""",
    "kept for another function": """
        tasks = []
        def begin(): tasks.append(asyncio.create_task(buy("a")))
        begin()
        await asyncio.wait(tasks)""",
    "only a wait": f"""
        stop = asyncio.create_task(run.awaiting("stop", bool))
        {SHIP}""",
}
EXAMPLES = dict(re.findall(r"### (DUR30[89])\n.*?```diff\n(.*?)```", PAGE.read_text("utf-8"), re.S))
ERRORS = {"DUR308": "ChildAbandoned", "DUR309": "LateStep"}


async def check_and_run(folder, body, options=""):
    """Returns the findings, and the error with which a worker holds the workflow."""
    body = dedent(body).replace("CHILD", 'run.child("inspect", inspection, 1 OPTIONS)')
    path = write_shop(folder, PRELUDE + body.replace(" OPTIONS", options))
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    shop = runpy.run_path(str(path))
    await shop["order"].start(store, 1)
    for hours in 2, 48, 48, 48:
        await Worker(store).settle([shop["order"], shop["inspection"]])
        clock.advance(timedelta(hours=hours))
    if await shop["order"].result(store, 1) == Finished(None):
        return codes(path), None
    return codes(path), (await shop["order"].status(store, 1)).reason.partition(":")[0]


@pytest.mark.parametrize("code", ERRORS)
async def test_the_example_of_the_reference_is_held_and_its_remedy_finishes(tmp_path, code):
    def without(sign):
        return "\n".join(line[1:] for line in EXAMPLES[code].splitlines() if line[0] != sign)

    assert await check_and_run(tmp_path, without("+")) == ([code], ERRORS[code])
    assert await check_and_run(tmp_path, without("-")) == ([], None)


@pytest.mark.parametrize("name", CHILDREN)
async def test_an_abandoned_child_is_reported(tmp_path, name):
    assert await check_and_run(tmp_path, CHILDREN[name]) == (["DUR308"], "ChildAbandoned")


@pytest.mark.parametrize("cancellable", [True, False])
@pytest.mark.parametrize("name", CHILDREN)
async def test_either_answer_mends_it(tmp_path, name, cancellable):
    options = f", cancellable={cancellable}"
    assert await check_and_run(tmp_path, CHILDREN[name], options) == ([], None)


@pytest.mark.parametrize("name", LEFT_TASKS)
def test_a_task_that_is_left_is_reported(tmp_path, name):
    assert codes(write_shop(tmp_path, PRELUDE + dedent(LEFT_TASKS[name]))) == ["DUR309"]


@pytest.mark.parametrize("name", RIGHT)
async def test_twin_a_right_program_gets_no_finding_and_finishes(tmp_path, name):
    assert await check_and_run(tmp_path, RIGHT[name]) == ([], None)
