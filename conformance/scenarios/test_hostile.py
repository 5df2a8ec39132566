"""Names and texts that come from outside, made to be taken for something else: SQL, Lua, Redis'
protocol, patterns, paths.
"""

import asyncio
import logging
import traceback
from datetime import timedelta
from typing import cast
from urllib.parse import urlsplit

import pytest

import durable_core
import durable_flow.runtime
import durable_sqlite
from conformance.scenarios.conftest import Started
from conformance.scenarios.place import MINUTE, recorded
from durable_conformance.proxy import Proxy
from durable_core.contract import Catalog, Durable, Failed, Finished, Places, Streams, Wait
from durable_core.errors import Misconfigured

NOW = timedelta(0)
HOSTILE = [
    "'; DELETE FROM workflow_checkpoint; --",
    '"); DROP TABLE workflow_checkpoint; --',
    "$$; SELECT pg_sleep(9); $$",
    "') redis.call('FLUSHALL') --",
    "\r\n*1\r\n$8\r\nFLUSHALL\r\n",
    "{another}slot}",
    "*",
    "_%",
    "[a-z]?\\",
    "%s %(workflow)s {0} {workflow}",
    "../../../etc/passwd",
    "\x1b[2J\u202e\u2028",
    '{"__class__": "os.system"}',
]


@pytest.fixture
async def neighbour(durable: Durable[object]) -> None:
    """A workflow that nobody here has a right to touch."""
    await durable.checkpointer.supply("neighbour", "its", "own")


@pytest.mark.usefixtures("neighbour")
async def test_every_door_takes_hostile_text_for_text(durable: Durable[object]) -> None:
    """What is given as id, key, value, message id, worker or reason comes back as it was, and does
    nothing else.
    """
    for text in HOSTILE:
        await durable.arrive(text, text, {text: text})
        entry = await durable.deliver(text, text, once=text)
        assert await durable.deliver(text, "again", once=text) == entry
        (turn,) = await durable.begin(NOW, MINUTE, worker=text)
        assert turn.holder.workflow == text
        await durable.checkpointer.record(turn.holder, f"{text} 2", text)
        await durable.fail(turn, text, None, trace=text)
        assert await durable.result(text) == Failed(text)
        assert await recorded(durable, text) == {
            text: {text: text},
            entry.key: text,
            f"{text} 2": text,
        }
        assert (await durable.checkpointer.history(text))[f"{text} 2"].worker == text
        await durable.scheduler.make_due(text, revive=True)
        (turn,) = await durable.begin(NOW, MINUTE)
        await durable.finish(turn, text, seen=entry.key)
        assert await durable.result(text) == Finished(text)
    assert await recorded(durable, "neighbour") == {"its": "own"}


@pytest.mark.usefixtures("neighbour")
async def test_a_prefix_is_no_pattern(durable: Durable[object]) -> None:
    """An operator's search finds the ids that begin with a text, and nothing else; to delete one
    deletes one.
    """
    catalog = cast("Catalog", durable)  # all of ours are one
    for text in HOSTILE:
        await durable.checkpointer.supply(text, "k", 1)
    for text in HOSTILE:
        assert [listed.workflow for listed in await catalog.workflows(prefix=text)] == [text]
        assert await durable.delete(text) == 1
    assert [listed.workflow for listed in await catalog.workflows()] == ["neighbour"]


async def test_streams_places_waits_and_new_lives_take_any_text(durable: Durable[object]) -> None:
    """Each text comes back as it was."""
    store, catalog = durable.checkpointer, cast("Catalog", durable)  # all of ours are one
    assert isinstance(store, Streams)
    assert isinstance(store, Places)
    for text in HOSTILE:
        await durable.arrive(text, "input", text)
        (turn,) = await durable.begin(NOW, MINUTE)
        await store.publish(turn.holder, text, [text])
        assert [(entry.step, entry.value) for entry in await store.published(text)] == [
            (text, text)
        ]
        assert await store.enter(turn.holder, text, text, most=1) is None
        await durable.pause(turn, None, waiting=[Wait("value", text, None)])
        assert (await catalog.workflows(prefix=text))[0].waiting == (Wait("value", text, None),)
        await durable_flow.runtime.cancel(durable, text, text)
        (turn,) = await durable.begin(NOW, MINUTE)
        await durable.restart(turn, text)
        assert list((await store.load(text)).values())[:2] == [text, text]
        assert not await catalog.workflows(prefix=text + "\0")
        assert not await catalog.workflows(after=text + "\0")
        await durable.delete(text)


SECRET = "hunter2"
WITH_SECRETS = [
    f"postgresql://ada:{SECRET}/x@127.0.0.1/shop",
    f"postgresql://ada:x@{SECRET}@127.0.0.1/shop",
    f"redis://:{SECRET}/x@127.0.0.1/0",
    f"redis://:{SECRET}@127.0.0.1:port/0",
    f"redis://:x[{SECRET}]@127.0.0.1:port/0",
    f"redis://:{SECRET}\N{FULLWIDTH NUMBER SIGN}@127.0.0.1/0",
    f"redis+sentinel://:{SECRET}@127.0.0.1",
    f"redis+cluster://:{SECRET}@127.0.0.1",
    f"sqlite://ada:{SECRET}@host/shop.db",
    f"mysql://ada:{SECRET}@host/shop",
    f"ada:{SECRET}@host",
]


@pytest.mark.parametrize("url", WITH_SECRETS)
async def test_no_error_shows_a_password(url: str) -> None:
    """A URL that cannot be used is refused without the password in it, also in the traceback."""
    for opened in (durable_core.open, durable_sqlite.open):
        with pytest.raises((Misconfigured, ValueError)) as refused:
            async with opened(url):
                pass
        assert SECRET not in "".join(traceback.format_exception(refused.value))
        assert SECRET not in repr(refused.value)


@pytest.mark.parametrize("kind", ["postgres", "redis"])
async def test_nothing_shows_the_password_of_a_store(
    started: Started, kind: str, caplog: pytest.LogCaptureFixture
) -> None:
    """Neither a `repr`, nor `describe()`, nor what is logged and raised when the server goes
    away.
    """
    caplog.set_level(logging.DEBUG)
    _, address = started.given(kind)
    # who gets in with any password, on a server for tests
    login = {"postgres": "postgres", "redis": "default"}[kind]
    with Proxy(address) as proxy:
        url = f"{urlsplit(address).scheme}://{login}:{SECRET}@127.0.0.1:{proxy.port}{urlsplit(address).path}"
        async with durable_core.open(url) as durable:
            await durable.arrive("w", "k", 1)
            shown = [
                repr(part)
                for part in (
                    durable,
                    durable.checkpointer,
                    durable.scheduler,
                    await durable.describe(),
                )
            ]
            proxy.refuse()
            proxy.cut()
            with pytest.raises(Exception) as away:
                async with asyncio.timeout(1):
                    await durable.arrive("w", "k", 2)
            proxy.accept()
    assert caplog.text
    assert SECRET not in "".join([*shown, *traceback.format_exception(away.value), caplog.text])
