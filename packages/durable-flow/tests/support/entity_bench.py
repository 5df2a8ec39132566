"""A store in memory with a manual clock, and two entities whose faults a test can switch on."""

import asyncio
import inspect
import math
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import ManualClock
from durable_core import Fenced, GiveUp, Retry
from durable_flow import current_request, entity, workflow
from durable_flow.runtime import Run, Worker, status, workflows

START = datetime(2030, 1, 1, tzinfo=UTC)
MOMENT, MINUTE = timedelta(microseconds=1), timedelta(minutes=1)
HOUR, DAY = timedelta(hours=1), timedelta(days=1)
ONE_ATTEMPT = Retry(attempts=1)


class Bench:
    """Its workers run `functions`, only when a test says so, and fail a workflow at a first bug."""

    def __init__(self, *functions):
        self.clock = ManualClock(START)
        self.store = MemoryDurable(clock=self.clock)
        self.functions = list(functions)

    def worker(self, store=None, **options):
        return Worker(store or self.store, retry=ONE_ATTEMPT, crashes=100, **options)

    async def work(self, after=timedelta(0), queue="default"):
        """Lets time pass, and then runs all that is due."""
        if after:
            self.clock.advance(after)
        await self.worker(self.store.in_queue(queue)).settle(self.functions)

    async def work_until_killed(self, calls, before_call=None):
        """Runs a worker that dies after so many calls of its store. Returns whether it has died."""
        mortal = Mortal(self.store, calls, before_call)
        with suppress(Fenced):
            await self.worker(mortal.store).settle(self.functions)
        return mortal.is_dead

    async def ask(self, receiver, key, message, once):
        async with self.worker().running(self.functions):
            return await receiver.ask(self.store, key, message, once=once)

    async def purge(self):
        """Is retention, without the wait."""
        await self.store.sweep(self.clock.now() + MOMENT)

    async def ids(self, prefix="", state=None):
        listed = await workflows(self.store, prefix=prefix, state=state, limit=1000)
        return [one.workflow for one in listed]

    async def status(self, workflow_id):
        return await status(self.store, workflow_id)

    async def failure(self):
        """Returns why the only failed workflow has failed."""
        (failed,) = await workflows(self.store, state="failed")
        return failed.reason


class Mortal:
    """`store` shares the memory of another store, and refuses all but its first `calls` calls.

    `before_call` is awaited before each of those.
    """

    def __init__(self, other, calls=math.inf, before_call=None, queue="default"):
        self.store = MemoryDurable(memory=other.memory, queue=queue)
        self._calls_left = calls
        self._before_call = before_call
        for part in self.store, self.store.checkpointer:
            for name, _ in inspect.getmembers(type(part), inspect.iscoroutinefunction):
                if not name.startswith("_") and name not in ("begin", "describe", "workflows"):
                    setattr(part, name, self._guarded(getattr(part, name)))
        self._begin, self.store.begin = self.store.begin, self._begin_if_alive

    @property
    def is_dead(self):
        return self._calls_left < 0

    def die(self):
        self._calls_left = -1

    def _guarded(self, method):
        async def call(*arguments, **options):
            self._calls_left -= 1
            if self.is_dead:
                await asyncio.sleep(0)
                raise Fenced("a dead process", 0)
            if self._before_call is not None:
                await self._before_call()
            return await method(*arguments, **options)

        return call

    async def _begin_if_alive(self, *arguments, **options):
        return [] if self.is_dead else await self._begin(*arguments, **options)


async def begun(call):
    """Returns a task of a call that has got as far as it can without a worker or the clock."""
    task = asyncio.create_task(call)
    for _ in range(50):
        await asyncio.sleep(0)
    return task


@dataclass
class Account:
    balance: int = 0


class Bank(Bench):
    """An account that refuses an overdraft, books in a step, and mails a receipt with `then`.

    `faults` says where an amount raises: "before" the step, in the "step", or "after" it.
    """

    def __init__(self, faults=(), **options):
        self.faults = dict(faults)
        self.booked, self.mailed = [], []

        def reach(place, cents):
            if self.faults.get(cents) == place:
                raise KeyError("a bug")

        async def book(cents: int) -> None:
            reach("step", cents)
            self.booked.append(cents)

        async def mail(cents: int) -> None:
            self.mailed.append(cents)

        @workflow
        async def receipt(run: Run, cents: int) -> None:
            await run.step("mail", mail, cents)

        @entity(**options)
        async def account(run: Run, cents: int, state: Account) -> int:
            state.balance += cents
            current_request(run).then(receipt, cents)
            reach("before", cents)
            if state.balance < 0:
                raise GiveUp("not covered")
            await run.step("book", book, cents)
            reach("after", cents)
            return state.balance

        super().__init__(account, receipt)
        self.account = account

    async def send(self, *amounts):
        """Sends each amount to the key 1, with itself as its `once`."""
        for cents in amounts:
            await self.account.send(self.store, 1, cents, once=cents)

    async def handle(self, *amounts):
        await self.send(*amounts)
        await self.work()

    async def reply(self, cents):
        return await self.ask(self.account, 1, cents, cents)

    async def balance(self):
        return (await self.account.state(self.store, 1)).balance


@dataclass
class Agenda:
    alarms: dict[str, datetime | None] = field(default_factory=dict)
    heard: list[tuple[str, datetime]] = field(default_factory=list)

    def timers(self):
        return [(at, word) for word, at in self.alarms.items()]


@dataclass
class Alarm:
    word: str
    at: datetime | None


class Diary(Bench):
    """An entity that notes each word with its time. An `Alarm` sets the timer for a word.

    `faults` has the exception that a word raises.
    """

    def __init__(self, timers=Agenda.timers):
        super().__init__()
        self.faults = {}
        self._sent = 0
        self.deploy(timers)

    def deploy(self, timers):
        @entity(timers=timers)
        async def diary(run: Run, message: Alarm | str, agenda: Agenda) -> None:
            request = current_request(run)
            if isinstance(message, Alarm):
                agenda.alarms[message.word] = message.at
            elif message in self.faults:
                raise self.faults[message]
            elif message == "end":
                request.end_entity()
            else:
                agenda.heard.append((message, request.arrived_at))

        self.diary, self.functions = diary, [diary]

    async def send(self, *messages):
        for message in messages:
            self._sent += 1
            await self.diary.send(self.store, 1, message, once=self._sent)

    async def handle(self, *messages):
        await self.send(*messages)
        await self.work()

    async def heard(self):
        return (await self.diary.state(self.store, 1)).heard

    async def words(self):
        return [word for word, _ in await self.heard()]
