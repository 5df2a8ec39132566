"""A request with `steps=False` that does not return blocks one worker, and can be skipped."""

import asyncio
import threading
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import wraps
from uuid import uuid4

import pytest
from entity_bench import DAY, HOUR, MINUTE, MOMENT, START, Bench, Mortal

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import simulate
from durable_core import Fenced, GiveUp
from durable_core.errors import Misconfigured
from durable_flow import BlockingClient, CurrentRequest, Refused, Retry, entity, workflow
from durable_flow.jobs._running.deadlocks import find_suspect
from durable_flow.runtime import Run, cancel, delete, revive, workflows

A_WHILE = timedelta(seconds=4)  # more than a twentieth of the lease
WHOLE = "durable:request"


class Plans(Bench):
    """An entity that lists words, and hangs at one `place` for the word "bad", also of a timer.

    Attributes:
        blocked: How many workers it has blocked. For the store, those have died.
        threads: The other threads in which it has hung. `release` lets them go on.
        afterwards: What it calls then.
    """

    def __init__(self, place="function", is_wrapped=False):
        self.blocked, self.threads, self.mailed = 0, [], []
        self.afterwards = lambda: None
        self._mortal, self._released = None, threading.Event()

        def reach(here, words):
            if here == place and "bad" in words and self._mortal is not None:
                self._hang()

        @dataclass
        class Plan:
            words: list[str] = field(default_factory=list)

            def __post_init__(self):
                reach("validator", self.words)

            def timers(self):
                reach("timers", self.words)
                return [(START + HOUR, "bad")] if "alarm" in self.words else []

        @workflow
        async def mail(run: Run, word: str) -> None:
            self.mailed.append(word)

        @entity(steps=False, timers=Plan.timers)
        def plan(request: CurrentRequest, word: str, state: Plan) -> None:
            reach("function", [word])
            state.words.append(word)
            request.then(mail, word)

        @wraps(plan)
        async def wrapper(run):
            return await plan(run)

        super().__init__()
        self.functions = {"plan": wrapper if is_wrapped else plan, "mail": mail}
        self.plan, self.mail = plan, mail

    def _hang(self):
        if threading.current_thread() is threading.main_thread():
            self.blocked += not self._mortal.is_dead
            self._mortal.die()
        elif not self._released.is_set():
            self.threads.append(threading.current_thread())
            self._released.wait()
            self.afterwards()

    async def work(self, after=MOMENT):
        self.clock.advance(after)
        self._mortal = Mortal(self.store)
        with suppress(Fenced):
            await self.worker(self._mortal.store).settle(self.functions)

    @asynccontextmanager
    async def hanging(self, after=5 * MINUTE):
        """Has a worker run the block, once the request hangs in its thread."""
        count = len(self.threads)
        self.clock.advance(after)
        self._mortal = Mortal(self.store)
        async with self.worker(self._mortal.store, grace=MOMENT).running(self.functions):
            await until(lambda: len(self.threads) > count or self._mortal.is_dead)
            assert self.blocked == 1
            yield

    async def release(self):
        self._released.set()
        await until(lambda: not any(thread.is_alive() for thread in self.threads))

    async def send(self, *words):
        for word in words:
            await self.plan.send(self.store, 1, word, once=word)

    async def words(self):
        self._mortal = None
        return (await self.plan.state(self.store, 1)).words


async def until(condition):
    async with asyncio.timeout(20):
        while not condition():  # noqa: ASYNC110 - a thread or a log has no event
            await asyncio.sleep(0.005)


async def blocked_once(**options):
    bench = Plans(**options)
    await bench.send("a", "bad", "b")
    await bench.work()
    return bench


@pytest.mark.parametrize("place", ["function", "timers", "validator"])
@pytest.mark.parametrize("way", ["in a batch", "wrapped", "without Filer"])
async def test_the_log_names_it_and_its_command_frees_the_key(place, way, caplog, monkeypatch):
    """RUN-ENTITY-HANG: while the thread still hangs, and whatever that does later."""
    if way == "without Filer":
        monkeypatch.delattr(MemoryDurable, "file")
    bench = await blocked_once(place=place, is_wrapped=way == "wrapped")
    async with bench.hanging():
        bench.clock.advance(A_WHILE)
        await until(lambda: "plan/1/bad: has not returned from " in caplog.text)
        assert f"`durable cancel plan/1/bad --give-up {WHOLE}`" in caplog.text
        assert "test_hanging.py" in caplog.messages[-1]

        await cancel(bench.store, "plan/1/bad", "it hangs", give_up=WHOLE)
        bench.clock.advance(A_WHILE)
        await until(lambda: "b" in bench.mailed)
        await bench.release()
    await bench.work(after=HOUR)
    assert await bench.words() == bench.mailed == ["a", "b"]
    with pytest.raises(Refused, match="was skipped: it hangs"):
        await bench.ask(bench.plan, 1, "bad", "bad")


async def test_other_work_goes_on_and_a_slow_request_takes_effect_once():
    """RUN-ENTITY-HANG: a plain `cancel` does not skip it."""
    bench = await blocked_once()
    async with bench.hanging():
        await cancel(bench.store, "plan/1/bad")
        bench.clock.advance(A_WHILE)
        await bench.mail.start(bench.store, 1, "other")
        await until(lambda: "other" in bench.mailed)
        await bench.release()
        await until(lambda: "b" in bench.mailed)
    assert await bench.words() == ["a", "bad", "b"]
    assert (bench.mailed, len(bench.threads)) == (["a", "other", "bad", "b"], 1)


@pytest.mark.parametrize("is_wrapped", [False, True])
async def test_it_blocks_no_worker_after_a_shutdown_and_is_not_called_once_given_up(is_wrapped):
    """RUN-ENTITY-HANG, RUN-ENTITY-CANCEL"""
    bench = await blocked_once(is_wrapped=is_wrapped)
    for _ in range(2):
        async with bench.hanging():
            pass
    await bench.release()
    await cancel(bench.store, "plan/1/bad", give_up=WHOLE)
    await bench.work(after=HOUR)
    assert await bench.words() == ["a", "b"]


async def test_a_job_of_its_key_goes_on_waiting_for_it():
    """RUN-ENTITY-STATE-DEADLOCK: a function without steps cannot be waiting for the job."""
    bench = await blocked_once()
    async with bench.hanging():
        job = bench.mail.id(1)
        await bench.mail.start(bench.store, 1, "other")
        held_until = (await bench.status("plan/1/bad")).held_until
        bench.clock.advance(MINUTE / 2)
        while (await bench.status("plan/1/bad")).held_until == held_until:  # noqa: ASYNC110 - a heartbeat
            await asyncio.sleep(0.005)
        assert await find_suspect(bench.store, job, "plan/1", START) is None
        await bench.release()


async def test_deleting_it_frees_the_key():
    """RUN-ENTITY-HANG"""
    bench = await blocked_once()
    async with bench.hanging():
        await delete(bench.store, "plan/1/bad")
        await until(lambda: "b" in bench.mailed)
        await bench.release()
    await bench.work(after=HOUR)
    assert await bench.words() == bench.mailed == ["a", "b"]


@pytest.mark.parametrize("is_purged", [False, True])
async def test_a_timer_blocks_no_worker_when_it_fires_again_after_a_skip(is_purged):
    """RUN-ENTITY-HANG"""
    bench = Plans()
    await bench.send("alarm")
    await bench.work()
    await bench.work(after=HOUR)
    async with bench.hanging():
        (request,) = await bench.ids("plan/1/timer")
    await cancel(bench.store, request, give_up=WHOLE)
    await bench.work(after=MINUTE)
    if is_purged:
        await bench.purge()
    async with bench.hanging(after=DAY):
        await bench.release()
        await until(lambda: "bad" in bench.mailed)


@pytest.mark.parametrize("error", [KeyError(), asyncio.CancelledError(), SystemExit(1)], ids=repr)
async def test_a_request_that_raises_in_its_thread_fails_and_can_be_retried(error):
    """RUN-ENTITY-HANG, RUN-ENTITY-FAILURE"""

    def fail():
        raise error

    bench = await blocked_once()
    bench.afterwards = fail
    releasing = asyncio.create_task(until(lambda: bench.threads))
    working = asyncio.create_task(bench.work(after=5 * MINUTE))
    await releasing
    await bench.release()
    await working
    assert await bench.ids(state="failed") == ["plan/1/bad"]
    await revive(bench.store, "plan/1/bad")
    await bench.work()
    assert await bench.words() == ["a", "bad", "b"]


async def test_a_retry_in_a_thread_begins_with_the_same_new_state():
    """RUN-ENTITY-NEW"""
    seen = []

    @dataclass
    class Ticket:
        code: str = field(default_factory=lambda: uuid4().hex)

    @entity(steps=False)
    def ticket(request: CurrentRequest, _: None, state: Ticket) -> None:
        seen.append(state.code)
        raise KeyError

    bench = Bench(ticket)
    await ticket.send(bench.store, 1, None, once=1)
    await bench.store.begin(HOUR, HOUR)  # by a worker that dies
    await bench.work(after=2 * HOUR)
    await revive(bench.store, "ticket/1/1")
    await bench.work()
    assert seen == 2 * seen[:1]


async def test_a_thread_that_is_left_behind_cannot_enqueue_a_job_or_send(tmp_path):
    """RUN-ENTITY-HANG"""
    client, refusals = BlockingClient(f"sqlite:///{tmp_path / 'store.db'}"), []

    @client.job(name="notify", retry=Retry())
    def notify() -> None: ...

    def write():
        for call in notify.delay, lambda: client.start(bench.mail, 1, "late"):
            try:
                call()
            except Misconfigured as refused:
                refusals.append(str(refused))

    bench = await blocked_once()
    bench.afterwards = write
    async with bench.hanging():
        pass
    await bench.release()
    assert "write request.then(notify, ...)" in refusals[0]
    assert "event loop" in refusals[1]


async def test_simulate_runs_a_skipped_timer_in_its_thread():
    faults = set()

    @entity(steps=False, timers=lambda due: [(at, "ring") for at in due])
    def alarm(request: CurrentRequest, word: str, due: list[datetime]) -> None:
        if word in faults:
            raise GiveUp("a bug")
        due[:] = [request.now + HOUR] if word == "set" else []

    async def scenario(sim):
        faults.add("ring")
        await alarm.send(sim.store, 1, "set", once=1)
        await sim.run(2 * HOUR)
        (failed,) = await workflows(sim.store, state="failed")
        await cancel(sim.store, failed.workflow)
        faults.clear()
        await sim.run(2 * DAY)
        assert await alarm.state(sim.store, 1) == []

    skip = ["crash", "lost reply", "outage", "cancel"]
    await simulate(scenario, [alarm], skip=skip, fail_on_io=True)
