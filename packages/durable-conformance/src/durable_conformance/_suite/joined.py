"""`joined`: a client's writes inside the application's own transaction."""

import asyncio

from durable_conformance._suite._common import joins
from durable_conformance._support.case import shows
from durable_conformance._support.context import NOW, Bench
from durable_conformance._support.expect import answers, raises, same
from durable_core.contract import Recorded
from durable_core.errors import ReservedKey


@shows("DUR-JOINED", "joined", when=joins)
async def after_the_commit_both_are_there(bench: Bench) -> None:
    """What arrive and deliver wrote, and the wakeups, are there with the application's commit and
    not before.
    """
    started, recipient = bench.workflow("started"), bench.workflow("told")
    async with bench.harness.application(bench.at) as application:
        given = await answers(
            application.client.arrive(started, "input", [1]),
            "arrive in an application's transaction",
        )
        same(given, Recorded([1], True), "what arrive gives")
        entry = await answers(
            application.client.deliver(recipient, "message", once="id"),
            "deliver in an application's transaction",
        )
        await application.commit()
    same(await bench.checkpointer.load(started), {"input": [1]}, "load after the commit")
    same(await bench.checkpointer.load(recipient), {entry.key: "message"}, "load after the commit")
    woken = [(await bench.take()).workflow for _ in range(2)]
    same(sorted(woken), sorted((started, recipient)), "what is delivered after the commit")


@shows("DUR-JOINED", "joined", when=joins)
async def before_the_commit_nothing_is_seen(bench: Bench) -> None:
    """Neither a record nor a wakeup is seen by another client before the application commits."""
    workflow, other = bench.workflow(), await bench.open()
    async with bench.harness.application(bench.at) as application:
        await application.client.arrive(workflow, "input", 1)
        # A store may block these two calls until the transaction ends. They are not cancelled,
        # because a take that is cancelled in flight may still succeed.
        async with asyncio.TaskGroup() as group:
            loading = group.create_task(other.checkpointer.load(workflow))
            taking = group.create_task(other.scheduler.next_delivery(NOW))
            early, _ = await asyncio.wait([loading, taking], timeout=0.4)
            await application.commit()
    if loading in early:
        same(loading.result(), {}, "load by another client before the commit")
    if taking in early:
        same(taking.result(), None, "what is delivered before the commit")
    if taking.result() is None:
        await bench.take(workflow)


@shows("DUR-JOINED", "joined", when=joins)
async def after_a_rollback_there_is_no_trace(bench: Bench) -> None:
    """A rollback leaves no record, wakeup or message id, so the next `arrive` is the first."""
    started, recipient = bench.workflow("started"), bench.workflow("told")
    async with bench.harness.application(bench.at) as application:
        await application.client.arrive(started, "input", "gone")
        await application.client.deliver(recipient, "gone", once="id")
        await application.rollback()
    same(await bench.checkpointer.load(started), {}, "load after the rollback")
    same(await bench.checkpointer.load(recipient), {}, "load after the rollback")
    await bench.nothing_due("the application rolled back")
    same(
        await bench.durable.arrive(started, "input", "kept"),
        Recorded("kept", True),
        "what the next arrive gives",
    )
    same(
        (await bench.durable.deliver(recipient, "kept", once="id")).value,
        "kept",
        "the entry of the next deliver",
    )


@shows("DUR-JOINED", "joined", when=joins)
async def several_calls_are_one_commit(bench: Bench) -> None:
    """arrive, deliver and delete of one transaction see each other, and land together."""
    kept, gone = bench.workflow("kept"), bench.workflow("gone")
    await bench.durable.arrive(gone, "k", 1)
    async with bench.harness.application(bench.at) as application:
        await application.client.arrive(kept, "k", "first")
        same(
            await application.client.arrive(kept, "k", "second"),
            Recorded("first", False),
            "what a second arrive in the transaction gives",
        )
        first = await application.client.deliver(kept, 1)
        second = await application.client.deliver(kept, 2)
        same(
            await answers(
                application.client.delete(gone), "delete in an application's transaction"
            ),
            1,
            "what it removes",
        )
        await application.commit()
    same(
        await bench.checkpointer.load(kept),
        {"k": "first", first.key: 1, second.key: 2},
        "load after the commit",
    )
    same(await bench.checkpointer.load(gone), {}, "load of what was deleted")
    await bench.scheduler.done(await bench.take(kept))
    await bench.nothing_due("the other was deleted")


@shows("DUR-JOINED", "joined", when=joins)
async def reserved_keys_are_refused(bench: Bench) -> None:
    """A joined client refuses what a durable refuses, and the transaction continues."""
    workflow = bench.workflow()
    async with bench.harness.application(bench.at) as application:
        await raises(
            application.client.arrive(workflow, "outcome:", 1),
            ReservedKey,
            "arrive under a reserved key",
        )
        await raises(application.client.arrive("", "k", 1), ValueError, "arrive of an empty id")
        await answers(application.client.arrive(workflow, "k", 1), "arrive after a refusal")
        await application.commit()
    same(await bench.checkpointer.load(workflow), {"k": 1}, "load after the commit")
