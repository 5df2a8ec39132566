"""`run.each`, `run.children`, and the groups of asyncio."""

import asyncio
from datetime import timedelta

from conformance.compatibility.histories.outside import (
    Declined,
    do,
    do_slowly,
)
from conformance.compatibility.histories.script import (
    TWICE,
    started,
)
from durable_flow import (
    Run,
    StepFailed,
    workflow,
)

ITEMS = ["tea", "jam", "ham"]


def shown(outcomes: list[str | StepFailed]) -> list[str]:
    return [one.kind if isinstance(one, StepFailed) else one for one in outcomes]


@workflow(retry=TWICE)
async def each(run: Run) -> list[str]:
    return await run.each("buy", do, ITEMS, at_once=2)


@workflow(retry=TWICE)
async def tolerant_each(run: Run) -> list[str]:
    return shown(await run.each("buy", do, ITEMS, failures=(Declined,), return_failures=True))


@workflow(retry=TWICE)
async def buy(run: Run, item: str) -> str:
    return await run.step("buy", do, item, failures=(Declined,))


@workflow(retry=TWICE)
async def family(run: Run) -> list[str]:
    return await run.children("buy", buy, ITEMS, at_once=2)


@workflow(retry=TWICE)
async def tolerant_family(run: Run) -> list[str]:
    return shown(await run.children("buy", buy, ITEMS[:2], return_failures=True))


async def arrange(run: Run, item: str, seconds: float) -> str:
    await run.step(f"reserve {item}", do_slowly, f"reserve {item}", seconds)
    await run.sleep(f"process {item}", timedelta(seconds=8 * seconds))
    return await run.step(f"confirm {item}", do, f"confirm {item}")


@workflow(retry=TWICE)
async def gathered(run: Run) -> list[str]:
    return list(await asyncio.gather(arrange(run, "tea", 2), arrange(run, "jam", 1)))


@workflow(retry=TWICE)
async def task_group(run: Run) -> list[str]:
    async with asyncio.TaskGroup() as group:
        tea = group.create_task(arrange(run, "tea", 2))
        jam = group.create_task(arrange(run, "jam", 1))
    return [tea.result(), jam.result()]


@workflow
async def background(run: Run) -> list[str]:
    mail = asyncio.create_task(run.step("mail", do, "mail"))
    await run.sleep("pack", timedelta(seconds=10))
    return [await run.step("ship", do, "ship"), await mail]


SCRIPTS = [
    started(each),
    started(each).flaky("tea"),
    started(each).down("jam").retried(),
    started(each).cancelled("jam"),
    started(tolerant_each).refusing("jam").flaky("ham"),
    started(family, buy),
    started(family, buy).down("jam").retried(),
    started(family, buy).cancelled("jam"),
    started(tolerant_family, buy).refusing("jam"),
    started(gathered),
    started(gathered).down("reserve jam").retried(),
    started(gathered).cancelled(7),
    started(task_group).flaky("reserve jam"),
    started(task_group).down("confirm jam").retried(),
    started(task_group).cancelled("reserve tea"),
    started(background).flaky("mail"),
    started(background).down("mail").retried(),
]
