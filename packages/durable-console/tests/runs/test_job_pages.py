"""What somebody who has only jobs reads: their words, times, context, handlers and rows."""

import asyncio
import json
import re
from datetime import datetime, timedelta

import pytest
from click.testing import CliRunner
from desk import text_of

import durable_core
from durable_console._cli import main
from durable_console._service.run_history.differences import tell_apart
from durable_console._web.pages import breakable
from durable_core import Retry
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Run, Worker, start, tell
from durable_flow.schedule import schedule

SECOND = timedelta(seconds=1)


@pytest.fixture
def export(desk, tmp_path):
    """A job that takes 13 s, and fails for no rows."""

    async def report(rows: int) -> None:
        desk.clock.advance(2 * SECOND)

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
    assert re.search(rf"57 s ago +{waited} s +13 s +now", await desk.cli("runs", "export"))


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


async def test_a_handler_took_the_time_in_its_attempts(desk, export):
    await export.start(desk.store, "1", {"rows": 0})
    await Worker(desk.store).settle(export)
    (one,) = await desk.store.workflows(prefix="export:")
    given = (await desk.store.checkpointer.load(one.workflow))["input"]
    handler = "export:on_failure/1/late"
    await start(desk.store, handler, given)
    desk.clock.advance(44 * SECOND)
    await Worker(desk.store).settle(export)
    assert re.search(
        r"waited 44 s, took 2.00 s\n\nATTEMPT .*\nattempt 1 ", await desk.cli("show", handler)
    )
    page = await desk.page(f"workflow?id={handler}")
    assert not re.search(r"(?i)workflow|\bstep|\bpass", text_of(page))
    assert 'name="step" value="on_failure"' in page
    found = json.loads(await desk.cli("runs", "export:on_failure", "--json"))
    assert (found["slowest"]["workflow"], found["slowest"]["took"]) == (handler, 46)
    assert "No match" in await desk.cli("runs", "export:on_failure", "--search=Traceback")


async def test_watch_speaks_of_the_attempts_of_a_job_and_the_steps_of_a_workflow(desk, tmp_path):
    async def scan() -> None:
        tell("reading")
        raise TimeoutError("step 'run' of workflow 'scan/1' took too long")

    async def order(run: Run) -> None:
        await run.step("run", int, returns=int)
        await run.step("pay", int, returns=int)

    with BlockingClient(f"sqlite:///{tmp_path}/unused.db") as client:
        job = client.job(name="scan", retry=Retry(attempts=1))(scan).workflow
    await job.start(desk.store, "1", {})
    await start(desk.store, "order/1", None)
    await Worker(desk.store, name="box").settle([job, order])
    printed = await desk.cli("watch", "scan/1")
    assert "the job: reading" in printed
    assert "  attempt 1 failed" in printed
    assert not re.search("run|step|workflow", printed)
    assert "  run in " in await desk.cli("watch", "order/1")
    assert re.search("attempt 1 .* box", await desk.cli("show", "scan/1"))


async def test_jobs_are_called_jobs(desk, export):
    for key, rows in ("1", 0), ("2", 1):
        await export.start(desk.store, key, {"rows": rows})
    await Worker(desk.store).settle(export)
    await export.start(desk.store, "3", {"rows": 1})
    paths = "overview", "list", "failed", "names", "queues", "runs?name=export", "bulk?action=retry"
    for path in (*paths, "workflow?id=export/1", "workflow?id=export/3", "start"):
        text = text_of(await desk.page(path)).replace("Jobs and workflows", "")
        assert not re.search(r"(?i)workflow|\bstep|\bpass|resumes|signal", text), path
    await export.start(desk.store, "4", {"rows": 1}, delay=SECOND)
    for command in (
        *("list", "list --group", "show export/1", "show export/4", "show export/5", "runs export"),
        *("tree export/1", "watch export/2", "doctor", "sweep --older=1s --dry-run"),
    ):
        assert not re.search(r"(?i)workflow|\bstep", await desk.cli(*command.split())), command
    desk.clock.advance(3_600 * SECOND)
    assert "jobs are due" in await desk.cli("doctor")
    assert re.search("workflows? (is|are) due", await desk.cli("doctor", "--json"))
    assert "export/1" in await desk.cli("list", "--reason", "job 'export/1' took")
    assert "step 'run' of workflow" in await desk.cli("show", "export/1", "--json")
    assert "retried 1 job" in await desk.cli("retry", "export/1", "--force", "--yes")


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


async def test_json_counts_took_of_a_job_with_a_waiting_key_from_its_enqueue(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    with BlockingClient(url) as client:

        @client.job(name="index")
        def index() -> None: ...

        await index.options(waiting_key="k").adelay()
        async with durable_core.open(url) as store:
            await Worker(store).settle(index.workflow)
    command = ["runs", "index", "--json", "--store", url]
    found = json.loads((await asyncio.to_thread(CliRunner().invoke, main, command)).output)
    (run,) = found["runs"]
    span = datetime.fromisoformat(run["ended"]) - datetime.fromisoformat(run["enqueued"])
    assert run["took"] == found["median"] == found["slowest"]["took"] == span.total_seconds()
