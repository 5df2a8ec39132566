"""The remedy for a step that moves to `then` where no record shows that it has begun."""

from contextlib import suppress

from entity_bench import HOUR, Bench, Mortal

from durable_core import Fenced, Retry
from durable_flow import current_request, entity
from durable_flow.runtime import Run


async def test_a_job_with_the_key_of_the_step_pays_once_after_a_kill(bench):
    keys = []

    async def pay_and_die(key: str) -> None:
        keys.append(key)
        mortal.die()

    @bench.declare(retry=Retry.forever())
    async def pay_out(key: str) -> None:
        keys.append(key)

    @entity(name="account")
    async def old(run: Run, cents: int) -> None:
        await run.step("pay", pay_and_die, run.idempotency_key("pay"))

    @entity(name="account")
    async def new(run: Run, cents: int) -> None:
        current_request(run).then(pay_out, run.idempotency_key("pay"))

    bank = Bench(new, pay_out)
    mortal = Mortal(bank.store)
    await old.send(bank.store, 1, 500, once="payout")
    with suppress(Fenced):
        await bank.worker(mortal.store).settle([old])
    await bank.work(HOUR)
    of_step, of_job = keys
    assert of_step == of_job
