"""Hung cancellations, skipping schedules, causes, holders of limits, and ids in forms."""

import asyncio
import json
import re
import threading
from datetime import timedelta
from urllib.parse import quote

import pytest
from desk import Desk, text_of
from polling import until

from durable_console._service.text import causes
from durable_console.doctor import examined
from durable_core import Cancelled, GiveUp, Run, Worker, cancel, start, start_many, status
from durable_flow.limit import Limit
from durable_flow.schedule import schedule

MINUTE, HOUR = timedelta(minutes=1), timedelta(hours=1)
STOCK = Limit("warehouse", at_once=1)


@pytest.fixture
def desk(monkeypatch):
    return Desk(monkeypatch)


async def verdicts(desk, text):
    return [one.verdict for one in await examined(desk.store) if text in one.said]


# Cancellations


@pytest.mark.slow
async def test_a_thread_that_outlives_its_cancellation_is_stuck_and_names_its_limit(desk):
    began, may_end = threading.Event(), threading.Event()

    def hang() -> None:
        began.set()
        may_end.wait()

    async def export(run: Run) -> None:
        await run.step("run", hang, cancellable=True, limit=STOCK)

    await start(desk.store, "export/1")
    async with Worker(desk.store, budget=9 * HOUR).running({"export": export}):
        try:
            await asyncio.to_thread(began.wait)
            desk.clock.advance(7 * MINUTE)
            assert "kill -9" in await desk.cli("cancel", "export/1", "--yes")
            assert "export/1" not in await desk.cli("list", "--stuck")
            desk.clock.advance(MINUTE)
            for command in ["list", "--stuck"], ["show", "export/1"], ["doctor"]:
                assert re.search(r"export/1.*kill -9", await desk.cli(*command), re.S)
            for path in "workflow?id=export/1", "workers":
                assert "kill -9" in await desk.page(path)
            assert "still runs after its cancellation, for" in text_of(await desk.page("workers"))
            # it is known to be a job once the worker has reported its step
            assert re.search("1 (job|workflow) needs attention", await desk.page("overview"))
            assert await verdicts(desk, "outlives its cancellation") == ["bad"]
            assert "holds   the limit warehouse, for " in await desk.cli("show", "export/1")
            assert re.search(r"holds  export/1, for \d+ min", await desk.cli("limits"))
        finally:
            may_end.set()


@pytest.mark.slow
async def test_a_long_cleanup_is_not_stuck(desk):
    began, may_end = asyncio.Event(), asyncio.Event()

    async def refund() -> None:
        began.set()
        await may_end.wait()

    async def order(run: Run) -> None:
        try:
            await run.sleep("wait", 5 * HOUR)
        except Cancelled:
            await run.step("refund", refund)
            raise

    await start(desk.store, "order/1")
    await Worker(desk.store).settle({"order": order})
    await cancel(desk.store, "order/1")
    async with Worker(desk.store, budget=9 * HOUR).running({"order": order}):
        try:
            await began.wait()
            desk.clock.advance(MINUTE)
            assert "order/1" not in await desk.cli("list", "--stuck")
        finally:
            may_end.set()


# Schedules


@pytest.mark.parametrize("how", ["sleeps", "waits"])
async def test_a_schedule_needs_attention_while_it_keeps_skipping(desk, how):
    async def prices(run: Run) -> None:
        await (run.sleep("hang", 99 * HOUR) if how == "sleeps" else run.awaiting("go", bool))

    async def pass_by(hours):
        for _ in range(hours):
            desk.clock.advance(HOUR)
            await Worker(desk.store).settle({"prices": prices})

    await schedule(desk.store, "prices", "@hourly", overlap="skip")
    await pass_by(3)
    assert "has skipped 2 runs in a row, the first " in await desk.cli("schedules")
    assert await verdicts(desk, "has skipped") == []
    await pass_by(2)
    for path in "overview", "schedules":
        text = text_of(await desk.page(path))
        assert "1 schedule keeps skipping runs" in text
        assert "has skipped 4 runs in a row" in text
    assert await verdicts(desk, "has skipped 4 runs") == ["bad"]
    await cancel(desk.store, json.loads(await desk.cli("schedules", "--json"))["last_run"])
    await Worker(desk.store).settle({"prices": prices})
    assert await verdicts(desk, "has skipped") == []


async def test_a_sleeping_schedule_with_a_key_is_no_name(desk):
    await schedule(desk.store, "statement", "@monthly", key="acme")
    await Worker(desk.store).settle({"statement": lambda run: run.input(object)})
    assert "schedule:" not in await desk.cli("names") + await desk.page("overview")


# Causes


async def fail_with(desk, messages, first=0):
    def explode(message: str) -> None:
        raise GiveUp(message)

    async def convert(run: Run) -> None:
        await run.step("call 7", explode, await run.input(str))

    inputs = {f"convert/{key}": message for key, message in enumerate(messages, first)}
    await start_many(desk.store, inputs)
    await Worker(desk.store).settle({"convert": convert})


@pytest.mark.parametrize(
    ("messages", "expected"),
    [
        ([f"db:5432 refused order {n}" for n in (1, 2)], {"db:5432 refused order …": 2}),
        (
            [f"job {n}: exit code {status}" for n, status in enumerate((1, 1, 137, 137))],
            {"job …: exit code 1": 2, "job …: exit code 137": 2},
        ),
        (["exit status 1", "exit status 137"], {"exit status 1": 1, "exit status 137": 1}),
        (
            ["order 1", "order 2", "order 3 is late", "order 4 is late"],
            {"order …": 2, "order … is late": 2},
        ),
        (
            [f"no mailbox for {who} here" for who in ("Ann Lee", "Bo Wu")],
            {"no mailbox for … here": 2},
        ),
        ([f"[a-z]* \x1b(  {n}" for n in (1, 2)], {"[a-z]* <001B>(  …": 2}),
    ],
)
async def test_a_cause_keeps_what_is_shared_and_selects_its_failures(desk, messages, expected):
    await fail_with(desk, messages)
    head, *lines = (await desk.cli("list", "--group")).splitlines()
    printed = {line[head.index("REASON") :]: int(line.split()[0]) for line in lines}
    assert {cause.removeprefix("GiveUp: "): n for cause, n in printed.items()} == expected
    for cause, number in printed.items():
        assert f"would retry {number} " in await desk.cli("retry", "--reason", cause, "--dry-run")
    for line in (await desk.cli("list", "--group", "--json")).splitlines():
        group = json.loads(line)
        for cause in group["reason"], group["shared"]:
            selected = await desk.cli("retry", "--reason", cause, "--dry-run")
            assert sorted(selected.splitlines()[:-1]) == sorted(group["workflows"])


@pytest.mark.parametrize(
    "message",
    [
        "Command 'x' returned non-zero exit status {}.",
        "ffmpeg exited with {}",
        "Process exited with code {}",
        "the child failed with status {}",
        "returncode=-{}",
        "killed by signal {}",
        "[Errno {}] cannot write",
        "Command 'x' died with <Signals.SIG: {}>.",
    ],
)
def test_different_exit_statuses_are_different_causes(message):
    reasons = [f"Error: {message.format(status)}" for status in (1, 2, 9, 15, 137)]
    assert len(set(causes.causes(reasons).values())) == 5


def test_a_cause_keeps_the_number_of_a_step_that_its_failures_share():
    lines = [f"Late: order {order} (in step 'call 7')" for order in (1, 2)]
    assert causes.with_shared_parts(causes.pattern(lines[0]), lines) == (
        "Late: order … (in step 'call 7')"
    )


def test_a_cause_with_many_blanks_is_matched_without_backtracking():
    cause = ",".join("…" * 200)
    assert causes.describes(cause, ",".join("7" * 200))
    assert not causes.describes(f"{cause};…", ",".join("7" * 400))


async def test_the_button_of_a_cause_works_after_another_failure_has_changed_it(desk):
    await fail_with(desk, ["order 1 is late"])
    page = await desk.page("failed")
    assert "in explode" in page
    await fail_with(desk, ["order 2 is late"], first=1)
    await desk.submit(page, "revive-group")

    async def is_retried():
        return (await status(desk.store, "convert/0")).state == "due"

    await until(is_retried)
    assert (await status(desk.store, "convert/1")).state == "failed"


# Limits


async def test_a_holder_names_its_limit_and_has_held_it_since_it_got_the_slot(desk):
    async def stocktake(run: Run) -> None:
        async with run.hold("lock", STOCK):
            await run.sleep("settle", 3 * HOUR)

    for key in 1, 2:
        await start(desk.store, f"stocktake/{key}")
        await Worker(desk.store).settle({"stocktake": stocktake})
    waiter = await desk.cli("show", "stocktake/2")
    assert "holds" not in waiter
    assert waiter.startswith("stocktake/2 sleeping in step lock; the limit warehouse is taken\n")
    for time in 3 * HOUR, MINUTE:
        desk.clock.advance(time)
        await Worker(desk.store).settle({"stocktake": stocktake})
    assert "holds" not in await desk.cli("show", "stocktake/1")
    assert "holds   the limit warehouse, for 1 min\n" in await desk.cli("show", "stocktake/2")
    assert "holds  stocktake/2, in hold lock, for 1 min\n" in await desk.cli("limits")
    assert "warehouse, at once: 1 of 1 taken" in await desk.cli("limits")
    assert "warehouse for 60 s" in text_of(await desk.page("workflow?id=stocktake/2"))
    limits = text_of(await desk.page("limits"))
    assert "1 of 1 slot taken" in limits
    assert "hold lock, for 60 s" in limits


# Forms, and the table by name


@pytest.mark.parametrize("key", ["a\n", "a\rb", "a\r\nb", "\na%0A", "a%0A", "\t\x85 "])
async def test_an_id_survives_a_form(desk, key):
    async def load(_run: Run) -> None:
        raise GiveUp("no space")

    workflow = f"load/{key}"
    await start(desk.store, workflow)
    await Worker(desk.store).settle({"load": load})
    page = await desk.page(f"workflow?id={quote(workflow)}")
    await desk.submit(page, "revive")
    assert (await status(desk.store, workflow)).state == "due"
    await desk.submit(await desk.page(f"bulk?action=delete&prefix={quote(workflow)}"), "bulk")

    async def is_deleted():
        return await status(desk.store, workflow) is None

    await until(is_deleted)


async def test_a_large_backlog_comes_before_a_few_failures(desk):
    await fail_with(desk, ["no"] * 4)
    await start_many(desk.store, dict.fromkeys(f"send/{key}" for key in range(50)))
    desk.clock.advance(5 * MINUTE)
    lines = (await desk.cli("names")).splitlines()
    assert [line.split()[0] for line in lines[1:3]] == ["send", "convert"]


async def test_a_limit_that_was_raised_is_not_shown_as_exceeded(desk):
    async def stocktake(run: Run) -> None:
        async with run.hold("lock", Limit("warehouse", at_once=await run.input(int))):
            await run.sleep("settle", HOUR)

    for slots in 1, 2:
        await start(desk.store, f"stocktake/{slots}", slots)
        await Worker(desk.store).settle([stocktake])
    assert "at once: 2 taken" in await desk.cli("limits")
    assert "2 slots taken" in await desk.page("limits")
