"""The reference's programs on cancelling, failures and children end as their pages say."""

import pytest

from durable_core import Cancelled, Finished
from examples.tests.reference_shop import ReferenceShop


@pytest.fixture
def shop(durable):
    return ReferenceShop("cancelling", durable)


@pytest.fixture
def failing(durable):
    return ReferenceShop("reviving", durable)


def cancel_during(shop, effect):
    async def notify(text: str) -> None:
        if text == effect:
            await shop.cancel()
        shop.done.append(text)

    shop.page["notify"] = notify


@pytest.mark.parametrize(("ending", "state"), [("raise", "cancelled"), ("pass", "finished")])
async def test_a_cancel_during_the_sleep(shop, ending, state):
    shop.deploy("raise", ending)
    await shop.start("trial")
    await shop.cancel()
    assert await shop.outcome() == (state, ["welcome", "goodbye"])


@pytest.mark.parametrize(
    ("step", "state", "last"), [("welcome", "cancelled", "goodbye"), ("offer", "finished", "offer")]
)
async def test_a_cancel_during_a_step(shop, step, state, last):
    cancel_during(shop, step)
    await shop.start("trial", hours=15 * 24)
    assert await shop.outcome() == (state, ["welcome", last])


@pytest.mark.parametrize("hours", [0, 3], ids=["retrying", "failed"])
async def test_a_cancel_at_a_failing_step(shop, hours):
    await shop.start("trial", down={"welcome"}, hours=hours)
    await shop.cancel()
    assert await shop.outcome() == ("cancelled", ["goodbye"])


async def test_a_cancel_before_the_cleanup(shop):
    await shop.start("visit")
    await shop.cancel()
    assert await shop.outcome() == ("sleeping", ["thanks"])
    assert await shop.outcome(hours=24) == ("cancelled", ["thanks", "survey"])


@pytest.mark.parametrize("down", [{"thanks"}, ()], ids=["step", "pause"])
async def test_a_cancel_during_the_cleanup(shop, down):
    await shop.start("visit")
    await shop.signal("left", True)
    await shop.work(down=down, hours=0)
    await shop.cancel()
    assert await shop.outcome() == ("cancelled", ["thanks"])


@pytest.mark.parametrize(
    ("change", "outcome"),
    [
        ((), ("cancelled", ["down", "up"])),
        (('await run.step("report"', "#"), ("finished", ["down", "up"])),
        (('sleep("window"', 'awaiting("done", bool) #'), ("cancelled", ["down"])),
    ],
)
async def test_a_cancel_during_a_shield(shop, change, outcome):
    shop.deploy(*change)
    await shop.start("maintenance")
    await shop.cancel()
    assert await shop.outcome(hours=6) == outcome


async def test_a_shielded_step_fails_after_a_cancel(shop):
    await shop.start("maintenance")
    await shop.cancel()
    assert await shop.outcome(down={"up"}, hours=9) == ("failed", ["down"])
    await shop.cancel()
    assert await shop.outcome() == ("cancelled", ["down", "up"])


@pytest.mark.parametrize(("option", "done"), [(", retry=Retry()", ["down"]), ("", ["down", "up"])])
async def test_a_cancel_after_a_shielded_step_has_failed(shop, option, done):
    shop.deploy(", retry=Retry()", option)
    await shop.start("maintenance", down={"up"}, hours=9)
    await shop.cancel()
    assert await shop.outcome() == ("cancelled", done)


async def test_a_retry_runs_the_failed_step(failing):
    await failing.start("greeting", down={"offer"})
    assert await failing.outcome() == ("failed", ["hello"])
    await failing.retry()
    assert await failing.outcome() == ("finished", ["hello", "offer"])


async def test_no_retry_runs_a_step_that_another_has_followed(failing):
    await failing.start("polite_greeting", down={"offer"})
    await failing.retry()
    assert await failing.outcome() == ("failed", ["goodbye"])


async def test_a_step_without_a_policy_runs_again_after_its_cleanup(failing):
    failing.deploy('"offer", retry=Retry()', '"offer"')
    await failing.start("polite_greeting", down={"offer"})
    await failing.retry()
    assert await failing.outcome() == ("finished", ["goodbye", "offer"])


@pytest.mark.parametrize(
    ("down", "state", "last"), [((), "finished", "ship"), ({"ship"}, "cancelled", "refund")]
)
async def test_a_cancelled_saga_runs_its_failed_shielded_step_again(durable, down, state, last):
    shop = ReferenceShop("known-limitations", durable)
    shop.deploy(
        'saga.finish("ship", ship, key("ship"), failures=(Refused,))',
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
    await failing.retry()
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


@pytest.mark.parametrize("is_caught", [False, True])
async def test_a_bug_beside_a_saga_undoes_nothing(durable, is_caught):
    shop = ReferenceShop("sagas", durable)
    shop.deploy('GiveUp("fraud")', "KeyError")
    if is_caught:
        shop.page["GiveUp"] = KeyError
    await shop.start("screened_order")
    await shop.signal("fraud", True)
    assert await shop.outcome() == ("finished" if is_caught else "failed", ["charge"])


async def test_a_refusal_leaves_a_group_as_undone(durable):
    shop = ReferenceShop("sagas", durable)

    async def refuse(key: str) -> None:
        raise shop.page["Refused"]

    shop.page["charge"] = refuse
    await shop.start("screened_order")
    assert await shop.started.result(durable, 1) == Finished("declined")
