"""The support agent: killed where it hurts, and read by a page that reconnects."""

import asyncio
import re
from datetime import timedelta
from pathlib import Path
from uuid import uuid4

import httpx
import pytest

import durable_core
from asking import ask
from durable_ai.pydantic_ai import questions
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import Simulation, crash_everywhere, simulate
from durable_console import console
from durable_core import Finished
from durable_flow.runtime import Worker
from examples.agent import web
from examples.agent.bank import Bank
from examples.agent.support import support
from examples.agent.web import events
from examples.payments.fleet import KILLED, program
from examples.tests.redelivery import NO_FAULTS, redeliver

pytestmark = pytest.mark.slow

SAID = "Your tea was lost. You have 4.50 back. "
APPROVAL = "support-1405fd31/2/refund/pay/approval"


@pytest.fixture(autouse=True)
def bank(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Bank:
    bank = Bank(tmp_path / "bank.db")
    monkeypatch.setattr("examples.agent.support.bank", bank)
    return bank


async def test_the_agent_survives_every_crash() -> None:
    """With every tool, and the approval."""
    survived = await crash_everywhere(support, {APPROVAL: True}, value="Where is my tea?")
    assert survived.value == SAID


async def test_repeated_requests_refund_once_for_each_chat(bank: Bank) -> None:
    async def scenario(sim: Simulation) -> None:
        transport = httpx.ASGITransport(web.site(sim.store))

        async def ask_and_approve(chat: str) -> None:
            async with httpx.AsyncClient(transport=transport, base_url="http://shop") as browser:
                await browser.post("/chats", data={"chat": chat, "question": "Where is my tea?"})
                await browser.post(f"/answers/{chat}", data={"key": APPROVAL, "answer": "yes"})

        await redeliver(sim, ask_and_approve, [str(uuid4()), str(uuid4())])
        assert bank.refunds() == [(7, 450, 1)] * 2

    await simulate(scenario, [support], skip=NO_FAULTS)


async def test_the_console_shows_what_the_agent_wants_and_takes_a_no_with_a_reason() -> None:
    """With the real agent, and the names of its records."""
    async with MemoryDurable() as durable:
        await support.start(durable, 1, "Where is my tea?")
        await Worker(durable).settle([support])
        site = console(durable, may_write=True, admit=lambda _request: True)
        page = (await ask(site, "/workflow?id=support/1")).text
        assert 'May the agent call <span class="id">refund</span>?' in page
        assert re.findall(r'<dt>(\w+)</dt><dd class="id">([^<]+)', page) == [
            ("order", "7"),
            ("cents", "450"),
        ]
        await ask(
            site,
            "/answer",
            {"workflow": "support/1", "key": APPROVAL, "value": "false", "why": "it was found"},
        )
        await Worker(durable).settle([support])
        assert await support.result(durable, 1) == Finished("I may not refund that, sorry. ")


async def test_money_goes_back_once_though_the_worker_is_killed_before_that_is_recorded(
    store: str, bank: Bank
) -> None:
    """Another worker repeats that tool and nothing else, and a page that was cut off reads on."""
    async with durable_core.open(store) as durable:
        await support.start(durable, 1, "Where is my tea?")
        async with program("examples.tests.dying_agent", store, str(bank.path)) as worker:
            page = events(durable, "1", 0)
            shown = [await anext(page)]
            while '"question"' not in shown[-1]:
                shown.append(await anext(page))
            await page.aclose()
            asked = await questions(durable, "support/1", wait=timedelta(seconds=60))
            assert [question.key for question in asked] == [APPROVAL]
            await support.answer(durable, 1, APPROVAL, True)
            async with asyncio.timeout(60):
                assert await worker.wait() == KILLED
        before = set(await durable.checkpointer.load("support/1"))
        assert bank.refunds() == [(7, 450, 1)]

        async with Worker(durable).running([support]):
            assert await support.result(durable, 1, wait=timedelta(seconds=60)) == Finished(SAID)

        assert bank.refunds() == [(7, 450, 2)]
        last = int(shown[-1].split("\n")[0].removeprefix("id: "))
        rest = [event async for event in events(durable, "1", last)]
        assert not set(rest) & set(shown)
        assert rest[-1].startswith("event: ended")
        written = await durable.checkpointer.history("support/1")
        assert {key for key in written if key not in before} >= {
            "support-1405fd31/2/refund/pay",
            "support-1405fd31/3/model",
        }
