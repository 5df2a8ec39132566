"""Steps that save their progress."""

from conformance.compatibility.histories.outside import do, do_slowly
from conformance.compatibility.histories.script import TWICE, started
from durable_flow import Run, checkpoint, last_checkpoint, workflow


async def copy_pages(pages: int) -> int:
    for number in range(last_checkpoint(int, 0), pages):
        await do_slowly(f"page {number}", 1.5)
        await checkpoint(number + 1)
    return pages


@workflow(retry=TWICE)
async def migration(run: Run) -> int:
    pages = await run.step("copy", copy_pages, 3, cancellable=True)
    await run.step("switch", do, "switch")
    return pages


@workflow
async def bare_migration(run: Run) -> int:
    return await run.step("copy", copy_pages, 3)


SCRIPTS = [
    started(migration),
    started(migration).flaky("page 1"),
    started(migration).down("page 2").retried(),
    started(migration).cancelled("page 1"),
    started(migration).killed("page 1"),
    started(bare_migration).flaky("page 1"),
    started(bare_migration).down("page 2").retried(),
]
