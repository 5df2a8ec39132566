"""`simulate(..., fail_on_io=True)` names the workflow and the line that do I/O outside a step."""

import asyncio
import re
import runpy
import sqlite3
import sys
import threading
from contextlib import closing, suppress
from datetime import timedelta
from textwrap import dedent, indent

import pytest
from combining import in_turn

import durable_core
from durable_conformance.testing import crash_everywhere, simulate
from durable_core.errors import Misconfigured

SHOP = """
import asyncio, functools, logging, sys, threading
from datetime import datetime, timedelta
from durable_flow import BlockingClient, BlockingRun, Cancelled, GiveUp, Retry, Run, Saga, Undone
from durable_flow import entity, workflow
from durable_flow.logs import is_repeat

HOUR = timedelta(hours=1)

def pay(*_) -> None:
    bank.execute("INSERT INTO payments VALUES (1)")

async def pay_async() -> None: pay()
async def ship() -> None: ...
pay_once = functools.cache(pay)

class Paying(logging.Handler):
    emit = pay

log = logging.Logger("shop")
log.addHandler(Paying())

client = BlockingClient("sqlite:///never-opened.db")

@client.job(retry=Retry())
def receipt() -> None: pay()

@workflow(retry=Retry())
async def parcel(run: Run) -> None:
    await run.step("pay", pay)
"""
ASYNC = "@workflow(retry=Retry())\nasync def order(run: Run, cents: int) -> None:"
PLAIN = "@workflow(retry=Retry())\ndef order(run: BlockingRun, cents: int) -> None:"
ENTITY = "@entity\nasync def order(run: Run, cents: int, paid: list[int]) -> None:"
PLAIN_ENTITY = "@entity\ndef order(run: BlockingRun, cents: int, paid: list[int]) -> None:"
NO_STEPS = "@entity(steps=False)\ndef order(request, cents: int, paid: list[int]) -> None:"
FORMS = {
    "async": ASYNC,
    "def": PLAIN,
    "entity": ENTITY,
    "def entity": PLAIN_ENTITY,
    "no steps": NO_STEPS,
}
ALL_FAULTS = "crash", "lost reply", "outage", "cancel"
each_form = pytest.mark.parametrize("head", FORMS.values(), ids=FORMS)


class Shop:
    """Writes a module. In its source, `# here` marks the lines that the test has to name."""

    def __init__(self, folder, bank):
        self.path = folder / "shop.py"
        self.bank = bank
        self.stores = []
        self.runs = 0

    def write(self, head, body, above=""):
        source = f"{SHOP}\n{dedent(above)}\n{head}\n{indent(dedent(body).strip(), '    ')}\n"
        self.path.write_text(source, "utf-8")
        self.names = runpy.run_path(str(self.path), {"bank": self.bank, "stores": self.stores})
        self.order = self.names["order"]
        self.is_entity = head.startswith("@entity")

    async def scenario(self, sim):
        self.runs += 1
        self.names["pay"]()  # the test's own code may
        self.stores[:] = [sim.store]
        if self.is_entity:
            for cents in (1, 2, 3):
                await self.order.send(sim.store, 7, cents, once=f"m{cents}")
        else:
            await self.order.start(sim.store, 7, 1)
        await sim.run(until=timedelta(days=1))

    async def simulate(self, scenario=None, *, skip=ALL_FAULTS, fail_on_io=True, **options):
        functions = [self.order, self.names["parcel"], self.names["receipt"]]
        scenario = scenario or self.scenario
        await simulate(scenario, functions, skip=skip, fail_on_io=fail_on_io, **options)

    async def assert_named(self, workflow="order/7", scenario=None, **options):
        with pytest.raises(AssertionError) as raised:
            await self.simulate(scenario, **options)
        source = enumerate(self.path.read_text("utf-8").splitlines(), 1)
        marked = {f"{self.path}:{number}" for number, line in source if "# here" in line}
        named = re.findall(r"- (\S+) queries a database outside .*?: (.*?:\d+)", str(raised.value))
        assert {line for _, line in named} == marked, raised.value
        assert all(who.startswith(workflow) for who, _ in named), raised.value
        return raised.value

    def payments(self):
        """Counts those of the application."""
        return len(self.bank.execute("SELECT * FROM payments").fetchall()) - self.runs


@pytest.fixture
def shop(tmp_path):
    bank = sqlite3.connect(
        ":memory:", check_same_thread=False, isolation_level=None, cached_statements=0
    )
    with closing(bank):
        bank.execute("CREATE TABLE payments (id)")
        yield Shop(tmp_path, bank)


@each_form
async def test_a_payment_outside_a_step_is_named(shop, head):
    shop.write(head, "pay()  # here")
    await shop.assert_named("order/7/m1" if shop.is_entity else "order/7", skip=())


# Right programs


@each_form
async def test_twin_without_the_option_it_says_nothing(shop, head):
    shop.write(head, "pay()")
    await shop.simulate(fail_on_io=False)
    assert shop.runs == 1
    assert shop.payments()


@in_turn(
    each_form,
    pytest.mark.parametrize(
        "body",
        [
            "log.error('paid')",
            "pay_once(cents)",
            "pay()  # durable: ignore[DUR102]",
            "if not is_repeat('a'):\n    pay()",
        ],
    ),
)
async def test_twin_harmless_io_passes(shop, head, body):
    shop.write(head, body)
    await shop.simulate()
    assert shop.payments()


@each_form
async def test_twin_an_import_may_do_io(shop, head, tmp_path, monkeypatch):
    (tmp_path / "noisy.py").write_text("open(__file__ + '.seen', 'w').close()", "utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    shop.write(head, "import noisy\ndel sys.modules['noisy']")
    await shop.simulate()
    assert (tmp_path / "noisy.py.seen").exists()


RIGHT = {
    "step": (ASYNC, "await run.step('pay', pay_async)"),
    "parallel": (ASYNC, "await asyncio.gather(run.step('a', pay), run.step('b', pay_async))"),
    "thread of a step": (ASYNC, "await run.step('a', in_thread)"),
    "each": (ASYNC, "await run.each('pay', pay, [1])"),
    "def": (PLAIN, "run.step('pay', pay)"),
    "child": (ASYNC, "await run.child('box', parcel, 1)"),
    "saga": (
        ASYNC,
        "async with Saga(run) as saga:\n    saga.undo('refund', pay)\n"
        "    await run.step('ship', ship)",
    ),
    "entity": (ENTITY, "await run.step('pay', pay)"),
    "def entity": (PLAIN_ENTITY, "run.step('pay', pay_async)"),
    "job": (NO_STEPS, "if cents == 1: request.then(receipt)"),
    "store in a step": (ASYNC, "await run.step('start', start_parcel)"),
}
STEPS = """
    async def in_thread() -> None: await asyncio.to_thread(pay)
    async def start_parcel() -> None: await parcel.start(stores[0], 1)
"""


@pytest.mark.slow
@pytest.mark.parametrize("name", RIGHT)
async def test_twin_a_step_may_do_io_under_each_fault(shop, name):
    shop.write(*RIGHT[name], above=STEPS)
    await shop.simulate(skip=())
    assert shop.payments()


async def test_twin_a_scenario_without_io_runs_no_more_often(shop):
    shop.write(ENTITY, "await run.step('pay', pay)")
    await shop.simulate()
    assert (shop.runs, shop.payments()) == (1, 3)


# Wrong programs

WRONG = {
    "task": "await asyncio.gather(pay_async(), run.step('ship', ship))  # here",
    "after a step": "await run.step('ship', ship)\npay()  # here",
    "to_thread": "await asyncio.to_thread(bank.execute, 'SELECT 1')  # here",
    "executor": "await asyncio.get_running_loop().run_in_executor(None, pay)  # here",
    "thread": "thread = threading.Thread(target=pay)\nthread.start()  # here\nthread.join()",
    "lazy items": "await run.each('show', str, (pay() for _ in 'a'), returns=str)  # here",
    "two lines": "pay()  # here\nawait run.sleep('wait', HOUR)\npay()  # here",
    "store": "await parcel.start(stores[0], 1)  # here",
}


@in_turn(
    pytest.mark.parametrize("head", [ASYNC, ENTITY], ids=["workflow", "entity"]),
    pytest.mark.parametrize("name", WRONG),
)
async def test_each_place_is_named(shop, name, head):
    shop.write(head, WRONG[name])
    await shop.assert_named()


async def test_a_store_that_the_application_has_opened_counts_as_a_database(shop, tmp_path):
    shop.write(ASYNC, "await parcel.start(stores[0], 1)  # here")

    async def scenario(sim):
        async with durable_core.open(f"sqlite:///{tmp_path}/store.db") as store:
            shop.stores[:] = [store]
            await shop.order.start(store, 7, 1)
            await sim.run(until=timedelta(hours=1))

    await shop.assert_named(scenario=scenario)


@pytest.mark.parametrize("head", [PLAIN, PLAIN_ENTITY], ids=["workflow", "entity"])
async def test_a_call_of_a_blocking_client_is_named(shop, head):
    shop.write(head, "client.start(parcel, 1)  # here")
    await shop.assert_named()


async def test_a_child_is_named_and_not_its_parent(shop):
    child = "@workflow\nasync def parcel(run: Run) -> None:\n    pay()  # here"
    shop.write(ASYNC, "await run.child('box', parcel, 1)", above=child)
    await shop.assert_named("parcel/")


async def test_a_cleanup_is_named_with_the_fault_that_leads_to_it(shop):
    body = """
        try:
            async with Saga(run) as saga:
                saga.undo("unship", ship)
                await run.sleep("wait", HOUR)
        except (Undone, Cancelled):
            pay()  # here
    """
    shop.write(ASYNC, body)
    await shop.simulate()
    error = await shop.assert_named(skip=())
    only = re.search(r"only='(cancel at .*)'", str(error))[1]
    shop.runs = 0
    await shop.assert_named(only=only)
    assert shop.runs == 2


async def test_a_request_in_the_middle_of_a_batch_is_named(shop):
    shop.write(NO_STEPS, "if cents == 2:\n    pay()  # here\npaid.append(cents)")
    error = await shop.assert_named("order/7/m2")
    assert __file__ not in str(error)


def test_the_line_that_runs_the_event_loop_is_not_named(shop):
    shop.write(NO_STEPS, "pay()  # here")
    asyncio.run(shop.assert_named())


@pytest.mark.parametrize("head", [ENTITY, NO_STEPS], ids=["steps", "no steps"])
class TestTimers:
    def write(self, shop, head, in_timers, body):
        timers = f"""
            def due(paid):
                {in_timers}
                yield datetime.fromisoformat("2024-01-01T05:00Z"), 9
        """
        options = "timers=due, steps=False" if head == NO_STEPS else "timers=due"
        shop.write(re.sub("@entity.*", f"@entity({options})", head), body, above=timers)

    async def test_the_function_that_lists_them_is_named(self, shop, head):
        self.write(shop, head, "pay()  # here", "paid.append(cents)")
        await shop.assert_named("order/7/m1")

    async def test_the_request_of_a_timer_is_named(self, shop, head):
        self.write(shop, head, "", "if cents == 9:\n    pay()  # here")
        await shop.assert_named("order/7/")


@in_turn(each_form, pytest.mark.parametrize("handler", ["pass", "raise", "raise GiveUp('no')"]))
async def test_io_that_raises_is_named_whatever_becomes_of_the_error(shop, head, handler):
    shop.write(head, f"try:\n    bank.execute('no')  # here\nexcept BaseException:\n    {handler}")
    await shop.assert_named()


@pytest.mark.slow
@in_turn(
    pytest.mark.parametrize("head", [ENTITY, NO_STEPS], ids=["steps", "no steps"]),
    pytest.mark.parametrize("caught", [(), (Exception,)]),
)
async def test_it_is_named_if_the_request_never_ends(shop, head, caught):
    shop.write(head, "bank.execute('no')  # here")

    async def scenario(sim):
        await shop.order.send(sim.store, 7, 1, once="a")
        with suppress(*caught):
            await sim.run(until=shop.order.id(7, "a"))

    await shop.assert_named("order/7/a", scenario)


async def test_it_is_named_if_a_later_step_is_retried_forever(shop, monkeypatch):
    monkeypatch.setattr("durable_flow.testing._simulation.injection._MOST_FAILURES", 5)
    down = "async def down() -> None: raise ConnectionError"
    shop.write(ENTITY, "pay()  # here\nawait run.step('down', down)", above=down)

    async def scenario(sim):
        await shop.order.send(sim.store, 7, 1, once="a")
        await sim.run(until=shop.order.id(7, "a"))

    error = await shop.assert_named("order/7/a", scenario)
    assert "is still retried" in str(error.__cause__)


async def test_it_is_named_if_a_thread_without_context_asks(shop):
    shop.write(NO_STEPS, "pay()  # here")

    async def scenario(sim):
        asking = shop.order.ask(sim.store, 7, 1, once="a")
        await asyncio.get_running_loop().run_in_executor(None, asyncio.run, asking)

    await shop.assert_named("order/7/a", scenario)


async def test_the_io_is_reported_before_the_assertion_that_it_breaks(shop):
    shop.write(ASYNC, "pay()  # here\nawait run.sleep('wait', HOUR)")

    async def scenario(sim):
        await shop.scenario(sim)
        assert shop.payments() == shop.runs, "paid twice"

    error = await shop.assert_named(scenario=scenario)
    assert "paid twice" in str(error.__cause__)


async def test_a_scenario_that_cannot_be_repeated_does_not_pass(shop):
    shop.write(NO_STEPS, "pay()")

    async def scenario(sim):
        assert not shop.runs
        await shop.scenario(sim)

    with pytest.raises(AssertionError, match="when it runs again"):
        await shop.simulate(scenario)


@pytest.mark.parametrize("head", [ENTITY, NO_STEPS], ids=["steps", "no steps"])
async def test_an_installed_application_is_named(shop, head, tmp_path, monkeypatch):
    shop.path = tmp_path / "site-packages" / "shop.py"
    shop.path.parent.mkdir()
    shop.write(head, "pay()  # here")
    module = type(sys)(shop.names["__name__"])
    module.__file__ = str(shop.path)
    monkeypatch.setitem(sys.modules, module.__name__, module)
    await shop.assert_named()


# The hook, and the way here


async def test_it_refuses_to_run_under_a_profile_hook(shop):
    shop.write(NO_STEPS, "pay()")
    sys.setprofile(lambda *_: None)
    try:
        with pytest.raises(Misconfigured, match="fail_on_io cannot watch"):
            await shop.simulate()
    finally:
        sys.setprofile(None)
    assert not shop.runs


@each_form
async def test_it_says_so_if_the_function_removes_the_hook(shop, head):
    shop.write(head, "sys.setprofile(None)\npay()")
    with pytest.raises(Misconfigured, match="fail_on_io cannot watch"):
        await shop.simulate()
    assert (sys.getprofile(), threading.getprofile()) == (None, None)


async def test_the_crash_test_of_an_entity_leads_here(shop):
    shop.write(ENTITY, "pay()")
    with pytest.raises(Misconfigured, match=re.escape("use simulate(..., fail_on_io=True)")):
        await crash_everywhere(shop.order, fail_on_io=True)
