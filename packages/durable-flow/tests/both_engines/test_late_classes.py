"""A new process replays an exception whose class only the workflow's own test for it loads."""

import importlib
import sys
from datetime import timedelta
from textwrap import dedent, indent
from uuid import uuid4

import pytest

import durable_core
import durable_flow.runtime
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow.runtime.execution.replay_check import replay

ERRORS = """
import enum

class Code(enum.Enum):
    EXPIRED = 1

class Declined(ValueError):
    code = None

def declined(kind):
    error = kind()
    error.code = Code.EXPIRED
    return error
"""

SHOP = """
import asyncio
from durable_flow import Saga, workflow
lazy import BANK, no_such_module

done = []

async def pay() -> None:
    from VAULT import Declined, declined
    raise declined(Declined)

async def check() -> None:
    from VAULT import declined
    raise declined(ValueError)

async def do(what: str) -> str:
    done.append(what)
    return what

def errors():
    return KeyError, BANK.Declined

def is_declined(error):
    from BANK import Declined
    return isinstance(error, Declined)

async def pay_in_helper(run):
    await run.step("pay", pay)

async def decide(run):
BODY

async def order(run):
    plan = await decide(run)
    await run.step("tell", do, plan)
    await run.awaiting("seen", bool)
    return await run.step("act", do, plan)
"""


def catching(clause, call='run.step("pay", pay)'):
    return f"""
    try:
        await {call}
    except {clause}:
        return "ask"
    except Exception:
        return "refund"
    """


def asking(condition, step="pay"):
    return f"""
    try:
        await run.step("pay", {step})
    except Exception as error:
        return "ask" if {condition} else "refund"
    """


IN_BOTH = {
    "except": catching("BANK.Declined"),
    "helper": catching("BANK.Declined", "pay_in_helper(run)"),
    "tuple": catching("errors()"),
    "gather": catching("BANK.Declined", 'asyncio.gather(run.step("pay", pay))'),
    "isinstance": asking("isinstance(error, BANK.Declined)"),
    "inner import": asking("is_declined(error)"),
    "attribute": asking("error.code is BANK.Code.EXPIRED", "check"),
    "match": """
    match await asyncio.gather(run.step("pay", pay), return_exceptions=True):
        case [BANK.Declined()]:
            return "ask"
    return "refund"
    """,
    "except*": """
    try:
        await run.step("pay", pay)
    except* BANK.Declined:
        plan = "ask"
    except* Exception:
        plan = "refund"
    return plan
    """,
    "uncaught": """
    try:
        await run.step("pay", pay)
    except BANK.Declined:
        return "ask"
    """,
    "after a step": """
    try:
        try:
            await run.step("pay", pay)
        except ValueError:
            await run.step("log", len, "", returns=int)
            raise
    except BANK.Declined:
        return "ask"
    except Exception:
        return await run.step("refund", do, "refund")
    """,
}
IN_FLOW = {
    "task": catching("BANK.Declined", "asyncio.create_task(pay_in_helper(run))"),
    "task group": """
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(pay_in_helper(run))
    except* BANK.Declined:
        plan = "ask"
    except* Exception:
        plan = "refund"
    return plan
    """,
    "saga": """
    async with Saga(run) as saga:
        saga.undo("refund", do, "refund")
        try:
            await run.step("pay", pay)
        except BANK.Declined:
            await run.step("log", len, "", returns=int)
            await run.awaiting("seen again", bool)
    return "ask"
    """,
}


class Shop:
    """An application whose package `BANK` only re-exports the classes of `VAULT`."""

    def __init__(self, folder):
        self._folder = folder
        self.store = MemoryDurable(clock=ManualClock())
        self._names = {name: f"{name.lower()}_{uuid4().hex}" for name in ("SHOP", "BANK", "VAULT")}

    def deploy(self, body, more=""):
        shop = SHOP.replace("BODY", indent(dedent(body), "    ")) + dedent(more)
        self._sources = {"SHOP": shop, "BANK": "from VAULT import Code, Declined", "VAULT": ERRORS}
        return self.restart()

    def restart(self):
        """Imports the application anew, and hides the classes that were loaded so far."""
        if vault := sys.modules.get(self._names["VAULT"]):
            vault.Declined.__qualname__ = "Gone"
        self.unload()
        for name, source in self._sources.items():
            for placeholder, unique in self._names.items():
                source = source.replace(placeholder, unique)
            (self._folder / f"{self._names[name]}.py").write_text(source)
        importlib.invalidate_caches()
        self.module = importlib.import_module(self._names["SHOP"])
        return self.module

    def unload(self):
        for name in self._names.values():
            sys.modules.pop(name, None)

    @property
    def has_loaded_classes(self):
        return self._names["VAULT"] in sys.modules

    async def start(self, engine):
        await engine.start(self.store, "order/1")
        await engine.Worker(self.store).settle([self.module.order])

    async def finish_after_restart(self, engine, signals=("seen",)):
        """Returns the outcome. The clock stands still, so a counted failure would leave none."""
        self.restart()
        for key in signals:
            await engine.signal(self.store, "order/1", key, True)
        await engine.Worker(self.store).settle([self.module.order])
        return await engine.result(self.store, "order/1")


@pytest.fixture
def shop(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    shop = Shop(tmp_path)
    yield shop
    shop.unload()


FLOW = durable_flow.runtime
CASES = [pytest.param(durable_core, body, id=f"core-{name}") for name, body in IN_BOTH.items()]
CASES += [pytest.param(FLOW, body, id=f"flow-{name}") for name, body in (IN_BOTH | IN_FLOW).items()]


@pytest.mark.parametrize(("engine", "body"), CASES)
async def test_the_replay_takes_the_same_branch(shop, engine, body, caplog):
    """RUN-CAUGHT-LOADED"""
    shop.deploy(body)
    await shop.start(engine)
    signals = ["seen", "seen again"] if "Saga" in body else ["seen"]
    assert await shop.finish_after_restart(engine, signals) == Finished("ask")
    assert set(shop.module.done) == {"ask"}
    assert not caplog.messages


@pytest.mark.parametrize("engine", [durable_core, FLOW], ids=["core", "flow"])
async def test_the_wrong_branch_does_not_give_the_result(shop, engine):
    returning = """
    async def order(run):
        plan = await decide(run)
        await run.step("tell", do, "told")
        await run.awaiting("seen", bool)
        return "ask" if is_declined(plan) else "refund"
    """
    shop.deploy(asking("(kept := error)").replace('"ask"', "kept"), returning)
    await shop.start(engine)
    assert await shop.finish_after_restart(engine) == Finished("ask")


@pytest.mark.parametrize("engine", [durable_core, FLOW], ids=["core", "flow"])
async def test_resume_takes_the_same_branch(shop, engine):
    """RUN-CAUGHT-LOADED: a queue may use a new process for each call, so no retry would help."""
    shop.deploy(catching("BANK.Declined"))
    await shop.start(engine)
    order, checkpointer = shop.restart().order, shop.store.checkpointer
    await engine.signal(shop.store, "order/1", "seen", True)
    holder = await checkpointer.claim("order/1", timedelta(hours=1), timedelta(minutes=1))
    assert (await engine.resume(checkpointer, holder, order)).value == "ask"
    assert shop.module.done == ["ask"]


async def test_a_plain_function_takes_the_same_branch(shop):
    plain = """
    @workflow
    def order(run) -> str:
        try:
            run.step("pay", pay)
        except BANK.Declined:
            plan = "ask"
        except Exception:
            plan = "refund"
        run.awaiting("seen", bool)
        return run.step("act", do, plan)
    """
    shop.deploy("pass", plain)
    await shop.start(FLOW)
    assert await shop.finish_after_restart(FLOW) == Finished("ask")
    assert shop.module.done == ["ask"]


async def test_a_running_step_is_not_interrupted(shop):
    beside = """
    begun, loaded = asyncio.Event(), asyncio.Event()

    async def ship() -> None:
        done.append("ship")
        begun.set()
        await loaded.wait()

    async def load() -> None:
        await begun.wait()
        BANK.Declined

    async def other_branch(run):
        await run.step("load", load)
        asyncio.get_running_loop().call_soon(loaded.set)
        await run.step("act", do, "ask")

    async def order(run):
        await decide(run)
        await run.awaiting("seen", bool)
        await asyncio.gather(run.step("ship", ship), other_branch(run))
    """
    shop.deploy(catching("ValueError"), beside)
    await shop.start(FLOW)
    assert await shop.finish_after_restart(FLOW) == Finished(None)
    assert shop.module.done == ["ship", "ask"]


async def test_the_check_before_a_deploy_takes_the_same_branch(shop):
    body = catching("BANK.Declined").replace('"refund"', 'await run.step("refund", do, "refund")')
    shop.deploy(body)
    await shop.start(FLOW)
    replayed = await replay(shop.store, "order/1", shop.restart().order)
    assert replayed.ok, replayed


@pytest.mark.parametrize("engine", [durable_core, FLOW], ids=["core", "flow"])
async def test_twin_a_class_that_the_workflow_does_not_ask_for_is_not_imported(shop, engine):
    shop.deploy(catching("ValueError"))
    await shop.start(engine)
    assert await shop.finish_after_restart(engine) == Finished("ask")
    assert not shop.has_loaded_classes
