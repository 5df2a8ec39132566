"""`simulate` among the tests of an application, as with a frozen clock or a test client."""

import asyncio
import threading
from unittest import mock

import pytest
from ledgers import FAULTS, HOUR, failure_of, judged, ledger, write

from durable_conformance.testing import simulate
from durable_flow import BlockingClient, Finished, Retry, workflow
from durable_flow.testing._simulation import real_time, workers


@BlockingClient("sqlite:///never-opened.db").job(name="mail", retry=Retry())
async def mail() -> None:
    await write("mail")


@workflow
async def order(run) -> None:
    await run.step("ship", write, "ship")


def frozen():
    """Does what freezegun does to the event loop."""
    return mock.patch("time.monotonic", lambda: 1_768_435_200.0)  # noqa: PT008 - a mock is slow


async def test_with_all_faults_skipped_jobs_and_workflows_run_once():
    ledger.clear()

    async def scenario(sim):
        await mail.adelay()
        await order.start(sim.store, 1)
        await sim.run(until=HOUR)

    await simulate(scenario, [order, mail], skip=FAULTS)
    assert sorted(ledger) == ["mail", "ship"]


async def test_a_job_is_cancelled_under_a_frozen_clock():
    ends = []

    async def scenario(sim):
        ends.append(await sim.run(until=(await mail.adelay()).id))

    with frozen():
        await simulate(scenario, [mail], skip=FAULTS - {"cancel"})
    assert ends[-1].cancelled
    assert "time" not in vars(asyncio.get_running_loop())


async def test_a_hanging_step_is_named_if_the_scenario_freezes_the_clock(monkeypatch):
    monkeypatch.setattr(workers, "_PATIENCE", 1)
    monkeypatch.setattr(workers, "_TICK", 0.2)

    @workflow
    async def hanging(run) -> None:
        await run.step("wait", asyncio.Event().wait, returns=object)

    async def scenario(sim):
        with frozen():
            await judged(hanging)(sim)

    assert "hanging/1 hangs" in await failure_of(scenario, [hanging])


@pytest.mark.slow
async def test_an_open_test_client_can_use_the_store():
    from fastapi import FastAPI
    from fastapi.testclient import TestClient

    app = FastAPI()

    @workflow
    async def quote(run) -> None:
        (request,) = await run.receive("request", str, after=None)
        await run.reply(request, 500)

    @app.post("/orders")
    async def place() -> None:
        await order.start(app.state.store, 1)

    @app.post("/quotes")
    async def ask() -> object:
        await quote.start(app.state.store, 1)
        return await quote.ask(app.state.store, 1, "tea")

    async def scenario(sim):
        app.state.store = sim.store
        assert (await asyncio.to_thread(client.post, "/quotes")).json() == 500
        client.post("/orders")
        assert await sim.run(until=order.id(1)) == Finished(None) or sim.cancelled

    with TestClient(app) as client:
        await simulate(scenario, [order, quote])


async def test_a_long_search_shows_its_progress(monkeypatch, capfd, tmp_path):
    monkeypatch.setattr(real_time, "_PROGRESS_EVERY", 0.01)
    monkeypatch.setattr(real_time, "_TERMINAL", tmp_path / "terminal")
    line = "simulate(): run 3 of at least 3, 0 failed, now with crash at order/1 ship"

    async def scenario(sim):
        await judged(order)(sim)
        while len(ledger) == 2 and line not in capfd.readouterr().err:
            threading.Event().wait(0.01)  # as a step may block the event loop

    await simulate(scenario, [order], skip=FAULTS - {"crash"})
    assert "simulate(): run" in (tmp_path / "terminal").read_text()
