"""The applications of the README, llms.txt and the guides to frameworks pass `simulate`."""

import asyncio
import sys
from datetime import timedelta
from importlib import import_module
from types import ModuleType

import pytest
from sqlalchemy import event

from durable_conformance.testing import simulate
from durable_flow import Finished, NotAsked
from durable_flow.runtime import delete
from examples.tests.effects import Effects, strike_calls
from examples.tests.pages import GUIDE, Page, blocks_of
from examples.tests.redelivery import NO_FAULTS, redeliver

pytestmark = pytest.mark.slow

HOUR = timedelta(hours=1)


@pytest.fixture
def load(at_root, tmp_path, monkeypatch):
    """Imports a block of code as a module, in an empty folder."""
    monkeypatch.chdir(tmp_path)

    async def load(name, code):
        module = ModuleType(name)
        monkeypatch.setitem(sys.modules, name, module)
        await asyncio.to_thread(exec, code, vars(module))
        return module

    return load


async def test_the_order_of_the_readme_is_charged(load, capsys):
    (program,) = blocks_of(GUIDE.parents[1] / "README.md")
    shop = await load("shop", program.replace("asyncio.run(main())", ""))

    async def scenario(sim):
        await shop.order.start(sim.store, 42, "Ada")
        ended = await sim.run(until="order/42")
        printed = set(capsys.readouterr().out.splitlines())
        assert ended == Finished("Ada's order is on its way") or sim.cancelled
        assert printed == {"charging Ada's card"} or (sim.cancelled and not printed)

    await simulate(scenario, [shop.order])


@pytest.mark.parametrize(("is_approved", "skip"), [(True, []), (False, NO_FAULTS)])
async def test_the_order_of_llms_txt_is_packed_or_refunded(load, is_approved, skip):
    shop = await load("shop", blocks_of(GUIDE.parent / "llms.txt")[0])

    async def scenario(sim):
        effects = Effects(vars(shop), keyed=["charge"], undos=["refund"])
        await shop.order.start(sim.store, 1, "Ada")
        await shop.order.signal(sim.store, 1, "approved", is_approved)
        is_packed = await sim.run(until="order/1") == Finished(["piano in a box", "stool in a box"])
        assert is_packed == is_approved or sim.cancelled
        assert effects.standing["charge"] == (1 if is_packed else 0)

    await simulate(scenario, [shop.order], skip=skip)


async def test_flask_pays_one_bonus(load):
    shop = await load("shop", blocks_of(GUIDE / "sqlalchemy.md")[0])
    web = shop.app.test_client()

    async def scenario(sim):
        shop.Base.metadata.drop_all(shop.engine)
        shop.Base.metadata.create_all(shop.engine)
        await asyncio.to_thread(web.post, "/signup", data={"email": "ada@example.com"})
        is_finished = await sim.run(until="welcome/1") == Finished(None)
        assert is_finished or sim.cancelled
        assert web.get("/accounts/1").json == {"credit": 500 if is_finished else 0}

    try:
        await simulate(scenario, [shop.welcome])
    finally:
        shop.engine.dispose()
        await asyncio.to_thread(shop.client.close)


async def test_a_repeated_signup_gets_no_second_bonus(load):
    shop = await load("shop", blocks_of(GUIDE / "sqlalchemy.md")[0])
    web = shop.app.test_client()

    async def sign_up(email):
        return (await asyncio.to_thread(web.post, "/signup", data={"email": email})).json["id"]

    async def scenario(sim):
        assert await redeliver(sim, sign_up, "abc") == [1, 2, 3]
        assert web.get("/accounts/1").json == {"credit": 500}

    try:
        await simulate(scenario, [shop.welcome], skip=NO_FAULTS)
    finally:
        shop.engine.dispose()
        await asyncio.to_thread(shop.client.close)


async def test_a_job_is_enqueued_only_if_its_session_commits(load):
    shop = await load("shop", "\n".join(blocks_of(GUIDE / "sqlalchemy.md")[:2]))

    def refuse(session):
        raise ConnectionError("the commit has failed")

    def change_twice():
        with shop.Session.begin() as session:
            session.add(shop.Account(email="ada@example.com"))
        shop.change_email(1, "committed@example.com")
        event.listen(shop.Session, "before_commit", refuse)
        with pytest.raises(ConnectionError):
            shop.change_email(1, "discarded@example.com")
        return [run.input for run in shop.client.runs(shop.confirm, values=True)]

    try:
        assert await asyncio.to_thread(change_twice) == [{"email": "committed@example.com"}]
    finally:
        shop.engine.dispose()
        await asyncio.to_thread(shop.client.close)


def stateless_model(page):
    """Asks for a refund until one has succeeded. The page's script cannot repeat a call."""
    from agents.testing import ModelStep

    def respond(call):
        if "is paid back" in str(call.input):
            return [page["assistant_message"]("Done.")]
        return [page["function_call"]("pay_back", {"order": 7}, call_id=f"pay {len(call.input)}")]

    return page["ScriptedModel"]([ModelStep.respond(respond)] * 10)


@pytest.mark.usefixtures("load")
@pytest.mark.parametrize(
    ("module", "name", "value"),
    [
        ("pydantic_ai", "support", "cold"),
        ("openai_agents", "desk", "lost"),
        ("langgraph", "refunds", 7),
    ],
)
async def test_an_agent_refunds_once_after_the_approval(module, name, value):
    questions = import_module(f"durable_ai.{module}").questions
    page = await asyncio.to_thread(Page, "agents")
    agent = page[name]

    async def scenario(sim):
        effects = Effects(page, keyed=["send_refund"])
        strike_calls(sim, page, "send_refund")
        page["clerk"].model = stateless_model(page)
        await agent.start(sim.store, 1, value)
        await sim.run(until=HOUR)
        assert not effects.standing
        for question in await questions(sim.store, agent.id(1)):
            await agent.signal(sim.store, 1, question.key, True)
        assert isinstance(await sim.run(until=agent.id(1)), Finished) or sim.cancelled
        assert effects.standing == {"send_refund": 1} or (sim.cancelled and not effects.standing)

    await simulate(scenario, [agent])


@pytest.mark.usefixtures("load")
@pytest.mark.parametrize(("hours", "is_in_time"), [(46, True), (49, False)])
async def test_the_deadline_of_an_approval_holds_without_workers(hours, is_in_time):
    page = await asyncio.to_thread(Page, "agents")
    support = page["support"]

    async def scenario(sim):
        effects = Effects(page, keyed=["send_refund"])
        await support.start(sim.store, 1, "cold")
        await sim.run(until=HOUR)
        asked = await page["questions"](sim.store, support.id(1))
        assert asked
        sim.clock.advance(hours * HOUR)
        for question in asked:
            assert await page["approve"](sim.store, 1, question.key) == is_in_time
        sim.clock.advance(72 * HOUR)
        for _ in range(2):  # a second click before a worker has run, and one after the end
            for question in asked:
                assert await page["approve"](sim.store, 1, question.key) == is_in_time
            await sim.run(until=support.id(1))
        assert effects.standing["send_refund"] == is_in_time
        await delete(sim.store, support.id(1))
        for question in asked:
            with pytest.raises(NotAsked, match="there is no workflow"):
                await page["approve"](sim.store, 1, question.key)

    await simulate(scenario, [support], skip=NO_FAULTS)
