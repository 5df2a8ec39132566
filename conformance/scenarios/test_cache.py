"""The cache of waiting workflows beside other features, on every store. [RUN-CACHE-FRESH]"""

import base64
import os
from dataclasses import replace
from datetime import datetime

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from conformance.scenarios.paced import paced
from durable_console.telemetry import Telemetry, link_to
from durable_core import Finished
from durable_core.codec import JsonCodec
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.fork import fork
from durable_flow.runtime import answer, delete, result, send, signal, start

pytestmark = pytest.mark.slow
both_loads = pytest.mark.parametrize("lean", [False, True], ids=["with records", "without"])


async def same(text: str) -> str:
    return text


async def collect(run):
    """Returns its input and two answers, each of which has passed through a step."""
    texts = [await run.step("first", same, await run.input(str))]
    for key in "ab":
        texts.append(await run.step(f"after {key}", same, await run.awaiting(key, str)))
    return texts


async def answered(store, worker, key, value, workflow="w/1"):
    await answer(store, workflow, key, value)
    return await worker.turn()


@both_loads
@pytest.mark.parametrize("removal", ["delete", "sweep"])
async def test_a_reused_id_does_not_continue_the_old_workflow(shared_place, lean, removal):
    """Another caching worker brings the new one to the same point, with the same keys."""
    async with (
        shared_place.open() as store,
        shared_place.open() as other_store,
        paced(store, collect, lean=lean) as worker,
        paced(other_store, collect, lean=lean) as other,
    ):
        await start(store, "w/1", "old")
        await worker.turn()
        if removal == "delete":
            await delete(store, "w/1")
        else:
            await answered(store, other, "a", "")
            await answered(store, other, "b", "")
            assert await store.sweep(datetime.fromisoformat("2200-01-01T00:00Z")) == 1
        await start(store, "w/1", "new")
        await other.turn()
        await answered(store, worker, "a", "1")
        await answered(store, worker, "b", "2")
        assert await result(store, "w/1") == Finished(["new", "1", "2"])
        assert worker.replays == 2


@both_loads
async def test_a_fork_and_its_cached_source_go_their_own_ways(shared_place, lean):
    async with shared_place.open() as store, paced(store, collect, lean=lean) as worker:
        await start(store, "w/1", "both")
        await worker.turn()
        await answered(store, worker, "a", "source")
        await fork(store, "w/1", "w/2", before="a")
        await worker.turn()
        await answered(store, worker, "a", "fork", "w/2")
        for name in "w/1", "w/2":
            await answered(store, worker, "b", name, name)
        assert await result(store, "w/1") == Finished(["both", "source", "w/1"])
        assert await result(store, "w/2") == Finished(["both", "fork", "w/2"])
        assert worker.replays == 2


@both_loads
async def test_a_fork_into_the_id_of_a_deleted_workflow_is_replayed(shared_place, lean):
    async with shared_place.open() as store, paced(store, collect, lean=lean) as worker:
        for name in "w/1", "w/2":
            await start(store, name, name)
            await worker.turn()
        await answered(store, worker, "a", "1")
        await delete(store, "w/2")
        await fork(store, "w/1", "w/2", before="after a")
        await worker.turn()
        await answered(store, worker, "b", "2", "w/2")
        assert await result(store, "w/2") == Finished(["w/1", "1", "2"])


class Salted:
    """Like an encrypting codec, it gives another text each time."""

    def encode(self, value):
        return base64.b64encode(os.urandom(8) + JsonCodec().encode(value).encode()).decode()

    def decode(self, encoded):
        return JsonCodec().decode(base64.b64decode(encoded)[8:].decode())


@both_loads
async def test_a_codec_with_a_nonce_causes_no_replay(shared_place, lean):
    async def body(run):
        (message,) = await run.receive("message", str, after=None)
        return [message.value, *await collect(run)]

    place = replace(shared_place, at=replace(shared_place.at, codec=Salted()))
    async with place.open() as store, paced(store, body, lean=lean) as worker:
        await start(store, "w/1", "input")
        await worker.turn()
        await send(store, "w/1", "message")
        await worker.turn()
        await signal(store, "w/1", "a", "signal", once="1")
        await worker.turn()
        await answered(store, worker, "b", "answer")
        assert await result(store, "w/1") == Finished(["message", "input", "signal", "answer"])
        assert worker.replays == 1


async def test_the_span_of_a_step_belongs_to_the_pass_that_ran_it(shared_place):
    exporter, provider = InMemorySpanExporter(), TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    async with shared_place.open() as store:
        telemetry = Telemetry(store, tracer_provider=provider)
        async with telemetry.watching(), paced(store, collect, observer=telemetry) as worker:
            await start(store, "w/1", "")
            await worker.turn()
            for key in "ab":
                await answered(store, worker, key, "")
    spans = exporter.get_finished_spans()
    passes = [span.context.span_id for span in spans if span.name == "w pass"]
    steps = [span for span in spans if span.name.startswith(("first", "after"))]
    assert [span.parent.span_id for span in steps] == passes
    assert {span.context.trace_id for span in spans} == {link_to("w/1").trace_id}
    assert all(span.status.is_ok for span in spans)
    assert (worker.replays, len(passes)) == (1, 3)


async def test_a_plain_workflow_is_replayed_and_ends_its_blocks_at_each_wait(shared_place):
    left = []

    @workflow
    def w(run: BlockingRun) -> list[str]:
        try:
            return [run.awaiting(key, str) for key in "ab"]
        finally:
            left.append(True)

    async with shared_place.open() as store, paced(store, w) as worker:
        await start(store, "w/1")
        await worker.turn()
        for key in "ab":
            await answered(store, worker, key, key)
        assert await result(store, "w/1") == Finished(["a", "b"])
    assert len(left) == 3
