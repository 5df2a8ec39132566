"""What the rules report for core's engine fails on it, and the twin of each program does not."""

import re
import runpy
from datetime import timedelta
from textwrap import dedent, indent

import pytest

import durable_core
import durable_flow.runtime
from checked_shop import PAGE, check, codes
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Failed, Finished, Retry

HEAD = """
import asyncio, anyio
from contextlib import suppress
from datetime import timedelta
from durable_core import Retry, Run, StepFailed
from durable_flow import Again, Inbox, Limit, Saga, result_of
from durable_flow import checkpoint, current_step, current_store, last_checkpoint
from durable_flow import raise_if_cancelled, tell
from durable_flow.runtime.run.current import current_run

DAY = timedelta(days=1)
CAREFUL = Retry(attempts=3, count_lost=True)
PATIENT = Retry(attempts=3)
effects, outages = [], [ConnectionError]

class SoldOut(Exception): ...

async def quote(item) -> str: return str(item)
async def reserve() -> None: raise SoldOut
async def refund() -> None: effects.append("refund")
async def unlock() -> None: effects.append("unlock")
async def pay_back() -> None:
    if outages: raise outages.pop()
    await refund()

async def ask(run, item): return await run.step(item, quote, item)
def asking(run, item): return run.step(item, quote, item)

"""
EXAMPLES = dict(re.findall(r"### (DUR4\d+)\n.*?```diff\n(.*?)```", PAGE.read_text("utf-8"), re.S))


def in_step(statement):
    return f"""
         async def work() -> None:
        -    {statement}
        +    await quote("van")
         await run.step("work", work)
    """


# In each, `-` is the refused program and `+` is its twin.
REFUSED = {
    "example": EXAMPLES["DUR401"],
    "each": """
        -await run.each("quote", quote, ["van", "car"])
        +await asyncio.gather(*(run.step(item, quote, item) for item in ["van", "car"]))
    """,
    "hold": """
        -async with run.hold("lock", Limit("lock", at_once=1)):
        +if await run.patched("lock"):
             await run.step("quote", quote, run.workflow)
    """,
    "a method that is not awaited": """
        -await run.step("quote", quote, run.child_id("order", "van"))
        +await run.step("quote", quote, run.idempotency_key("van"))
    """,
    "a method in a helper's helper": """
         async def mark(context):
        -    await context.tag("tags", {"size": "large"})
        +    await context.now("marked")
         async def prepare(context):
             await mark(context)
         await prepare(run)
    """,
    "an option of a step": """
        -await run.step("quote", quote, "van", timeout=DAY)
        +await run.step("quote", quote, "van", returns=str, retry=PATIENT, failures=SoldOut)
    """,
    "an option that is off": """
        -await run.step("quote", quote, "van", at_most_once=False)
        +await run.step("quote", quote, "van", retry=None)
    """,
    "count_lost": """
        -await run.step("quote", quote, "van", retry=Retry(attempts=3, count_lost=True))
        +await run.step("quote", quote, "van", retry=Retry(attempts=3, count_lost=False))
    """,
    "count_lost in a constant": """
        -await run.step("quote", quote, "van", retry=CAREFUL)
        +await run.step("quote", quote, "van", retry=PATIENT)
    """,
    "a task": """
        -await asyncio.create_task(ask(run, "van"))
        +await asyncio.create_task(quote(await ask(run, "van")))
    """,
    "a task of a bare call": """
        -task = asyncio.create_task(run.step("van", quote, "van"))
        +task = asyncio.create_task(quote(run.workflow))
         await run.step("car", quote, "car")
         await task
    """,
    "tasks in a gather": """
        -calls = [ask(run, item) for item in ("van", "car")]
        +calls = [run.step(item, quote, item) for item in ("van", "car")]
         tasks = [asyncio.create_task(call) for call in calls]
         await asyncio.gather(*tasks)
    """,
    "a task group": """
         async with asyncio.TaskGroup() as group:
        -    group.create_task(run.step("van", quote, "van"))
        +    group.create_task(quote("van"))
         await run.step("car", quote, "car")
    """,
    "a task group of anyio": """
         async def branch():
             await run.step("van", quote, "van")
        -async with anyio.create_task_group() as group:
        -    group.start_soon(branch)
        +await branch()
    """,
    "wait": """
        -await asyncio.wait([asyncio.ensure_future(ask(run, "van"))])
        +await asyncio.wait([asyncio.ensure_future(quote("van"))])
    """,
    "as_completed": """
         calls = [run.step(item, quote, item) for item in ("van", "car")]
        -for call in asyncio.as_completed(calls):
        +for call in calls:
             await call
    """,
    "shield": """
        -await asyncio.shield(run.step("van", quote, "van"))
        +await asyncio.shield(quote(await run.step("van", quote, "van")))
    """,
    "wait_for around a gather": """
        -await asyncio.wait_for(asyncio.gather(asking(run, "van")), timeout=60)
        +await asyncio.wait_for(asyncio.gather(asking(run, "van")), timeout=None)
    """,
    "a timeout": """
         async with asyncio.timeout(60):
             await quote("van")
        -    await ask(run, "van")
        +await ask(run, "van")
    """,
    "a timeout around a wait": """
        -with suppress(TimeoutError):
        -    async with asyncio.timeout(60):
        -        await run.awaiting("paid", bool)
        +for _ in range(2):
        +    await run.awaiting("paid", bool, timeout=DAY, default=False)
    """,
    "a timeout of anyio": """
        -with anyio.move_on_after(60):
        +with anyio.CancelScope():
             await run.step("van", quote, "van")
    """,
    "a gather of helpers": """
        -await asyncio.gather(ask(run, "van"), ask(run, "car"))
        +await asyncio.gather(asking(run, "van"), asking(run, "car"), return_exceptions=True)
    """,
    "a gather of a list that grows": """
         calls = []
         for item in "van", "car":
        -    calls.append(ask(run, item))
        +    calls.append(run.step(item, quote, item))
         await asyncio.gather(*calls)
    """,
    "a gather of a map": """
         async def branch(item):
        -    await ask(run, item)
        +    await quote(item)
         await asyncio.gather(*map(branch, ["van", "car"]))
    """,
    "a gather in a gather": """
        -await asyncio.gather(asyncio.gather(asking(run, "van")), asking(run, "car"))
        +await asyncio.gather(asyncio.gather(quote("van")), quote("car"))
    """,
    "a gather with plain work": """
         if run.workflow:
             calls = [run.step("van", quote, "van")]
        -    calls.append(quote("car"))
         else:
             calls = [quote("car")]
         await asyncio.gather(*calls)
    """,
    "a call in a step": in_step('await run.step("van", quote, "van")'),
    "tell": in_step('tell("half way")'),
    "checkpoint": in_step("await checkpoint(1)"),
    "last_checkpoint": in_step("last_checkpoint(int)"),
    "raise_if_cancelled": in_step("raise_if_cancelled()"),
    "current_step": in_step("current_step()"),
    "current_store": in_step("current_store()"),
    "tell in a step's helper": """
         def report():
        -    tell("half way")
        +    print("half way")
         def work() -> None:
             report()
         await run.step("work", work)
    """,
    "Again": """
         if not await run.input(int):
        -    return Again(1)
        +    return 1
    """,
    "a sleep in a cleanup": """
         async def clean_up():
             await run.sleep("inspection", DAY)
             await run.step("unlock", unlock)
         try:
             await run.step("van", quote, "van", retry=PATIENT)
         finally:
        -    await asyncio.shield(clean_up())
        +    await clean_up()
    """,
    "Saga": """
        -async with Saga(run):
        +with suppress(StepFailed):
             await run.step("van", quote, "van")
    """,
    "Inbox": """
        -await Inbox(run, "orders", str, print).read()
        +await run.pending("orders", str, after=None, limit=5)
    """,
    "result_of": """
        -await result_of(run, "other", "other/1", str, timeout=DAY)
        +await run.receive("other", str, after=None, timeout=DAY)
    """,
    "current_run": """
        -await current_run().sleep("pause", DAY)
        +await run.sleep("pause", DAY)
    """,
}
UNRETRIED = {
    "example": EXAMPLES["DUR402"],
    "helpers": """
         async def pay():
        -    await run.step("pay back", pay_back, failures=SoldOut)
        +    await run.step("pay back", pay_back, failures=SoldOut, retry=PATIENT)
         async def clean_up():
             await run.step("unlock", unlock)
         try:
             await pay()
         finally:
             await clean_up()
    """,
    "a cleanup without a step": """
         try:
             await asyncio.gather(run.step("pay back", pay_back))
         finally:
        -    await run.step("unlock", unlock)
        +    print("leaving")
    """,
    "a handler that goes on": """
         try:
             await run.step("pay back", pay_back)
         except Exception:
        -    raise
        +    await run.step("refund", refund)
         finally:
             await run.step("unlock", unlock)
    """,
    "a step before the try": """
        +await run.step("pay back", pay_back)
         try:
             await run.sleep("pause", DAY)
        -    await run.step("pay back", pay_back)
         finally:
             await run.sleep("inspection", DAY)
             await run.step("unlock", unlock)
    """,
}


def write(folder, diff, *, is_right):
    dropped = "-" if is_right else "+"
    body = "\n".join(line[1:] for line in dedent(diff).splitlines() if line[:1] != dropped)
    path = folder / "shop.py"
    path.write_text(f"{HEAD}async def order(run: Run):\n{indent(body, '    ')}\n", "utf-8")
    return path


async def outcome_on(engine, path):
    """Returns how the workflow ends under a worker of that package, and its effects."""
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    shop = runpy.run_path(str(path))
    await engine.start(store, "order/1", 0)
    for _ in range(5):
        await engine.Worker(store, retry=Retry(attempts=2)).settle([shop["order"]])
        clock.advance(timedelta(days=2))
    return await engine.result(store, "order/1", lambda value: value), shop["effects"]


@pytest.mark.parametrize("name", REFUSED)
async def test_a_twin_is_not_reported_and_finishes_on_core(tmp_path, name):
    path = write(tmp_path, REFUSED[name], is_right=True)
    assert codes(path) == []
    outcome, _ = await outcome_on(durable_core, path)
    assert isinstance(outcome, Finished)


@pytest.mark.parametrize("name", REFUSED)
async def test_core_refuses_what_is_reported(tmp_path, name):
    path = write(tmp_path, REFUSED[name], is_right=False)
    assert codes(path) == ["DUR401"]
    outcome, _ = await outcome_on(durable_core, path)
    assert isinstance(outcome, Failed)
    assert outcome.reason.startswith("NeedsFlow")


@pytest.mark.parametrize("name", REFUSED)
async def test_the_advised_import_mends_it(tmp_path, name):
    path = write(tmp_path, REFUSED[name], is_right=False)
    path.write_text(path.read_text().replace("durable_core", "durable_flow.runtime"))
    assert codes(path) == []
    outcome, _ = await outcome_on(durable_flow.runtime, path)
    assert not isinstance(outcome, Failed)


@pytest.mark.parametrize("name", UNRETRIED)
async def test_a_twin_of_an_unretried_step_outlasts_an_outage(tmp_path, name):
    path = write(tmp_path, UNRETRIED[name], is_right=True)
    assert codes(path) == []
    outcome, effects = await outcome_on(durable_core, path)
    assert (outcome, effects[0]) == (Finished(None), "refund")


@pytest.mark.parametrize("name", UNRETRIED)
async def test_one_outage_of_a_reported_step_fails_the_workflow(tmp_path, name):
    path = write(tmp_path, UNRETRIED[name], is_right=False)
    assert codes(path) == ["DUR402"]
    outcome, effects = await outcome_on(durable_core, path)
    assert (type(outcome), effects) == (Failed, ["unlock"])


async def test_flow_retries_a_step_before_a_finally(tmp_path):
    path = write(tmp_path, UNRETRIED["example"], is_right=False)
    path.write_text(path.read_text().replace("durable_core", "durable_flow.runtime"))
    assert codes(path) == []
    assert await outcome_on(durable_flow.runtime, path) == (Finished(None), ["refund", "unlock"])


def test_a_finding_says_where_the_call_is_and_what_to_install(tmp_path):
    path = write(tmp_path, REFUSED["tell"], is_right=False)
    line = path.read_text().splitlines().index('        tell("half way")') + 1
    assert (
        f"DUR401 core's engine refuses `tell` inside this step (shop.py, line {line}): install "
        "durable-flow, and import from `durable_flow.runtime` in place of `durable_core`\n"
    ) in check(path).output


CORE_RUN = "from durable_core import Run\nasync def order(run: Run):"
FLOW_RUN = "from durable_flow import Run\nasync def order(run: Run):"
NO_TYPE = "async def order(run):"
# The head of a function that uses `run.tag`, and what another module does with it
ON_CORE = {
    "its annotation": (CORE_RUN, ""),
    "a generic type": (
        "import durable_core as dc\nasync def order(run: dc.run.Run[None]):",
        "",
    ),
    "import *": ("from durable_core import *\nasync def order(run: Run):", ""),
    "only a test has flow's engine": (CORE_RUN, "testing.crash_everywhere(order)"),
    "flow serves another": (CORE_RUN, "flow.serve(url, other)"),
    "serve": (NO_TYPE, "core.serve(url, other, order)"),
    "serve against the annotation": (FLOW_RUN, "core.serve(url, order)"),
    "another name for serve": (NO_TYPE, "from durable_core import serve as go; go(url, order)"),
    "resume": (NO_TYPE, "core.resume(checkpointer, holder, body=order)"),
    "a worker": (NO_TYPE, "worker = core.Worker(store); worker.run({'order': order})"),
    "an imported list": (NO_TYPE, "from shop import ALL; core.serve(url, *ALL)"),
    "a list of a module": (NO_TYPE, "core.Worker(store).settle(shop.ALL)"),
    "a partial": ("async def order(run, db):", "core.serve(url, partial(order, db=db))"),
    "a lambda": ("async def order(run, db):", "core.resume(c, h, lambda run: order(run, db))"),
}
NOT_ON_CORE = {
    "flow's annotation": (FLOW_RUN, ""),
    "the runtime's annotation": (FLOW_RUN.replace("durable_flow", "durable_flow.runtime"), ""),
    "a decorator": (CORE_RUN.replace("async", "@register\nasync"), ""),
    "a helper without a caller": (CORE_RUN.replace(": Run", ": Run, db"), ""),
    "a helper of flow": (CORE_RUN, "@flow.workflow\nasync def outer(run): await order(run)"),
    "flow's serve": (CORE_RUN, "flow.serve(url, order)"),
    "flow's worker": (CORE_RUN, "flow.runtime.Worker(store).running(dict(order=order))"),
    "flow's resume": (CORE_RUN, "flow.runtime.resume(checkpointer, holder, order)"),
    "workflow": (CORE_RUN, "flow.workflow(order)"),
    "workflow with options": (CORE_RUN, "flow.workflow(name='o')(order)"),
    "both engines": (NO_TYPE, "core.serve(url, order); flow.serve(url, *shop.ALL)"),
    "another serve": (NO_TYPE, "websockets.serve(order)"),
    "a list that holds itself": (NO_TYPE, "def main(): core.serve(url, *A)\nA = [*B]\nB = [*A]"),
}


@pytest.mark.parametrize("name", ON_CORE | NOT_ON_CORE)
def test_the_sources_say_which_engine_runs_a_function(tmp_path, name):
    head, use = (ON_CORE | NOT_ON_CORE)[name]
    (tmp_path / "shop.py").write_text(f"{head}\n    await run.tag('tags')\nALL = [order]")
    (tmp_path / "main.py").write_text(
        "import durable_core as core, durable_flow as flow, shop, websockets\n"
        "from durable_conformance import testing\n"
        "from functools import partial\n"
        f"from shop import order\n{use}"
    )
    assert codes(tmp_path) == (["DUR401"] if name in ON_CORE else [])
