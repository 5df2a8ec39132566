"""Spans and metrics, with the SDK's exporters in memory."""

import asyncio
import logging
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import timedelta

import pytest
from opentelemetry import trace
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader, NumberDataPoint
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.sdk.trace.sampling import ALWAYS_OFF, ALWAYS_ON, ParentBased, Sampler

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_console._metrics import MAX_NAMES, MAX_STEPS, Instruments
from durable_console.telemetry import Health, Telemetry, link_to
from durable_core import Retry
from durable_flow import BlockingClient, Snooze, entity
from durable_flow.runtime import Run, Worker, cancel, start
from durable_flow.runtime.events import WritesLost


@dataclass
class Process:
    """What one worker process has: its own telemetry, and a view of the store that all share."""

    store: MemoryDurable
    sampler: Sampler = ALWAYS_ON
    exporter: InMemorySpanExporter = field(default_factory=InMemorySpanExporter)
    reader: InMemoryMetricReader = field(default_factory=InMemoryMetricReader)

    def __post_init__(self) -> None:
        self.provider = TracerProvider(sampler=self.sampler, shutdown_on_exit=False)
        self.provider.add_span_processor(SimpleSpanProcessor(self.exporter))
        meters = MeterProvider([self.reader], shutdown_on_exit=False)
        self.telemetry = Telemetry(self.store, tracer_provider=self.provider, meter_provider=meters)

    def spans(self) -> Sequence[ReadableSpan]:
        return self.exporter.get_finished_spans()

    def names(self) -> list[str]:
        return [span.name for span in self.spans()]

    def metric(self, name: str) -> float:
        """The sum of a counter over all its attributes, or a gauge."""
        data = self.reader.get_metrics_data()
        assert data is not None
        found = [
            one
            for of in data.resource_metrics
            for scope in of.scope_metrics
            for one in scope.metrics
            if one.name == name
        ]
        return sum(
            point.value
            for one in found
            for point in one.data.data_points
            if isinstance(point, NumberDataPoint)
        )


async def charge(receipt: str) -> str:
    with trace.get_tracer("app").start_as_current_span("POST /charges"):
        return receipt


async def payment(run: Run) -> str:
    receipt = await run.step("charge", charge, "ch_9")
    if not await run.awaiting("approved", bool):
        raise RuntimeError("never")
    await run.step("ship", charge, receipt)
    return receipt


async def ended(process: Process, name: str) -> ReadableSpan:
    """The span of that name, once it has come: the one of a life is made beside the worker."""
    async with asyncio.timeout(30):
        while name not in process.names():  # noqa: ASYNC110 an exporter tells nobody
            await asyncio.sleep(0.001)
    return next(span for span in process.spans() if span.name == name)


def id_of(span: ReadableSpan) -> int:
    assert span.context is not None
    return int(span.context.span_id)


def trace_of(span: ReadableSpan) -> int:
    assert span.context is not None
    return int(span.context.trace_id)


async def test_one_trace_goes_over_two_processes_and_replayed_steps_have_no_span() -> None:
    store = MemoryDurable()
    first, second = Process(store), Process(store)
    await start(store, "payment/42")
    await Worker(store, observer=first.telemetry).settle({"payment": payment})
    await store.arrive("payment/42", "approved", True)
    await Worker(store, observer=second.telemetry).settle({"payment": payment})
    life = await ended(second, "payment")

    assert first.names() == ["charge", "payment pass"]
    assert sorted(second.names()) == ["payment", "payment pass", "ship"]
    every = [*first.spans(), *second.spans()]
    assert {trace_of(span) for span in every} == {link_to("payment/42").trace_id}
    assert life.parent is None
    assert id_of(life) == link_to("payment/42").span_id
    assert {span.parent and span.parent.span_id for span in every if "pass" in span.name} == {
        link_to("payment/42").span_id
    }
    assert (life.start_time or 0) <= min(span.start_time or 0 for span in every)
    assert [first.metric("durable.passes"), second.metric("durable.passes")] == [1, 1]


async def test_what_an_effect_traces_and_logs_belongs_to_its_step() -> None:
    process, logged = Process(MemoryDurable()), list[int]()

    class Keep(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            logged.append(trace.get_current_span().get_span_context().span_id)

    async def charge() -> None:
        with process.provider.get_tracer("app").start_as_current_span("POST /charges"):
            pass
        logging.getLogger("app").warning("charged")

    async def payment(run: Run) -> None:
        await run.step("charge", charge, returns=object)
        assert trace.get_current_span().get_span_context().span_id not in logged, (
            "the step's span has left its task"
        )

    handler = Keep()
    logging.getLogger("app").addHandler(handler)
    await start(process.store, "payment/1")
    await Worker(process.store, observer=process.telemetry).settle({"payment": payment})
    logging.getLogger("app").removeHandler(handler)
    step, request = await ended(process, "charge"), await ended(process, "POST /charges")
    assert request.parent is not None
    assert request.parent.span_id == id_of(step) == logged[0]
    assert not trace.get_current_span().get_span_context().is_valid


def test_a_takeover_is_one_trace_and_the_late_worker_has_lost() -> None:
    """Two event loops are the two processes: the first stands still until the second has taken its
    workflow and ended it.
    """
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    late, other = Process(store), Process(MemoryDurable(memory=store.memory))
    is_stuck = True

    async def fetch() -> int:
        return 1

    async def hang() -> int:
        at_work.set()
        await goes_on.wait()
        return 2

    async def body(run: Run) -> int:
        return await run.step("fetch", fetch) + await run.step("hang", hang if is_stuck else fetch)

    with asyncio.Runner() as first, asyncio.Runner() as second:
        at_work, goes_on = asyncio.Event(), asyncio.Event()

        async def begin() -> asyncio.Task[None]:
            await start(store, "report/1")
            working = asyncio.create_task(
                Worker(store, observer=late.telemetry).settle({"report": body})
            )
            await at_work.wait()
            return working

        async def take_over() -> None:
            await Worker(other.store, observer=other.telemetry).settle({"report": body})
            await ended(other, "report")

        async def wake_up(working: asyncio.Task[None]) -> None:
            goes_on.set()
            await working

        working = first.run(begin())
        clock.advance(store.scheduler.lease * 2)
        is_stuck = False
        second.run(take_over())
        first.run(wake_up(working))

    assert sorted(other.names()) == ["hang", "report", "report pass", "report pass"], (
        "fetch was replayed"
    )
    lapsed = next(
        span for span in other.spans() if (span.attributes or {}).get("durable.ending") == "lapsed"
    )
    assert (lapsed.name, lapsed.status.status_code) == ("report pass", trace.StatusCode.ERROR)
    assert lapsed.parent is not None
    assert lapsed.parent.span_id == link_to("report/1").span_id
    assert {trace_of(span) for span in (*late.spans(), *other.spans())} == {
        link_to("report/1").trace_id
    }
    lost = next(span for span in late.spans() if span.name == "report pass")
    assert (lost.status.status_code, late.metric("durable.lost_claims")) == (
        trace.StatusCode.ERROR,
        1,
    )


async def test_each_loss_of_writes_is_counted() -> None:
    process = Process(MemoryDurable())
    for workflow in ("payment/1", "payment/2"):
        process.telemetry(WritesLost(workflow, 1))
    assert process.metric("durable.lost_writes") == 2


async def test_failures_are_errors_with_their_type_and_are_counted() -> None:
    process = Process(MemoryDurable())

    async def refuse() -> int:
        raise ConnectionError("with a customer's name in it")

    async def body(run: Run) -> int:
        return await run.step("asked", refuse)

    await start(process.store, "sync/1")
    worker = Worker(
        process.store, observer=process.telemetry, retry=Retry(attempts=1), log_messages=False
    )
    await worker.settle({"sync": body})
    assert (await ended(process, "asked")).status.description == "ConnectionError"
    assert (await ended(process, "sync")).status.status_code is trace.StatusCode.ERROR
    assert process.metric("durable.failures") == 1


async def test_a_trace_that_is_not_sampled_is_not_sampled_anywhere() -> None:
    process = Process(MemoryDurable(), sampler=ParentBased(ALWAYS_OFF))
    await start(process.store, "payment/42")
    await process.store.arrive("payment/42", "approved", True)
    await Worker(process.store, observer=process.telemetry).settle({"payment": payment})
    assert process.names() == []


async def test_health_is_progress_and_not_a_connection() -> None:
    """With work that has been due for long and nobody who takes it, a worker is not well, however
    connected it is.
    """
    clock = ManualClock()
    process = Process(MemoryDurable(clock=clock))
    assert process.telemetry.health().is_well
    await start(process.store, "payment/42")
    clock.advance(timedelta(minutes=5))
    now = time.monotonic()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(time, "monotonic", lambda: now + 61)
        async with process.telemetry.watching():
            async with asyncio.timeout(30):
                while process.telemetry.health().said.startswith("the event loop"):  # noqa: ASYNC110 it looks by itself
                    await asyncio.sleep(0)
            assert process.telemetry.health() == Health(
                False, "a workflow has been due for 300 s, and this worker takes none"
            )


def points(process: Process, name: str) -> list:
    data = process.reader.get_metrics_data()
    scopes = data.resource_metrics[0].scope_metrics if data else ()
    found = [one for scope in scopes for one in scope.metrics if one.name == name]
    return [point for one in found for point in one.data.data_points]


async def test_a_cancelled_workflow_has_a_root_span() -> None:
    process = Process(MemoryDurable())
    await start(process.store, "payment/42")
    await cancel(process.store, "payment/42")
    await Worker(process.store, observer=process.telemetry).settle({"payment": payment})
    assert (await ended(process, "payment")).parent is None


async def test_step_durations_have_useful_buckets_and_labels() -> None:
    process = Process(MemoryDurable(queue="mail"))

    async def crawl(run: Run) -> None:
        for number in range(3):
            await run.step(f"s3 page {number}", charge, "ok")

    await start(process.store, "crawl/1")
    await Worker(process.store, observer=process.telemetry).settle({"crawl": crawl})
    (point,) = points(process, "durable.step.duration")
    assert dict(point.attributes) == {
        "durable.workflow_name": "crawl",
        "durable.body": "crawl",
        "durable.queue": "mail",
        "durable.step": "s3 page #",
    }
    buckets = {sum(bound < took for bound in point.explicit_bounds) for took in (0.002, 0.2, 1.5)}
    assert len(buckets) == 3


def test_labels_are_bounded() -> None:
    instruments = Instruments(MeterProvider(shutdown_on_exit=False).get_meter("test"))
    words = ["".join(chr(ord("k") + int(digit)) for digit in str(number)) for number in range(500)]
    labels = [instruments.labels(f"{word}/1", "default", word) for word in words]
    assert len({one["durable.workflow_name"] for one in labels}) == MAX_NAMES + 1
    assert len({one["durable.step"] for one in labels}) == MAX_STEPS + 1
    assert instruments.labels("a/1", "default", "undo: refund")["durable.step"] == "undo: (other)"


@pytest.mark.parametrize("is_paused", [False, True])
async def test_a_worker_is_judged_by_its_own_queue_unless_that_is_paused(is_paused) -> None:
    clock = ManualClock()
    process = Process(MemoryDurable(clock=clock))
    queue = "default" if is_paused else "gpu"
    await start(process.store, "payment/42", queue=queue)
    if is_paused:
        await process.store.pause_queue(queue)
    clock.advance(timedelta(minutes=5))
    now = time.monotonic()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(time, "monotonic", lambda: now + 61)
        async with process.telemetry.watching():
            while not points(process, "durable.workflows"):  # noqa: ASYNC110 it looks by itself
                await asyncio.sleep(0)
            assert process.telemetry.health().is_well
            (backlog,) = points(process, "durable.queue.oldest_due")
            assert (backlog.attributes["durable.queue"], backlog.value) == (queue, 300)
            assert len(points(process, "durable.workflows")) == 7


async def test_a_snooze_is_no_error() -> None:
    @BlockingClient("memory://").job(name="poll")
    async def poll() -> None:
        raise Snooze(timedelta(hours=1))

    process = Process(MemoryDurable())
    await poll.workflow.start(process.store, 1, {})
    await Worker(process.store, observer=process.telemetry).settle([poll.workflow])
    assert process.names() == ["run", "poll pass"]
    assert all(span.status.is_ok for span in process.spans())


async def test_metrics_and_health_cover_each_queue_of_a_worker(monkeypatch) -> None:
    clock = ManualClock()
    process = Process(MemoryDurable(clock=clock))
    for queue in "ab":
        await start(process.store, f"payment/{queue}", queue=queue)
    worker = Worker(process.store, observer=process.telemetry, queues=["a", "b"])
    await worker.settle({"payment": payment})
    for queue in ("default", "b"):
        await start(process.store, f"payment/late-{queue}", queue=queue)
        clock.advance(timedelta(minutes=5))

    def by_queue(name):
        return {one.attributes["durable.queue"]: one.value for one in points(process, name)}

    monotonic = time.monotonic
    monkeypatch.setattr(time, "monotonic", lambda: monotonic() + 61)
    async with process.telemetry.watching():
        while not by_queue("durable.oldest_due"):  # noqa: ASYNC110 it looks by itself
            await asyncio.sleep(0)
        assert by_queue("durable.oldest_due") == {"a": 0, "b": 300}
        assert by_queue("durable.passes") == {"a": 1, "b": 1}
        assert len(by_queue("durable.loop_lag")) == 1
        assert "due for 300 s" in process.telemetry.health().said


async def test_each_request_of_an_entity_has_a_trace_and_all_share_one_name() -> None:
    @entity
    async def account(run: Run, receipt: str, receipts: list[str]) -> None:
        receipts.append(await run.step("charge", charge, receipt))

    process = Process(MemoryDurable())
    for once in 1, 2:
        await account.send(process.store, 7, "ch_9", once=once)
    await Worker(process.store, observer=process.telemetry).settle([account])
    await ended(process, "account")
    steps = [trace_of(span) for span in process.spans() if span.name == "charge"]
    assert steps == [link_to(account.id(7, once)).trace_id for once in (1, 2)]
    assert set(process.names()) == {"account", "account pass", "charge"}
    assert all(span.status.is_ok for span in process.spans())
