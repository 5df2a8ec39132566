"""The reader, `replay` and `fork` on histories that have events."""

import asyncio
from contextlib import suppress

import pytest
from services import CANCELLED, HOUR, ID, has_failed

from durable_conformance.testing import replay
from durable_core import Cancelled, Finished, Retry, status
from durable_core.history.reader import Reader
from durable_flow.fork import fork

FORK = "main/2"


async def reader_of(w, workflow=ID):
    return Reader(await w.store.checkpointer.load(workflow))


def shipping(w):
    async def main(run):
        await w.step(run, "charge")
        await w.step(run, "ship")
        return await w.step(run, "mail")

    return main


def refunding(w):
    async def main(run):
        await w.step(run, "charge")
        try:
            await w.step(run, "ship")
        except ConnectionError:
            await w.step(run, "refund")
        return await w.step(run, "mail")

    return main


def racing(w):
    async def main(run):
        waits = [asyncio.create_task(run.sleep(f"nap {n}", n * HOUR)) for n in (2, 1)]
        done, _ = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        await w.step(run, f"winner {waits.index(done.pop())}")
        return await w.step(run, "mail")

    return main


# The reader


async def test_the_workers_retries_are_attempts_of_their_step(w):
    await w.start(shipping(w), ship=2)
    ship = (await reader_of(w)).call("ship")
    assert (ship.kind, ship.ending, ship.has_failed) == ("step", None, False)
    assert ship.retry_due == (await status(w.store, ID)).due

    assert await w.work(2) == Finished("mail")
    ship = (await reader_of(w)).call("ship")
    assert [(one.number, one.kind, one.message) for one in ship.attempts] == [
        (1, "ConnectionError", "ship"),
        (2, "ConnectionError", "ship"),
    ]
    assert ship.ending.value == "ship"


async def test_a_retry_of_the_workflow_begins_a_new_round(w):
    await w.start(shipping(w), ship=4)
    assert has_failed(await w.work(2))
    ship = (await reader_of(w)).call("ship")
    assert (ship.ending.how, ship.ending.failure.kind) == ("raised", "ConnectionError")
    assert (ship.has_failed, ship.retry_due) == (True, None)

    await w.retry()
    await w.work()
    reader = await reader_of(w)
    assert [one.number for one in reader.call("ship").attempts] == [1, 2, 3, 1]
    assert not reader.call("ship").has_failed
    assert [event.what for event in reader.events() if event.call == "ship"] == [
        *["attempt failed"] * 3,
        "reopened",
        "attempt failed",
    ]


async def test_a_repeated_call_has_the_name_that_the_workflow_gave_it(w):
    async def main(run):
        for _ in range(3):
            with suppress(ConnectionError):
                return await w.step(run, "ship")
        return None

    assert await w.start(main, ship=2) == Finished("ship")
    (ship,) = (await reader_of(w)).calls()
    assert (ship.name, len(ship.attempts), ship.ending.how) == ("ship", 2, "value")


async def test_a_cancelled_and_an_interrupted_step_say_so(w):
    async def main(run):
        with suppress(TimeoutError):
            async with asyncio.timeout(3600):
                await w.step(run, "quote", retry=Retry(first=9 * HOUR, most=9 * HOUR))
        await w.step(run, "ship", retry=Retry(first=9 * HOUR, most=9 * HOUR))

    await w.start(main, quote=1, ship=1)
    assert {wait.key for wait in (await status(w.store, ID)).waiting} == {
        "quote",
        "an asyncio timer",
    }
    await w.work(1)
    await w.cancel()
    assert await w.work() == CANCELLED
    endings = {call.name: call.ending.how for call in (await reader_of(w)).calls()}
    assert endings == {"quote": "interrupted", "ship": "cancelled"}


async def test_an_event_of_a_later_release_hides_no_other(w):
    await w.start(refunding(w), ship=1)
    records = await w.store.checkpointer.load(ID)
    records["life:events:1"] = [{"event": "teleported"}, *records["life:events:1"]]
    assert Reader(records).call("ship").has_failed


# `replay`


@pytest.mark.parametrize("program", [shipping, refunding, racing])
@pytest.mark.parametrize("ship", [0, 1, 9])
@pytest.mark.parametrize("hours", [0, 3])
async def test_a_history_fits_its_own_code_and_stays_as_it_is(w, program, ship, hours):
    await w.start(program(w), ship=ship)
    await w.work(hours)
    before = await w.keys(), list(w.tried)
    replayed = await replay(w.store, ID, program(w))
    assert (replayed.problems, replayed.unread) == ((), ())
    assert (await w.keys(), w.tried) == before


async def test_replay_reports_code_that_has_lost_its_handler(w):
    await w.start(refunding(w), ship=1)
    assert not await replay(w.store, ID, shipping(w))


async def test_replay_reports_what_the_next_step_would_refuse(w):
    async def main(run):
        with suppress(TimeoutError):
            await asyncio.wait_for(run.child("ask", "nobody/1", returns=str), 3600)
        await w.step(run, "ship")

    await w.start(main)
    w.clock.advance(2 * HOUR)
    assert "cancellable=True" in str(await replay(w.store, ID, main))


# Forks


@pytest.mark.parametrize(
    ("program", "failures", "before", "done"),
    [
        (refunding, 1, "mail", ["mail"]),
        (refunding, 1, "refund", ["refund", "mail"]),
        (refunding, 1, "ship", ["ship", "mail"]),
        (shipping, 2, "mail", ["mail"]),
        (shipping, 2, "ship", ["ship", "mail"]),
        (shipping, 3, "ship", ["ship", "mail"]),
        (racing, 0, "winner 1", ["winner 1", "mail"]),
    ],
)
async def test_a_fork_takes_the_same_path_and_waits_for_no_backoff(
    w, program, failures, before, done
):
    await w.start(program(w), ship=failures)
    await w.work(3)
    w.tried.clear()
    await fork(w.store, ID, FORK, before=before)
    await w.work()
    assert (await w.result(FORK), w.tried) == (Finished("mail"), done)


async def test_a_fork_has_the_attempts_only_of_the_steps_that_it_copies(w):
    await w.start(shipping(w), charge=1, ship=1)
    await w.work(2)
    await fork(w.store, ID, FORK, before="ship")
    reader = await reader_of(w, FORK)
    assert [len(reader.call(step).attempts) for step in ("charge", "ship")] == [1, 0]


async def test_a_fork_is_not_cancelled_with_its_source(w):
    async def main(run):
        try:
            await asyncio.gather(run.sleep("one", HOUR), run.sleep("two", HOUR))
        except Cancelled:
            await w.step(run, "refund")
            raise
        return await w.step(run, "ship")

    await w.start(main)
    await w.cancel()
    assert await w.work() == CANCELLED
    await fork(w.store, ID, FORK, before="refund")
    await w.work(1)
    assert (await w.result(FORK), w.done) == (Finished("ship"), ["refund", "ship"])
