"""The lab's store with the small optional protocols, and mutants of those."""
# mypy: ignore-errors

from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace
from datetime import timedelta
from functools import partial
from types import SimpleNamespace

from durable_core.codec import Coding
from mutants.harness import FileHarness, LabHarness, Transaction
from mutants.hosting import LabGuest
from mutants.registry import Whole, listed, mutant, then
from mutants.store import RULES, Checkpointer, Durable, Scheduler


class HookedGuest(LabGuest):
    def explain_commit(self, error, workflow, key, /):
        return None

    async def publish_in(self, connection, holder, step, values, keep, /):
        connection.writes.append(partial(self.publish, holder, step, values, keep))

    def publish(self, holder, step, values, keep):
        halves = Checkpointer(self.memory)  # a guest runs in any thread
        halves._home = SimpleNamespace(check=lambda: None)
        for _ in halves.publish(holder, step, values, keep=keep).__await__():
            pass


class HookedTransaction(Transaction):
    async def last_records(self, workflow, count, /):
        decode = partial(self.durable.checkpointer.coding.decode, workflow)
        return {
            one.key: decode(one.key, one.value) for one in listed(self.state(workflow))[-count:]
        }

    async def age_of(self, workflow, /):
        return self.age_by(listed(self.state(workflow)))

    def age_by(self, records):
        return self.store.clock.now() - records[0].at if records else timedelta(0)


class HookedDurable(Durable):
    pipeline_depth = 2

    async def guest(self):
        return HookedGuest(self, RULES)

    async def estimate_counts(self, /):
        return await self.counts()

    async def estimate_queues(self, /):
        return await self.queues()

    def watching(self, workflow, /):
        return nullcontext(self)


class HookedHarness(LabHarness):
    name = "lab with hooks"
    durable = HookedDurable

    @asynccontextmanager
    async def application(self, at, /):
        transaction = HookedTransaction(self.built(at))
        yield transaction
        await transaction.rollback()


async def publishes_at_once(_, self, connection, *arguments):
    self.publish(*arguments)


def remembers_results(_, self, workflow):
    known = vars(self).setdefault("known", {})

    async def result(workflow):
        known[workflow] = known.get(workflow) or await self.result(workflow)
        return known[workflow]

    return nullcontext(SimpleNamespace(result=result, watch=self.watch))


def constant(value):
    return Whole(property(lambda _: value))


hooked = partial(mutant, on=HookedHarness)
hooked(
    "CAT-ESTIMATE",
    "a table without statistics has -1 rows",
    HookedDurable,
    estimate_counts=then(lambda counts, _: {**counts, "finished": -1}),
)
hooked(
    "QUE-ESTIMATE",
    "no queue is paused",
    HookedDurable,
    estimate_queues=then(lambda queues, _: [replace(one, paused=False) for one in queues]),
)
hooked(
    "DUR-JOINED-READ",
    "the latest comes first",
    HookedTransaction,
    last_records=then(lambda records, *_: dict(reversed(records.items()))),
)
hooked(
    "DUR-JOINED-AGE",
    "it is that of the last record",
    HookedTransaction,
    age_by=lambda old, self, records: old(self, records[-1:]),
)
hooked("GST-EXPLAIN", "it explains all", HookedGuest, explain_commit=lambda *_: TimeoutError())
hooked("GST-PUBLISH", "it has its own commit", HookedGuest, publish_in=publishes_at_once)
hooked("DUR-WATCHING", "a result outlives its block", HookedDurable, watching=remembers_results)
hooked("DUR-PIPELINE", "it has no group", HookedDurable, pipeline_depth=Whole(0))
mutant("ANY-OWN-CLOCK", "it stands still", Durable, monotonic=constant(lambda: 0.0))
mutant("ANY-STAND-IN", "a file is one", Durable, on=FileHarness, is_test_double=Whole(True))


def with_the_default_name(old, self, *arguments, **options):
    old(self, *arguments, **options)
    self.queue = "default"


mutant("SCH-NAMED", "it is always the default", Scheduler, __init__=with_the_default_name)
mutant("CKP-CODING", "it has the default codec", Checkpointer, coding=constant(Coding(None, str)))
