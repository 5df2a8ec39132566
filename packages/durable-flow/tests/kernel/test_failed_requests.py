"""A request of an entity that has acted on its failure, or has no call left to cancel."""

import pytest
from entity_bench import Bench

from durable_core import Run, cancel, revive
from durable_core.errors import RetryRefused
from durable_flow import current_request, entity, workflow

REQUEST = "account/1/payout"


class Payouts(Bench):
    """An account that pays with `then`, after the work that a test gives it."""

    def __init__(self, work):
        super().__init__()
        self.work_of_request = work
        self.is_broken = True
        self.paid = []

        @workflow
        async def payment(run: Run, cents: int) -> None:
            self.paid.append(cents)

        @entity
        async def account(run: Run, cents: int, payouts: list[int]) -> None:
            current_request(run).then(payment, cents)
            payouts.append(cents)
            await self.work_of_request(self, run)

        self.account = account
        self.functions = [account, payment]

    async def fail(self):
        await self.account.send(self.store, 1, 500, once="payout")
        await self.work()
        assert await self.ids(state="failed") == [REQUEST]
        self.is_broken = False

    async def check(self) -> None:
        if self.is_broken:
            raise TimeoutError

    async def alert(self) -> None: ...


async def in_step(bench, run):
    try:
        await run.step("reserve", bench.check, retry=None)
    except TimeoutError:
        await run.step("alert", bench.alert)
        raise


async def in_function(bench, run):
    try:
        await bench.check()
    except TimeoutError:
        await run.step("alert", bench.alert)
        raise


async def test_a_forced_retry_does_not_count_the_handler_as_left_out():
    """RUN-ENTITY-MOVED-HARMLESS"""
    bench = Payouts(in_step)
    await bench.fail()
    with pytest.raises(RetryRefused, match="has run 'alert'"):
        await revive(bench.store, REQUEST)
    await revive(bench.store, REQUEST, force=True)
    await bench.work()
    assert (bench.paid, await bench.account.state(bench.store, 1)) == ([500], [500])


async def test_a_step_that_does_nothing_stands_in_for_the_handler_of_a_fixed_bug():
    """RUN-ENTITY-MOVED"""
    bench = Payouts(in_function)
    await bench.fail()
    await revive(bench.store, REQUEST, force=True)
    await bench.work()
    assert "call steps of those names that do nothing" in await bench.failure()
    bench.work_of_request = lambda bench, run: run.step("alert", bench.alert)
    await revive(bench.store, REQUEST)
    await bench.work()
    assert (bench.paid, await bench.account.state(bench.store, 1)) == ([500], [500])


@pytest.mark.parametrize("work", [in_step, in_function])
@pytest.mark.parametrize("options", [{"dismiss": True}, {"give_up": "durable:request"}])
async def test_an_operator_can_skip_it(work, options):
    """RUN-ENTITY-CANCEL"""
    bench = Payouts(work)
    await bench.fail()
    bench.is_broken = True
    await cancel(bench.store, REQUEST, **options)
    await bench.work()
    bench.is_broken = False
    await bench.account.send(bench.store, 1, 7, once="next")
    await bench.work()
    assert (bench.paid, await bench.account.state(bench.store, 1)) == ([7], [7])
