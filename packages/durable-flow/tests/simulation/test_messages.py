"""What a failure of `simulate` says, and that its advice mends the program."""

import ast
import re
import uuid

import pytest
from ledgers import HOUR, failure_of, judged, ledger, write, write_blocking, write_once

from durable_conformance.testing import simulate
from durable_flow import Finished, GiveUp, Retry, Saga, workflow


def asking(function=write_once, name="ask", **options):
    @workflow
    async def signup(run) -> None:
        await run.step(name, function, "asked", **options)

    return judged(signup, lambda sim, ended: ledger == ["asked"]), [signup]


async def test_a_short_policy_is_named_with_its_time():
    message = await failure_of(*asking(retry=Retry(attempts=5)))
    assert "if the service behind step 'ask' is down for ten minutes" in message
    assert "write_once() cannot connect (5 times, until 0:00:08)" in message
    assert "'ask' gave up after 5 attempts in 8 s. `retry=Retry()` lasts about an hour" in message
    await simulate(*asking(retry=Retry()))


@pytest.mark.parametrize(
    "options", [{"at_most_once": True}, {"retry": Retry(attempts=1, count_lost=True)}]
)
async def test_a_step_that_must_not_repeat_is_not_advised_to_retry(options):
    message = await failure_of(*asking(write, **options))
    assert "runs at most once" in message
    assert "Retry()" not in message


@pytest.mark.parametrize("name", ["ask", "look at it, then ask", 'it\'s "quoted" #2'])
async def test_the_printed_fault_fails_again_in_one_run(name):
    scenario, functions = asking(write, name)
    message = await failure_of(scenario, functions, skip="outage")
    only = ast.literal_eval(re.search(r"only=(.*)\)", message)[1])
    runs = []

    async def counted(sim):
        runs.append(sim)
        await scenario(sim)

    assert message.startswith(await failure_of(counted, functions, only=only))
    assert len(runs) == 1


async def test_a_forgotten_only_hides_no_other_fault():
    message = await failure_of(*asking(retry=Retry(attempts=3)), only="crash at signup/1 ask")
    assert "gave up" in message


async def test_a_fake_that_keeps_its_state_is_named():
    _, (signup,) = asking(write)
    ledger.clear()

    async def scenario(sim):
        await signup.start(sim.store, 1)
        await sim.run(until=HOUR)
        assert len(ledger) == 1

    assert "when it runs again: make its fakes" in await failure_of(scenario, [signup])


async def test_a_signal_after_the_cancel_is_explained():
    @workflow
    async def approval(run) -> None:
        await run.awaiting("approved", bool)

    async def scenario(sim):
        await approval.start(sim.store, 1, queue="other")
        await sim.run(until=HOUR)
        await approval.signal(sim.store, 1, "approved", True)

    message = await failure_of(scenario, [approval])
    assert "approval/1 is cancelled during the wait 'approved'" in message
    assert "`if not sim.cancelled`" in message


@pytest.mark.slow
async def test_random_ids_and_threads_change_no_message():
    @workflow
    def batch(run) -> None:
        run.each("item", write_blocking, ["a", "b", "c"])

    async def scenario(sim):
        ledger.clear()
        for _ in range(2):
            await batch.start(sim.store, uuid.uuid4())
        await sim.run(until=HOUR)
        assert len(ledger) == 6, ledger

    messages = {await failure_of(scenario, [batch], skip=["outage", "cancel"]) for _ in range(2)}
    assert len(messages) == 1


@pytest.mark.slow
async def test_many_outages_hide_no_other_failed_line():
    @workflow
    async def long(run) -> None:
        for number in range(7):
            await run.step(f"step {number}", write, "", retry=Retry(attempts=2))

    async def scenario(sim):
        await long.start(sim.store, 1)
        ended = await sim.run(until=long.id(1))
        assert not sim.cancelled
        assert ended == Finished(None)

    _, others = (await failure_of(scenario, [long])).split("Others are:\n")
    assert re.match(r"  'cancel at long/1 step 0', at .*: assert not sim.cancelled", others)


async def test_a_network_error_among_the_failures_is_named():
    message = await failure_of(*asking(failures=(OSError,), retry=Retry()))
    assert "list in `failures=` only refusals" in message
    assert "allow for" not in message


async def test_an_optional_undo_is_not_advised_to_retry_forever():
    @workflow
    async def order(run) -> None:
        async with Saga(run) as saga:
            saga.undo("apologize", write, "sorry", optional=True, retry=Retry(attempts=2))
            raise GiveUp("sold out")

    message = await failure_of(judged(order, lambda sim, ended: ledger), [order])
    assert "is optional, and was left out" in message
    assert "maxsize" not in message
