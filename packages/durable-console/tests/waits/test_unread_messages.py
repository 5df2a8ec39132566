"""What an operator sees of the messages that a run has never read."""

import asyncio
import json

import pytest
from click.testing import CliRunner

import durable_flow
from asking import ask, console
from durable_console._cli import main
from durable_flow import GiveUp, Run, Worker, workflow


@workflow
async def vote(run: Run, ending: str) -> None:
    await run.receive("first", int, after=None, limit=1)
    if ending == "fail":
        raise GiveUp("no quorum")
    if ending != "return":
        await run.awaiting("closed", bool)


@pytest.mark.parametrize(
    ("ending", "sent", "said"),
    [
        ("return", 3, "2 unread messages."),
        ("cancel", 2, "1 unread message."),
        ("fail", 2, "1 unread message."),
        ("return", 1, ""),
        ("cancel", 1, ""),
        ("wait", 3, ""),
    ],
)
def test_show_and_the_console_count_them(tmp_path, ending, sent, said):
    url = f"sqlite:///{tmp_path}/shop.db"

    async def page():
        async with durable_flow.open(url) as store:
            await vote.start(store, 1, ending)
            for number in range(sent):
                await vote.send(store, 1, number)
            await vote.signal(store, 1, "no message", True, once="click")
            await Worker(store).settle([vote])
            if ending == "cancel":
                await vote.cancel(store, 1)
                await Worker(store).settle([vote])
            return (await ask(console(store), "/workflow?id=vote/1")).text

    texts = [asyncio.run(page())]
    texts.append(CliRunner().invoke(main, ["show", "vote/1"], env={"DURABLE_URL": url}).output)
    for text in texts:
        assert "vote/1" in text
        assert said in text if said else "unread message" not in text
    shown = CliRunner().invoke(main, ["show", "vote/1", "--json"], env={"DURABLE_URL": url})
    assert json.loads(shown.output)["unread_messages"] == (sent - 1 if said else 0)
