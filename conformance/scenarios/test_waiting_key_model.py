"""The rules of `waiting_key` on each store, under random calls, cancellations, failures and kills.

Before and after each call that a worker makes to the store for a key, a client may act on that key,
or the worker may be cut off for good. A run is known by its argument: the number of its first call.
"""

import asyncio
import logging
import os
import random
import re
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field, replace
from datetime import timedelta

import pytest

from durable_core import Failed, Finished, Retry
from durable_core.errors import Misconfigured, NotAsked
from durable_flow.blocking import BlockingClient
from durable_flow.jobs import current_job
from durable_flow.jobs._waiting_key import enqueue_or_join
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, cancel, result, start, status
from durable_flow.waiting import result_of

pytestmark = pytest.mark.slow

SEEDS = range(int(os.environ.get("DURABLE_SEEDS", "1")))
PATIENCE = timedelta(seconds=200)
SHORT_LEASE = timedelta(seconds=0.3)
ACTIONS = 7  # for each key in each round
ROUNDS = 4
ATTEMPTS = 2
OF_STORE = (
    "begin",
    "finish",
    "restart",
    "fail",
    "pause",
    "hand_back",
    "arrive",
    "start_many",
    "revive",
    "result",
)


@dataclass
class Key:
    """What has happened to one key. An action is known by its position in `actions`."""

    id: str
    dice: random.Random
    actions: list[str] = field(default_factory=list)
    actions_left: int = 0
    acting: asyncio.Lock = field(default_factory=asyncio.Lock)
    before_look: int = 0  # how many actions there were when a run last looked for its calls
    before_kill: int = 0  # and when a worker was last cut off
    first_begun: dict[int, int] = field(default_factory=dict)  # and when each run first began
    shared: set[int] = field(default_factory=set)  # the calls that must get no run of their own
    attempts: dict[int, int] = field(default_factory=dict)
    violations: list[str] = field(default_factory=list)

    def is_cancelled(self, call, until=None):
        return "cancel" in self.actions[call:until]

    def note_beginning(self, run):
        self.attempts[run] = self.attempts.get(run, 0) + 1
        is_interrupted = run < self.before_kill
        if self.attempts[run] > ATTEMPTS and not is_interrupted:
            self.violations.append(f"run {run} is repeated")
        if run in self.first_begun:
            return
        self.first_begun[run] = len(self.actions)
        if run in self.shared:
            self.violations.append(f"call {run} has not shared an earlier run")
        if self.is_cancelled(run, self.before_look):
            self.violations.append(f"call {run} runs although it is cancelled")
        if not is_interrupted and not self.is_cancelled(run):
            self.shared.update(range(run + 1, self.before_look))

    def check_runs(self):
        assert self.violations == [], self
        for call, action in enumerate(self.actions):
            if action == "call" and not self.is_cancelled(call):
                assert any(call < begun for begun in self.first_begun.values()), (call, self)

    def check_end(self, call, ended):
        if isinstance(ended, Failed) and ended.cancelled:
            assert self.is_cancelled(call), (call, ended, self)
            return
        assert ended is not None, (call, self)
        run = ended.value if isinstance(ended, Finished) else re.findall(r"\d+$", ended.reason)[0]
        assert call < self.first_begun[int(run)], (call, ended, self)


class Model:
    def __init__(self, seed, client, of_waiters):
        self.client = client
        self.of_waiters = of_waiters
        self.seed = seed
        ids = [f"index/waiting:{number}" for number in range(3)]
        self.keys = {one: Key(one, random.Random(f"{seed} {one}")) for one in ids}
        self.readers = []
        self.waiters = {}
        self.ends = {}
        self.before_load = {}  # by task: how many actions there were when it last read the records
        self.settling = asyncio.Lock()
        self.is_doomed = self.is_dead = False
        self.job = BlockingClient("sqlite:///never-opened.db").job(
            self.index,
            name="index",
            retry=Retry(attempts=ATTEMPTS, first=timedelta(milliseconds=1)),
            limit=Limit("index", at_once=2) if seed % 2 else None,
        )

    async def index(self, run: int) -> int:
        key = self.keys[current_job().id]
        self.refuse_if_dead()
        key.note_beginning(run)
        for _ in range(3):
            await self.interfere(key)
        if key.attempts[run] <= random.Random(f"{self.seed} {key.id} {run}").choice([0, 0, 1, 99]):
            raise OSError(f"run {run}")
        return run

    async def waiter(self, run: Run) -> None:
        key, _ = self.waiters[run.workflow]
        self.ends[run.workflow] = await result_of(run, "end", key.id, int)

    async def settle_waiters(self):
        async with self.settling:
            await Worker(self.of_waiters).settle({"waiter": self.waiter})

    async def act(self, key):
        if not key.actions_left:
            return
        key.actions_left -= 1
        if key.actions and key.dice.random() < 0.25:
            with suppress(NotAsked):
                await cancel(self.client, key.id)
            key.actions.append("cancel")
            return
        call = len(key.actions)
        await enqueue_or_join(self.client, key.id, {"run": call}, [], {})
        key.actions.append("call")
        if key.dice.random() < 0.3:
            reading = asyncio.create_task(result(self.client, key.id, int, wait=PATIENCE))
            self.readers.append((key, call, reading))
        if key.dice.random() < 0.3:
            self.waiters[waiter := f"waiter/{len(self.waiters)}"] = key, call
            await start(self.of_waiters, waiter)
            await self.settle_waiters()

    async def act_sometimes(self, key):
        async with key.acting:
            while key.dice.random() < 0.12:
                await self.act(key)

    async def interfere(self, key):
        self.refuse_if_dead()
        if key is None:
            return
        await asyncio.shield(self.act_sometimes(key))
        self.is_dead |= self.is_doomed and key.dice.random() < 0.04
        self.refuse_if_dead()

    def refuse_if_dead(self):
        if self.is_dead:
            raise Misconfigured("the worker is cut off")

    def intercept(self, owner, name):
        real = getattr(owner, name)

        async def call(first, *args, **options):
            holder = getattr(first, "holder", first)
            key = self.keys.get(str(getattr(holder, "workflow", holder)))
            await self.interfere(key)
            if key is not None and name == "load":
                self.before_load[asyncio.current_task()] = len(key.actions)
            if key is not None and args[:1] == ("read:joined",):
                key.before_look = self.before_load[asyncio.current_task()]
            returned = await real(first, *args, **options)
            await self.interfere(key)
            return returned

        setattr(owner, name, call)

    async def work(self, store, *, is_doomed):
        self.is_doomed, self.is_dead = is_doomed, False
        for key in self.keys.values():
            if is_doomed:  # on a busy machine its short leases may also expire before the kill
                key.before_kill = ROUNDS * ACTIONS
        with suppress(Misconfigured, TimeoutError) if is_doomed else nullcontext():
            await Worker(store, crashes=99).settle([self.job])
        for key in self.keys.values():
            async with key.acting:
                if is_doomed:
                    key.before_kill = len(key.actions)

    async def is_over(self):
        listed = [await status(self.client, key) for key in self.keys]
        handlers = await self.client.workflows(prefix="index:on_failure/", limit=999)
        return all(one.state in ("finished", "failed") for one in [*listed, *handlers])


@pytest.mark.parametrize("seed", SEEDS)
async def test_the_rules_of_a_waiting_key_hold(place, seed, caplog):
    """RUN-JOB-WAITING-KEY, RUN-JOB-WAITING-KEY-FAILED, RUN-JOB-WAITING-KEY-RESULT"""
    caplog.set_level(logging.CRITICAL, "durable_core")
    async with (
        place.open() as client,
        place.open() as healthy,
        place.leased(SHORT_LEASE).open() as doomed,
        replace(place, at=replace(place.at, queue="waiters")).open() as of_waiters,
    ):
        model = Model(seed, client, of_waiters)
        for store in healthy, doomed:
            for name in OF_STORE:
                model.intercept(store, name)
            for name in "load", "record":
                model.intercept(store.checkpointer, name)

        async def work_until_over():
            async with asyncio.timeout(PATIENCE.total_seconds()):
                await model.work(healthy, is_doomed=False)
                while not await model.is_over():
                    await asyncio.sleep(0.02)
                    await model.work(healthy, is_doomed=False)

        for number in range(ROUNDS):
            for key in model.keys.values():
                key.actions_left = ACTIONS
                async with key.acting:
                    await model.act(key)
            if number % 2:
                await model.work(doomed, is_doomed=True)
            await work_until_over()
        await model.settle_waiters()
        ends = await asyncio.gather(*(reading for _, _, reading in model.readers))

    for key in model.keys.values():
        key.check_runs()
    for (key, call, _), ended in zip(model.readers, ends, strict=True):
        key.check_end(call, ended)
    for waiter, (key, call) in model.waiters.items():
        # after a kill a waiter may have to look by itself, which takes a minute
        if waiter in model.ends or call >= key.before_kill:
            key.check_end(call, model.ends.get(waiter))
