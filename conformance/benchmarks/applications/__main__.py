"""Times `def` steps, blocking starts and ORM steps on Postgres, in interleaved rounds.

    uv run --with dbos python -m conformance.benchmarks.applications

DBOS is left out if it is not installed. The first round warms up and is not counted.
A ratio is the median of the ratios within each round.
"""

import argparse
import asyncio
import importlib
import importlib.util
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from statistics import median

from sqlalchemy import Engine, orm

import durable_core
from conformance.benchmarks.applications import with_durable, workload
from conformance.benchmarks.applications.workload import Variant
from conformance.benchmarks.datastores import datastore
from durable_flow.blocking import BlockingClient

ASYNC_STEP = "async step"
DEF_STEP = "`def` step in an async workflow"
DEF_WORKFLOW = "`def` step in a `def` workflow"
ASYNC_START = "async `start`"
BLOCKING_START = "blocking `start`"
TRANSACTION = "plain ORM transaction"
ORM_STEP = "ORM step"
DBOS_STEP = "ORM step of DBOS"
BASELINES = {
    DEF_STEP: ASYNC_STEP,
    DEF_WORKFLOW: ASYNC_STEP,
    BLOCKING_START: ASYNC_START,
    ORM_STEP: TRANSACTION,
    DBOS_STEP: TRANSACTION,
}


async def transactions(engine: Engine, count: int) -> float:
    sessions = orm.sessionmaker(engine)

    def transaction(_number: int) -> None:
        with sessions.begin() as session:
            workload.add_credit(session)

    return await asyncio.to_thread(workload.timed, count, transaction)


async def interleave(
    variants: Mapping[str, Variant], rounds: int, calls: int
) -> dict[str, list[float]]:
    """Returns the microseconds of a call, for each variant and round."""
    for variant in variants.values():
        await variant(calls)
    figures = {name: list[float]() for name in variants}
    order = list(variants)
    for _ in range(rounds):
        for name in order:
            seconds = await variants[name](calls)
            figures[name].append(seconds / calls * 1e6)
        order.reverse()  # so that no variant always follows the same one
    return figures


async def measure(
    url: str, engine: Engine, peers: Mapping[str, Variant], rounds: int, calls: int
) -> dict[str, list[float]]:
    async with durable_core.open(url) as store:
        client = BlockingClient(url)
        variants: dict[str, Variant] = {
            ASYNC_STEP: partial(with_durable.steps, store, with_durable.async_steps),
            DEF_STEP: partial(with_durable.steps, store, with_durable.def_steps),
            DEF_WORKFLOW: partial(with_durable.steps, store, with_durable.def_workflow),
            ASYNC_START: partial(with_durable.async_starts, store),
            BLOCKING_START: partial(with_durable.blocking_starts, client),
            TRANSACTION: partial(transactions, engine),
            ORM_STEP: partial(with_durable.steps, store, with_durable.orm_workflow(engine)),
            **peers,
        }
        try:
            return await interleave(variants, rounds, calls)
        finally:
            await asyncio.to_thread(client.close)


def check_commits(engine: Engine, expected: int) -> None:
    committed = workload.credit(engine)
    if committed != expected:
        raise RuntimeError(f"{committed} ORM transactions were committed, and not {expected}")


def table(figures: Mapping[str, Sequence[float]]) -> str:
    rows = [["", "median, µs", "lowest round", "highest round", "ratio"], ["---"] * 5]
    for name, rounds in figures.items():
        times = [f"{summary:,.0f}" for summary in (median(rounds), min(rounds), max(rounds))]
        ratio = ""
        if baseline := BASELINES.get(name):
            pairs = zip(rounds, figures[baseline], strict=True)
            ratio = f"{median(own / base for own, base in pairs):.2f} times the {baseline}"
        rows.append([name, *times, ratio])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=16)
    parser.add_argument("--calls", type=int, default=100, help="of each variant in a round")
    options = parser.parse_args()
    if min(options.rounds, options.calls) < 1:
        parser.error("--rounds and --calls must be at least 1")
    with datastore("postgres") as url, ExitStack() as stack:
        engine = workload.create_account(url)
        stack.callback(engine.dispose)
        peers = dict[str, Variant]()
        if importlib.util.find_spec("dbos"):
            with_dbos = importlib.import_module("conformance.benchmarks.applications.with_dbos")
            peers[DBOS_STEP] = stack.enter_context(with_dbos.orm_steps(url, engine))
        else:
            print(f"left out, since dbos is not installed: {DBOS_STEP}", file=sys.stderr)
        figures = asyncio.run(measure(url, engine, peers, options.rounds, options.calls))
        orm_variants = [TRANSACTION, ORM_STEP, *peers]
        check_commits(engine, len(orm_variants) * (options.rounds + 1) * options.calls)
    print(table(figures))


if __name__ == "__main__":
    main()
