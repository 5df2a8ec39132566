"""Whatever offers a retry names a lost attempt first, and only a forced one repeats it."""

import asyncio
import re
from contextlib import suppress
from datetime import timedelta

import pytest
from desk import Desk, text_of

from durable_console._service.recovery.surveys import survey_of
from durable_core import Cancelled, GiveUp, Retry, StepFailed
from durable_flow._recovery.families import Families
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Run, Worker, cancel, result, start

ONCE = Retry(attempts=1, count_lost=True)
CAUTION = "may have had its effect. Check that"


class Bank(Desk):
    """The first payment is cut off by a shutdown, or raises `error`."""

    def __init__(self, monkeypatch):
        super().__init__(monkeypatch)
        self.payments = 0
        self.error = None
        self.paying = asyncio.Event()

    async def pay(self) -> None:
        self.payments += 1
        self.paying.set()
        if self.payments == 1:
            if self.error:
                raise self.error
            await asyncio.Event().wait()

    async def refuse(self) -> None:
        await self.paying.wait()
        raise OSError("no route")

    async def step(self, run: Run) -> None:
        await run.step("pay", self.pay, retry=ONCE)

    async def parent(self, run: Run) -> None:
        await run.child("payment", "step/1", returns=object)

    async def reworded(self, run: Run) -> None:
        try:
            await self.step(run)
        except StepFailed as error:
            raise GiveUp("not paid") from error

    async def reworded_by_parent(self, run: Run) -> None:
        try:
            await self.parent(run)
        except StepFailed as error:
            raise GiveUp("not paid") from error

    async def second_of_two(self, run: Run) -> None:
        shipping = run.step("ship", self.refuse, retry=Retry(attempts=1))
        first, _ = await asyncio.gather(shipping, self.step(run), return_exceptions=True)
        raise first

    async def handled(self, run: Run) -> None:
        with suppress(StepFailed):
            await self.step(run)
        await run.step("ship", self.refuse, retry=Retry(attempts=1))

    async def compensated(self, run: Run) -> None:
        try:
            await self.step(run)
        except StepFailed:
            await run.step("notify", asyncio.sleep, 0, returns=object)
            raise

    async def beside(self, run: Run) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(run.step("pay", self.pay, retry=ONCE, cancellable=True))
            group.create_task(run.step("ship", self.refuse, retry=Retry(attempts=1)))

    async def cleanup(self, run: Run) -> None:
        try:
            await run.awaiting("packed", bool)
        except Cancelled:
            await self.step(run)
            await run.step("restock", asyncio.sleep, 0, returns=object)
            raise

    async def fail(self, shape):
        job = BlockingClient("memory://").job(name="w", retry=ONCE)(self.pay).workflow
        self.functions = {"w": job if shape == "job" else getattr(self, shape), "step": self.step}
        await start(self.store, "w/1", {})
        if shape == "cleanup":
            await self.settle()
            await cancel(self.store, "w/1")
        if self.error is None and shape != "beside":
            async with Worker(self.store, grace=timedelta(0)).running(self.functions):
                await asyncio.wait_for(self.paying.wait(), 30)
        assert not (await self.settle()).cancelled

    async def settle(self):
        await super().settle(self.functions, after=timedelta(hours=1))
        return await self.result("w/1")

    async def offers(self):
        """Returns what each place says before it offers the retry."""
        pages = "workflow?id=w/1", "failed", "bulk?action=retry&prefix=w/"
        said = [text_of((await self.page(page)).partition(">Retry")[0]) for page in pages[:2]]
        return [
            *said,
            text_of((await self.page(pages[2])).partition("<button")[0]),
            (await self.cli("show", "w/1")).partition("durable retry")[0],
            (await self.cli("wake", "w/1")).partition("durable retry")[0],
            (await self.cli("retry", "--prefix", "w/", "--force")).partition("[y/N]")[0],
            (await self.cli("retry", "--all", "--dry-run", "--force")).partition("would retry")[0],
            (await self.cli("retry", "w/1", "--dry-run", "--force")).partition("would retry")[0],
        ]


@pytest.fixture
def bank(monkeypatch):
    return Bank(monkeypatch)


@pytest.mark.parametrize(
    "shape",
    [
        "step",
        "job",
        "parent",
        "reworded",
        "reworded_by_parent",
        "second_of_two",
        "compensated",
        "beside",
        "cleanup",
    ],
)
async def test_each_offer_of_a_retry_names_the_lost_attempt_first(bank, shape, caplog):
    await bank.fail(shape)
    (line,) = [line for line in caplog.messages if line.endswith("decide: durable show w/1")]
    assert "check its effect" in line
    for said in await bank.offers():
        assert CAUTION in said
    page = await bank.page("workflow?id=w/1")
    assert 'class="first">Retry' not in page
    assert "as a refund does" not in page


@pytest.mark.parametrize(
    ("shape", "error"),
    [("cleanup", OSError()), ("parent", OSError()), ("step", GiveUp("no")), ("handled", None)],
)
async def test_twin_a_retry_that_repeats_no_lost_attempt_has_no_caution(bank, shape, error, caplog):
    bank.error = error
    await bank.fail(shape)
    assert "check its effect" not in caplog.text
    for said in await bank.offers():
        assert CAUTION not in said


@pytest.mark.parametrize("words", ["w/1", "--all"])
async def test_twin_a_forced_retry_runs_the_lost_step_again(bank, words):
    await bank.fail("cleanup")
    assert "retried 1 workflow" in await bank.cli("retry", words, "--force", "--yes")
    assert (await bank.settle()).cancelled
    assert bank.payments == 2


@pytest.mark.parametrize("error", [None, OSError()])
async def test_a_second_cancel_says_that_it_does_not_repeat_a_counted_step(bank, error):
    bank.error = error
    await bank.fail("cleanup")
    said = await bank.cli("cancel", "w/1", "--yes")
    command = "durable retry --force" if error is None else "durable retry"
    assert f"only `{command}` runs 'pay' again" in said
    assert not (await bank.settle()).cancelled
    assert bank.payments == 1
    for text in said, await bank.cli("show", "w/1"):
        assert (CAUTION in text) == (error is None)


async def test_a_lost_refund_that_took_effect_is_recorded_and_not_repeated(bank, caplog):
    await bank.fail("cleanup")
    (line,) = [line for line in caplog.messages if "To retry it" in line]
    assert "durable supply --safe" in line.partition("To retry it")[0]
    assert "durable supply w/1 pay VALUE --safe" in await bank.cli("show", "w/1")
    assert "resumes" in await bank.cli("supply", "w/1", "pay", "null", "--safe")
    assert (await bank.settle()).cancelled
    assert bank.payments == 1
    assert "restock" in await bank.store.checkpointer.load("w/1")


@pytest.mark.parametrize("shape", ["step", "parent", "reworded", "reworded_by_parent", "beside"])
async def test_the_advised_supply_prevents_a_second_payment(bank, shape):
    await bank.fail(shape)
    command = re.search(r"durable (supply .*)", await bank.cli("show", "w/1"))[1]
    said = await bank.cli(*command.replace("VALUE", "null").split())
    if "parent" in shape:
        await bank.cli(*said.partition(": durable ")[2].split())
    ended = await bank.settle()
    assert "no route" in ended.reason if shape == "beside" else ended.value is None
    assert bank.payments == 1


async def test_no_supply_is_advised_for_a_job(bank):
    await bank.fail("job")
    assert "supply" not in await bank.cli("show", "w/1")


async def test_a_supply_is_advised_only_if_nothing_has_compensated(bank):
    await bank.fail("compensated")
    shown = await bank.cli("show", "w/1")
    assert "If it took effect and nothing has compensated, record the result of 'pay'" in shown


async def test_a_search_that_stops_early_says_so(bank):
    await bank.fail("reworded")
    failed = await bank.store.workflows(state="failed")
    survey = await survey_of(Families(bank.store, most=0), failed)
    assert survey.counted(failed, "workflow")[0].startswith("w/1 has not been checked")


async def test_the_log_names_the_lost_attempt_before_the_retry(bank, caplog):
    await bank.fail("cleanup")
    await result(bank.store, "w/1", wait=timedelta(seconds=1))
    for command in "To retry it", "revive(store":
        (line,) = [line for line in caplog.messages if command in line]
        assert "check its effect" in line.partition(command)[0]
