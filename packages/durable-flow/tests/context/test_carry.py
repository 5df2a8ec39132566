"""A context follows its work, however that begins."""

import asyncio
import sqlite3
import threading
import uuid
from base64 import b64decode, b64encode
from contextlib import closing, nullcontext
from contextvars import ContextVar
from datetime import timedelta

import pytest
from job_bench import Bench

import durable_core
from durable_conformance.memory import MemoryDurable
from durable_core import Finished, Retry, keys
from durable_core.codec import JsonCodec
from durable_core.errors import Misconfigured, NotEncodable, TooLarge
from durable_flow import workflow
from durable_flow.blocking import BlockingClient
from durable_flow.context import carrying, current_step
from durable_flow.jobs import current_job, eager
from durable_flow.runtime import Again, Run, Worker, joined, send, start

HOUR = timedelta(hours=1)
ACME = {"tenant": "acme"}
tenant = ContextVar("tenant", default="acme")


def capture():
    return {"tenant": tenant.get()}


def as_tenant(name):
    return carrying(lambda: {"tenant": name})


def context() -> dict:
    return dict(current_step().context)


async def async_context() -> dict:
    return context()


@workflow
async def report(run: Run) -> dict:
    return await run.step("read", async_context)


@workflow
def blocking_report(run) -> dict:
    return run.step("read", context)


@pytest.fixture
def bench():
    return Bench(carry=capture)


DELAYS = {
    "plain": {},
    "key": {"key": 1},
    "waiting": {"waiting_key": 1},
    "delayed": {"delay": timedelta(minutes=1), "tags": {"a": "b"}, "ahead": HOUR},
}


@pytest.mark.parametrize("options", DELAYS.values(), ids=DELAYS)
@pytest.mark.parametrize("function", [context, async_context])
def test_a_job_has_the_context_of_its_call(either, options, function):
    """RUN-CONTEXT"""
    job = either.declare(function)
    handle = job.options(**options).delay()
    either.settle(job, after=HOUR)
    assert handle.result() == Finished(ACME)


STARTS = {
    "typed": lambda client, flow: client.start(flow, 1),
    "by id": lambda client, flow: client.start(flow.id(1)),
    "delayed": lambda client, flow: client.start(flow, 1, delay=timedelta(minutes=1)),
    "many": lambda client, flow: client.start_many(flow, {0: None, 1: None}),
    "message": lambda client, flow: client.send(flow, 1, "hello", start=None),
}


@pytest.mark.parametrize("begin", STARTS.values(), ids=STARTS)
@pytest.mark.parametrize("flow", [report, blocking_report], ids=["async", "def"])
def test_a_workflow_has_the_context_of_its_start(bench, begin, flow):
    """RUN-CONTEXT"""
    begin(bench, flow)
    bench.settle(flow, after=HOUR)
    assert bench.result(flow, 1) == Finished(ACME)


def test_carry_is_called_once_for_each_start_in_the_callers_thread():
    threads = []
    client = BlockingClient(
        "sqlite:///:memory:", carry=lambda: threads.append(threading.get_ident())
    )
    job = client.job(name="job")(context)
    with eager():
        job.delay()
        asyncio.run(job.adelay())
    assert threads == [threading.get_ident()] * 2


def test_on_sqlite_with_a_transaction_and_a_request(tmp_path):
    threads = set()
    path = tmp_path / "shop.db"

    @workflow
    async def echo(run: Run) -> None:
        (entry,) = await run.receive("request", str, after=None)
        await run.reply(entry, await run.step("read", context))

    async def work(client, job):
        async with durable_core.open(path) as store:
            with closing(sqlite3.connect(path)) as connection, connection, as_tenant("joined"):
                connection.execute("BEGIN IMMEDIATE")
                await report.start(joined(store, connection), 2)
            await Worker(store).settle([report, job])
            async with Worker(store).running(echo):
                return await asyncio.to_thread(client.ask, echo, 1, "who?", start=None)

    with BlockingClient(path, carry=lambda: threads.add(threading.get_ident()) or ACME) as client:
        client.connect()
        job = client.job(name="job")(context)
        with closing(sqlite3.connect(path)) as connection, connection:
            connection.execute("BEGIN IMMEDIATE")
            client.joined(connection).start(report, 1)
            handle = job.options(connection=connection).delay()
        client.start(report, 3)
        assert threads == {threading.get_ident()}
        assert asyncio.run(work(client, job)) == ACME
        assert client.result(report, 1) == client.result(report, 3) == Finished(ACME)
        assert handle.result() == Finished(ACME)
        assert client.result(report, 2) == Finished({"tenant": "joined"})


def test_replays_children_again_and_forks_keep_it(bench):
    """RUN-CONTEXT"""

    @workflow
    async def parent(run: Run, round: int) -> list | Again[int]:
        if round == 0:
            return Again(1)
        await run.sleep("pause", timedelta(minutes=1))
        child = await run.child("one", report.id(run.workflow), returns=dict)
        children = await run.children("many", report, [None] * 2)
        return [await run.step("read", context), child, *children]

    bench.start(parent, 1, 0)
    with as_tenant("late"):
        bench.start(parent, 1, 0)
        bench.settle(parent, report)
        bench.settle(parent, report, after=HOUR)
        bench.fork(parent.id(1), parent.id(2), before="one")
        bench.settle(parent, report)
    assert bench.result(parent, 1) == bench.result(parent, 2) == Finished([ACME] * 4)


def test_retries_on_failure_and_jobs_inside_inherit_it(either):
    """RUN-CONTEXT: also after an attempt has changed its copy."""
    seen = []

    @either.declare
    def inner(label: str):
        seen.append((label, current_job().context))

    def on_failure():
        inner.delay("of the handler")

    @either.declare(retry=Retry(attempts=2), on_failure=on_failure)
    def outer():
        current_step().context["tenant"] = current_job().context["tenant"] = "changed"
        inner.delay("inherited")
        with as_tenant("other"):
            inner.delay("replaced")
        raise OSError

    with pytest.raises(OSError) if either.is_eager else nullcontext():
        outer.delay()
    for _ in range(3):
        either.settle(outer, inner, after=HOUR)
    expected = [("inherited", ACME), ("replaced", {"tenant": "other"})] * 2
    assert sorted(seen, key=str) == sorted([*expected, ("of the handler", ACME)], key=str)


def test_a_run_of_a_schedule_has_none_and_its_jobs_call_carry(bench):
    seen = []

    @bench.declare
    def inner():
        seen.append(context())

    @bench.declare(cron="0 * * * *")
    def hourly():
        seen.append(context())
        inner.delay()

    with as_tenant("around the worker"):
        bench.start_worker(hourly, inner)
        bench.settle(hourly, inner, after=HOUR)
    assert seen == [{}, ACME]


def test_each_run_of_a_waiting_key_has_the_context_of_its_own_call(bench):
    """RUN-CONTEXT"""
    seen = []
    later = [lambda: {"tenant": "second"}, dict]

    @bench.declare(on_failure=lambda: seen.append(("failed", context())))
    def index():
        seen.append(context())
        if later:
            with carrying(later.pop(0)):
                index.options(waiting_key=1).delay()
        if len(later) == 1:
            return
        raise OSError

    index.options(waiting_key=1).delay()
    with as_tenant("joins"):
        index.options(waiting_key=1).delay()
    for _ in range(3):
        bench.settle(index, after=HOUR)
    assert [one for one in seen if isinstance(one, dict)] == [ACME, {"tenant": "second"}, {}]
    handled = [one[1] for one in seen if isinstance(one, tuple)]
    assert sorted(handled, key=len) == [{}, {"tenant": "second"}]


class DiesBeforeRestart(MemoryDurable):
    deaths = 0

    async def restart(self, turn, *arguments, **options):
        if self.deaths:
            self.deaths -= 1
            return await self.hand_back(turn, timedelta(0))
        return await super().restart(turn, *arguments, **options)


@pytest.mark.parametrize("deaths", [0, 1])
async def test_a_run_that_a_message_begins_has_its_context_also_after_again(deaths, caplog):
    """RUN-CONTEXT: the message comes while the run before it ends."""
    store = DiesBeforeRestart()
    seen = []
    later = [lambda: {"tenant": "second"}, dict, lambda: {"tenant": "fourth"}]

    async def note() -> None:
        seen.append(context().get("tenant"))

    async def send_next() -> None:
        await note()
        if later:
            store.deaths = deaths
            with carrying(later.pop(0)):
                await send(store, "chat/1", "hello", start=0)

    async def chat(run: Run):
        if (round := await run.input(int)) == 0:
            await run.receive("message", str, after=None)
        if round < 2:
            await run.step("note", note)
            return Again(round + 1)
        await run.step("last", send_next)

    with as_tenant("first"):
        await send(store, "chat/1", "hello", start=0)
    await Worker(store).settle({"chat": chat})
    assert seen == [name for name in ("first", "second", None, "fourth") for _ in range(3)]
    assert caplog.messages == []


class Scrambling:
    def encode(self, value):
        return b64encode(JsonCodec().encode(value).encode()).decode()

    def decode(self, encoded):
        return JsonCodec().decode(b64decode(encoded).decode())


def test_it_goes_through_the_codec(tmp_path):
    path = tmp_path / "shop.db"
    seen = []

    async def work(*jobs):
        async with durable_core.open(path, codec=Scrambling()) as store:
            await Worker(store).settle(jobs)

    with BlockingClient(path, codec=Scrambling(), carry=capture) as client:

        @client.job(name="job", on_failure=lambda failed: seen.append((context(), failed.trace)))
        def job():
            raise OSError(context()["tenant"])

        job.delay()
        job.options(waiting_key=1).delay()
        asyncio.run(work(job))
    assert [(one, trace.endswith("OSError: acme\n")) for one, trace in seen] == [(ACME, True)] * 2
    assert not any(b"acme" in file.read_bytes() for file in tmp_path.iterdir() if file.is_file())


class Counting:
    """A store that notes the calls which it gets."""

    def __init__(self, hidden=()):
        self.real = MemoryDurable()
        self.hidden = hidden
        self.calls = []

    def __getattr__(self, name):
        if name in self.hidden:
            raise AttributeError(name)
        found = getattr(self.real, name)
        if not callable(found):
            return found
        return lambda *args, **kwargs: self.calls.append(name) or found(*args, **kwargs)


@pytest.mark.parametrize("block", [nullcontext, lambda: carrying(dict)])
async def test_without_a_context_a_start_is_one_call_and_one_record(block):
    store = Counting()
    with block():
        await start(store, "report/1")
    assert store.calls == ["arrive"]
    assert list(await store.checkpointer.load("report/1")) == [keys.INPUT]


async def test_a_store_without_start_options_carries_it_and_a_repeat_adds_none():
    store = Counting(hidden=("start_many", "deliver_or_start", "start_if_new"))
    await start(store, "report/1")
    with as_tenant("acme"):
        await start(store, "report/1")
        await start(store, "report/2")
    await Worker(store.real).settle(report)
    assert await report.result(store.real, 1) == Finished({})
    assert await report.result(store.real, 2) == Finished(ACME)


def nested(depth):
    return {"a": nested(depth - 1)} if depth else {}


@pytest.mark.parametrize(
    ("given", "error", "message"),
    [
        ({"a": 1, "big": "é" * 2_041}, TooLarge, "4,098 bytes of JSON, and the limit is 4,096"),
        ({"id": uuid.UUID(int=1)}, NotEncodable, r"context\['id'\] is of the type UUID"),
        ({"ids": [{1: 2}]}, NotEncodable, r"context\['ids'\]\[0\] has a key that is not a str"),
        ({"share": float("nan")}, NotEncodable, "not a finite number"),
        (nested(30), NotEncodable, "nested deeper than the limit of 20"),
        ("acme", NotEncodable, "carry returned str"),
    ],
)
def test_a_context_that_cannot_be_stored_is_refused_before_any_write(either, given, error, message):
    job = either.declare(context)
    with carrying(lambda: given):
        for options in ({"key": 1}, {"waiting_key": 1}):
            with pytest.raises(error, match=f"workflow 'context/.*{message}"):
                job.options(**options).delay()
        for begin in STARTS.values():
            with pytest.raises(error, match=f"workflow 'report/.*{message}"):
                begin(either, report)
    assert not either.workflows()


@pytest.mark.parametrize("wrong", [ACME, async_context])
def test_carry_must_be_a_plain_function(wrong):
    with pytest.raises(Misconfigured, match="carry= takes a plain function"):
        BlockingClient("sqlite:///shop.db", carry=wrong)
    with pytest.raises(Misconfigured, match="takes a plain function"):
        carrying(wrong)
