"""Another process that works on a store: `python child.py VERB PATH …`. Answers line by line."""

import asyncio
import json
import os
import sqlite3
import sys
from collections.abc import Awaitable, Callable
from datetime import timedelta

from durable_core.contract import Pass
from durable_core.errors import Fenced
from durable_sqlite import SqliteDurable
from durable_sqlite._effect import EffectCursor

MINUTE = timedelta(minutes=1)


def say(*words: object) -> None:
    # in one piece: several processes may share the pipe
    sys.stdout.write(f"{' '.join(map(str, words))}\n")
    sys.stdout.flush()


async def prepare(durable: SqliteDurable) -> None:
    """Opens the store when a line comes, then says what is in it."""
    say("ready")
    sys.stdin.readline()
    async with durable:
        say(len(await durable.checkpointer.load("w")))


async def arrive(durable: SqliteDurable) -> None:
    """Has the workflow arrive that each line names."""
    async with durable:
        say("ready")
        for line in sys.stdin:
            await durable.arrive(line.strip(), "input", 1)


async def hold(durable: SqliteDurable, workflow: str, alive: str) -> None:
    """Claims, then does what each line says in its name, and answers what became of it."""
    async with durable:
        checkpointer = durable.checkpointer
        holder = await checkpointer.claim(
            workflow, timedelta(hours=1), timedelta(seconds=float(alive))
        )
        assert holder is not None
        say(holder.token)
        for line in sys.stdin:
            say(json.dumps(await done(durable, holder, *json.loads(line))))


async def done(durable: SqliteDurable, holder: Pass, verb: str, *words: str) -> object:
    def effect(cursor: EffectCursor) -> str:
        cursor.execute("CREATE TABLE torn (x)")
        return "applied"

    checkpointer = durable.checkpointer
    try:
        match verb:
            case "record":
                return (await checkpointer.record(holder, words[0], words[1])).first
            case "transact":
                return await checkpointer.transact(holder, words[0], effect)
            case "extend":
                return await checkpointer.extend(holder, MINUTE, MINUTE)
            case "renew":
                return await checkpointer.renew(holder, MINUTE)
            case _:
                await checkpointer.release(holder)
                return None
    except Fenced:
        return "fenced"


async def supply(durable: SqliteDurable, name: str, tasks: str, each: str) -> None:
    """Supplies from many tasks at once when its input ends, and says how many of them were
    first.
    """
    first = 0

    async def task(number: int) -> None:
        nonlocal first
        for index in range(int(each)):
            recorded = await durable.checkpointer.supply(f"{name}/{number}", f"k{index}", index)
            first += recorded.first

    async with durable:
        say("ready")
        sys.stdin.read()
        async with asyncio.TaskGroup() as group:
            for number in range(int(tasks)):
                group.create_task(task(number))
        say(first)


async def write(durable: SqliteDurable) -> None:
    """Supplies without end, one after the other in eight tasks, until it is killed; says the number
    of each thousandth.
    """
    count = 0

    async def task(number: int) -> None:
        nonlocal count
        while True:
            await durable.checkpointer.supply(f"{os.getpid()}/{number}", f"k{count}", None)
            count += 1

    async with durable:
        say("ready")
        async with asyncio.TaskGroup() as group:
            for number in range(8):
                group.create_task(task(number))


async def record(durable: SqliteDurable, workflow: str) -> None:
    """Records without end, and says the number of each that was acknowledged."""
    async with durable:
        holder = await durable.checkpointer.claim(workflow, timedelta(hours=1), timedelta(hours=1))
        assert holder is not None
        for number in range(1_000_000):
            await durable.checkpointer.record(holder, f"k{number}", number)
            say(number)


async def begin(durable: SqliteDurable) -> None:
    """Begins one turn, says which, and stays."""
    async with durable:
        turns = await durable.begin(MINUTE, MINUTE)
        say(turns[0].delivery.workflow, turns[0].delivery.attempt, turns[0].delivery.lapses)
        sys.stdin.readline()


async def lock(durable: SqliteDurable) -> None:
    """Holds the file's only writer, as an application does, until a line comes."""
    await durable.aclose()
    connection = sqlite3.connect(durable.checkpointer.connection.path, isolation_level=None)
    connection.execute("BEGIN IMMEDIATE")
    say("locked")
    sys.stdin.readline()
    connection.execute("ROLLBACK")
    connection.close()


async def lock_index(durable: SqliteDurable) -> None:
    """Holds the readers' locks in the index of the log, as a frozen checkpoint does, until a line
    comes.
    """
    import fcntl

    with open(f"{durable.checkpointer.connection.path}-shm", "r+b") as index:  # noqa: ASYNC230
        fcntl.lockf(index, fcntl.LOCK_EX, 5, 123)  # the bytes that SQLite's file format names
        say("locked")
        sys.stdin.readline()


VERBS: dict[str, Callable[..., Awaitable[None]]] = {
    "prepare": prepare,
    "arrive": arrive,
    "hold": hold,
    "supply": supply,
    "write": write,
    "record": record,
    "begin": begin,
    "lock": lock,
    "lock_index": lock_index,
}

if __name__ == "__main__":

    async def main() -> None:
        lease = timedelta(seconds=float(os.environ.get("LEASE", "1")))
        await VERBS[sys.argv[1]](SqliteDurable.at(sys.argv[2], lease=lease), *sys.argv[3:])

    # Several processes that do the same cost hardly more than one, when they are made after all
    # that it imports.
    for _ in range(int(os.environ.get("FORKS", "0"))):
        if not os.fork():
            break
    asyncio.run(main())
