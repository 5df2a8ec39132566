"""Cases that need a second process: one that is killed, is stopped, or has a wrong clock."""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Sequence
from datetime import timedelta
from functools import partial

from durable_conformance._suite._common import (
    co_commits,
    for_each,
    free,
    held,
    joins,
    survives_kill,
    together,
    transacts,
    undoes,
)
from durable_conformance._suite._killing import FRACTIONS, killed_at_work
from durable_conformance._suite._trials import (
    Controls,
    Trial,
    delete_trials,
    observe,
    prepare_trials,
)
from durable_conformance._suite._writes import Write, for_another_process, writes_of
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import answers, fenced, holds, same
from durable_conformance._support.processes import Process
from durable_conformance._support.subprocess_main import EffectOf
from durable_core.contract import Checkpointer, Finished, Pass, Recorded, Turn

HOUR = timedelta(hours=1)
TICK = timedelta(milliseconds=2)

_WRITES_AT_ONCE = 10  # kept small, since a store may read all its data in each call


# ------------------------------------------------------------------------------------- checkpointer


@shows("CKP-LOAD-SHARED", "processes", real=True)
async def a_second_process_sees_the_same(bench: Bench) -> None:
    """Two processes take turns at each write: one makes it, and the other repeats or reads it."""
    writes = for_another_process(writes_of(bench))
    for first in range(0, len(writes), _WRITES_AT_ONCE):
        await _take_turns(bench, writes[first : first + _WRITES_AT_ONCE])


async def _take_turns(bench: Bench, writes: Sequence[Write]) -> None:
    controls = await Controls.measure(bench, writes)
    await delete_trials(bench, controls.trials)
    for is_writer_here in (False, True):
        trials = await prepare_trials(bench, writes)
        # It opens the store while workflows are in all those states.
        process = await bench.process()
        here, there = bench.durable, process.like(bench.durable)
        writer, reader = (here, there) if is_writer_here else (there, here)
        await for_each(trials, partial(Trial.run, through=writer))
        for trial in trials:
            written = await writer.checkpointer.history(trial.target.workflow)
            read = await reader.checkpointer.history(trial.target.workflow)
            same(dict(read), dict(written), "the history in the other process")
            if is_writer_here and trial.write.is_repeatable:
                await trial.run(reader)
        await observe(bench, trials, reader)
        for trial in trials:
            controls.judge(trial, f"{'repeated' if is_writer_here else 'made'} by another process")
        await process.aclose()
        await delete_trials(bench, trials)


@shows("CKP-RECORD-DURABLE", "processes", real=True, when=survives_kill)
async def it_outlives_the_process_that_wrote_it(bench: Bench) -> None:
    """Every record that was acknowledged before SIGKILL is there."""
    process, workflow, acknowledged = await bench.process(), bench.workflow(), list[str]()
    holder = await bench.claim(workflow, by=process.checkpointer)

    async def write() -> object:
        while True:
            key = f"k{len(acknowledged)}"
            await process.checkpointer.record(holder, key, key)
            acknowledged.append(key)

    await killed_at_work(bench, process, asyncio.create_task(write()))
    loaded = await bench.checkpointer.load(workflow)
    missing = [key for key in acknowledged if key not in loaded]
    holds(
        not missing,
        f"all {len(acknowledged)} acknowledged records are there after SIGKILL",
        f"{missing[-5:]} are missing",
    )
    holds(
        len(loaded) <= len(acknowledged) + 1,
        "and at most one more, which was in flight",
        len(loaded),
    )


@shows("CKP-RECORD-DURABLE", "kill", real=True, when=survives_kill)
async def it_outlives_the_server(bench: Bench) -> None:
    """Every record that was acknowledged before the server's SIGKILL is there after it."""
    holder = await bench.claim(bench.workflow())
    for number in range(30):
        await bench.checkpointer.record(holder, f"k{number}", number)
    await bench.harness.kill(bench.at)
    await bench.reopen()
    same(
        len(await bench.checkpointer.load(holder.workflow)),
        30,
        "how many of thirty acknowledged records are there after SIGKILL",
    )


@shows("CKP-SUPPLY-DURABLE", "processes", real=True, when=survives_kill)
async def a_supply_outlives_its_process(bench: Bench) -> None:
    """Every supply and entry that was acknowledged before SIGKILL is there."""
    process, workflow, acknowledged = await bench.process(), bench.workflow(), list[str]()

    async def write() -> object:
        while True:
            key = f"k{len(acknowledged)}"
            await process.checkpointer.supply(workflow, key, key)
            acknowledged.append(key)
            acknowledged.append((await process.checkpointer.append(workflow, key)).key)

    await killed_at_work(bench, process, asyncio.create_task(write()))
    loaded = await bench.checkpointer.load(workflow)
    missing = [key for key in acknowledged if key not in loaded]
    holds(
        not missing,
        f"all {len(acknowledged)} acknowledged writes are there after SIGKILL",
        f"{missing[-5:]} are missing",
    )


@shows("CKP-CLAIM-ONE", "processes", real=True)
async def of_several_processes_one_is_granted(bench: Bench) -> None:
    """Concurrent claims, in this process and two others: one pass for each workflow."""
    stores = [(await bench.process()).checkpointer for _ in range(2)]
    # Last, or the local claim may win before the other processes are even asked.
    stores.append(bench.checkpointer)
    races, is_time_up = 200, bench.allow(0.5)
    for done in range(races):
        if done >= 15 and is_time_up():
            bench.leave_out(f"{races - done} of {races} races for a claim")
            return
        workflow = bench.workflow()
        given = await answers(
            together(*(store.claim(workflow, LONG, LONG) for store in stores * 2)),
            "six concurrent claims, in three processes",
        )
        same(
            sum(holder is not None for holder in given),
            1,
            "how many of six claims in three processes are granted",
        )


@shows("CKP-CLAIM-RISING", "processes", real=True, short=True)
async def tokens_rise_over_processes(bench: Bench) -> None:
    """In whichever process it is claimed, and after one was killed, the next token is larger."""
    one, other, workflow, last = await bench.process(), await bench.process(), bench.workflow(), -1
    for store in (
        one.checkpointer,
        other.checkpointer,
        bench.checkpointer,
        one.checkpointer,
        other.checkpointer,
    ):
        holder = await bench.claim(workflow, by=store)
        holds(holder.token > last, f"a token above {last}", holder)
        last = holder.token
        await store.release(holder)
    old = await bench.claim(workflow, LONG, bench.window, by=one.checkpointer)
    await one.kill()
    await bench.elapse(bench.window)
    new = await bench.claim(workflow)
    holds(new.token > old.token, f"a token above {old.token}, after its process was killed", new)


@shows("CKP-RECORD-FENCED", "processes", real=True, short=True)
async def a_process_stopped_past_its_lease_is_refused(bench: Bench) -> None:
    """A holder that stood still while another took over is fenced at every write, and changes
    nothing, when it resumes.
    """
    process, workflow = await bench.process(), bench.workflow()
    old = await bench.claim(workflow, LONG, bench.window, by=process.checkpointer)
    await process.checkpointer.record(old, "before", 1)
    process.freeze()
    writing = asyncio.create_task(_record(process, old))
    await bench.elapse(bench.window)
    new = await free(bench, workflow, "the holder's process was paused for a whole lease")
    await bench.checkpointer.record(new, "a", "new")
    process.thaw()
    await fenced(writing, "a record that was sent before the stop and arrives after the next claim")
    await fenced(
        process.checkpointer.record(old, "b", "old"), "a record by the process that had stood still"
    )
    same(
        await process.checkpointer.renew(old, LONG),
        False,
        "renew by the process that had stood still",
    )
    await process.checkpointer.release(old)
    await held(bench, workflow, "a release by the process that had stood still")
    same(await bench.checkpointer.load(workflow), {"before": 1, "a": "new"}, "load")


async def _record(process: Process, holder: object) -> object:
    return await process.ask("checkpointer", "record", (holder, "a", "old"), {})


@shows("CKP-CLAIM-LAPSE", "processes", real=True, short=True)
async def a_killed_holder_is_followed_within_its_window(bench: Bench) -> None:
    """A killed holder's workflow is free after one lease, however long its budget is."""
    process, workflow = await bench.process(), bench.workflow()
    await bench.claim(workflow, LONG, bench.window, by=process.checkpointer)
    await process.kill()
    await bench.elapse(bench.window)
    await free(bench, workflow, "the holder's process was killed, and its lease has expired")


# -------------------------------------------------------------------------------------- whose clock


@shows("CKP-CLAIM-CLOCK", "clock", short=True)
async def time_that_passes_elsewhere_ends_nothing(bench: Bench) -> None:
    """With the store's clock standing still a claim does not expire, and when the clock moves it
    does, immediately.
    """
    holder = await bench.claim(bench.workflow(), LONG, timedelta(milliseconds=30))
    await sleep(0.06)
    await held(bench, holder.workflow, "the store's clock stands still")
    await bench.elapse(timedelta(milliseconds=30))
    again = await free(bench, holder.workflow, "the store's clock has moved by the lease duration")
    same(
        again.at - holder.at,
        timedelta(milliseconds=30),
        "the time between the two passes, by the store's clock",
    )


@shows("CKP-CLAIM-CLOCK", "processes", "skew", real=True, short=True)
async def a_clients_wrong_clock_does_not_matter(bench: Bench) -> None:
    """A client an hour ahead takes over no live claim, and one an hour behind holds its own no
    longer than anybody.
    """
    for skew in (HOUR, -HOUR):
        process = await bench.process(skew=skew)
        mine = await bench.claim(bench.workflow(), LONG / 2, LONG / 2)
        given = await answers(
            process.checkpointer.claim(mine.workflow, LONG, LONG),
            "a claim by a client whose clock is wrong",
        )
        same(given, None, f"a claim of a live workflow by a client whose clock is wrong by {skew}")
        before = await bench.scheduler.now()
        theirs = await bench.claim(bench.workflow(), LONG, bench.window, by=process.checkpointer)
        after = await bench.scheduler.now()
        holds(
            before - TICK <= theirs.at <= after + TICK,
            f"its pass begins by the store's clock, between {before} and {after}",
            theirs,
        )
        await bench.elapse(bench.window)
        await free(
            bench,
            theirs.workflow,
            f"the lease of a client whose clock is wrong by {skew} has expired",
        )


@shows("CKP-CLAIM-CLOCK", "joined", real=True, short=True, when=joins)
async def it_is_read_when_the_decision_is_made(bench: Bench) -> None:
    """A claim that had to wait for another's commit counts its lease from when it was granted."""
    workflow = bench.workflow()
    async with bench.harness.application(bench.at) as application:
        await application.client.arrive(workflow, "k", 1)
        claiming = asyncio.create_task(_claimed(bench, workflow))
        await sleep(bench.window.total_seconds() * 1.2)
        waited, moment = not claiming.done(), await bench.scheduler.now()
        # A store that has let the claim go first may refuse the commit as a conflict.
        await (application.commit() if waited else application.rollback())
    holder = await answers(claiming, "a claim beside an application's transaction")
    if waited:
        holds(
            isinstance(holder, Pass) and holder.at >= moment,
            f"a claim that waited until {moment} begins no earlier",
            holder,
        )
        await held(
            bench, workflow, "a claim that waited longer than its lease is live when it is granted"
        )


async def _claimed(bench: Bench, workflow: str) -> object:
    return await bench.checkpointer.claim(workflow, LONG, bench.window)


@shows("CKP-HISTORY-TIME", "processes", "skew", real=True)
async def a_clients_wrong_clock_stamps_nothing(bench: Bench) -> None:
    """What a client whose clock is an hour ahead writes has the store's time."""
    process, workflow = await bench.process(skew=HOUR), bench.workflow()
    before = await bench.scheduler.now()
    await process.checkpointer.supply(workflow, "k", 1)
    after = await bench.scheduler.now()
    at = (await bench.checkpointer.history(workflow))["k"].at
    holds(before - TICK <= at <= after + TICK, f"a time between {before} and {after}", at)
    now = await process.scheduler.now()
    holds(after - TICK <= now <= after + HOUR / 2, "now() of that client is the store's clock", now)


@shows("SCH-WAKE-NOT-BEFORE", "processes", "skew", real=True)
async def a_clients_wrong_clock_wakes_nobody(bench: Bench) -> None:
    """A client whose clock is an hour ahead is given no sleeper that is due in half an hour."""
    process, workflow = await bench.process(skew=HOUR), bench.workflow()
    await bench.scheduler.make_due(workflow)
    await bench.scheduler.wake_at(
        await bench.take(workflow), await bench.scheduler.now() + HOUR / 2
    )
    given = await answers(
        process.scheduler.next_delivery(NOW), "next_delivery by a client whose clock is wrong"
    )
    same(given, None, "what a client whose clock is an hour ahead is given")


# ------------------------------------------------------------------------------------------ effects


@shows("CKP-TRANSACT-ATOMIC", "processes", "effects", real=True, when=undoes, short=True)
async def a_process_killed_in_its_effect_leaves_nothing(bench: Bench) -> None:
    """A kill during an effect leaves neither effect nor record, and the next pass runs it once."""
    process, workflow = await bench.process(), bench.workflow()
    old = await bench.claim(workflow, LONG, bench.window, by=process.checkpointer)
    dying = asyncio.create_task(_transact(process, old, "k", EffectOf("c", kills=True)))
    await asyncio.wait([dying], timeout=5)
    await process.kill()
    await asyncio.wait([dying])
    holds(
        dying.exception() is not None,
        "a transact whose process died in its effect gives no answer",
        dying,
    )
    applied, loaded = await bench.effects.applied("c"), await bench.checkpointer.load(workflow)
    holds(
        applied == len(loaded),
        "as many effects as records after a process died in its effect",
        f"{applied} and {loaded}",
    )
    await bench.elapse(bench.window)
    new = await free(bench, workflow, "the holder's process was killed")
    await answers(
        bench.checkpointer.transact(new, "k", bench.effects.add("c", "again")),
        "the next pass's transact",
    )
    same(await bench.effects.applied("c"), 1, "how often the effect is applied in the end")


async def _transact(process: Process, holder: object, key: str, effect: EffectOf) -> object:
    return await process.ask("checkpointer", "transact", (holder, key, effect), {})


@shows("CKP-TRANSACT-ONCE", "processes", "effects", real=True, when=transacts)
async def it_is_applied_once_over_crashes(bench: Bench) -> None:
    """Each effect is applied once, although processes are killed at any moment among them."""
    workflow, keys = bench.workflow(), ["k0"]  # only the last key is unacknowledged

    async def work(process: Process, holder: Pass) -> None:
        while True:
            await _transact(process, holder, keys[-1], EffectOf(keys[-1]))
            keys.append(f"k{len(keys)}")

    fractions, is_time_up = FRACTIONS * 4, bench.allow(1)
    for done, fraction in enumerate(fractions):
        if done >= len(FRACTIONS) and is_time_up():
            bench.leave_out(f"{len(fractions) - done} of {len(fractions)} kills among effects")
            break
        process = await bench.process()
        holder = await _claim_when_free(bench, process.checkpointer, workflow, bench.window)
        await killed_at_work(bench, process, asyncio.create_task(work(process, holder)), fraction)
        await bench.elapse(bench.window)
    last = await _claim_when_free(bench, bench.checkpointer, workflow, LONG)
    for key in keys:
        same(
            await answers(
                bench.checkpointer.transact(last, key, bench.effects.add(key, "done")), "transact"
            ),
            "done",
            "what transact gives",
        )
        same(
            await bench.effects.applied(key),
            1,
            f"how often the effect of {key!r} is applied, over several crashes",
        )


async def _claim_when_free(
    bench: Bench, store: Checkpointer, workflow: str, lease: timedelta
) -> Pass:
    """Polls for the claim, since a late commit of a killed holder may have renewed its lease."""

    async def claim() -> Pass:
        while (holder := await store.claim(workflow, LONG, lease)) is None:
            await sleep(bench.window.total_seconds() / 4)
        return holder

    return await answers(claim(), "a claim of a workflow whose holder was killed", times=6)


# ------------------------------------------------------------------------------- scheduler, durable


@shows("SCH-READY-EVENTUALLY", "processes", real=True, short=True)
async def though_the_takers_process_is_killed(bench: Bench) -> None:
    """A killed process's delivery is redelivered within its lease, and the expiry is counted."""
    process, workflow = await bench.process(), bench.workflow()
    await bench.scheduler.make_due(workflow)
    await bench.take(workflow, by=process.scheduler)
    await process.kill()
    await bench.scheduler.make_due(workflow)
    await bench.elapse(bench.scheduler.lease)
    again = await bench.take(workflow)
    same(
        (again.attempt, again.lapses),
        (2, 1),
        "attempt and lapses of what a killed process had taken",
    )
    await bench.scheduler.done(again)


@shows("SCH-DONE-STALE", "processes", real=True, short=True)
async def nor_does_one_from_a_process_that_stood_still(bench: Bench) -> None:
    """A consumer that was paused past its lease and then acknowledges does not take the delivery
    from its current holder.
    """
    process, workflow = await bench.process(), bench.workflow()
    await bench.scheduler.make_due(workflow)
    old = await bench.take(workflow, by=process.scheduler)
    process.freeze()
    await bench.elapse(bench.scheduler.lease)
    new = await bench.take(workflow)
    process.thaw()
    await answers(process.scheduler.done(old), "done by a process that had stood still")
    await bench.nothing_due("the new taker has it")
    await bench.elapse(bench.scheduler.lease)
    again = await bench.take(workflow)
    same(again.lapses, new.lapses + 1, "the lapses of what the new taker left to expire")


@shows("SCH-NEXT-WAIT", "processes", real=True)
async def so_does_what_another_process_makes_ready(bench: Bench) -> None:
    """A wakeup from another process ends the wait within the poll interval that describe() states,
    and some slack.
    """
    process, workflow = await bench.process(), bench.workflow()
    waiting = asyncio.create_task(_next(bench))
    await sleep(0.05)
    await process.scheduler.make_due(workflow)
    delivery = await answers(waiting, "next_delivery, when another process made something due")
    same(getattr(delivery, "workflow", None), workflow, "the workflow of the delivery")


async def _next(bench: Bench) -> object:
    return await bench.scheduler.next_delivery(LONG)


@shows("DUR-CO-COMMIT", "processes", real=True, when=co_commits)
async def a_killed_client_shows_both_or_neither(bench: Bench) -> None:
    """Of a client that is killed while it starts one workflow after another, each has its value and
    its wakeup, or neither.
    """
    for life, fraction in enumerate(FRACTIONS):
        process, prefix = await bench.process(), bench.workflow(f"life{life}")

        started = [0]

        async def start(
            process: Process = process, prefix: str = prefix, started: list[int] = started
        ) -> object:
            for number in range(10_000):
                started[0] = number + 1
                await process.durable.arrive(f"{prefix}.{number}", "input", number)
            return None

        await killed_at_work(bench, process, asyncio.create_task(start()), fraction)
        # A server may still commit what the client had sent when it was killed. So a workflow with
        # a value before the queue is read must be in the queue, and one in the queue must have a
        # value afterwards.
        names = [f"{prefix}.{number}" for number in range(started[0] + 2)]
        before = {workflow for workflow in names if await bench.checkpointer.load(workflow)}
        woken: set[str] = set()
        while (delivery := await bench.scheduler.next_delivery(NOW)) is not None:
            woken.add(delivery.workflow)
            await bench.scheduler.done(delivery)
        same(sorted(before - woken), [], "the workflows that have their value and no wakeup")
        valueless = [
            workflow for workflow in sorted(woken) if not await bench.checkpointer.load(workflow)
        ]
        same(valueless, [], "the workflows that have their wakeup and no value")


@shows("DUR-CO-COMMIT", "processes", real=True, when=co_commits, short=True)
async def a_killed_worker_shows_both_or_neither(bench: Bench) -> None:
    """Of a worker that is killed while it finishes workflows, each is finished and acknowledged, or
    is redelivered.
    """
    process = await bench.process()
    workflows = [bench.workflow() for _ in range(60)]
    for workflow in workflows:
        await bench.durable.arrive(workflow, "input", workflow)

    async def work(turns: Sequence[Turn]) -> object:
        while turns:
            for turn in turns:
                await process.durable.finish(turn, turn.holder.workflow)
            turns = await process.durable.begin(NOW, LONG)
        return None

    first = await answers(process.durable.begin(NOW, LONG), "begin by another process")
    await killed_at_work(bench, process, asyncio.create_task(work(first)))
    await bench.elapse(bench.scheduler.lease)
    back: set[str] = set()
    # Wait a lease: the server may have committed a take of the worker after the kill.
    while turns := await bench.durable.begin(bench.scheduler.lease, LONG):
        for turn in turns:
            back.add(turn.holder.workflow)
            await bench.durable.pause(turn, None)
    for workflow in workflows:
        finished = await bench.durable.result(workflow) == Finished(workflow)
        same(
            (finished, workflow in back),
            (finished, not finished),
            f"whether {workflow!r} is finished, and whether it comes back",
        )


@shows("DUR-RESULT", "processes", real=True)
async def a_watch_sees_another_process(bench: Bench) -> None:
    """`watch` returns when another process finishes the workflow, and both see the result."""
    process, workflow = await bench.process(lease=LONG), bench.workflow()
    await process.durable.arrive(workflow, "input", 1)
    (turn,) = await answers(
        process.durable.begin(timedelta(seconds=5), LONG), "begin by another process"
    )
    watching = asyncio.create_task(bench.durable.watch(workflow, LONG))
    await sleep(0.03)
    same(
        await process.durable.finish(turn, ["done"]), Recorded(["done"], True), "what finish gives"
    )
    await answers(watching, "watch, when another process finished the workflow")
    for durable in (bench.durable, process.durable):
        same(await durable.result(workflow), Finished(["done"]), "result")


@shows("DUR-DESCRIBE", "processes", real=True, when=survives_kill)
async def a_kill_is_survived_as_it_says(bench: Bench) -> None:
    """If the store declares `survives_kill`, a killed process's acknowledged writes remain."""
    process, workflow = await bench.process(), bench.workflow()
    await process.durable.arrive(workflow, "k", 1)
    await process.kill()
    same(
        await bench.checkpointer.load(workflow),
        {"k": 1},
        "load after the kill of the process that wrote",
    )
    await bench.take(workflow)
