"""A field is refused where the store knows the type, and never by what other runs have got."""

from dataclasses import dataclass

import pytest

from asking import ask
from durable_core import Run, Worker, send, start


@dataclass
class Upgrade:
    plan: str
    seats: int = 1


async def test_an_answer_with_a_typo_is_refused(desk):
    async def team(run: Run) -> None:
        await run.awaiting("ok", Upgrade)

    await start(desk.store, "team/1", None)
    await Worker(desk.store).settle({"team": team})
    said = await desk.cli("answer", "team/1", "ok", '{"plan": "pro", "seat": 20}')
    assert "'seat' is not a field: write 'seats'" in said


@pytest.mark.parametrize(
    ("earlier", "typed"),
    [
        ({"include_tags": ["a"]}, '{"exclude_tags": ["b"]}'),
        ({"stock": {"shirt-m": 1}}, '{"stock": {"shirt-l": 1}}'),
    ],
)
async def test_twin_a_field_may_resemble_one_of_an_earlier_run(desk, earlier, typed):
    await start(desk.store, "export/1", earlier)
    await send(desk.store, "export/1", earlier)
    assert await desk.cli("send", "export/1", typed) == "sent\n"
    form = {"workflow": "export/2", "value": typed}
    assert (await ask(desk.site, "/start", form, sec_fetch_site="same-origin")).status == 303
    await start(desk.store, "import/1", earlier)
    assert await desk.cli("start", "import/2", typed) == "import/2 started\n"
