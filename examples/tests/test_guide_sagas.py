"""Each saga of the guide balances a ledger under faults, and the checkout needs each rule."""

import re
from contextlib import suppress
from datetime import timedelta
from functools import partial
from pathlib import Path

import pytest
from sqlalchemy import create_engine, text

from durable_conformance.testing import one_pass, simulate, skip_time
from durable_core import Finished
from durable_flow import NotAsked, Workflow
from durable_flow.runtime import cancel
from examples.tests.effects import strike_calls
from examples.tests.pages import GUIDE, Page
from examples.tests.redelivery import NO_FAULTS
from examples.tests.test_senders_are_tested import sources

HERE = Path(__file__).parent
FILES = GUIDE / "sagas.md", HERE / "former_sagas.py", HERE / "refunds_by_hand.py"
SOURCE = "".join(file.read_text() for file in FILES)
HOUR = timedelta(hours=1)
ACTIONS = ("reserve", "charge", "ship", "send_invoice", "create_machine")
UNDOES = {
    "release": "reserve",
    "refund": "charge",
    "remove_machine": "create_machine",
}
APPROVED = {"approved": True}
# the result and the ledger of a run that completes, and the signals that it needs
SAGAS = {
    "checkout": ("shipped", ["reserve", "charge", "ship"], APPROVED),
    "lease": (
        "signed",
        ["charge", "ship"],
        {"tenant's signature": "Ada", "owner's signature": "Bob"},
    ),
    "purchase": (True, ["charge", "ship"], {}),
    "converted_order": ("shipped", ["charge", "ship"], {}),
    "hosting": ("machine", ["create_machine", "charge"], {}),
    "tour": ("booked", ["reserve", "reserve", "charge"], APPROVED),
}
# an action that is refused, "silence" for signals that never come, or nothing
CASES = [
    (name, refused)
    for name, (_, actions, signals) in SAGAS.items()
    for refused in dict.fromkeys(["", *actions, "silence" if signals else ""])
]
# These also meet faults, which lead to the undos of a saga that nobody refuses.
UNDER_FAULTS = [*((name, "") for name in SAGAS), ("checkout", "ship")]


class Ledger:
    """Stands for a page's providers. None carries out a key twice, even after its undo.

    Attributes:
        down: The actions that fail without an effect.
        lost: The actions that fail after their effect.
    """

    def __init__(self, page, refused=""):
        self._refusal = page["Declined"]
        self._refused = refused
        self._by_key = {}
        self.down, self.lost = set(), set()
        page.update({action: self._provider(action) for action in (*ACTIONS, *UNDOES)})

    @property
    def standing(self):
        return [action for action in self._by_key.values() if action]

    def _provider(self, action):
        async def call(key: str) -> str:
            if action in self.down:
                raise ConnectionError(action)
            if action == self._refused:
                raise self._refusal("no")
            if action == "create_machine":
                key = "machine"  # only its result can remove it
            if action not in UNDOES:
                self._by_key.setdefault(key, action)
            elif self._by_key.get(key) == UNDOES[action]:
                self._by_key[key] = None
            if action in self.lost:
                raise ConnectionError(action)
            return key

        call.__name__ = call.__qualname__ = action
        return call


def workflows_of(page):
    return [one for one in page.values() if isinstance(one, Workflow)]


def change_checkout(page, changes):
    """Defines another version of the checkout, and returns it."""
    source = re.search(r"@workflow[^\n]*\nasync def checkout.*?(?=\n\n\n)", SOURCE, re.DOTALL)[0]
    for old, new in changes.items():
        assert old in source
        source = source.replace(old, new)
    exec(compile(source, "sagas.md", "exec"), page)
    return page["checkout"]


async def all_or_nothing(page, name, refused, sim):
    ledger, saga = Ledger(page, refused), page[name]
    value, actions, signals = SAGAS[name]
    await saga.start(sim.store, 1, *([["car", "boat"]] if name == "tour" else []))
    await sim.run(until=HOUR)
    if refused != "silence" and await saga.result(sim.store, 1) is None:
        for key, answer in signals.items():
            await saga.signal(sim.store, 1, key, answer)
    ended = await sim.run(until=saga.id(1))
    assert isinstance(ended, Finished) or ended.cancelled
    if ended == Finished(value):
        assert ledger.standing == actions
    else:
        assert ledger.standing == []
        assert refused or sim.cancelled


@pytest.fixture
def page():
    return Page("sagas").add_file("former_sagas.py").add_file("refunds_by_hand.py")


def test_each_saga_of_the_manual_has_a_point_of_no_return():
    pattern = r"^( *)(?:async )?with .*Saga\(run\).*\n((?:\1 .*\n)+)"
    blocks = [
        (source, body)
        for source, code in sources()
        if not source.endswith(".py")
        for _, body in re.findall(pattern, code, re.MULTILINE)
    ]
    assert blocks
    assert [source for source, body in blocks if "saga.finish" not in body] == []


def test_each_saga_of_the_page_is_simulated():
    functions = re.findall(r"def (\w+)\(run.*\n((?: .*\n)+)", SOURCE)
    sagas = {name for name, body in functions if "Saga(run)" in body}
    assert sagas == {*SAGAS, "sale", "pickup", "ride"}


@pytest.mark.parametrize(("name", "refused"), [one for one in CASES if one not in UNDER_FAULTS])
async def test_a_refused_saga_leaves_nothing(page, name, refused):
    scenario = partial(all_or_nothing, page, name, refused)
    await simulate(scenario, workflows_of(page), skip=NO_FAULTS)


@pytest.mark.slow
@pytest.mark.parametrize(("name", "refused"), UNDER_FAULTS)
async def test_a_saga_does_all_or_nothing(page, name, refused):
    await simulate(partial(all_or_nothing, page, name, refused), workflows_of(page))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("free", "refused", "skip"), [(1, "", []), (0, "", NO_FAULTS), (1, "charge", NO_FAULTS)]
)
async def test_the_counter_is_exact(page, tmp_path, free, refused, skip):
    engine = create_engine(f"sqlite:///{tmp_path}/shop.db")
    page["Session"].configure(bind=engine)
    sale = page["sale"]

    async def scenario(sim):
        ledger = Ledger(page, refused)
        if free:
            strike_calls(sim, page, "charge")
        with engine.begin() as connection:
            connection.execute(text("DROP TABLE IF EXISTS stock"))
            connection.execute(text(f"CREATE TABLE stock AS SELECT 'van' AS item, {free} AS free"))
        await sale.start(sim.store, 1, "van")
        is_sold = await sim.run(until=sale.id(1)) == Finished("sold")
        with engine.connect() as connection:
            left = connection.scalar(text("SELECT free FROM stock"))
        assert (left, ledger.standing) == ((0, ["charge"]) if is_sold else (free, []))
        assert is_sold or refused or not free or sim.cancelled

    try:
        await simulate(scenario, [sale], skip=skip)
    finally:
        engine.dispose()


@pytest.mark.slow
@pytest.mark.parametrize("is_unlocked", [False, True])
async def test_a_ride_is_invoiced_or_refunded(page, is_unlocked):
    ride = page["ride"]

    async def scenario(sim):
        ledger = Ledger(page, "")
        await ride.start(sim.store, 1)
        if is_unlocked:
            await ride.signal(sim.store, 1, "unlocked", True)
        is_ridden = await sim.run(until=ride.id(1)) == Finished("ridden")
        assert ledger.standing == (["charge", "send_invoice"] if is_ridden else [])
        assert is_ridden == is_unlocked or sim.cancelled

    await simulate(scenario, [ride])


@pytest.mark.parametrize(
    ("events", "skip"),
    [
        ("", NO_FAULTS),
        ("collected", NO_FAULTS),
        ("collected cancel", NO_FAULTS),
        ("cancel collected", NO_FAULTS),
        pytest.param("collected cancel", [], marks=pytest.mark.slow),
    ],
)
async def test_a_collected_item_stays_paid_although_no_worker_runs(page, skip, events):
    pickup, may_hand_over = page["pickup"], page["may_hand_over"]

    async def scenario(sim):
        ledger = Ledger(page)
        strike_calls(sim, page, "charge", "refund")
        await pickup.start(sim.store, 1)
        await sim.run(until=HOUR)
        is_handed_over = False
        for event in events.split():
            if event == "collected":
                is_handed_over = await may_hand_over(sim.store, 1)
                assert await may_hand_over(sim.store, 1) == is_handed_over
            else:
                with suppress(NotAsked):
                    await pickup.cancel(sim.store, 1)
            sim.clock.advance(timedelta(minutes=1))
        is_collected = await sim.run(until=pickup.id(1)) == Finished("collected")
        assert ledger.standing == (["charge"] if is_collected else [])
        assert is_collected == is_handed_over == await may_hand_over(sim.store, 1)
        assert is_collected == events.startswith("collected") or sim.cancelled

    await simulate(scenario, [pickup], skip=skip, fail_on_io=True)


NEXT_LINE = "\n" + " " * 12
REFUND = 'saga.undo("refund", refund, key("charge"))'
FINISH = 'saga.finish("ship", ship, key("ship"), failures=(Declined,))'
PLAIN = 'run.step("ship", ship, key("ship"), failures=(Declined,), retry=Retry.forever())'
MISTAKES = {
    "a late undo": {REFUND: "", "if not await": f"{REFUND}{NEXT_LINE}if not await"},
    "one key": {'key("ship")': 'key("reserve")'},
    "few attempts": {"Retry.forever()": "Retry(attempts=3)"},
    "no finish": {FINISH: PLAIN},
    "a lost reply as a refusal": {FINISH: FINISH.replace("Declined", "Exception")},
    "a call after the block": {'return "shipped"': 'await run.now("mail"); return "shipped"'},
}


@pytest.mark.slow
@pytest.mark.parametrize("mistake", MISTAKES)
async def test_a_checkout_that_breaks_a_rule_goes_wrong(page, mistake):
    checkout = change_checkout(page, MISTAKES[mistake])
    with pytest.raises(AssertionError):
        await simulate(partial(all_or_nothing, page, "checkout", ""), [checkout])


# Long outages, deploys and operators


class Order:
    """The checkout, approved in advance."""

    def __init__(self, page, store, refused=""):
        self.page, self.store = page, store
        self.ledger = Ledger(page, refused)

    async def place(self):
        await self.page["place_order"](self.store, 1)
        await self.page["checkout"].signal(self.store, 1, "approved", True)
        return await self.after(HOUR)

    async def after(self, duration):
        await skip_time(self.store, [self.page["checkout"]], until=duration)
        return await self.page["checkout"].result(self.store, 1)


async def test_the_deadline_waits_for_a_shipment_whose_reply_is_lost(page, durable, clock):
    order = Order(page, durable)
    order.ledger.lost.add("ship")
    await order.place()
    clock.advance(48 * HOUR)
    assert await order.after(HOUR) is None
    assert "cancel:" in await durable.checkpointer.load("checkout/1")
    order.ledger.lost.clear()
    assert await order.after(HOUR) == Finished("shipped")
    assert order.ledger.standing == ["reserve", "charge", "ship"]


@pytest.mark.parametrize(
    ("shipping", "standing"),
    [(FINISH, ["reserve", "charge", "ship"]), (f"asyncio.shield({PLAIN})", ["ship"])],
    ids=["finish", "shield"],
)
async def test_a_timeout_around_the_block_refunds_such_a_shipment_only_in_a_shield(
    page, durable, shipping, standing
):
    change_checkout(page, {"with Saga": "with asyncio.timeout(600), Saga", FINISH: shipping})
    order = Order(page, durable)
    order.ledger.lost.add("ship")
    await order.place()
    assert order.ledger.standing == standing


@pytest.mark.parametrize("is_in_place", [True, False])
async def test_only_a_check_before_the_charge_spares_an_unrecorded_shipment_in_a_shield(
    page, durable, is_in_place
):
    shield = 'asyncio.shield(run.step("ship", ship, key("ship"), retry=None))'
    change_checkout(page, {FINISH: shield})
    order = Order(page, durable)
    order.ledger.lost.add("ship")
    await page["place_order"](durable, 1)
    await page["checkout"].signal(durable, 1, "approved", True)
    with pytest.raises(ConnectionError):  # no worker notes the step, as after a kill
        await one_pass(durable, "checkout/1", page["checkout"])
    check = 'if await run.patched("fraud"): raise GiveUp("fraud")'
    early = {REFUND: REFUND + NEXT_LINE + check}
    late = {"await asyncio": f"{check}{NEXT_LINE}await asyncio"}
    change_checkout(page, {FINISH: shield} | (early if is_in_place else late))
    order.ledger.lost.clear()
    await order.after(HOUR)
    assert order.ledger.standing == (["reserve", "charge", "ship"] if is_in_place else ["ship"])


@pytest.mark.parametrize("is_shipped", [False, True])
async def test_an_operator_ends_a_shipment_that_keeps_failing(page, durable, is_shipped):
    order = Order(page, durable)
    (order.ledger.lost if is_shipped else order.ledger.down).add("ship")
    await order.place()
    await cancel(durable, "checkout/1")
    assert await order.after(HOUR) is None
    if is_shipped:
        await durable.checkpointer.supply("checkout/1", "ship", "parcel 1")
        assert await order.after(HOUR) == Finished("shipped")
        assert order.ledger.standing == ["reserve", "charge", "ship"]
    else:
        await cancel(durable, "checkout/1", give_up="ship")
        assert (await order.after(HOUR)).cancelled
        assert order.ledger.standing == []


async def test_giving_up_an_undo_runs_the_others_and_skips_the_handler(page, durable):
    order = Order(page, durable, refused="ship")
    order.ledger.down.add("refund")
    assert await order.place() is None
    await cancel(durable, "checkout/1", give_up="undo: refund")
    assert (await order.after(HOUR)).cancelled
    assert order.ledger.standing == ["charge"]


async def test_the_log_of_an_open_block_has_the_line_of_the_page(page, durable, caplog):
    change_checkout(page, {"saga.finish": "saga.finnish"})
    order = Order(page, durable)
    await order.place()
    assert "AttributeError" in (await order.after(72 * HOUR)).reason
    assert "neither complete nor undone, and owes 'undo: refund', 'undo: release'" in caplog.text
    assert order.ledger.standing == ["reserve", "charge"]
    await cancel(durable, "checkout/1")
    assert (await order.after(HOUR)).cancelled
    assert order.ledger.standing == []
