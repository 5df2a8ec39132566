"""An option that the CLI or a page advises names exactly its value, when it is pasted."""

import asyncio
import html
import json
import re

import pytest
from click.testing import CliRunner
from pasting import AWKWARD, between_backticks, each_awkward_name, pasted, pasted_options

import durable_core
from asking import ask, console
from durable_console._cli import main
from durable_core import GiveUp, Retry
from durable_flow import entity
from durable_flow.runtime import Run, Worker, start

# The options are quoted in one way, for which one test has all names.
some_awkward_names = pytest.mark.parametrize(
    "name", [AWKWARD[kind] for kind in ("spaces", "line break", "dash")]
)


def after(text, words):
    """Returns the rest of the line that has these words."""
    return text.partition(words)[2].partition("\n")[0]


def code_in(page, beginning):
    """Returns the first code on a page that begins so, with its spaces as a browser shows them."""
    found = re.findall(rf"<code>({re.escape(beginning)}.*?)</code>", page)
    return re.sub(" +", " ", html.unescape(found[0]))


async def broken(_run: Run) -> None:
    raise GiveUp("broken")


@pytest.fixture
async def cli(tmp_path, name, monkeypatch):
    """The CLI on a store in which `order/1` has failed in the queue `name`."""
    monkeypatch.setenv("DURABLE_ACCEPT", "odd-names")
    url = f"sqlite:///{tmp_path}/shop.db"
    async with durable_core.open(url, queue=name) as store:
        await start(store, "order/1")
        await Worker(store).settle(broken)

    async def cli(*words):
        return (await asyncio.to_thread(CliRunner().invoke, main, [*words, "--store", url])).output

    return cli


@each_awkward_name
async def test_a_refusal_names_the_queue_of_the_workflow(cli):
    refusal = await cli("retry", "order/1", "--queue", "default")
    options = pasted_options(after(refusal, "start the command with "))
    assert "retried 1" in await cli("retry", "order/1", *options)


@some_awkward_names
async def test_a_bulk_delete_names_the_queue_that_it_has_left_out(cli):
    delete = "delete", "--all", "--yes"
    options = pasted_options(after(await cli(*delete), "Pass --all-queues, or "))
    assert "deleted 1" in await cli(*delete, *options)


@some_awkward_names
async def test_a_page_names_the_queue_that_it_cannot_change(desk, name, monkeypatch):
    await start(desk.store, "order/1", queue=name)
    await Worker(desk.store.in_queue(name)).settle(broken)
    monkeypatch.setattr(type(desk.store), "revive", None)  # as a store that is no `Reviver`
    page = await ask(console(desk.store, may_write=True), "/workflow?id=order/1")
    assert pasted_options(code_in(page.text, "--queue")) == ["--queue", name]


@pytest.mark.parametrize(
    ("queue", "words"),
    [("-mail", ["--queue=-mail"]), (AWKWARD["backticks"], ["--queue", AWKWARD["backticks"]])],
)
async def test_a_page_names_the_queue_that_needs_a_worker(desk, queue, words):
    await start(desk.store, "order/1", queue=queue)
    desk.clock.advance(Retry().most)
    page = await desk.page("workflow?id=order/1")
    assert pasted_options(code_in(page, "--queue")) == words


@some_awkward_names
async def test_a_list_suggests_a_similar_name(desk, name):
    await start(desk.store, f"{name} order/1")
    suggestion = after(await desk.cli("list", "--name", "order"), "did you mean ")
    assert pasted_options(suggestion.removesuffix("?")) == ["--name", f"{name} order"]


@pytest.mark.parametrize("name", [AWKWARD["semicolon"], AWKWARD["backticks"]])
async def test_a_bulk_delete_names_the_entity_that_it_has_left_out(desk, name):
    @entity(name=name)
    async def account(run: Run, cents: int) -> None: ...

    await account.send(desk.store, 1, 5, once=1)
    said = await desk.cli("delete", "--all", "--yes")
    assert pasted_options(between_backticks(said, "--name")) == ["--name", name]


@each_awkward_name
async def test_show_advises_commands_for_exactly_its_workflow(desk, name):
    await start(desk.store, f"order/{name}")
    await desk.settle(broken)
    shown = await desk.cli("show", f"order/{name}")
    assert "retried 1" in await desk.cli(*pasted("durable retry" + after(shown, "durable retry")))


@pytest.mark.parametrize("text", ["{o'brien; echo ran", "{ann\x85"])
async def test_supply_says_how_to_type_a_text(desk, text):
    async def charge() -> str:
        raise ConnectionError

    async def order(run: Run) -> None:
        await run.step("charge", charge, at_most_once=True)

    await start(desk.store, "order/1")
    await desk.settle(order)
    refusal = await desk.cli("supply", "order/1", "charge", text, "--safe")
    (typed,) = pasted_options(after(refusal, "and in a shell as "))
    assert json.loads(typed) == text
