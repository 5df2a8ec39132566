"""The advice for a refused value can be followed where the value was typed."""

import html

import pytest

from asking import ask
from durable_flow import BlockingClient, Finished, Run, Worker, workflow
from durable_flow.runtime import status


@workflow
async def report(run: Run, day: str) -> str:
    await run.awaiting("note", bool | str)
    return day


@BlockingClient("sqlite:///unused.db").job(name="resend")
def resend(order: int, address: str) -> str:
    return address


@pytest.mark.parametrize(
    "command", [("start", "report/2"), ("send", "report/1"), ("answer", "report/1", "note")]
)
async def test_the_cli_advises_its_option_for_text(desk, command: tuple[str, ...]):
    await report.start(desk.store, 1, "today")
    await Worker(desk.store).settle([report])
    assert "is not JSON: pass --text" in await desk.cli(*command, "2027-03-04")
    assert "Error" not in await desk.cli(*command, "2027-03-04", "--text")


async def test_twin_the_form_advises_quotation_marks(desk):
    form = {"workflow": "report/1", "value": "2027-03-04"}
    page = await ask(desk.site, "/start", form, sec_fetch_site="same-origin")
    assert "put text into quotation marks" in html.unescape(page.text)


async def test_twin_a_job_takes_an_object(desk):
    await desk.cli("start", "resend/1", '{"order": 7, "address": "ada"}')
    await Worker(desk.store).settle([resend])
    assert await resend.workflow.result(desk.store, 1) == Finished("ada")


@pytest.mark.parametrize("typed", ['[7, "ada"]', "7", '"ada"'])
async def test_a_job_asks_for_an_object_with_its_parameters(desk, typed: str):
    await desk.cli("start", "resend/1", typed)
    await Worker(desk.store).settle([resend])
    reason = (await status(desk.store, "resend/1")).reason
    assert 'its arguments by name: write {"order": ..., "address": ...}' in reason
    assert "datetime" not in reason
