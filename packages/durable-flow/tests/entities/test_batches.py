"""The line of an entity with `steps=False` runs its requests itself, many to a commit."""

import asyncio
import json
import logging
from contextvars import ContextVar
from datetime import timedelta
from functools import wraps

import pytest
import sentry_sdk
from entity_bench import HOUR, MINUTE, MOMENT, START, Bench
from tracking import sentry

from durable_conformance.memory import MemoryDurable
from durable_core import GiveUp, SizeLimits, TooLarge, set_limits
from durable_core.contract import Finished
from durable_core.keys import DELETING
from durable_flow import Refused, carrying, current_step, entity, log_once, workflow
from durable_flow.entities import CurrentRequest
from durable_flow.runtime import Run, Worker, cancel, revive
from durable_flow.runtime.events import PassBegan, PassEnded


class Tally(Bench):
    """An entity that lists numbers. It refuses -1, and starts a workflow for each multiple of 1000.

    Attributes:
        actions: What the function calls for a number, before it lists that.
        ran: Each number with which the function was called.
    """

    def __init__(self, **options):
        self.actions, self.ran, self.mailed = {}, [], []

        async def mail(number: int) -> None:
            self.mailed.append((number, dict(current_step().context)))

        @workflow
        async def receipt(run: Run, number: int) -> None:
            await run.step("mail", mail, number)

        @entity(steps=False, **options)
        def tally(request: CurrentRequest, number: int, numbers: list[int]) -> int:
            self.ran.append(number)
            self.actions.get(number, list)()
            numbers.append(number)
            if number % 1000 == 0:
                request.then(receipt, number)
            if number == -1:
                raise GiveUp("no")
            return len(numbers)

        super().__init__(tally, receipt)
        self.tally = tally

    async def send(self, *numbers, key=1):
        for number in numbers:
            await self.tally.send(self.store, key, number, once=number)

    async def numbers(self):
        return await self.tally.state(self.store, 1)

    async def inline(self):
        """Returns the `once` of each request that its line has filed, and nobody has started."""
        ids = await self.ids("tally/1/")
        inputs = {one: (await self.store.checkpointer.history(one))["input"] for one in ids}
        return {one.split("/")[2] for one in ids if inputs[one].token is not None}


@pytest.fixture
def commits(monkeypatch):
    """The number of requests in each commit of `Filer`."""
    sizes = []
    for name in "file", "file_and_restart":
        real = getattr(MemoryDurable, name)

        async def counted(*arguments, _real=real, _at=3 if name == "file" else 4, **options):
            if is_filed := await _real(*arguments, **options):
                sizes.append(len(arguments[_at]))
            return is_filed

        monkeypatch.setattr(MemoryDurable, name, counted)
    monkeypatch.setattr("durable_flow.entities._line.lines.files", lambda _: True)
    return sizes


def raising(error):
    def fail():
        raise error

    return fail


async def test_a_hundred_requests_share_a_commit(commits):
    """RUN-ENTITY-BATCH"""
    bench = Tally()
    numbers = [*range(1, 251)]
    await bench.send(*numbers)
    await bench.work()
    assert commits == [100, 100, 50]
    assert await bench.numbers() == bench.ran == numbers
    assert await bench.store.result("tally/1/250") == Finished(250)
    assert set(await bench.store.checkpointer.load("tally/1")) == {"life:start", "input", "life:"}


def shape(value):
    """Leaves out what differs between two keys."""
    if isinstance(value, dict):
        return {name: name in ("line", "id") or shape(part) for name, part in value.items()}
    return [*map(shape, value)] if isinstance(value, list) else value


async def test_a_request_leaves_what_it_would_leave_as_a_workflow():
    """RUN-ENTITY-BATCH, RUN-ENTITY-BATCH-SEEN: a wrapper has each request run as a workflow."""
    bench, wrapped = Tally(), []

    @wraps(bench.tally)
    async def wrapper(run):
        wrapped.append(run.workflow)
        return await bench.tally(run)

    found, numbers = [], [1, -1, 1000, 2]
    for key, served in (1, bench.tally), (2, wrapper):
        with carrying(lambda: {"tenant": "acme"}):
            await bench.send(*numbers, key=key)
        await bench.worker().settle({"tally": served, "receipt": bench.functions[1]})
        ids = [bench.tally.id(key, number) for number in numbers]
        found.append([[*shape(await bench.store.checkpointer.load(one)).items()] for one in ids])
    assert found[0] == found[1]
    assert wrapped == ids
    assert await bench.inline() == {"1", "-1", "1000", "2"}
    assert bench.mailed == 2 * [(1000, {"tenant": "acme"})]


class Boxed:
    """A codec whose output the default one would read as another value."""

    def encode(self, value):
        return json.dumps({"box": value})

    def decode(self, encoded):
        return json.loads(encoded)["box"]


async def test_a_request_and_its_idle_line_have_the_note_of_a_custom_codec():
    """RUN-ENTITY-BATCH"""
    bench = Tally()
    bench.store = MemoryDurable(clock=bench.clock, codec=Boxed())
    await bench.send(1)
    await bench.work()
    assert await bench.inline() == {"1"}
    for one in "tally/1", "tally/1/1":
        assert "life:codec" in await bench.store.checkpointer.load(one)


async def test_a_refusal_inside_a_batch_leaves_the_state_to_the_next_request(commits):
    """RUN-ENTITY-REFUSE"""
    bench = Tally()
    await bench.send(1, -1, 2)
    await bench.work()
    assert (await bench.numbers(), commits) == ([1, 2], [3])
    with pytest.raises(Refused, match="no"):
        await bench.ask(bench.tally, 1, -1, -1)


async def test_a_refusal_at_the_end_of_a_batch_keeps_the_changes_before_it():
    """RUN-ENTITY-BATCH: the line records only the last report."""
    bench = Tally()
    bench.actions[3] = raising(KeyError())
    await bench.send(1, 2, -1, 3)
    await bench.work()
    assert await bench.numbers() == [1, 2]


async def test_calls_follow_the_commit_and_precede_the_next_request(commits):
    """RUN-ENTITY-BATCH, RUN-ENTITY-THEN"""
    bench, seen = Tally(), []

    def look():
        started = [one for one in bench.store.memory.states("default") if "receipt" in one.workflow]
        seen.append((len(started), sum(commits)))

    bench.actions = {1000: look, 3: look}
    await bench.send(1, 2, 1000, 3)
    await bench.work()
    assert seen == [(0, 0), (1, 3)]


@pytest.mark.parametrize("is_in_batch", [False, True])
async def test_a_repeat_does_not_run(is_in_batch, caplog):
    """RUN-ENTITY-BATCH, RUN-ENTITY-ONCE"""
    bench = Tally()
    await bench.send(1)
    if not is_in_batch:
        await bench.work()
    await bench.send(2)
    await bench.tally.send(bench.store, 1, 99, once=1)
    await bench.send(3)
    await bench.work()
    assert await bench.numbers() == bench.ran == [1, 2, 3]
    assert caplog.messages == ["tally/1/1: ignores a different message with the same once="]


async def test_a_repeat_does_not_run_in_a_later_batch_of_the_same_pass():
    """RUN-ENTITY-BATCH, RUN-ENTITY-ONCE"""
    bench = Tally()
    await bench.send(1, 2, 1000)
    await bench.tally.send(bench.store, 1, 99, once=2)
    await bench.work()
    assert bench.ran == [1, 2, 1000]


async def test_a_timer_that_a_batch_sets_divides_it():
    """RUN-ENTITY-BATCH, RUN-ENTITY-DEADLINE"""
    bench = Tally(timers=lambda numbers: [(START + HOUR, 99)] if numbers else [])
    for number in 1, 2, 3, 4:
        await bench.send(number)
        bench.clock.advance(30 * MINUTE)
    await bench.work()
    assert await bench.numbers() == [1, 2, 99, 3, 4]
    assert len(await bench.inline()) == 5


@pytest.mark.parametrize("step", [1, 1000], ids=["plain", "with calls"])
async def test_a_deletion_does_not_wait_for_the_backlog(step):
    """RUN-ENTITY-BATCH: here it stalls after its first write."""
    bench, marks = Tally(), []
    numbers = [number * step for number in range(1, 251)]
    mark = bench.store.checkpointer.supply("tally/1", DELETING, None)
    bench.actions[numbers[0]] = lambda: marks.append(asyncio.create_task(mark))
    await bench.send(*numbers)
    await bench.work()
    assert len(bench.ran) <= (100 if step == 1 else 2)
    await bench.tally.delete(bench.store, 1)
    assert await bench.ids("tally/") == []


async def test_a_sender_counts_the_messages_of_a_batch_as_read():
    """RUN-ENTITY-BATCH"""
    bench = Tally()
    set_limits(bench.store, SizeLimits(messages=4))
    bench.actions[4] = raising(KeyError())
    await bench.send(1, 2, 3, 4)
    await bench.work()
    await bench.send(5, 6, 7, 8)
    with pytest.raises(TooLarge):
        await bench.send(9)


async def test_a_request_whose_id_has_an_early_record_runs_as_a_workflow():
    """RUN-ENTITY-BATCH: the store does not file over it."""
    bench = Tally()
    await bench.send(1, 2, 3, 4, 5)
    await bench.store.checkpointer.supply("tally/1/3", "early", None)
    await bench.work()
    assert await bench.numbers() == [1, 2, 3, 4, 5]
    assert await bench.inline() == {"1", "2", "4", "5"}


async def test_a_store_that_cannot_file_gives_the_same_results(monkeypatch):
    monkeypatch.delattr(MemoryDurable, "file")
    bench = Tally(timers=lambda numbers: [(START + HOUR, 99)] if numbers else [])
    await bench.send(1, -1, 1000, 2)
    await bench.work(after=2 * HOUR)
    assert await bench.numbers() == [1, 1000, 2, 99]
    assert (len(bench.mailed), await bench.inline()) == (1, set())


async def test_a_store_that_cannot_search_still_runs_no_repeat(monkeypatch):
    bench = Tally()
    monkeypatch.delattr(type(bench.store.checkpointer), "having")
    await bench.send(1)
    await bench.work()
    await bench.tally.send(bench.store, 1, 99, once=1)
    await bench.send(2)
    await bench.work()
    assert (bench.ran, await bench.inline()) == ([1, 2], {"1", "2"})


# Failures


@pytest.mark.parametrize("error", [KeyError(), asyncio.CancelledError(), SystemExit(1)], ids=repr)
async def test_a_request_that_raises_fails_alone_and_holds_up_its_key(error):
    """RUN-ENTITY-BATCH-FAILURE, RUN-ENTITY-FAILURE"""
    bench = Tally()
    bench.actions[3] = raising(error)
    await bench.send(1, 2, 3, 4)
    await bench.work()
    assert await bench.ids(state="failed") == ["tally/1/3"]
    assert (await bench.numbers(), bench.ran) == ([1, 2], [1, 2, 3, 3])

    bench.actions.clear()
    await revive(bench.store, "tally/1/3")
    await bench.work()
    assert await bench.numbers() == [1, 2, 3, 4]
    assert await bench.inline() == {"1", "2", "4"}


async def test_a_plain_cancel_skips_a_request_that_has_failed():
    """RUN-ENTITY-BATCH-FAILURE, RUN-ENTITY-CANCEL"""
    bench = Tally()
    bench.actions[2] = raising(KeyError())
    await bench.send(1, 2, 3)
    await bench.work()
    await cancel(bench.store, "tally/1/2")
    await bench.work()
    assert await bench.numbers() == [1, 3]


@pytest.mark.slow
async def test_after_a_lost_worker_a_whole_batch_runs_as_workflows():
    """RUN-ENTITY-BATCH-FAILURE: any of its requests may have killed the process."""
    bench = Tally()
    await bench.send(*range(1, 141))
    await bench.store.begin(HOUR, HOUR)  # by a worker that dies
    await bench.work(after=2 * HOUR)
    assert await bench.numbers() == [*range(1, 141)]
    inline = set(map(int, await bench.inline()))
    assert min(inline) > 100
    assert 140 in inline


# What others see


async def test_an_observer_hears_of_each_request_once_it_is_stored():
    """RUN-ENTITY-BATCH-SEEN"""
    bench, events = Tally(), []

    def observe(event):
        if isinstance(event, PassBegan | PassEnded):
            is_stored = "outcome:" in bench.store.memory.see(event.workflow).ledger.records
            events.append((event.workflow, getattr(event, "ending", "began"), is_stored))

    await bench.send(1, -1)
    await Worker(bench.store, observer=observe).settle(bench.functions)
    assert events == [
        (f"tally/1/{number}", what, True) for number in (1, -1) for what in ("began", "completed")
    ]


async def test_a_context_variable_does_not_reach_the_next_request():
    """RUN-ENTITY-BATCH-SEEN"""
    bench, user, seen = Tally(), ContextVar("user", default=None), []
    bench.actions = {1: lambda: user.set("Ada"), 2: lambda: seen.append(user.get())}
    await bench.send(1, 2)
    await bench.work()
    assert seen == [None]


async def test_each_request_has_its_own_scope_of_sentry():
    """RUN-ENTITY-BATCH-SEEN"""
    bench = Tally()
    with sentry() as events:
        bench.actions[1] = lambda: sentry_sdk.set_user({"id": "Ada"})
        bench.actions[2] = lambda: sentry_sdk.capture_message("no user")
        await bench.send(1, 2)
        await bench.work()
    (event,) = events
    assert (event.get("user"), event["tags"]["durable_workflow"]) == (None, "tally/1/2")


async def test_a_log_line_names_its_request(caplog):
    """RUN-ENTITY-BATCH-SEEN"""
    bench = Tally()
    caplog.handler.addFilter(log_once)
    bench.actions = dict.fromkeys((1, 2), lambda: logging.getLogger("shop").warning("booked"))
    await bench.send(1, 2)
    try:
        await bench.work()
    finally:
        caplog.handler.removeFilter(log_once)
    assert [record.workflow for record in caplog.records] == ["tally/1/1", "tally/1/2"]


# Other work


async def test_the_event_loop_runs_between_two_requests():
    """RUN-ENTITY-BATCH-FAIR"""
    bench, rounds = Tally(), []

    def next_round():
        asyncio.get_running_loop().call_soon(lambda: rounds.append(len(bench.ran)))

    bench.actions = dict.fromkeys(range(1, 6), next_round)
    await bench.send(1, 2, 3, 4, 5)
    await bench.work()
    assert rounds == [1, 2, 3, 4, 5]


@pytest.mark.parametrize(("step", "seconds", "most"), [(1000, 0, 16), (1, 0.2, 5)])
async def test_a_busy_key_gives_the_only_slot_to_a_job(step, seconds, most):
    """RUN-ENTITY-BATCH-FAIR: after 16 commits, or after a second."""
    bench, waited = Tally(), []

    @workflow
    async def job(run: Run) -> None:
        waited.append(len(bench.ran))

    numbers = [number * step for number in range(1, 61)]
    tick = timedelta(seconds=seconds) + MOMENT
    bench.actions = dict.fromkeys(numbers, lambda: bench.clock.advance(tick))
    await bench.send(*numbers)
    bench.clock.advance(MOMENT)
    await job.start(bench.store, 1)
    await Worker(bench.store, limit=1).settle([*bench.functions, job])
    assert 1 < waited[0] <= most
    assert await bench.numbers() == numbers


@pytest.mark.slow
async def test_a_key_with_many_overdue_timers_gives_the_only_slot_to_a_job():
    """RUN-ENTITY-BATCH-FAIR: their times are earlier than the job's."""
    bench, waited = Tally(timers=lambda _: [(START + HOUR, one) for one in range(2, 50)]), []

    @workflow
    async def job(run: Run) -> None:
        waited.append(len(bench.ran))

    await bench.send(1)
    await bench.work()
    bench.clock.advance(2 * HOUR)
    await job.start(bench.store, 1)
    bench.clock.advance(MOMENT)
    await Worker(bench.store, limit=1).settle([*bench.functions, job])
    assert waited == [1 + 16]
    assert await bench.numbers() == [*range(1, 50)]


async def test_slow_requests_make_small_batches(commits):
    """RUN-ENTITY-BATCH-FAIR: so a large state does not make a huge commit."""
    bench = Tally()
    tick = timedelta(seconds=0.03)
    bench.actions = dict.fromkeys(range(1, 7), lambda: bench.clock.advance(tick))
    await bench.send(*range(1, 7))
    await bench.work()
    assert commits == [2, 2, 2]
