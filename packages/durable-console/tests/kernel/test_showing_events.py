"""The commands and the pages tell of calls, and never of the engine's records or names."""

import asyncio
import re
from contextlib import suppress
from datetime import timedelta

import pytest
import vault
from click.testing import CliRunner
from desk import text_of

import durable_core
from durable_console._cli import main
from durable_core import Retry, Worker, cancel, start

HOUR = timedelta(hours=1)
HOURLY = Retry(attempts=3, first=HOUR, most=HOUR)
OF_ENGINE = re.compile(r"life:|durable:(call|timer)")


async def down(what: str = "no carrier") -> None:
    raise ConnectionError(what)


async def order(run):
    for _ in range(2):
        with suppress(ConnectionError):
            await run.step("quote", down, "no price")
    await run.sleep("think", timedelta(0))
    async with asyncio.timeout(10**6):
        await asyncio.gather(run.awaiting("paid", bool), run.step("ship", down))


async def work(desk, hours):
    await start(desk.store, "order/1")
    for _ in range(hours):
        await Worker(desk.store, retry=HOURLY).settle({"order": order})
        desk.clock.advance(HOUR)


async def test_show_has_each_attempt_under_the_name_of_its_step(desk):
    await work(desk, 2)
    shown = await desk.cli("show", "order/1")
    assert re.search(r"^quote .* failed after 2 attempts: ConnectionError: no price$", shown, re.M)
    assert re.search(r"^ship .* after 2 failed attempts$", shown, re.M)
    assert "ConnectionError: no carrier" in shown


async def test_a_step_that_is_cancelled_in_its_backoff_no_longer_waits(desk):
    await work(desk, 1)
    await cancel(desk.store, "order/1")
    await Worker(desk.store).settle({"order": order})
    assert re.search(r"^ship .* cancelled$", await desk.cli("show", "order/1"), re.M)


@pytest.mark.parametrize("hours", [1, 3], ids=["retrying", "failed"])
async def test_nothing_shows_a_name_of_the_engine(desk, hours):
    await work(desk, hours)
    texts = [await desk.cli(*words) for words in (["show", "order/1"], ["list"], ["doctor"])]
    texts += [text_of(await desk.page(path)) for path in ("workflow?id=order/1", "list")]
    assert "no carrier" in texts[0]
    assert not [found for text in texts for found in OF_ENGINE.findall(text)]


async def test_watch_has_a_line_for_each_exception(desk):
    await work(desk, 3)
    printed = await desk.cli("watch", "order/1")
    assert printed.count("quote: attempt failed  ConnectionError: no price") == 2
    assert printed.count("ship: attempt failed  ConnectionError: no carrier") == 3
    assert not OF_ENGINE.search(printed)


@pytest.mark.parametrize("codec", [vault.Encrypting(), vault.Envelope()], ids=["raw", "envelope"])
def test_only_the_codec_shows_the_message_of_an_exception(tmp_path, codec, monkeypatch):
    url = f"sqlite:///{tmp_path}/store.db"

    async def payout(run):
        with suppress(ConnectionError):
            await run.step("transfer", down, vault.SECRET)
        await run.awaiting("corrected", bool)

    async def fill():
        async with durable_core.open(url, codec=codec) as store:
            await start(store, "payout/1")
            await Worker(store).settle([payout])

    asyncio.run(fill())
    assert not [file for file in tmp_path.iterdir() if vault.SECRET.encode() in file.read_bytes()]
    monkeypatch.setattr(vault, "codec", codec)
    for app, is_shown in ("vault:codec", True), (None, False):
        shown = CliRunner().invoke(
            main, ["show", "payout/1"], env={"DURABLE_URL": url, "DURABLE_APP": app}
        )
        assert (vault.SECRET in shown.output) == is_shown
        assert ("--app" in shown.output) != is_shown
