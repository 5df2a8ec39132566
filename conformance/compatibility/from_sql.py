"""A workflow that SQL steers. It runs with every release since 0.4."""

from durable_flow.runtime import Run


async def order(run: Run) -> object:
    given = await run.input(int)
    paid = await run.awaiting("paid", bool)
    (item,) = await run.receive("item", str, after=None)
    return [given, paid, item.value]
