"""A parent needs only its child's result, so its worker may be unable to decode the rest."""

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import JsonCodec, Retry
from durable_core.contract import Finished
from durable_flow.runtime import Worker, revive, start


class WithoutKey(JsonCodec):
    def decode(self, text):
        if text.startswith('"secret'):
            raise ValueError("another service has its key")
        return super().decode(text)


class Family:
    """A payroll, and a payout in another queue, which is declined once."""

    def __init__(self, *, count_lost):
        self.store = MemoryDurable(codec=WithoutKey())
        self.bank = MemoryDurable(memory=self.store.memory, queue="bank")
        self.retry = Retry(attempts=1, count_lost=count_lost)
        self.payments = 0

    async def settle(self):
        async def payroll(run):
            return await run.child("payout", "payout/1", returns=str, queue="bank")

        for _ in range(2):
            await Worker(self.store).settle([payroll])
            await self.store.scheduler.make_due("payroll/1")  # it also looks before the child runs
            await Worker(self.store).settle([payroll])
            await Worker(self.bank).settle({"payout": self.pay_out})

    async def pay_out(self, run):
        return await run.step("pay", self.pay, retry=self.retry)

    async def pay(self) -> str:
        self.payments += 1
        if self.payments == 1:
            raise ConnectionError("declined")
        return "paid"


@pytest.mark.parametrize("count_lost", [False, True])
@pytest.mark.parametrize("owner", ["payout/1", "payroll/1"])
async def test_twin_a_revival_passes_a_record_that_the_parent_cannot_decode(owner, count_lost):
    family = Family(count_lost=count_lost)
    await start(family.store, "payroll/1")
    await family.settle()
    assert "declined" in (await family.store.result("payroll/1")).reason
    await family.bank.checkpointer.supply(owner, "account", "secret")
    await revive(family.bank, "payroll/1")
    await family.settle()
    assert await family.store.result("payroll/1") == Finished("paid")
    assert family.payments == 2


async def test_a_worker_with_the_key_reads_the_answer_that_another_has_refused(caplog):
    async def payout(run):
        return len(await run.awaiting("account", str))

    without_key = MemoryDurable(codec=WithoutKey())
    with_key = MemoryDurable(memory=without_key.memory)
    await start(with_key, "payout/1")
    await with_key.arrive("payout/1", "account", "secret")
    await Worker(without_key).settle([payout])
    assert "Check that this worker has the sender's codec and keys" in caplog.text
    await with_key.scheduler.make_due("payout/1")
    await Worker(with_key).settle([payout])
    assert await with_key.result("payout/1") == Finished(6)
