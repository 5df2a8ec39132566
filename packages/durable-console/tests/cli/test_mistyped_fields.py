"""A field with a typo does not become its default in an input, a message or an answer."""

from dataclasses import dataclass

import pytest

from asking import ask
from durable_core import Run, Worker, send, start, status


@dataclass
class Upgrade:
    plan: str
    seats: int = 1


async def team(run: Run) -> None:
    await run.receive("change", Upgrade, after=None)
    await run.awaiting("ok", Upgrade)


@pytest.fixture
async def desk(desk):
    await start(desk.store, "team/1", Upgrade("basic", 5))
    await start(desk.store, "bulk/1", {"items": [Upgrade("basic", 5)], "line1": ""})
    await send(desk.store, "team/1", Upgrade("basic", 6))
    await Worker(desk.store).settle({"team": team})
    return desk


TYPO = '{"plan": "pro", "seat": 20}'


@pytest.mark.parametrize(
    ("workflow", "typed"), [("team/2", TYPO), ("bulk/2", f'{{"items": [{TYPO}]}}')]
)
async def test_an_input_with_a_typo_starts_nothing(desk, workflow, typed):
    assert "Write 'seats'" in await desk.cli("start", workflow, typed)
    form = {"workflow": workflow, "value": typed}
    assert (await ask(desk.site, "/start", form, sec_fetch_site="same-origin")).status == 400
    assert await status(desk.store, workflow) is None
    assert await desk.cli("start", workflow, typed, "--as-typed") == f"{workflow} started\n"


@pytest.mark.parametrize(
    ("workflow", "typed"),
    [
        ("team/2", '{"plan": "pro"}'),
        ("team/2", '{"plan": "pro", "coupon": "X"}'),
        ("team/2", '{"plan": "pro", "seats": 2, "seat": "aisle"}'),
        ("bulk/2", '{"line2": ""}'),
        ("flight/1", TYPO),
    ],
)
async def test_twin_an_absent_or_a_further_field_is_no_typo(desk, workflow, typed):
    assert await desk.cli("start", workflow, typed) == f"{workflow} started\n"


async def test_a_message_with_a_typo_is_not_sent(desk):
    await start(desk.store, "team/2", None)
    assert "Write 'seats'" in await desk.cli("send", "team/2", TYPO)
    assert (await status(desk.store, "team/2")).records == 1
    assert await desk.cli("send", "team/2", TYPO, "--as-typed") == "sent\n"


async def test_an_answer_with_a_typo_is_refused(desk):
    assert "'seat' is not a field: write 'seats'" in await desk.cli("answer", "team/1", "ok", TYPO)
