"""Programs with failures and children end as the manual says."""

import pytest

from durable_core import Cancelled, Finished, RetryRefused
from examples.tests.reference_shop import ReferenceShop


@pytest.fixture
def failing(durable):
    return ReferenceShop("failing_programs.py", durable)


async def test_a_retry_runs_the_failed_step(failing):
    await failing.start("greeting", down={"offer"})
    assert await failing.outcome() == ("failed", ["hello"])
    await failing.retry()
    assert await failing.outcome() == ("finished", ["hello", "offer"])


async def test_no_retry_runs_a_step_that_another_has_followed(failing):
    await failing.start("polite_greeting", down={"offer"})
    with pytest.raises(RetryRefused):
        await failing.retry()
    assert await failing.outcome() == ("failed", ["goodbye"])


async def test_a_forced_retry_runs_a_step_again_after_its_cleanup(failing):
    failing.deploy('"offer", retry=Retry()', '"offer"')
    await failing.start("polite_greeting", down={"offer"})
    await failing.retry(force=True)
    assert await failing.outcome() == ("finished", ["goodbye", "offer"])


@pytest.mark.parametrize(
    ("down", "state", "last"), [((), "finished", "ship"), ({"ship"}, "cancelled", "refund")]
)
async def test_a_cancelled_saga_runs_its_failed_shielded_step_again(durable, down, state, last):
    shop = ReferenceShop("limited_programs.py", durable)
    shop.deploy(
        'saga.finish("ship", ship, key("ship"), failures=(Declined,))',
        'asyncio.shield(run.step("ship", ship, key("ship")))',
    )
    await shop.start("checkout", down={"ship"})
    await shop.cancel()
    assert await shop.outcome(down=down) == (state, ["charge", last])


async def test_no_cancel_reaches_a_step_that_another_has_followed(failing, caplog):
    await failing.start("polite_greeting", down={"offer"})
    await failing.cancel()
    assert await failing.outcome() == ("cancelled", ["goodbye"])
    assert "without further cleanup" in caplog.text


async def test_one_caught_exception_fails_the_workflow(failing):
    await failing.start("announcement", down={"mail"}, hours=0)
    assert await failing.outcome() == ("failed", ["alert"])
    await failing.retry(force=True)
    assert await failing.outcome() == ("finished", ["alert", "mail"])


@pytest.mark.parametrize("option", ["", ", retry=Retry()"])
async def test_messages_do_not_use_up_the_attempts_of_a_step(failing, option):
    failing.deploy(", retry=Retry()", option)
    await failing.start("greeting", down={"hello"}, hours=0)
    for number in range(19):
        await failing.started.send(failing.store, 1, number)
        await failing.work(down={"hello"}, hours=0)
    assert (await failing.outcome())[0] == "finished"


@pytest.mark.parametrize(("is_caught", "result"), [(False, "no opinion"), (True, "late")])
async def test_a_repeated_call_has_the_end_of_a_cancelled_child(durable, is_caught, result):
    shop = ReferenceShop("../how-to/children", durable)
    if is_caught:
        wait = 'return await run.awaiting("opinion", str)'
        shop.deploy(wait, f"try: {wait}\n    except Cancelled: return 'late'")
        shop.page["Cancelled"] = Cancelled
    await shop.start("feedback", hours=25)
    assert await shop.started.result(durable, 1) == Finished(result)
