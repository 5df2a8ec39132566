"""The copy takes whatever the operations of the contract leave in a store, in any order."""

import asyncio
import inspect
import random
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from functools import partial

import pytest

import durable_core
import durable_flow.runtime
from conformance.compatibility.fixture import Fixture
from conformance.compatibility.layouts import LAYOUTS
from conformance.compatibility.releases import RELEASES
from conformance.scenarios.copying.support import (
    HOUR,
    NOW,
    answers_of,
    as_copied,
    copy,
    from_each_store,
    from_redis,
)
from durable_core import contract
from durable_core.contract import Slot, Start, Wait
from durable_core.errors import DurableError, Fenced
from durable_redis import LuaEffect

pytestmark = pytest.mark.slow

WORKFLOWS = 40
LIMITS = ["gpu", "api:eu"]
READS = [
    "age_of",
    "counts",
    "counts_by_name",
    "describe",
    "due",
    "ended",
    "estimate_counts",
    "estimate_queues",
    "excerpt",
    "failure",
    "given_up",
    "having",
    "history",
    "is_listed",
    "kept",
    "last_number",
    "last_records",
    "limits",
    "load",
    "locate",
    "look_up",
    "mentioning",
    "newest",
    "now",
    "published",
    "queue_workflows",
    "queues",
    "recent",
    "result",
    "roster",
    "tags_of",
    "taken_workflows",
    "wait_for_guests",
    "workers",
    "workflows",
    "workflows_by_name",
    "refuse_callers_lock",
    "guest",
    "is_locked_by_caller",
]
ON_A_CALLERS_CONNECTION = ["apply", "publish_in"]  # they write what `transact` and `publish` do


async def _postgres_effect(_cursor):
    return 1


EFFECTS = {"sqlite": lambda _: 1, "postgres": _postgres_effect, "redis": LuaEffect("return '1'")}


class Filler:
    """Calls random operations. Each duration is zero or an hour, so nothing changes by itself."""

    def __init__(self, stores, kind, seed):
        self.stores, self.effect = stores, EFFECTS[kind]
        self.random = random.Random(seed)
        self.succeeded = set()
        self.unreported = set()  # workflows whose delivery was answered without a turn

    def pick(self, *choices):
        return self.random.choice(choices)

    def value(self):
        return self.pick(None, 7, "ä\t\\", {"items": [1.5]})

    def key(self):
        return self.pick("pay", "ship", "mail", "paid")

    def once(self):
        return self.pick(None, "a", "b")

    def finished(self):
        request = f"request/{self.random.getrandbits(64)}"  # a taken id would leave the turn open
        return {request: {"input": self.value(), "outcome:": self.value()}}

    async def call(self, method, *args, **options):
        with suppress(DurableError, Fenced):  # such as a record of a workflow that was deleted
            result = await method(*args, **options)
            self.succeeded.add(method.__name__)
            return result

    async def call_one(self, *calls):
        call = self.pick(*calls)
        await self.call(call.func, *call.args, **call.keywords)

    async def fill(self, rounds):
        began = await self.stores[0].scheduler.now()
        acts = [self.as_operator, self.in_pass, self.in_queue, self.in_turn, self.as_client]
        for act in self.random.choices(acts, weights=[1, 1, 1, 3, 7], k=rounds):
            number = self.random.randrange(WORKFLOWS)
            await act(self.stores[number % len(self.stores)], f"order/{number}")
        await self.call(self.stores[0].sweep, began)
        await self.call(self.stores[0].announce, "worker", 1, None, NOW)  # it has stopped

    async def as_client(self, store, workflow):
        delay, ahead = self.pick(NOW, NOW, HOUR), self.pick(NOW, HOUR)
        start = Start(workflow, self.value(), "", delay, ahead, {"shop": "1"})
        starts = [
            partial(store.start_many, [start]),
            partial(store.start_if_new, start),
            partial(store.deliver_or_start, start, self.value(), once=self.once()),
        ]
        if not await store.checkpointer.load(workflow):
            await self.call_one(*starts)
            return
        await self.call_one(
            *starts,
            partial(store.arrive, workflow, self.key(), self.value(), ahead=ahead),
            partial(store.deliver, workflow, self.value(), once=self.once()),
            partial(store.checkpointer.supply, workflow, self.key(), self.value()),
            partial(store.checkpointer.append, workflow, self.value(), once=self.once()),
            partial(store.prioritize, workflow, ahead),
            partial(store.withdraw, workflow, self.pick(*LIMITS)),
            partial(store.scheduler.make_due, workflow, revive=self.pick(False, True)),
            partial(store.scheduler.cancel, workflow),
            partial(store.watch, workflow, timedelta(milliseconds=1)),
            partial(store.delete, workflow),
            partial(store.checkpointer.discard, workflow),
        )

    async def as_operator(self, store, _):
        for failed in await store.workflows(state="failed", limit=1):
            await self.call(store.revive, failed.workflow)
        limit = self.pick(*LIMITS)
        for slot in (await store.kept(limit))[:1]:
            await self.call(store.drop, limit, slot)
        await self.call(self.pick(store.pause_queue, store.resume_queue), "mail")

    async def write(self, store, holder):
        checkpointer, limit, step = store.checkpointer, self.pick(*LIMITS), self.key()
        slots = [Slot(limit, step, 2, self.pick(None, HOUR))]
        for _ in range(3):
            await self.call_one(
                partial(checkpointer.record, holder, self.key(), self.value(), took=HOUR),
                partial(checkpointer.transact, holder, self.key(), self.effect),
                partial(checkpointer.publish, holder, step, [self.value()] * 2, keep=3),
                partial(checkpointer.extend, holder, HOUR, HOUR),
                partial(checkpointer.renew, holder, HOUR),
                partial(checkpointer.claim, holder.workflow, HOUR, HOUR),  # which is refused
                partial(checkpointer.enter, holder, limit, step, most=2, keep=HOUR),
                partial(checkpointer.leave, holder, limit, step),
                partial(store.acquire, holder, slots, HOUR),
                partial(store.vacate, holder, slots, HOUR),
                partial(store.file, holder, {self.key(): self.value()}, self.finished()),
                partial(store.tag, holder, {"shop": self.pick("2", None)}),
            )

    async def finish_with_step(self, store, turn):
        if not await self.call(store.finish_with, turn, self.key(), 1, self.value(), took=HOUR):
            await store.finish(turn, self.value())

    async def in_turn(self, store, _):
        for turn in await self.call(store.begin, NOW, HOUR, worker="worker"):
            await self.write(store, turn.holder)
            waiting = [Wait("value", self.key(), None, "bool")]
            renewed = await self.call(store.renew, turn, waiting=self.pick(None, waiting))
            due = self.pick(None, turn.holder.at + HOUR)
            read = await last_message(store, turn.holder.workflow)
            waits = {"after": read, "waiting": waiting}
            await self.call_one(
                partial(store.finish, renewed, self.value()),
                partial(self.finish_with_step, store, renewed),
                partial(store.restart, renewed, self.value(), after=self.pick(None, read)),
                partial(store.file_and_restart, renewed, 1, {}, self.finished(), due, **waits),
                partial(store.pause, renewed, due, waiting=waiting),
                partial(store.fail, renewed, "declined", None, trace="line 1"),
                partial(store.fail, renewed, "busy", HOUR),
                partial(store.hand_back, renewed, self.pick(NOW, HOUR)),
                partial(store.put_back, renewed),
            )
            await store.checkpointer.release(turn.holder)

    async def in_pass(self, store, workflow):
        checkpointer = store.checkpointer
        if holder := await self.call(checkpointer.claim, workflow, HOUR, HOUR, worker="worker"):
            await self.write(store, holder)
            await self.in_turn(store, workflow)  # which may meet this claim
            if self.pick(False, True):
                read = await last_message(store, workflow)
                await self.call(checkpointer.restart, holder, self.value(), after=read)
            await self.call(checkpointer.release, holder)

    async def in_queue(self, store, _):
        scheduler = store.scheduler
        if delivery := await self.call(scheduler.next_delivery, NOW):
            self.unreported.add(delivery.workflow)
            delivery = await self.call(scheduler.renew, delivery)
            await self.call_one(
                partial(scheduler.wake_at, delivery, await scheduler.now() + HOUR, lapses=1),
                partial(scheduler.give_up, delivery, "lost"),
                partial(scheduler.done, delivery),
            )


async def last_message(store, workflow):
    records = await store.checkpointer.load(workflow)
    return max((key for key in records if key.startswith("inbox:")), default=None)


def writing_operations():
    protocols = [one for one in vars(contract).values() if getattr(one, "_is_protocol", False)]
    members = [inspect.getmembers(one, inspect.iscoroutinefunction) for one in protocols]
    names = {name for some in members for name, _ in some if not name.startswith("_")}
    return names.difference(READS, ON_A_CALLERS_CONNECTION)


def comparable(answers, unreported):
    """Leaves out what each store lists in its own way, after calls that no worker combines.

    Those leave a wakeup without records or after the end, and a claim or failure without a time.
    """
    started = {name: one for name, one in answers["workflows"].items() if one["history"]}
    for name, one in started.items():
        one["status"] = replace(one["status"], moved=None, failed_at=None)
        # Without the report of a turn, each store guesses whether an earlier failure applies.
        has_lost_reason = one["status"].state == "retrying" and one["status"].reason is None
        if name in unreported or has_lost_reason:
            one["failure"] = None
            if one["status"].state in ("retrying", "sleeping"):
                one["status"] = replace(one["status"], state="sleeping", reason=None)
        if one["status"].state == "finished":
            one["status"] = replace(one["status"], attempt=None, lapses=0, reason=None)
    return {**answers, "workflows": started}


async def wake_stranded(store, mail):
    """A copy refuses a workflow that nothing would resume, and advises this."""
    for one in await store.workflows(state="waiting", limit=1_000):
        listed = await durable_flow.runtime.status(store, one.workflow)
        if listed.state == "waiting" and not listed.waiting:
            await (mail if listed.other_queue else store).scheduler.make_due(one.workflow)


@from_each_store
async def test_a_randomly_filled_store_is_copied(old, new, request):
    kind = request.node.callspec.params["old"]
    async with durable_core.open(old) as store, durable_core.open(old, queue="mail") as mail:
        filler = Filler([store, mail], kind, seed=0)
        await filler.fill(600)
        assert writing_operations() - filler.succeeded == set()
        await wake_stranded(store, mail)
        expected = comparable(as_copied(await answers_of(store), kind), filler.unreported)
    await copy(old, new)
    async with durable_core.open(new) as target:
        found = comparable(await answers_of(target), filler.unreported)
    for workflow, answers in expected["workflows"].items():
        for name, answer in answers.items():
            copied = found["workflows"][workflow][name]
            assert copied == answer, f"{name} of {workflow}: {answer} became {copied}"
    assert found == expected


@from_redis
async def test_a_migrated_workflow_that_has_begun_again_is_copied(old, new):
    """The migration from format 1 leaves a count of messages that only such a workflow needs."""
    first_release = next(iter(RELEASES.values()))
    fixture = Fixture(first_release, LAYOUTS["redis"])
    await asyncio.to_thread(fixture.restore, old)
    await asyncio.to_thread(fixture.upgrade, old)
    async with durable_core.open(old) as store:
        (one,) = await store.workflows(state="waiting", limit=1)
        holder = await store.checkpointer.claim(one.workflow, HOUR, HOUR)
        await store.checkpointer.restart(holder, "again")
        await store.checkpointer.release(holder)
        await store.scheduler.make_due(one.workflow)
        await copy(old, new)
        async with durable_core.open(new) as target:
            assert await target.deliver(one.workflow, 1) == await store.deliver(one.workflow, 1)
