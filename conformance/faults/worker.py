"""The process that does the transfers, and is killed.

Run as `python -m conformance.faults.worker ORDER`, with the order as JSON.

It says on its standard output when a pass begins and ends, so that a fault can be aimed at a worker
that has work in hand. On its standard input, it takes orders to fork.
"""

import asyncio
import json
import logging
import sqlite3
import sys
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from dataclasses import asdict, dataclass, replace
from datetime import timedelta
from functools import partial
from signal import SIGTERM
from typing import TYPE_CHECKING, Final, cast

import durable_core
from conformance.faults.assemblies import assemble
from conformance.faults.broken import BROKEN
from conformance.faults.crossings.bulletins import BULLETIN, bulletin
from conformance.faults.crossings.couriers import COURIER, courier_job
from conformance.faults.crossings.gifts import JAR, THANKS, WALLET, Gifts
from conformance.faults.crossings.hesitation import hesitate_in
from conformance.faults.crossings.raffles import RAFFLE, ROUND, one_round, raffle
from conformance.faults.exports import QUEUES, export_job
from conformance.faults.forking import Start, fork_on_order, start_in
from conformance.faults.payouts import PayoutWorkflows
from conformance.faults.sagas import SagaWorkflows
from conformance.faults.workload import Bodies, Move
from durable_core import Durable
from durable_core.contract import Affinity, Turn, offers
from durable_flow.runtime import Run, WorkflowCache
from durable_flow.runtime.events import Event
from durable_flow.runtime.worker import Retry, Worker
from examples.payments.bank import Bank
from examples.payments.fleet import end_with_parent
from examples.payments.stores import insisted

if TYPE_CHECKING:  # each store is there only where it is used
    from psycopg import AsyncCursor
    from psycopg.rows import TupleRow

    from durable_postgres import SqlEffect
    from durable_redis import LuaEffect

type Functions = dict[str, Callable[[Run[object]], Awaitable[object]]]

LEASE: Final = timedelta(seconds=2)
"""How soon a killed worker's workflows are taken up by another one. In earnest it is a minute."""

RETRY: Final = timedelta(seconds=0.2), timedelta(seconds=1)
"""How soon a transfer comes back when the gateway has let it down.

How often that may happen is left as it is.
"""

CACHE: Final = WorkflowCache(min_records=0, defer_cleanup=True)
"""Keeps every transfer, although its history is short and it waits inside a `finally`."""

AT_ONCE: Final = 8
PARTITIONS: Final = 7  # on a Redis Cluster
SQL: Final = "INSERT INTO ledger (name, account, cents) VALUES ({0}, {0}, {0})"
LUA: Final = "redis.call('RPUSH', KEYS[1], ARGV[1]) redis.call('RPUSH', KEYS[1], ARGV[2])"


@dataclass(frozen=True, slots=True)
class Order:
    """What a worker is told.

    `broken` is the name of a defect that it shall have, for tests of the count. `hesitates` is
    explained in `crossings/hesitation.py`.
    """

    store: str
    replicas: int
    gateway: int
    release: int
    broken: str = ""
    is_distributed: bool = False
    hesitates: bool = False

    def words(self) -> str:
        """Say it to the process."""
        return json.dumps(asdict(self))


def opened(
    store: str, replicas: int, broken: str = "", lease: timedelta = LEASE
) -> AbstractAsyncContextManager[Durable[object]]:
    """Give the store at a URL. Its effects are those of `move_in`."""
    options = options_of(store, replicas, broken, lease)
    return cast("AbstractAsyncContextManager[Durable[object]]", durable_core.open(store, **options))


def options_of(
    store: str, replicas: int, broken: str = "", lease: timedelta = LEASE
) -> dict[str, object]:
    """Give the options with which every process opens the store."""
    options: dict[str, object] = {"lease": lease}
    if broken == "flushes late":
        options["synchronous"] = "NORMAL"
    if store.startswith("redis"):
        partitions = PARTITIONS if store.startswith("redis+cluster") else 1
        options |= {"partitions": partitions, "replicas": replicas}
    return options


@asynccontextmanager
async def starting(order: Order) -> AsyncGenerator[Start]:
    """Open another store, as a client or a forked child does, and give what starts a workflow."""
    async with opened(order.store, order.replicas, order.broken) as durable:
        if order.broken in BROKEN:
            BROKEN[order.broken](durable)
        yield partial(start_in, durable)


def move_in(durable: Durable[object]) -> Move[object]:
    """Give the moves of money that this store can commit beside a record.

    Each writes two lines: from here, and to there.
    """
    match type(durable).__name__:
        case "SqliteDurable":
            return _sqlite
        case "PostgresDurable":
            return _postgres
        case _:
            hash_key: Callable[[str, str], str] = getattr(durable, "hash_key")  # noqa: B009 - of RedisDurable alone
            return partial(_redis, partial(hash_key, "ledger"))


def _lines(name: str, source: str, target: str, cents: int) -> list[tuple[str, str, int]]:
    return [(name, source, -cents), (name, target, cents)]


def _sqlite(name: str, source: str, target: str, cents: int) -> Callable[[sqlite3.Cursor], object]:
    def effect(cursor: sqlite3.Cursor) -> None:
        for line in _lines(name, source, target, cents):
            cursor.execute(SQL.format("?"), line)

    return effect


def _postgres(name: str, source: str, target: str, cents: int) -> SqlEffect:
    async def effect(cursor: AsyncCursor[TupleRow]) -> None:
        for line in _lines(name, source, target, cents):
            await cursor.execute(SQL.format("%s").encode(), line)

    return effect


def _citus(name: str, source: str, target: str, cents: int) -> SqlEffect:
    """Each statement names the workflow, so the effect stays on its node."""
    workflow, _, _ = name.rpartition("#")

    async def effect(cursor: AsyncCursor[TupleRow]) -> None:
        await cursor.execute("SELECT count(*) FROM ledger WHERE workflow = %s", (workflow,))
        ((earlier,),) = await cursor.fetchall()
        for line in _lines(name, source, target, cents):
            await cursor.execute(
                "INSERT INTO ledger VALUES (%s, %s, %s, %s, %s)", (workflow, earlier, *line)
            )

    return effect


def _redis(
    ledger_of: Callable[[str], str], name: str, source: str, target: str, cents: int
) -> LuaEffect:
    """Each partition has a ledger of its own."""
    from durable_redis import LuaEffect

    workflow, _, _ = name.rpartition("#")
    key = ledger_of(workflow)
    return LuaEffect(LUA, [key], [json.dumps(line) for line in _lines(name, source, target, cents)])


def say(event: Event) -> None:
    """Tell the driver what happened, in a word, and to which workflow."""
    print(type(event).__name__, getattr(event, "workflow", ""), flush=True)


def report_hints(store: Affinity) -> None:
    """Tell the driver whenever the worker asks for the next wakeup of a cached workflow."""
    prefer = type(store).prefer  # of the class, so that the view of each queue reports too

    def reporting(view: Affinity, turn: Turn, period: timedelta, /) -> None:
        prefer(view, turn, period)
        print("Preferred", turn.holder.workflow, flush=True)

    type(store).prefer = reporting  # type: ignore[method-assign]


def functions_of(order: Order, durable: Durable[object]) -> Functions:
    """Give the workflow functions, by name."""
    move = _citus if order.is_distributed else move_in(durable)
    bank = Bank(order.gateway)
    bodies = Bodies[object](move, bank, order.release)
    sagas = SagaWorkflows(durable, move, bank, order.release)
    return {
        **bodies.named(),
        **PayoutWorkflows(bank).named(),
        **sagas.named(),
        "assembly": partial(assemble, move),
        "export": export_job(order.store, bank),
        **crossing_functions(order.store),
    }


def crossing_functions(url: str) -> Functions:
    """Give the workflow functions of `crossings`, by name."""
    gifts = Gifts(url)
    return {
        WALLET: gifts.wallet,
        JAR: gifts.jar,
        THANKS: gifts.thanks.workflow,
        RAFFLE: raffle,
        ROUND: one_round,
        COURIER: courier_job(url),
        BULLETIN: bulletin,
    }


async def work(order: Order) -> None:
    """Work until asked to end."""
    async with AsyncExitStack() as exits:
        # It may be stopped for a while beside a store that is away, and then it has to go on.
        durable = await insisted(
            lambda: exits.enter_async_context(opened(order.store, order.replicas, order.broken)),
            300.0,
        )
        if offers(durable, Affinity):
            report_hints(durable)
        if order.hesitates:
            hesitate_in(durable)
        if order.broken in BROKEN:
            BROKEN[order.broken](durable)
        retry = Retry(*RETRY, attempts=1) if order.broken == "impatient" else Retry(*RETRY)
        worker = Worker(durable, limit=AT_ONCE, retry=retry, observer=say, cache=CACHE)
        if not order.broken:  # the view of a broken store would lack the defect
            worker = replace(worker, queues=QUEUES)
        fork_on_order(partial(starting, order))
        await worker.run(functions_of(order, durable), signals=(SIGTERM,))


if __name__ == "__main__":
    end_with_parent()
    logging.basicConfig(
        level=logging.WARNING, format="%(asctime)s %(process)d %(name)s %(message)s"
    )
    asyncio.run(work(Order(**json.loads(sys.argv[1]))))
