"""A deploy turns a step into a call of `then` while a request is open."""

import asyncio
from contextlib import suppress

import pytest
from combining import in_turn
from entity_bench import HOUR, ONE_ATTEMPT, Bench, Mortal

from durable_core import Fenced
from durable_flow import CurrentRequest, current_request, entity, workflow
from durable_flow.runtime import Run, cancel, revive

REQUEST = "account/1/payout"
ENDINGS = ["recorded", "retried", "failed", "raised", "interrupted", "killed"]


class Payouts(Bench):
    """Versions of an account that pays in a step or with `then`. The bank drops a repeated key.

    Attributes:
        ending: How the next pass ends that gets to the payment.
        is_paying: Is set once the step has paid.
        receipt: What the step returns.
    """

    def __init__(self, receipt=None):
        super().__init__()
        self.paid, self.ending, self.receipt = set(), None, receipt
        self._mortal, self.is_paying = None, asyncio.Event()

        @workflow
        async def payment(run: Run, key: str) -> None:
            self.paid.add(key)

        @entity
        async def outbox(run: Run, key: str) -> None:
            await run.step("pay", self.pay, key)

        @entity(steps=False)
        def ledger(request: CurrentRequest, key: str) -> None:
            self.paid.add(key)

        @entity(name="account")
        async def old(run: Run, cents: int, payouts: list[int]) -> None:
            retry = {"failed": {"retry": ONE_ATTEMPT}, "raised": {"retry": None}}
            await run.step("check", self._check)
            await run.step("pay", self.pay, "of the step", **retry.get(self.ending, {}))
            if self.ending == "recorded":
                raise KeyError("a bug")
            payouts.append(cents)

        @entity(name="account")
        async def with_steps(run: Run, cents: int, payouts: list[int]) -> None:
            await run.step("check", self._check)
            current_request(run).then(*self.target, "of then")
            payouts.append(cents)

        @entity(name="account", steps=False)
        def without_steps(request: CurrentRequest, cents: int, payouts: list[int]) -> None:
            if self.ending == "killed":
                self._mortal.die()
            if self.ending == "raised":
                raise KeyError("a bug")
            if self.target:
                request.then(*self.target, "of then")
            payouts.append(cents)

        self.targets = {"workflow": [payment], "outbox": [outbox, 1], "ledger": [ledger, 1]}
        self.target = [payment]
        self._others = [payment, outbox, ledger]
        self.versions = {"old": old, "with steps": with_steps, "without steps": without_steps}

    async def _check(self) -> bool:
        return True

    async def pay(self, key: str) -> str | None:
        self.paid.add(key)
        self.is_paying.set()
        if self.ending in ("retried", "failed", "raised"):
            raise TimeoutError("the bank has not replied")
        if self.ending == "killed":
            self._mortal.die()
        if self.ending == "interrupted":
            await asyncio.Event().wait()
        return self.receipt

    async def send(self):
        await self.versions["old"].send(self.store, 1, 500, once="payout")

    async def run(self, version, ending=None):
        """Runs a version an hour later, and retries the request if it has failed."""
        self.functions, self.ending = [self.versions[version], *self._others], ending
        self.clock.advance(HOUR)
        if await self.ids(state="failed"):
            await revive(self.store, REQUEST, force=True)
        self._mortal = Mortal(self.store)
        working = asyncio.create_task(self.worker(self._mortal.store).settle(self.functions))
        if ending == "interrupted":
            await self.is_paying.wait()
            working.cancel()
        with suppress(Fenced, asyncio.CancelledError):
            await working

    async def start_request(self, version):
        """Has a version start the request as a workflow, and die before it takes that."""
        await self.send()
        await self.store.begin(HOUR, HOUR)  # a lost line starts workflows in both forms
        self.clock.advance(2 * HOUR)

        async def die_once_started():
            if "input" in await self.store.checkpointer.load(REQUEST):
                mortal.die()

        mortal = Mortal(self.store, before_call=die_once_started)
        with suppress(Fenced):
            await self.worker(mortal.store, limit=1).settle([self.versions[version]])
        assert (await self.status(REQUEST)).moved is None

    async def payouts(self):
        return await self.versions["old"].state(self.store, 1)


async def left_open(ending, **options):
    bench = Payouts(**options)
    await bench.send()
    await bench.run("old", ending)
    assert (bench.paid, await bench.payouts()) == ({"of the step"}, [])
    return bench


async def check_refused_until_the_steps_are_back(bench, version):
    for _ in range(2):  # a retry alone changes nothing
        await bench.run(version)
        reason = await bench.failure()
        assert "then() could repeat that work: deploy the" in reason
        assert "steps again, and retry this request" in reason
    await bench.run("old")
    await bench.run(version)
    assert (bench.paid, await bench.payouts()) == ({"of the step"}, [500])


@in_turn(
    pytest.mark.parametrize("ending", ENDINGS),
    pytest.mark.parametrize("target", ["workflow", "outbox", "ledger"]),
)
async def test_a_request_that_may_have_paid_is_refused_without_steps(target, ending, caplog):
    """RUN-ENTITY-MOVED"""
    bench = await left_open(ending)
    bench.target = bench.targets[target]
    await check_refused_until_the_steps_are_back(bench, "without steps")
    assert "does no harm" not in caplog.text


@pytest.mark.parametrize("ending", [one for one in ENDINGS if one != "killed"])
async def test_a_request_is_refused_by_code_that_keeps_its_other_steps(ending):
    """RUN-ENTITY-MOVED"""
    bench = await left_open(ending)
    await check_refused_until_the_steps_are_back(bench, "with steps")


@pytest.mark.parametrize("target", ["workflow", "outbox"])
async def test_a_step_with_a_value_is_refused_before_a_target_that_can_act(target):
    """RUN-ENTITY-MOVED"""
    bench = await left_open("recorded", receipt="no. 7")
    bench.target = bench.targets[target]
    await check_refused_until_the_steps_are_back(bench, "without steps")


@pytest.mark.parametrize("version", ["with steps", "without steps"])
async def test_only_giving_up_skips_a_refused_request(version):
    """RUN-ENTITY-MOVED, RUN-ENTITY-CANCEL"""
    bench = await left_open("interrupted")
    await bench.run(version)
    await cancel(bench.store, REQUEST)
    await bench.work()
    assert await bench.ids(state="failed") == [REQUEST]
    await cancel(bench.store, REQUEST, give_up="durable:request")
    await bench.work()
    assert await bench.ids(state="failed") == []
    assert (bench.paid, await bench.payouts()) == ({"of the step"}, [])


async def test_a_request_that_new_code_has_started_is_refused_after_an_old_worker_was_killed():
    """RUN-ENTITY-MOVED: as in a rolling deploy."""
    bench = Payouts()
    await bench.start_request("without steps")
    bench.versions["old"] = pays_first(bench)
    await bench.run("old", "killed")
    await check_refused_until_the_steps_are_back(bench, "without steps")


async def test_a_request_whose_worker_was_killed_in_its_first_step_is_refused():
    """RUN-ENTITY-MOVED: no record names a step."""
    bench = Payouts()
    bench.versions["old"] = pays_first(bench)
    await bench.send()
    await bench.run("old", "killed")
    await bench.run("without steps")
    assert f"`durable cancel {REQUEST} --give-up durable:request`" in await bench.failure()
    await check_refused_until_the_steps_are_back(bench, "without steps")


async def test_a_child_that_becomes_a_call_of_then_is_refused():
    """RUN-ENTITY-MOVED"""
    bench = Payouts()

    @entity(name="account")
    async def old(run: Run, cents: int, payouts: list[int]) -> None:
        await run.child("pay", bench.target[0], 1, "of the step")
        if bench.ending:
            raise KeyError("a bug")
        payouts.append(cents)

    bench.versions["old"] = old
    await bench.send()
    await bench.run("old", "recorded")
    await check_refused_until_the_steps_are_back(bench, "without steps")


async def test_a_step_whose_result_an_operator_has_supplied_is_refused():
    """RUN-ENTITY-MOVED"""
    bench = await left_open("failed")
    await bench.store.checkpointer.supply(REQUEST, "pay", None)
    await bench.run("with steps")
    assert "has begun 'pay', which this code leaves out" in await bench.failure()


async def test_a_step_that_ran_beside_a_failure_is_refused_after_the_retry():
    """RUN-ENTITY-MOVED: it is recorded after the failure, and is not its handler."""
    bench = Payouts()

    async def check() -> bool:
        if bench.ending:
            await bench.is_paying.wait()
            raise ConnectionError
        return True

    async def pay_slowly() -> None:
        await bench.pay("of the step")
        if bench.ending:
            await asyncio.Event().wait()

    @entity(name="account")
    async def old(run: Run, cents: int, payouts: list[int]) -> None:
        checking = run.step("check", check, retry=ONE_ATTEMPT)
        await asyncio.gather(checking, run.step("pay", pay_slowly))
        payouts.append(cents)

    bench.versions["old"] = old
    await bench.send()
    await bench.run("old", "recorded")
    await check_refused_until_the_steps_are_back(bench, "with steps")


def pays_first(bench):
    @entity(name="account")
    async def old(run: Run, cents: int, payouts: list[int]) -> None:
        await run.step("pay", bench.pay, "of the step")
        payouts.append(cents)

    return old


# What goes on


async def check_paid_by_then(bench):
    assert await bench.ids(state="failed") == []
    assert (bench.paid, await bench.payouts()) == ({"of then"}, [500])


@pytest.mark.parametrize("ending", [None, "raised", "killed"])
@pytest.mark.parametrize("starter", ["old", "without steps"])
async def test_a_request_that_no_code_with_steps_has_run_goes_on(starter, ending):
    """RUN-ENTITY-MOVED: also if it has since raised or crashed, and whichever code started it."""
    bench = Payouts()
    await bench.start_request(starter)
    for _ in range(2):
        await bench.run("without steps", ending)
    await bench.run("without steps")
    await check_paid_by_then(bench)


async def test_a_request_without_calls_of_then_goes_on():
    """RUN-ENTITY-MOVED"""
    bench = await left_open("interrupted")
    bench.target = None
    await bench.run("without steps")
    assert await bench.payouts() == [500]


async def test_lookups_may_give_way_to_a_message_for_an_entity_without_steps(caplog, tune):
    """RUN-ENTITY-MOVED-HARMLESS"""
    tune(is_first_warning=lambda *_: True)
    bench = await left_open("recorded", receipt="400 cents")
    bench.paid.clear()
    bench.target = bench.targets["ledger"]
    await bench.run("without steps")
    await check_paid_by_then(bench)
    assert "or has become a call of then(), has run again" in caplog.text
    assert "does no harm" not in caplog.text


def unchanged(bench, work):
    """Deploys an entity that awaits `work(run)`, and then pays with `then`."""

    @entity(name="account")
    async def account(run: Run, cents: int, payouts: list[int]) -> None:
        current_request(run).then(*bench.target, "of then")
        payouts.append(cents)
        await work(run)

    bench.versions["old"] = account


async def test_the_handler_of_a_failure_does_not_count_after_a_retry():
    """RUN-ENTITY-MOVED-HARMLESS"""
    bench = Payouts()

    async def alert() -> None: ...

    async def work(run):
        try:
            await run.step("reserve", bench.pay, "of then", retry=None)
        except TimeoutError:
            await run.step("alert", alert)
            raise

    unchanged(bench, work)
    await bench.send()
    await bench.run("old", "failed")
    await bench.run("old")
    await check_paid_by_then(bench)


async def test_a_step_that_does_nothing_stands_in_for_the_handler_of_a_fixed_bug():
    """RUN-ENTITY-MOVED: the old code would only fail again."""
    bench = Payouts()

    async def alert() -> None: ...

    async def work(run):
        try:
            if bench.ending:
                raise KeyError("a bug")
        except KeyError:
            await run.step("alert", alert)
            raise

    unchanged(bench, work)
    await bench.send()
    await bench.run("old", "raised")
    await bench.run("old")
    assert "call steps of those names that do nothing" in await bench.failure()
    unchanged(bench, lambda run: run.step("alert", alert))
    await bench.run("old")
    await check_paid_by_then(bench)


async def test_an_each_that_a_timeout_has_ended_is_not_left_out():
    """RUN-ENTITY-MOVED: its replay makes none of its steps."""
    bench = Payouts()

    async def work(run):
        with suppress(TimeoutError):
            async with asyncio.timeout(600):
                await run.each("reserve", bench.pay, ["of then"])
        await run.sleep("cool off", HOUR / 2)

    unchanged(bench, work)
    await bench.send()
    for _ in range(3):
        await bench.run("old", "retried")
    await check_paid_by_then(bench)


@pytest.mark.parametrize("ending", ["retried", "interrupted", "killed"])
@pytest.mark.parametrize("call", ["step", "each", "task"])
async def test_unchanged_code_goes_on(call, ending):
    """RUN-ENTITY-MOVED: also with an answer that it never asks for."""
    bench, tasks = Payouts(), []

    async def work(run):
        if call == "each":
            await run.each("reserve", bench.pay, ["of then"])
        elif call == "step":
            await run.step("reserve", bench.pay, "of then")
        else:  # whose step ends after the return
            tasks.append(asyncio.create_task(run.step("reserve", bench.pay, "of then")))
            await asyncio.sleep(0)

    unchanged(bench, work)
    await bench.send()
    await bench.run("old", ending)
    await bench.store.checkpointer.supply(REQUEST, "aproved", None)
    await bench.run("old")
    await check_paid_by_then(bench)
