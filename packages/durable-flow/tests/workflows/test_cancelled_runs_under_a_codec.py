"""A store cannot search encoded outcomes, so a list of cancelled runs reads them."""

from hiding_codecs import Hiding

import durable_core
from durable_flow import workflow
from durable_flow.runtime import Run, Worker


@workflow
async def order(run: Run, item: str) -> None:
    if item == "piano":
        await run.awaiting("paid", bool)


async def test_each_other_run_costs_at_most_one_query(tmp_path, monkeypatch):
    async with durable_core.open(f"sqlite:///{tmp_path}/shop.db", codec=Hiding()) as store:
        await order.start(store, "old", "piano")
        await order.cancel(store, "old")
        await order.start_many(store, dict.fromkeys(range(30), "book"))
        await Worker(store).settle(order)
        connection, queries = type(store.checkpointer.connection), []
        read = connection.read

        def counted(*arguments, **options):
            queries.append(arguments)
            return read(*arguments, **options)

        monkeypatch.setattr(connection, "read", counted)
        assert [run.key for run in await order.runs(store, status="cancelled")] == ["old"]
        assert 0 < len(queries) < 45
