"""A text in the arguments or the context leads to its run."""

import asyncio
import base64
import html
import json
import re
import shlex
import unicodedata
from dataclasses import dataclass
from datetime import timedelta
from urllib.parse import urlencode
from uuid import UUID

import pytest
import vault
from desk import text_of
from pydantic import BaseModel

import durable_core
import durable_flow.runtime
from asking import ask, console
from durable_console._service.run_history import latest_first, run_search
from durable_console._service.run_history.run_search import search_runs
from durable_console._service.run_history.search_text import SearchText
from durable_flow import workflow
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Worker, start
from durable_flow.runtime.history.reasons import JOB_STEP

OWNER = UUID("6f1c0b52-8f0e-4d3a-9a57-0c1d2e3f4a5b")
STORED = {
    "upload": {"path": unicodedata.normalize("NFD", "C:\\temp\\Größe été.PDF"), "folder": None},
    "notes": ['say "hi"', "100%_done", {"a.txt": 1}],
    "owner": str(OWNER),
    "user": 4217,
    "title": "\u0130zmir \u2013 O\u2019Brien\xa0 2026",
    "size": 1250.0,
}


@pytest.mark.parametrize(
    "typed",
    [
        *("  été.pdf ", "GRÖSSE", "c:\\temp\\g", "C:\\\\temp", '"Größe été.pdf"', 'say "hi"'),
        *('say \\"hi', "%_", "a.txt", "4217", "user = 4217", 'path="été"', OWNER.hex.upper()),
        *("izmir - o'brien 2026", "\u202aété.pdf\u202c", "e%20%C3%A9t%C3%A9", "`a.txt`"),
        *("user: 4217", '"user": 4217', "user=4217 größe été", 'path="e été", size=1250'),
        *("upload=été", "Upload.path=été", "upload.path='e été' user=4217", "notes=1"),
    ],
)
def test_a_text_is_found_as_people_type_it(typed):
    assert SearchText(typed).find_in(STORED)


@pytest.mark.parametrize(
    "typed",
    [
        *(".*", "1%e", "a_txt", "null", "folder", "upload", "user=421", "owner=4217", '""'),
        *("\u200b", "size=125", "user=4 été", "user=4217 b.txt", "été a.txt"),
        *("upload=4217", "load=été", "upload.folder=été", "notes.path=été"),
    ],
)
def test_a_text_is_no_pattern_and_matches_no_syntax(typed):
    assert not SearchText(typed).find_in(STORED)


def generated(desk, rank):
    milliseconds = int(desk.clock.now().timestamp() * 1000)
    return str(UUID(int=milliseconds << 80 | 7 << 76 | 2 << 62 | rank))


async def in_stretches(desk, limit):
    """Returns all that a search finds, while more runs are enqueued between its stretches."""
    ids, after = [], None
    while True:
        found = await search_runs(desk.store, "scan", "pdf", limit=limit, after=after)
        ids += [run.listed.workflow for run in found.runs]
        if found.rest is None:
            return ids
        after = found.rest.token
        desk.clock.advance(timedelta(seconds=1))
        for key in generated(desk, 0), f"1 new {len(ids)}":
            await start(desk.store, f"scan/{key}", "new.txt")


@pytest.mark.parametrize("gap", [timedelta(0), timedelta(milliseconds=3), timedelta(days=9)])
@pytest.mark.parametrize("own_every", [1, 3, 100])
async def test_going_on_has_each_run_once_and_the_latest_first(desk, monkeypatch, gap, own_every):
    monkeypatch.setattr(latest_first, "_WINDOW", 6)
    monkeypatch.setattr(latest_first, "_PROBE", 3)
    ids = []
    for rank in range(1, 31):
        ids.insert(0, f"scan/{generated(desk, rank) if rank % own_every else 97 * rank % 31}")
        await start(desk.store, ids[0], "a.pdf")
        if gap:
            desk.clock.advance(gap)
    await start(desk.store, "scan.other/1", "a.pdf")
    found = await in_stretches(desk, 7)
    assert found == ids if gap else sorted(found) == sorted(ids)


async def test_very_many_own_keys_are_searched_in_parts(desk, monkeypatch):
    monkeypatch.setattr(latest_first, "_MOST_SORTED", 5)
    keys = [generated(desk, 1), "018 among generated ones", "ü\n", *map(str, range(12))]
    await durable_flow.runtime.start_many(desk.store, {f"scan/{key}": "a.pdf" for key in keys})
    assert "Later ones may be left" in await desk.cli("runs", "scan", "--search=pdf", "--limit=1")
    assert sorted(await in_stretches(desk, 2)) == sorted(f"scan/{key}" for key in keys)


@pytest.mark.parametrize(("bound", "value"), [("_MOST_READ", 1), ("_SECONDS", -1)])
async def test_a_search_says_how_far_it_has_looked_and_goes_on(desk, monkeypatch, bound, value):
    monkeypatch.setattr(run_search, bound, value)
    typed = '<b a="&">\x1b[2J'
    for key, given in ("old", typed), ("new", "other"):
        await start(desk.store, f"scan/{key}", {"path": given})
        desk.clock.advance(timedelta(hours=2))

    page = await desk.page(f"runs?{urlencode({'name': 'scan', 'search': typed})}")
    assert re.search(r"No match in 1 run, back to .* \(2 h ago\)", text_of(page))
    page = await desk.page(html.unescape(re.search(r'id="go-on" href="([^"]*)"', page)[1]))
    assert "1 match in 1 more run, back to the first." in page
    assert "workflow?id=scan/old" in page
    assert "<b a" not in page

    after = (await desk.cli("runs", "scan", "--search", typed)).split()[-1]
    printed = await desk.cli("runs", "scan", "--search", typed, "--after", after)
    assert "scan/old" in printed
    assert "\x1b" not in printed
    assert "search again" in await desk.cli("runs", "scan", "--search=a", "--after=ü")
    assert "is empty" in await desk.cli("runs", "scan", "--search= ")


async def test_a_user_and_a_file_are_searched_together(desk):
    for key, (user, path) in enumerate([(3, "a.pdf"), (3, "b.pdf"), (4, "a.pdf")]):
        await desk.store.checkpointer.supply(f"scan/{key}", "life:start", {"context": {"u": user}})
        await desk.store.checkpointer.supply(f"scan/{key}", "input", {"path": path})
    for words in ["--search=u=3", "--search=a.pdf"], ["--search=u=3 a.pdf"]:
        assert re.findall(r"scan/\d", await desk.cli("runs", "scan", *words)) == ["scan/0"]
    assert re.search(r"scan/1 .* u=3", await desk.cli("runs", "scan", "--search=b.pdf"))
    assert "context u=3" in text_of(await desk.page("runs?name=scan&search=b.pdf"))


@pytest.mark.parametrize("typed", ["acme a&b.pdf", "o'brien, acme", 'user=3 acme "my a&b"'])
async def test_an_empty_answer_to_a_phrase_leads_to_a_search_for_each_word(desk, typed):
    given = {"tenant": "acme", "path": "my a&b.pdf", "by": "O'Brien", "user": 3}
    await start(desk.store, "scan/1", given)
    await start(desk.store, "scan/2", {"tenant": "acme"})

    printed = await desk.cli("runs", "scan", "--search", typed)
    assert "one phrase" in printed
    options = shlex.split(printed.partition("use: ")[2])
    assert re.findall(r"scan/\d", await desk.cli("runs", "scan", *options)) == ["scan/1"]

    page = await desk.page(f"runs?{urlencode({'name': 'scan', 'search': typed})}")
    page = await desk.page(html.unescape(re.search(r'id="each-word" href="([^"]*)"', page)[1]))
    assert "1 match in 2 runs" in page


@pytest.mark.parametrize("typed", ["absent", "name=Grace absent", "name = Grace", '"a b"'])
async def test_an_empty_answer_has_no_advice_that_would_not_help(desk, typed):
    await start(desk.store, "scan/1", {"name": "Lovelace"})
    assert len((await desk.cli("runs", "scan", "--search", typed)).splitlines()) == 1


async def test_an_empty_answer_names_a_field_that_no_run_has(desk):
    await start(desk.store, "scan/1", {"name": "Lovelace"})
    assert "without customer=" in await desk.cli("runs", "scan", "--search=customer=Hopper")
    assert "without customer=" in await desk.page("runs?name=scan&search=customer%3DHopper")


@dataclass
class Customer:
    name: str


class CustomerModel(BaseModel):
    name: str


@pytest.mark.parametrize("kind", [Customer, CustomerModel, dict])
async def test_the_input_of_a_workflow_is_found_by_the_name_of_its_parameter(desk, kind):
    @workflow
    async def scan(run, customer: kind) -> None: ...

    for key, name in enumerate(["Ada Lovelace", "Grace Hopper"]):
        await scan.start(desk.store, key, kind(name=name))
    for typed in "customer=Lovelace", "customer = ada", "customer.name=Lovelace name=Ada":
        printed = await desk.cli("runs", "scan", "--search", typed)
        page = await desk.page(f"runs?{urlencode({'name': 'scan', 'search': typed})}")
        for answer in printed, page:
            assert set(re.findall(r"scan/\d", answer)) == {"scan/0"}
            assert "stands for the whole input" in answer
    assert "No match" in await desk.cli("runs", "scan", "--search=customer.city=Lovelace")


@pytest.mark.parametrize("inputs", [[{"user": 7}, {"size": 42}], [{"User": None, "size": 42}]])
async def test_the_name_of_a_field_does_not_stand_for_the_input(desk, inputs):
    for key, given in enumerate(inputs):
        await start(desk.store, f"scan/{key}", given)
    assert "No match" in await desk.cli("runs", "scan", "--search=user=42")


async def test_no_name_stands_for_all_arguments_of_a_job(desk):
    await start(desk.store, "scan/1", {"size": 42})
    await Worker(desk.store).settle(lambda run: run.step(JOB_STEP, dict, returns=dict))
    assert "without user=" in await desk.cli("runs", "scan", "--search=user=42")


def test_a_long_value_is_shown_around_its_match():
    found = SearchText("needle").find_in({"body": f"{'x' * 500}Needle{'y' * 500}"})
    assert found == f'body="…{"x" * 25}Needle{"y" * 25}…"'


@pytest.mark.parametrize("content", [b"[" * 9_000, rb'["g", "", "\ud800", ""]'], ids=len)
def test_a_broken_position_is_refused_in_plain_words(content):
    with pytest.raises(ValueError, match="search again"):
        latest_first.Position.parse(base64.urlsafe_b64encode(content).decode())


async def test_json_has_the_match_and_the_reach(desk):
    await start(desk.store, "scan/1", {"path": "a.pdf", "folder": None})
    found = json.loads(await desk.cli("runs", "scan", "--search", "A.PDF", "--json"))
    assert (found["searched"], found["after"]) == (1, None)
    assert [(run["state"], run["match"]) for run in found["runs"]] == [("due", 'path="a.pdf"')]


@pytest.mark.parametrize("codec", [vault.Encrypting(), vault.Envelope()])
async def test_an_encrypted_store_is_searched_only_with_its_codec(tmp_path, codec):
    url, address = f"sqlite:///{tmp_path}/vault.db", f"/runs?name=payout&search={vault.SECRET}"
    async with durable_core.open(url, codec=codec) as store:
        await start(store, "payout/1", vault.SECRET)
        await vault.work(store)
        await start(store, "waits/1", vault.SECRET)
        assert "workflow?id=payout/1" in (await ask(console(store), address)).text
    async with durable_core.open(url) as store:
        page = (await ask(console(store), address)).text
        of_new_runs = await ask(console(store), f"/runs?name=waits&search={vault.SECRET}")
        assert "cannot search" in of_new_runs.text
    assert "cannot search the runs of payout" in page
    assert "payout/1" not in page


@dataclass
class Upload:
    path: str
    folder: int | None = None


@pytest.mark.slow
async def test_each_store_finds_jobs_in_any_state_by_arguments_and_context(url):
    with BlockingClient(url, carry=lambda: {"user": "Zoë"}) as client:

        @client.job(name="ingest")
        def ingest(upload: Upload) -> None:
            assert upload.path != "bad.pdf"

        async with durable_core.open(url) as store:
            for path in "good.pdf", "bad.pdf":
                await ingest.adelay(Upload(path))
            await Worker(store).settle(ingest.workflow)
            for options in {}, {"queue": "other"}, {"waiting_key": "k"}:
                await asyncio.to_thread(ingest.options(**options).delay, Upload("next.pdf"))
            for typed in "PDF", "user=zoë", "upload=pdf":
                found = await search_runs(store, "ingest", typed, limit=9)
                assert [run.state for run in found.runs] == [*["due"] * 3, "failed", "finished"]
            found = await search_runs(store, "ingest", "bad", limit=9)
            assert list(found.matches.values()) == ['path="bad.pdf"']
            await Worker(store).settle(ingest.workflow)
            waiting = (await search_runs(store, "ingest", "next", limit=1)).runs[0]
            assert (waiting.listed.workflow, waiting.is_job) == ("ingest/waiting:k", True)
