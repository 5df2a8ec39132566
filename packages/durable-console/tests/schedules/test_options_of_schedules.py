"""The CLI and the console show the options that a schedule gives to its runs."""

import json
from datetime import timedelta

import pytest
from desk import Desk, text_of

from durable_flow.schedule import schedule


@pytest.mark.parametrize(("seconds", "shown"), [(5400, "90 min"), (1.5, "1.5 s")])
async def test_the_options_are_shown_as_text(monkeypatch, seconds, shown):
    desk = Desk(monkeypatch)
    await schedule(desk.store, "prices", "@hourly")
    assert "of each run" not in await desk.cli("schedules") + await desk.page("schedules")
    tags = {"shop": "7", "zone": "<script>\x1b[2J"}
    deadline = timedelta(seconds=seconds)
    await schedule(desk.store, "prices", "@hourly", queue="gpu", tags=tags, deadline=deadline)

    printed, page = await desk.cli("schedules"), await desk.page("schedules")
    for option, text in {"queue": "gpu", "tags": "shop=7, zone=", "deadline": shown}.items():
        assert f"{option} of each run of prices: {text}" in printed
        assert f"{option.title()} of each run{text}" in text_of(page)
    assert "\x1b" not in printed + page
    assert "zone=<script>" not in page
    fields = json.loads(await desk.cli("schedules", "--json"))
    assert [fields[name] for name in ("queue", "tags", "input")] == ["gpu", tags, None]
    assert fields["deadline"] == seconds
