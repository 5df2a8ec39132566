"""Faults inside a step, at the calls of `sim.service`."""

import asyncio
import contextvars
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import asdict, dataclass, field
from functools import partial
from types import ModuleType, SimpleNamespace
from unittest import mock

import pytest
from ledgers import FAULTS, HOUR, ledger, write, write_blocking

from durable_conformance.testing import simulate
from durable_core.errors import Misconfigured
from durable_flow import BlockingClient, Finished, Retry, Run, Saga, workflow


class Bank:
    async def charge(self, entry: str) -> None:
        self.book(entry)

    def book(self, entry: str) -> None:
        ledger.append(entry)

    def connect(self):
        return self

    @asynccontextmanager
    async def session(self):
        yield Bank()

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        pass


@dataclass
class Payments(Bank):
    seen: list[str] = field(default_factory=list)


class Transfers(Bank):
    """As `attrs.define` makes it."""

    __attrs_attrs__ = ()
    __hash__ = None

    def __eq__(self, other):
        return type(other) is Transfers


@dataclass(slots=True)
class Api:
    v1: object


def module(name, **members):
    made = ModuleType(name)
    vars(made).update(members)
    return made


def writing(fake, path):
    """Returns a mock whose method at this path writes to the ledger."""
    fake.configure_mock(**{f"{path}.side_effect".replace("()", ".return_value"): write_blocking})
    return fake


async def enter_and_book(client):
    with client as bank:
        bank.book("c")


async def ledgers(fault, fake, body, raises=TimeoutError):
    """Returns the distinct ledgers of a step whose function is `body(service)`."""
    found, services = set(), []

    async def pay() -> None:
        await body(services[-1])

    @workflow(name="order")
    async def order(run: Run) -> None:
        await run.step("pay", pay, retry=Retry(first=HOUR / 12))

    async def scenario(sim):
        ledger.clear()
        services.append(sim.service(fake, raises=raises))
        await order.start(sim.store, 1)
        assert await sim.run(until=order.id(1)) == Finished(None)
        found.add("".join(ledger))

    await simulate(scenario, [order], skip=FAULTS - {fault})
    return found


async def enter_and_charge(kind):
    async with kind() as bank:
        await bank.charge("c")


async def in_group(bank):
    async with asyncio.TaskGroup() as group:
        group.create_task(bank.charge("c"))


@pytest.mark.parametrize(
    ("fake", "call"),
    [
        (write, lambda charge: charge("c")),
        (lambda: write("c"), lambda charge: charge()),
        (partial(write, "c"), lambda charge: charge()),
        (write_blocking, lambda charge: asyncio.to_thread(charge, "c")),
        (mock.AsyncMock(side_effect=write), lambda charge: charge("c")),
        (mock.create_autospec(write, side_effect=write), lambda charge: charge("c")),
        (mock.AsyncMock(**{"a.b.side_effect": write}), lambda client: client.a.b("c")),
        (SimpleNamespace(payments=Bank()), lambda client: client.payments.charge("c")),
        (SimpleNamespace(payments=Payments()), lambda client: client.payments.charge("c")),
        (Bank(), lambda bank: asyncio.wait_for(bank.charge("c"), 5)),
        (Api(Transfers()), lambda client: client.v1.charge("c")),
        (Bank(), in_group),
        (Bank, enter_and_charge),
        (Bank(), lambda bank: enter_and_charge(bank.session)),
        (Bank(), lambda bank: bank.connect().charge("c")),
        (Api(Api(Bank())), lambda client: client.v1.v1.charge("c")),
        ({"eu": Bank()}, lambda banks: banks.get("eu").charge("c")),
        (module("sdk", pay=module("sdk.pay", charge=write)), lambda sdk: sdk.pay.charge("c")),
        (module("sdk", Bank=Bank), lambda sdk: sdk.Bank().charge("c")),
        (writing(mock.MagicMock(), "__enter__().book"), enter_and_book),
        (
            writing(mock.create_autospec(Bank), "return_value.charge"),
            lambda kind: kind().charge("c"),
        ),
        (
            writing(mock.Mock(), "return_value.book"),
            lambda kind: asyncio.to_thread(kind().book, "c"),
        ),
        (
            writing(mock.Mock(), "events().execute"),
            lambda api: asyncio.to_thread(api.events().execute, "c"),
        ),
    ],
)
async def test_a_crash_runs_neither_the_handler_nor_the_rest(fake, call):
    async def body(service):
        try:
            await call(service)
        except Exception:
            ledger.append("!")
        ledger.append("r")

    assert await ledgers("crash", fake, body) == {"cr", "ccr", "crcr"}


@pytest.mark.parametrize(
    "pick",
    [
        lambda wrap: wrap(Bank()).charge,
        lambda wrap: wrap(Bank()).book,
        lambda wrap: wrap(Bank().charge),
        lambda wrap: wrap(Bank().book),
        lambda wrap: wrap(partial(write)),
        lambda wrap: wrap(mock.AsyncMock()).charge,
        lambda wrap: wrap(mock.MagicMock()).book,
        lambda wrap: wrap(mock.create_autospec(write)),
        lambda wrap: wrap(mock.create_autospec(write_blocking)),
        lambda wrap: wrap(mock.create_autospec(Bank, instance=True)).charge,
        lambda wrap: wrap(mock.create_autospec(Bank, instance=True)).book,
    ],
)
async def test_a_service_can_be_the_function_of_a_step(pick):
    functions = []

    @workflow(name="order")
    async def order(run: Run) -> None:
        await run.step("pay", functions[-1], "c")

    async def scenario(sim):
        functions.append(pick(partial(sim.service, raises=TimeoutError)))
        await order.start(sim.store, 1)
        assert await sim.run(until=order.id(1)) == Finished(None)

    await simulate(scenario, [order], skip=FAULTS - {"crash"})
    assert len(functions) == 5


async def test_a_step_that_retries_by_itself_outlasts_an_outage():
    async def body(bank):
        while True:
            with suppress(UnicodeDecodeError):  # which takes five arguments
                return await bank.charge("c")

    assert await ledgers("outage", Bank(), body, raises=UnicodeDecodeError) == {"c"}


async def test_a_swallowed_crash_does_not_count():
    async def body(bank):
        await asyncio.gather(bank.charge("c"), return_exceptions=True)

    with pytest.warns(UserWarning, match="goes on after a BaseException"):
        await ledgers("crash", Bank(), body)


async def test_a_step_that_retries_its_crash_does_not_hang():
    async def body(bank):
        while True:
            with suppress(BaseException):
                return await bank.charge("c")

    with pytest.warns(UserWarning, match="goes on after a BaseException"):
        await ledgers("crash", Bank(), body)


async def test_each_fake_that_no_run_calls_is_warned_of(recwarn):
    fakes = SimpleNamespace()

    @workflow
    async def order(run: Run) -> None:
        async with Saga(run) as saga:
            saga.undo("refund", fakes.of_undo.charge, "refund")
            await run.step("pay", fakes.of_step.charge, "c")
            await run.sleep("settle", HOUR)

    async def scenario(sim):
        for name in "of_undo", "of_step", "forgotten":
            setattr(fakes, name, sim.service(Bank(), raises=TimeoutError))
        await fakes.forgotten.charge("by the scenario")
        await order.start(sim.store, 1)
        await sim.run(until=order.id(1))

    await simulate(scenario, [order], skip=FAULTS - {"cancel"})
    (warning,) = [str(one.message) for one in recwarn if one.category is UserWarning]
    assert warning.startswith("no step has called Bank of test_services.py:")


async def test_a_wrapped_factory_of_a_bare_client_is_warned_of():
    class Client:
        charge = staticmethod(write)

    bank = Client()
    with pytest.warns(UserWarning, match="has only returned other objects"):
        await ledgers("crash", lambda: bank, lambda get_client: get_client().charge("c"))


@dataclass
class Branch:
    async def charge(self, entry: str) -> None:
        ledger.append(entry)


@pytest.mark.parametrize("bank", [Branch(), SimpleNamespace(charge=write)])
async def test_a_bare_client_from_a_call_with_arguments_is_warned_of(bank):
    with pytest.warns(UserWarning, match=f"has returned a bare {type(bank).__name__},"):
        await ledgers("crash", lambda region: bank, lambda connect: connect("eu").charge("c"))


@pytest.mark.filterwarnings("error::UserWarning")
async def test_a_returned_client_that_is_wrapped_too_is_struck():
    found, shop = set(), SimpleNamespace()

    async def pay() -> None:
        await shop.connect("eu").charge("c")
        ledger.append("r")

    @workflow
    async def order(run: Run) -> None:
        await run.step("pay", pay)

    async def scenario(sim):
        ledger.clear()
        bank = sim.service(Bank(), raises=TimeoutError)
        shop.connect = sim.service(lambda region: bank, raises=TimeoutError)
        await order.start(sim.store, 1)
        await sim.run(until=order.id(1))
        found.add("".join(ledger))

    await simulate(scenario, [order], skip=FAULTS - {"crash"})
    assert "ccr" in found


@pytest.mark.filterwarnings("error::UserWarning")
async def test_twin_a_frozen_dataclass_is_a_reply():
    @dataclass(frozen=True)
    class Rate:
        def convert(self, cents):
            return "c"

    assert await ledgers("crash", lambda to: Rate(), lambda rate: write(rate("EUR").convert(5)))


async def test_twin_a_reply_with_methods_is_not_warned_of(recwarn):
    class Response:
        def raise_for_status(self): ...

        def get(self, key): ...

        def json(self, **options):
            return "c"

    await ledgers("crash", lambda url: Response(), lambda post: write(post("/charges").json()))
    assert not [one for one in recwarn if one.category is UserWarning]


async def test_a_thread_pool_is_warned_of_until_it_gets_the_context():
    async def without(bank):
        bank.connect()
        pool.submit(bank.book, "c").result()

    async def with_context(bank):
        pool.submit(contextvars.copy_context().run, bank.book, "c").result()
        ledger.append("r")

    with ThreadPoolExecutor() as pool:
        with pytest.warns(UserWarning, match="a thread that belongs to no step has called Bank"):
            await ledgers("crash", Bank(), without)
        assert "ccr" in await ledgers("crash", Bank(), with_context)


async def test_twin_replies_and_data_are_not_wrapped():
    @dataclass
    class Receipt:
        seen: list

        def total(self): ...

    class Shop:
        Declined = LookupError
        prices = (1, 2)
        address = Api("Main Street")

        def receipt(self):
            return Receipt(["tea"])

        def __str__(self):
            return "the shop"

        async def __aiter__(self):
            yield "tea"

    async def body(shop):
        assert asdict(shop.receipt()) == {"seen": ["tea"]}
        assert asdict(shop.address) == {"v1": "Main Street"}
        assert shop.prices is Shop.prices
        assert shop.Declined is LookupError
        assert isinstance(shop, Shop)
        assert str(shop) == f"{shop}" == "the shop"
        ledger.extend([item async for item in shop])

    assert await ledgers("cancel", Shop(), body) == {"tea"}


async def test_twin_making_a_client_is_no_request():
    async def body(kind):
        try:
            bank = kind()
        except TimeoutError:
            pytest.fail("the constructor has met a fault")
        await bank.charge("c")

    for kind in Bank, writing(mock.create_autospec(Bank), "return_value.charge"):
        assert await ledgers("lost reply", kind, body) == {"c", "cc"}


@pytest.mark.parametrize("raises", [None, TimeoutError(), (OSError,), KeyboardInterrupt, "OSError"])
async def test_raises_takes_one_class(raises):
    with pytest.raises(Misconfigured, match=r"raises= of sim\.service"):
        await ledgers("crash", Bank(), write, raises)


@pytest.mark.parametrize("fake", [None, "shop.bank", [Bank()]])
async def test_data_is_no_fake(fake):
    with pytest.raises(Misconfigured, match="takes one object, mock or function"):
        await ledgers("crash", fake, write)


@pytest.mark.slow
async def test_a_cancel_stops_a_job_at_its_call():
    found, banks = set(), []

    @BlockingClient("sqlite:///never-opened.db").job(name="pay", retry=Retry())
    async def pay() -> None:
        await banks[-1].charge("c")
        ledger.append("r")

    async def scenario(sim):
        ledger.clear()
        banks.append(sim.service(Bank(), raises=TimeoutError))
        ended = await sim.run(until=(await pay.adelay()).id)
        found.add(("".join(ledger), getattr(ended, "cancelled", False)))

    await simulate(scenario, [pay], skip=FAULTS - {"cancel"})
    assert found == {("cr", False), ("cr", True), ("c", True)}


def stream():
    ledger.append("c")
    yield "r"


async def stream_async():
    ledger.append("c")
    yield "r"


async def iterate(post):
    ledger.extend(post())


async def iterate_async(post):
    ledger.extend([item async for item in post()])


async def enter(post):
    with post() as reply:
        ledger.append(reply)


async def enter_async(post):
    async with post() as reply:
        ledger.append(reply)


@pytest.mark.parametrize("fault", ["crash", "lost reply"])
@pytest.mark.parametrize(
    ("fake", "body"),
    [
        (stream, iterate),
        (stream_async, iterate_async),
        (contextmanager(stream), enter),
        (asynccontextmanager(stream_async), enter_async),
    ],
)
async def test_a_lazy_request_has_its_effect_before_the_fault(fault, fake, body):
    assert await ledgers(fault, fake, body) == {"cr", "ccr", "crcr"}


@pytest.mark.parametrize(
    "fake",
    [Bank.book, Bank().book, ledger.append, mock.create_autospec(Bank.book, side_effect=Bank.book)],
)
async def test_a_fake_on_a_class_gets_the_arguments_that_it_gets_bare(fake):
    async def body(service):
        class Gateway:
            book = service

        Gateway().book("c")
        ledger.append("r")

    assert await ledgers("crash", fake, body) == {"cr", "ccr", "crcr"}


async def test_twin_reading_a_mocked_response_is_no_request():
    async def body(http):
        response = http.post("/charges")
        try:
            response.raise_for_status()
            ledger.append(response.json())
        except TimeoutError:
            pytest.fail("the response has met a fault")

    http = mock.Mock(**{"post.return_value.json.return_value": "c"})
    assert await ledgers("outage", http, body) == {"c"}
