"""Cases for every method: thread and event loop affinity, timeouts, and input validation."""

import asyncio
import os
import signal
import threading
import warnings
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta, timezone

from durable_conformance._suite._common import free, lists, unchanged
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import (
    NotApplicable,
    answers,
    good_time,
    holds,
    raises,
    same,
)
from durable_conformance._support.progress import note_late, note_progress
from durable_core.contract import Durable, Failed, Turn, Wait
from durable_core.errors import Fenced, Misconfigured, ReservedKey
from durable_core.keys import MAX_DURATION, storable

type Call = Callable[[], Coroutine[object, object, object]]

BAD_NAMES = ("", "a\0b", "\udc80", "x" * 1_001, "\u00e9" * 501)
ODD_NAMES = (
    "x" * 1_000,
    "\u00e9" * 500,
    " ",
    "\n",
    "input",
    "a/b'; -- \" \\ $1 %s {0} * \x01 e\u0301 \ufeff\u202e\U0001f600",
)
TEXTS = (
    "",
    "plain",
    "a\0b",
    "\udc80 \u00e9",
    "\u202e\U0001f600\n\r\t",
    "'; -- %s {0} $1 \\",
    "x" * 100_000,
)


def every_call(
    durable: Durable[object], turn: Turn, workflow: str, key: str = "k", once: str | None = None
) -> Mapping[str, Call]:
    """Returns a call of each method that does something in the store; `turn` is for those that need
    a pass or a delivery.
    """
    store, scheduler, holder, delivery = (
        durable.checkpointer,
        durable.scheduler,
        turn.holder,
        turn.delivery,
    )

    async def begin() -> object:
        return await durable.begin(NOW, LONG)

    return {
        "load": lambda: store.load(workflow),
        "history": lambda: store.history(workflow),
        "supply": lambda: store.supply(workflow, key, 1),
        "append": lambda: store.append(workflow, 1, once=once),
        "claim": lambda: store.claim(workflow, LONG, LONG),
        "record": lambda: store.record(holder, key, 1),
        "extend": lambda: store.extend(holder, LONG, LONG),
        "renew": lambda: store.renew(holder, LONG),
        "release": lambda: store.release(holder),
        "discard": lambda: store.discard(workflow),
        "make_due": lambda: scheduler.make_due(workflow),
        "next_delivery": lambda: scheduler.next_delivery(NOW),
        "renew of a delivery": lambda: scheduler.renew(delivery),
        "wake_at": lambda: scheduler.wake_at(delivery, delivery.due + LONG),
        "done": lambda: scheduler.done(delivery),
        "give_up": lambda: scheduler.give_up(delivery, "reason"),
        "given_up": lambda: scheduler.given_up(workflow),
        "cancel": lambda: scheduler.cancel(workflow),
        "arrive": lambda: durable.arrive(workflow, key, 1),
        "deliver": lambda: durable.deliver(workflow, 1, once=once),
        "delete": lambda: durable.delete(workflow),
        "begin": begin,
        "renew of a turn": lambda: durable.renew(turn),
        "finish": lambda: durable.finish(turn, 1),
        "pause": lambda: durable.pause(turn, None),
        "fail": lambda: durable.fail(turn, "reason", LONG),
        "hand_back": lambda: durable.hand_back(turn, LONG),
        "result": lambda: durable.result(workflow),
        "watch": lambda: durable.watch(workflow, NOW),
    }


async def begun(bench: Bench, workflow: str) -> Turn:
    """Starts a workflow and begins its turn."""
    await bench.durable.arrive(workflow, "input", 1)
    return await bench.turn(workflow)


# ----------------------------------------------------------------------------------------- ANY-HOME


def told(calls: Mapping[str, Call], seconds: float) -> str:
    """Makes the calls in a new event loop, and describes the first that is not rightly refused."""

    async def all_refused() -> str:
        for name, call in calls.items():
            try:
                async with asyncio.timeout(seconds):
                    await call()
            except Misconfigured, NotImplementedError:
                continue
            except BaseException as raised:
                return f"{name} raised {type(raised).__name__}: {raised}"
            return f"{name} answered"
        return "all are refused"

    return asyncio.run(all_refused())


async def refused_elsewhere(
    bench: Bench, run: Callable[[Callable[[], str]], Awaitable[str]], where: str
) -> None:
    """Checks that every method is refused where `run` calls it, and that nothing happened."""
    workflow = bench.workflow()
    turn = await begun(bench, workflow)
    calls, seconds = every_call(bench.durable, turn, workflow), good_time.get().total_seconds()
    async with unchanged(bench, workflow, f"calls {where}"):
        same(
            await run(lambda: told(calls, seconds)),
            "all are refused",
            f"what calls {where} come to: Misconfigured",
        )
    holds(
        await bench.durable.renew(turn) is not None,
        f"the turn is as it was after calls {where}",
        "lost",
    )
    await bench.nothing_due(f"every call {where} was refused")


@shows("ANY-HOME", real=True)
async def another_thread_is_refused(bench: Bench) -> None:
    """In another thread, with an event loop of its own, every method raises Misconfigured and
    changes nothing.
    """

    async def in_a_thread(work: Callable[[], str]) -> str:
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[str] = loop.create_future()

        def settle(outcome: str) -> None:
            if not answer.done():
                answer.set_result(outcome)

        thread = threading.Thread(
            target=lambda: loop.call_soon_threadsafe(settle, work()), daemon=True
        )
        thread.start()  # not joined, so that a store that hangs there does not block the run
        return await answer

    await refused_elsewhere(bench, in_a_thread, "in another thread")


@shows("ANY-HOME", real=True)
async def a_fork_is_refused(bench: Bench) -> None:
    """In a forked process every method raises Misconfigured and changes nothing."""
    if not hasattr(os, "fork"):
        raise NotApplicable("this system has no fork")
    await refused_elsewhere(bench, in_a_fork, "in a forked process")


async def in_a_fork(work: Callable[[], str]) -> str:
    """Forks, and returns what the work reports there. The child is killed if it takes too long."""
    source, sink = os.pipe()
    with warnings.catch_warnings():
        # Python warns of a fork in a process with threads, which is what this case tests.
        warnings.simplefilter("ignore", DeprecationWarning)
        child = os.fork()
    if child == 0:
        try:
            os.write(sink, work().encode(errors="replace")[:4_000])
        finally:
            os._exit(0)
    os.close(sink)
    limit = asyncio.get_running_loop().call_later(
        good_time.get().total_seconds() * 2, _killed, child
    )
    try:
        _, status = await asyncio.to_thread(os.waitpid, child, 0)
        return (
            os.read(source, 4_000).decode()
            or f"it ended with {os.waitstatus_to_exitcode(status)}, and said nothing"
        )
    finally:
        limit.cancel()
        os.close(source)


def _killed(process: int) -> None:
    with suppress(ProcessLookupError):
        os.kill(process, signal.SIGKILL)


# ----------------------------------------------------------------------------------------- ANY-ENDS


@shows("ANY-ENDS", "stall", real=True)
async def every_call_ends_when_nobody_answers(bench: Bench) -> None:
    """While whatever the store talks to is silent, each method returns or raises within the time
    that the store documents.
    """
    workflow = bench.workflow()
    turn = await begun(bench, workflow)
    async with bench.harness.stall(bench.at) as limit:
        within = limit + good_time.get() / 2  # slack for a busy machine

        async def ends(name: str, call: Call) -> None:
            task = asyncio.ensure_future(call())
            watch = bench.stopwatch()
            while not task.done() and watch() < within:
                note_progress()  # the store's limit may exceed the harness's patience
                await asyncio.wait([task], timeout=0.1)
            done = task.done()
            task.cancel()
            if not done:
                note_late()
            holds(done, f"{name} returns or raises within {limit}", f"nothing in {within}")
            if not task.cancelled():
                task.exception()  # marks the error as retrieved: any error is acceptable

        async with asyncio.TaskGroup() as group:
            for name, call in every_call(bench.durable, turn, workflow).items():
                group.create_task(ends(name, call))


# ---------------------------------------------------------------------------------------- ANY-VALID


async def refused(call: Awaitable[object], what: str) -> None:
    """Checks that a call raises a `ValueError` other than `ReservedKey`."""
    raised = await raises(call, ValueError, what)
    holds(
        not isinstance(raised, ReservedKey),
        f"{what}: a ValueError about the argument",
        repr(raised),
    )


TAKE_AN_ID = (
    *("load", "history", "supply", "append", "claim", "discard", "make_due", "given_up", "cancel"),
    *("arrive", "deliver", "delete", "result", "watch"),
)


@shows("ANY-VALID")
async def bad_names_are_refused_by_every_method(bench: Bench) -> None:
    """An id, key or `once` that is empty, has NUL or a lone surrogate, or more than 1 000 bytes is
    a ValueError, and nothing is done.
    """
    good = bench.workflow()
    turn = await begun(bench, good)
    async with unchanged(bench, good, "refused calls"):
        for bad in BAD_NAMES:
            calls = every_call(bench.durable, turn, bad)
            for name in TAKE_AN_ID:
                await refused(calls[name](), f"{name} of {bad[:10]!r}")
            await refused(
                bench.checkpointer.record(replace(turn.holder, workflow=bad), "k", 1),
                f"record of {bad[:10]!r}",
            )
            calls = every_call(bench.durable, turn, good, key=bad, once=bad)
            for name in ("supply", "record", "arrive", "append", "deliver"):
                await refused(calls[name](), f"{name} with {bad[:10]!r} as key or as `once`")
    await bench.nothing_due("every call was refused")


@shows("ANY-VALID")
async def odd_names_work_everywhere(bench: Bench) -> None:
    """Any other name of up to 1 000 bytes, or 1 032 with a reserved prefix, works everywhere."""
    for odd in ODD_NAMES:
        workflow = odd if len(odd.encode()) > 900 else f"{odd}{bench.at.name[:9]}"
        await answers(
            bench.durable.arrive(workflow, odd, odd),
            f"arrive of {workflow[:10]!r} under {odd[:10]!r}",
        )
        turn = await bench.turn(workflow)
        recorded = await answers(
            bench.checkpointer.record(turn.holder, f"{odd[:-9]}.", odd),
            f"record under {odd[:10]!r}",
        )
        same(recorded.value, odd, "what record gives")
        entry = await answers(
            bench.durable.deliver(workflow, odd, once=odd), f"deliver with once={odd[:10]!r}"
        )
        same(
            await bench.durable.deliver(workflow, 1, once=odd),
            entry,
            f"what a second deliver with once={odd[:10]!r} gives",
        )
        same(
            list(await bench.checkpointer.load(workflow)),
            [odd, f"{odd[:-9]}.", entry.key],
            "the keys of load",
        )
        for name, call in every_call(bench.durable, turn, workflow, key=odd, once=odd).items():
            await answers(_or_fenced(call()), f"{name} of {workflow[:10]!r} with {odd[:10]!r}")
        await bench.durable.delete(workflow)
    workflow = bench.workflow()
    for prefix in ("until:", "start:", "failed:"):
        key = prefix + "x" * 1_000
        await answers(
            bench.checkpointer.supply(workflow, key, 1), f"supply under {prefix!r} and 1 000 bytes"
        )
        await refused(
            bench.checkpointer.supply(workflow, prefix + "x" * 1_032, 1),
            f"supply under {prefix!r} and 1 032 bytes",
        )


async def _or_fenced(call: Awaitable[object]) -> object:
    try:
        return await call
    except Fenced as fenced:  # an earlier call of this case has ended the turn
        return fenced


@shows("ANY-VALID")
async def texts_for_people_are_never_refused(bench: Bench) -> None:
    """A reason, a traceback and a worker's name may be any text: it is kept, with escapes for what
    some store cannot hold.
    """
    for text in TEXTS:
        workflow, kept, name = bench.workflow(), storable(text), text[:200]
        await bench.durable.arrive(workflow, "input", 1)
        (turn,) = await answers(
            bench.durable.begin(LONG, LONG, worker=name), f"begin by the worker {name[:20]!r}"
        )
        await bench.checkpointer.record(turn.holder, "k", 1)
        same(
            (await bench.checkpointer.history(workflow))["k"].worker,
            storable(name),
            "the worker that history names",
        )
        waiting = [Wait("value", "k", None)]
        pause = bench.durable.pause(turn, turn.holder.at, waiting=waiting, reason=text, trace=text)
        await answers(pause, f"pause with the reason {text[:20]!r}")
        await _shown(bench, workflow, kept)
        await answers(
            bench.durable.fail(await bench.turn(workflow), text, None, trace=text),
            f"fail with {text[:20]!r}",
        )
        await _shown(bench, workflow, kept)
        same(await bench.scheduler.given_up(workflow), kept, "the reason that given_up returns")
        same(await bench.durable.result(workflow), Failed(kept), "result")


async def _shown(bench: Bench, workflow: str, text: str) -> None:
    if lists(bench.description):
        failure = await answers(bench.catalog.failure(workflow), "failure")
        same(
            failure and (failure.reason, failure.trace),
            (text, text),
            "reason and traceback that the catalog shows",
        )


@shows("ANY-VALID")
async def bad_numbers_are_refused(bench: Bench) -> None:
    """Durations of zero or less, naive instants, a negative skip, a limit or an attempt below one
    are ValueErrors.
    """
    holder = await bench.claim(bench.workflow())
    store, scheduler, durable = bench.checkpointer, bench.scheduler, bench.durable
    await durable.arrive(other := bench.workflow(), "k", 1)
    turn = await bench.turn(other)
    for bad in (NOW, -LONG):
        await refused(store.claim(bench.workflow(), bad, LONG), f"claim with a budget of {bad}")
        await refused(store.claim(bench.workflow(), LONG, bad), f"claim with a lease of {bad}")
        await refused(store.renew(holder, bad), f"renew with a lease of {bad}")
        await refused(store.extend(holder, bad, LONG), f"extend with a budget of {bad}")
        await refused(store.extend(holder, LONG, bad), f"extend with a lease of {bad}")
        await refused(_awaited(durable.begin(NOW, bad)), f"begin with a budget of {bad}")
    naive = datetime(2030, 1, 1)
    await refused(scheduler.wake_at(turn.delivery, naive), "wake_at with a naive instant")
    await refused(durable.pause(turn, naive), "pause until a naive instant")
    await refused(store.load(holder.workflow, skip=-1), "load with skip=-1")
    await refused(_awaited(durable.begin(NOW, LONG, limit=0)), "begin with limit=0")
    await refused(
        scheduler.wake_at(turn.delivery, await scheduler.now(), attempt=0), "wake_at with attempt=0"
    )
    await refused(
        scheduler.wake_at(turn.delivery, await scheduler.now(), lapses=-1), "wake_at with lapses=-1"
    )
    await refused(durable.fail(turn, "broken", LONG, attempt=0), "fail with attempt=0")
    await refused(durable.fail(turn, "broken", -LONG), "fail with a negative delay")
    beyond = datetime.max.replace(tzinfo=timezone(-LONG))
    await refused(durable.pause(turn, beyond), "pause until after the year 9999 in UTC")
    await refused(
        durable.finish(turn, 1, seen="7"), "finish with a `seen` that is no key of a message"
    )
    same(await answers(store.renew(holder, LONG), "renew"), True, "renew after refused calls only")
    holds(
        await durable.renew(turn) is not None,
        "the turn is as it was after refused calls only",
        "lost",
    )


@shows("ANY-VALID")
async def a_duration_beyond_the_limit_is_refused(bench: Bench) -> None:
    """A budget or a lease of more than a thousand years is a ValueError, and changes no claim."""
    store, holder = bench.checkpointer, await bench.claim(bench.workflow())
    unclaimed = bench.workflow()
    for bad in (MAX_DURATION + LONG, timedelta.max):
        await refused(store.claim(unclaimed, bad, LONG), f"claim with a budget of {bad}")
        await refused(store.claim(unclaimed, LONG, bad), f"claim with a lease of {bad}")
        await refused(store.extend(holder, bad, LONG), f"extend with a budget of {bad}")
        await refused(store.renew(holder, bad), f"renew with a lease of {bad}")
    await free(bench, unclaimed, "every claim was refused")
    same(await store.renew(holder, LONG), True, "renew after refused calls only")


async def _awaited(call: Awaitable[object]) -> object:
    return await call
