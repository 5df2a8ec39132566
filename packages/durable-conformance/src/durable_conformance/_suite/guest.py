"""Host and Guest: the store on a blocking connection of the application."""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Callable, Coroutine
from contextlib import suppress

from durable_conformance._support.case import shows
from durable_conformance._support.context import Bench
from durable_conformance._support.expect import answers, fenced, holds, raises, same
from durable_conformance.harness import BlockingApplication
from durable_core.contract import Host, Pass, Recorded, SingleWriter, WorkflowLocks
from durable_core.errors import Misconfigured


def host_of(bench: Bench) -> Host:
    """Returns the store, which these cases get only if it is a `Host`."""
    assert isinstance(bench.durable, Host)
    return bench.durable


async def in_plain_thread[T](coroutine: Coroutine[object, None, T]) -> T:
    """Runs a coroutine in a thread without an event loop, and checks that it does not suspend."""

    def run() -> T:
        try:
            awaited = coroutine.send(None)
        except StopIteration as returned:
            value: T = returned.value
            return value
        coroutine.close()
        holds(False, "a guest does not suspend on a blocking connection", awaited)
        raise AssertionError

    return await asyncio.to_thread(run)


async def apply(
    bench: Bench,
    application: BlockingApplication,
    holder: Pass,
    then: Callable[[], object] = lambda: None,
) -> Recorded:
    """Runs `Guest.apply` under "k", with work that adds to the counter and then calls `then`."""

    async def work() -> object:
        application.add("counter")
        then()
        return [1]

    guest = await host_of(bench).guest()
    return await in_plain_thread(guest.apply(application.connection, holder, "k", work))


async def is_left(bench: Bench, holder: Pass, records: dict[str, object], count: int) -> None:
    """Checks the committed records, and how often the work was committed."""
    same(await bench.checkpointer.load(holder.workflow), records, "the records")
    same(await bench.effects.applied("counter"), count, "how often the work was committed")


def from_thread(call: Coroutine[object, object, object]) -> Callable[[], object]:
    """Returns a function with which another thread makes a call in this event loop."""
    loop = asyncio.get_running_loop()
    return lambda: asyncio.run_coroutine_threadsafe(call, loop).result()


async def supersede(bench: Bench, holder: Pass) -> None:
    """Gives the workflow to another pass."""
    await bench.checkpointer.release(holder)
    await bench.claim(holder.workflow)


@shows("GST-ANYWHERE", "joined", of=Host)
async def a_joined_client_needs_no_event_loop(bench: Bench) -> None:
    """A start from a thread without an event loop is stored with the commit, and is delivered."""
    workflow = bench.workflow()
    guest = await host_of(bench).guest()
    with bench.harness.blocking_application(bench.at) as application:
        client = guest.joined(application.connection)
        arrived = await in_plain_thread(client.arrive(workflow, "input", 1))
        same(arrived, Recorded(1, True), "what arrive gives")
        application.commit()
    await bench.take(workflow)


@shows("GST-ATOMIC", "joined", "effects", of=Host)
async def work_and_record_are_one_commit(bench: Bench) -> None:
    """A guest's work and its record both appear with the commit, and neither before it."""
    holder = await bench.claim(bench.workflow())
    with bench.harness.blocking_application(bench.at) as application:
        same(await apply(bench, application, holder), Recorded([1], True), "what apply gives")
        await is_left(bench, holder, {}, 0)
        application.commit()
    await is_left(bench, holder, {"k": [1]}, 1)
    history = await bench.checkpointer.history(holder.workflow)
    same(history["k"].token, holder.token, "the token of the record")


@shows("GST-ATOMIC", "joined", "effects", of=Host)
async def a_rollback_leaves_neither(bench: Bench) -> None:
    """A rollback removes the work and the record, so the next attempt counts as the first."""
    holder = await bench.claim(bench.workflow())
    with bench.harness.blocking_application(bench.at) as application:
        await apply(bench, application, holder)
        application.rollback()
        await is_left(bench, holder, {}, 0)
        same(await apply(bench, application, holder), Recorded([1], True), "the next attempt")
        application.commit()
    await is_left(bench, holder, {"k": [1]}, 1)


@shows("GST-ONCE", "joined", "effects", of=Host)
async def recorded_work_is_not_done_again(bench: Bench) -> None:
    """For a recorded key, `apply` returns the record, and does not run the work."""
    holder = await bench.claim(bench.workflow())
    await bench.checkpointer.record(holder, "k", "earlier")
    with bench.harness.blocking_application(bench.at) as application:
        recorded = await answers(apply(bench, application, holder), "apply for a recorded key")
        same(recorded, Recorded("earlier", False), "what apply gives")
        application.commit()
    await is_left(bench, holder, {"k": "earlier"}, 0)


@shows("GST-ONCE", "joined", "effects", of=Host, when=lambda description: description.interleaves)
async def a_record_that_comes_meanwhile_undoes_the_work(bench: Bench) -> None:
    """If the key is supplied during the work, `apply` raises, so that the caller rolls back."""
    holder = await bench.claim(bench.workflow())
    supply = from_thread(bench.checkpointer.supply(holder.workflow, "k", "other"))
    with bench.harness.blocking_application(bench.at) as application:
        await raises(apply(bench, application, holder, supply), Exception, "apply")
        application.rollback()
    await is_left(bench, holder, {"k": "other"}, 0)


@shows("GST-FENCED", "joined", "effects", of=Host)
async def a_superseded_pass_does_no_work(bench: Bench) -> None:
    """`apply` by a superseded pass is fenced before the work, so a commit stores nothing."""
    holder = await bench.claim(bench.workflow())
    await supersede(bench, holder)
    with bench.harness.blocking_application(bench.at) as application:
        await fenced(apply(bench, application, holder), "apply by a superseded pass")
        application.commit()
    await is_left(bench, holder, {}, 0)


@shows("GST-FENCED", "joined", "effects", of=Host, when=lambda description: description.interleaves)
async def a_pass_that_is_superseded_meanwhile_records_nothing(bench: Bench) -> None:
    """`apply` checks the claim again when it writes the record, after the work."""
    holder = await bench.claim(bench.workflow())
    with bench.harness.blocking_application(bench.at) as application:
        applying = apply(bench, application, holder, from_thread(supersede(bench, holder)))
        await fenced(applying, "apply by a pass that was superseded meanwhile")
        application.rollback()
    await is_left(bench, holder, {}, 0)


@shows("GST-OWN", "joined", "effects", of=Host)
async def work_cannot_commit(bench: Bench) -> None:
    """`apply` raises Misconfigured if the work commits, even if the work hides the error."""
    holder = await bench.claim(bench.workflow())
    with bench.harness.blocking_application(bench.at) as application:

        def commit_quietly() -> None:
            with suppress(Exception):
                application.commit()

        for commit in (application.commit, commit_quietly):
            await raises(apply(bench, application, holder, commit), Misconfigured, "apply")
            application.rollback()
            await is_left(bench, holder, {}, 0)


@shows("GST-DECIDED", "joined", "effects", of=Host, real=True)
async def it_waits_for_a_commit_under_way(bench: Bench) -> None:
    """`wait_for_guests` waits for an open transaction, so that a later `load` has its record."""
    holder = await bench.claim(bench.workflow())
    with bench.harness.blocking_application(bench.at) as application:
        await apply(bench, application, holder)
        waiting = asyncio.create_task(host_of(bench).wait_for_guests(holder.workflow))
        done, _ = await asyncio.wait([waiting], timeout=0.1)
        application.commit()
        await answers(waiting, "wait_for_guests after the commit")
        holds(not done, "wait_for_guests waits for the open transaction", "it returned")
    await is_left(bench, holder, {"k": [1]}, 1)


@shows("GST-TURN", of=SingleWriter)
async def steps_take_turns(bench: Bench) -> None:
    """A second step begins when the first has ended, even if the first has raised."""
    store = bench.durable
    assert isinstance(store, SingleWriter)
    events: list[str] = []

    async def step() -> None:
        with suppress(LookupError):
            async with store.step_turn():
                events.append("begins")
                await bench.checkpointer.load(bench.workflow())
                await sleep(0)
                events.append("ends")
                raise LookupError

    async def both() -> None:
        async with asyncio.TaskGroup() as steps:
            steps.create_task(step())
            steps.create_task(step())

    await answers(asyncio.create_task(both()), "two turns")
    same(events, ["begins", "ends", "begins", "ends"], "the order of two turns")


@shows("GST-HELD", "joined", of=SingleWriter)
async def the_lock_of_another_thread_is_not_the_callers(bench: Bench) -> None:
    """`is_locked_by_caller` ignores another thread's lock, for which a call only has to wait."""
    store = bench.durable
    assert isinstance(store, SingleWriter)
    guest = await host_of(bench).guest()
    with bench.harness.blocking_application(bench.at) as application:
        client = guest.joined(application.connection)
        await in_plain_thread(client.arrive(bench.workflow(), "input", 1))
        is_locked = await store.is_locked_by_caller()
        application.rollback()
    same(is_locked, False, "is_locked_by_caller beside the transaction of another thread")


@shows("GST-CALLER", "joined", of=WorkflowLocks)
async def only_a_workflow_of_the_open_transaction_is_refused(bench: Bench) -> None:
    """`refuse_callers_lock` refuses only a workflow that the open transaction has written to."""
    store = bench.durable
    assert isinstance(store, WorkflowLocks)
    workflow = bench.workflow()

    async def is_refused(asked: str) -> bool:
        try:
            await store.refuse_callers_lock(asked)
        except Misconfigured:
            return True
        return False

    guest = await host_of(bench).guest()
    with bench.harness.blocking_application(bench.at) as application:
        await guest.joined(application.connection).arrive(workflow, "input", 1)
        refused = [await is_refused(workflow), await is_refused(f"{workflow}-other")]
        application.commit()
    same(refused, [True, False], "whether the written workflow and another one are refused")
    same(await is_refused(workflow), False, "whether it is refused after the commit")
