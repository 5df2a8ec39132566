"""SQLite prepares a statement of the store once, and not at each call."""

import re
from datetime import timedelta
from pathlib import Path

from durable_core.contract import Start
from durable_sqlite import _sql
from durable_sqlite._effect import Guard

NOW, HOUR = timedelta(0), timedelta(hours=1)


async def test_a_later_workflow_prepares_no_statement(durable, monkeypatch):
    async def run(workflow, room):
        await durable.start_many([Start(workflow)])
        (turn,) = await durable.begin(NOW, HOUR, limit=room)
        await durable.checkpointer.record(turn.holder, "step", 1)
        await durable.finish(turn, None)

    def authorize(guard, *question):  # SQLite asks only while it prepares
        asked.append(question)
        return real(guard, *question)

    asked, real = [], Guard.__call__
    monkeypatch.setattr(Guard, "__call__", authorize)
    await run("w/1", 50)
    await run("w/2", 49)
    assert asked
    asked.clear()
    await run("w/3", 48)
    assert asked == []


def test_no_statement_has_a_bare_parameter_as_its_limit():
    """An older SQLite passes the test above either way."""
    source = Path(_sql.__file__).read_text()
    assert "LIMIT +?" in source
    assert re.findall(r".*LIMIT [?:].*", source) == []
