"""The commands that `show` and the page offer for a held up key do free it."""

import json
import shlex

import pytest
from bank import HOUR

from durable_core import SizeLimits, set_limits

_SKIPS = {
    "before": "durable cancel account/7/bad",
    "retried": "durable cancel account/7/bad --give-up charge",
    "in step": "durable cancel account/7/bad --give-up charge",
    "after": "durable cancel account/7/bad --give-up durable:request",
}


async def commands_for(desk, workflow):
    recovery = json.loads(await desk.cli("show", workflow, "--json"))["recovery"]
    assert not recovery["cautions"]
    return [action["command"] for action in recovery["actions"]]


@pytest.mark.parametrize("place", _SKIPS)
async def test_the_first_command_retries_the_request(desk, bank, place):
    await bank.hold_up(place)
    retry, _ = await commands_for(desk, "account/7")
    assert retry == "durable retry account/7/bad"
    bank.down.clear()
    assert "retried 1" in await desk.cli(*shlex.split(retry)[1:])
    await bank.work()
    assert (await bank.cents(), bank.charged) == (123, [100, 20, 3])


@pytest.mark.parametrize("place", _SKIPS)
async def test_the_second_command_skips_it(desk, bank, place):
    await bank.hold_up(place)
    for workflow in "account/7", "account/7/bad":
        assert (await commands_for(desk, workflow))[1:] == [_SKIPS[place]]
        assert f"To skip the request: {_SKIPS[place]}\n" in await desk.cli("show", workflow)
    said = await desk.cli(*shlex.split(_SKIPS[place])[1:], "--yes")
    assert "The request account/7/bad will be skipped" in said
    assert ("does not show what its steps have done" in said) == (place != "before")
    assert "refund" not in said
    await bank.work()
    assert await bank.cents() == 103


@pytest.mark.parametrize("place", _SKIPS)
@pytest.mark.parametrize(("form", "cents"), [("revive", 123), ("cancel", 103)])
async def test_the_buttons_on_the_page_of_the_key_do_the_same(desk, bank, place, form, cents):
    await bank.hold_up(place)
    if form == "revive":
        bank.down.clear()
    await desk.submit(await desk.page("workflow?id=account/7"), form)
    await bank.work()
    assert await bank.cents() == cents


@pytest.mark.parametrize("place", ["retried", "in step", "after"])
async def test_a_plain_cancel_says_that_it_does_not_skip(desk, bank, place):
    await bank.hold_up(place)
    said = await desk.cli("cancel", "account/7/bad", "--yes")
    assert "will not be skipped" in said
    assert f"`{_SKIPS[place]}` skips it" in said
    assert said.endswith("it is not skipped\n")
    await bank.work()
    assert await bank.cents() == 100
    assert await commands_for(desk, "account/7") == [
        "durable retry account/7/bad",
        _SKIPS[place],
    ]


async def test_a_safe_retry_of_all_takes_a_failed_request(desk, bank):
    await bank.hold_up("in step")
    bank.down.clear()
    assert "left out" not in await desk.cli("retry", "--all", "--yes")
    await bank.work()
    assert await bank.cents() == 123


async def test_a_retry_of_the_key_names_its_request(desk, bank):
    await bank.hold_up("before")
    assert "durable retry account/7/bad" in await desk.cli("retry", "account/7")


async def test_a_refused_call_of_then_is_named_and_the_key_is_retried(desk, bank):
    set_limits(desk.store, SizeLimits(messages=1))
    del bank.functions["ledger"]
    await bank.ledger.send(desk.store, "main", 1, once="unread")
    await bank.deposit("first", 100, "booked")
    await bank.work()
    shown = await desk.cli("show", "account/7")
    assert shown.startswith("account/7 entity, held up")
    assert "its call of `then` to ledger/main keeps failing" in shown
    assert await commands_for(desk, "account/7") == ["durable retry account/7"]
    assert 'href="workflow?id=ledger/main"' in await desk.page("workflow?id=account/7")
    await bank.work(HOUR)
    assert await desk.verdicts("the entity account/7 is held up") == ["note"]

    set_limits(desk.store, SizeLimits())
    await desk.cli("retry", "account/7")
    await bank.work()
    assert (await desk.cli("show", "account/7")).startswith("account/7 entity, idle")
