"""What somebody who has only jobs reads: their words, times, context, handlers and rows."""

import re
from datetime import timedelta

import pytest
from desk import Desk, text_of

from durable_console._service.differences import tell_apart
from durable_console._web.pages import breakable
from durable_core import Run, Worker, start
from durable_flow.blocking import BlockingClient
from durable_flow.schedule import schedule

SECOND = timedelta(seconds=1)


@pytest.fixture
def desk(monkeypatch):
    return Desk(monkeypatch)


@pytest.fixture
def export(desk, tmp_path):
    """A job that takes 13 s, and fails for no rows."""

    def report(rows: int) -> None: ...

    with BlockingClient(f"sqlite:///{tmp_path}/unused.db") as client:

        @client.job(name="export", on_failure=report)
        async def export(rows: int) -> None:
            desk.clock.advance(13 * SECOND)
            if not rows:
                raise TimeoutError("step 'run' of workflow 'export/1' took too long")

        yield export.workflow


@pytest.mark.parametrize(("delay", "waited"), [(None, 44), (30 * SECOND, 14)])
async def test_a_job_has_the_same_times_everywhere(desk, export, delay, waited):
    await export.start(desk.store, "1", {"rows": 1}, delay=delay)
    desk.clock.advance(44 * SECOND)
    assert f"waited {waited} s\n" in await desk.cli("show", "export/1")
    await Worker(desk.store).settle(export)
    page = text_of(await desk.page("workflow?id=export/1"))
    assert re.search(rf"Enqueued57 s ago.*Waited{waited} sTook13 s", page)
    assert f"enqueued 57 s ago, waited {waited} s, took 13 s" in await desk.cli("show", "export/1")
    assert f"Waited, median{waited} s" in text_of(await desk.page("runs?name=export"))
    assert re.search(rf"57 s ago +{waited} s +13 s", await desk.cli("runs", "export"))


async def test_a_failed_job_leads_to_its_handler_and_back(desk, export):
    await export.start(desk.store, "1", {"rows": 0})
    await Worker(desk.store).settle(export)
    (handler,) = [one.workflow for one in await desk.store.workflows(prefix="export:")]
    assert f"Its on_failure: {handler}" in text_of(await desk.page("workflow?id=export/1"))
    assert f"its on_failure is {handler}" in await desk.cli("show", "export/1")
    page = await desk.page(f"workflow?id={handler}")
    assert 'of <a href="workflow?id=export/1"' in page
    assert "of workflow" not in page
    assert "on_failure of export/1" in await desk.cli("show", handler)


async def test_jobs_are_called_jobs(desk, export):
    for key, rows in ("1", 0), ("2", 1):
        await export.start(desk.store, key, {"rows": rows})
    await Worker(desk.store).settle(export)
    await export.start(desk.store, "3", {"rows": 1})
    paths = "overview", "list", "failed", "names", "queues", "runs?name=export", "bulk?action=retry"
    for path in (*paths, "workflow?id=export/1", "workflow?id=export/3", "start"):
        text = text_of(await desk.page(path)).replace("Jobs and workflows", "")
        assert not re.search(r"(?i)workflow|\bstep|\bpass|resumes", text), path
    for command in "list", "list --group", "show export/1", "runs export":
        assert "workflow" not in (await desk.cli(*command.split())).lower(), command
    assert "export/1" in await desk.cli("list", "--reason", "job 'export/1' took")
    assert "step 'run' of workflow" in await desk.cli("show", "export/1", "--json")
    assert "retried 1 job" in await desk.cli("retry", "export/1")


async def test_the_context_is_shown_as_text(desk):
    await start(desk.store, "export/1", 1, delay=SECOND)
    await desk.store.checkpointer.supply("export/2", "life:start", {"context": {"user": "<b>\x1b"}})
    assert "Context" not in await desk.page("workflow?id=export/1")
    assert "&lt;b&gt;" in await desk.page("workflow?id=export/2")
    assert 'context {"user": "<b>\\u001b"}' in await desk.cli("show", "export/2")


async def test_stopped_workers_share_one_line(desk, export):
    for number in range(3):
        await export.start(desk.store, number, {"rows": 1})
        async with Worker(desk.store, name=f"box-{number}").running(export):
            await export.result(desk.store, number, wait=60 * SECOND)
    page = await desk.page("overview")
    assert "3 workers have stopped" in page
    assert "box-" not in page


async def test_the_runs_of_a_schedule_with_a_long_name_keep_their_time(desk):
    async def refresh(run: Run) -> None: ...

    name = "warehouse.tasks.refresh_supplier_catalogs"
    await schedule(desk.store, name, "@hourly")
    for _ in range(3):
        await Worker(desk.store).settle({name: refresh})
        desk.clock.advance(3_600 * SECOND)
    text = text_of(await desk.page("schedules"))
    assert len(set(re.findall(r"\d{4}-\d\d-\d\dT\d\d:00:00", text))) >= 2


@pytest.mark.parametrize(
    ("inputs", "rows"),
    [
        ([{"u": {"a": None, "b": 1, "path": "a"}}], ['u={"b": 1, "path": "a"}']),
        ([{"u": {"b": 1, "p": p}, "v": 0} for p in "xy"], ['u={"p": "x"}', 'u={"p": "y"}']),
        ([{"a": n // 2, "z": n} for n in range(3)], ["z=0, a=0", "z=1, a=0", "z=2, a=1"]),
        ([{"p": f"/var/lib/shop/uploads/{n}"} for n in (1, 2)], ['p="…/1"', 'p="…/2"']),
        ([{"a": 0}, {"a": None}, None, "text", [None]], ["a=0", "", "", "text", "[null]"]),
    ],
)
def test_rows_show_what_differs(inputs, rows):
    assert tell_apart(inputs) == rows


def test_a_long_id_may_break_only_after_a_separator():
    assert breakable("shop.tasks.send_receipts/<b>") == (
        "shop.<wbr>tasks.<wbr>send_<wbr>receipts/<wbr>&lt;b&gt;"
    )
