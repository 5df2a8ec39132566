"""The code of the guides on versioning, monitoring and the stores, which those only define."""

from datetime import timedelta

import psycopg
import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from durable_conformance.testing import replay
from durable_console.telemetry import Telemetry
from durable_core import Finished
from durable_flow import workflow
from durable_flow.runtime import Worker, serve
from examples.tests.pages import Flaky, Page, settled

MINUTE = timedelta(minutes=1)


async def thank(customer: str) -> str:
    return f"thanked {customer}"


@pytest.fixture
def charged():
    return Flaky(0)


@pytest.fixture
async def versions(durable, clock, charged):
    """The page on versioning, with an order that sleeps in the first version."""
    page = Page("versioning").add_file("former_versions.py")

    async def charge(customer: str, key: str) -> str:
        charged.called(customer)
        return "receipt"

    page["charge"] = charge
    await page["order"].start(durable, 42, "ada")
    await settled(durable, clock, page["order"])
    return page


async def test_the_next_version_resumes_where_the_old_one_was(versions, durable, clock, charged):
    @workflow
    async def order(run, customer: str) -> list[str]:
        receipt = await run.step("charge", versions["charge"], customer, "key")
        await run.sleep("pack", timedelta(hours=1))
        return [receipt, await run.step("thank", thank, customer)]

    assert await replay(durable, order.id(42), order)
    await settled(durable, clock, order, hours=2)
    assert await order.result(durable, 42) is None
    await settled(durable, clock, order, hours=23)
    assert await order.result(durable, 42) == Finished(["receipt", "thanked ada"])
    assert charged.calls == ["ada"]


async def test_a_patch_applies_only_to_new_orders(versions, durable, clock):
    order = versions["order"] = versions["order_with_a_check"]
    await versions["test_an_order_in_flight_can_resume"](durable)
    await order.start(durable, 43, "Mallory")
    await settled(durable, clock, order, hours=25)
    assert await order.result(durable, 43) == Finished("undone: suspected fraud")
    assert await order.result(durable, 42) == Finished("packed")
    assert "fraud check" not in await durable.checkpointer.load(order.id(42))


async def test_an_unpatched_step_is_reported_and_held(versions, durable, clock, charged):
    @workflow
    async def order(run, customer: str) -> list[str]:
        thanks = await run.step("thank", thank, customer)
        receipt = await run.step("charge", versions["charge"], customer, "key")
        await run.sleep("pack", timedelta(days=1))
        return [receipt, thanks]

    replayed = await replay(durable, order.id(42), order)
    assert (replayed.ok, replayed.new, replayed.unread) == (False, ("thank",), ("charge", "pack"))
    await settled(durable, clock, order, hours=25)
    assert await order.result(durable, 42) is None
    assert "is held at 'charge'" in (await order.status(durable, 42)).reason
    assert charged.calls == ["ada"]


async def test_a_request_links_to_the_trace_of_its_workflow(durable):
    page, provider, exporter = Page("monitoring"), TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    document = Page("steps")["document"]
    with provider.get_tracer("shop").start_as_current_span("POST /documents"):
        page["link_request"](document.id(42))
        await document.start(durable, 42)
    telemetry = Telemetry(durable, tracer_provider=provider)
    await Worker(durable, observer=telemetry).settle(document)
    assert await document.result(durable, 42) == Finished("the text of page 1")
    request, *spans = exporter.get_finished_spans()
    [link] = request.links
    assert {span.context.trace_id for span in spans} == {link.context.trace_id}


async def test_a_lua_step_reserves_no_more_than_the_stock(own_redis):
    page = Page("redis")
    order = page["order"]
    own_redis.call("HSET", page["STOCK"], "piano", 2)
    async with serve(own_redis.url, order) as store:
        await order.start_many(store, dict.fromkeys(range(3), "piano"))
        ended = [await order.result(store, key, wait=MINUTE) for key in range(3)]
    assert sorted(one.value for one in ended) == ["reserved", "reserved", "sold out"]


@pytest.mark.slow
async def test_a_step_on_postgres_commits_its_update(postgres_database):
    reservation = Page("postgres")["reservation"]
    with psycopg.connect(postgres_database, autocommit=True) as connection:
        connection.execute("CREATE TABLE stock AS SELECT 'piano' AS item, 3 AS free")
        async with serve(postgres_database, reservation) as store:
            await reservation.start(store, 1)
            assert await reservation.result(store, 1, wait=MINUTE) == Finished(True)
        assert connection.execute("SELECT free FROM stock").fetchall() == [(2,)]
