"""Failures are grouped by their cause, and do not hide a large backlog."""

import json
from datetime import timedelta

import pytest
from polling import until

from durable_console._service.text import causes
from durable_core import GiveUp
from durable_flow.runtime import Run, Worker, start_many, status

MINUTE = timedelta(minutes=1)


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


async def test_a_large_backlog_comes_before_a_few_failures(desk):
    await fail_with(desk, ["no"] * 4)
    await start_many(desk.store, dict.fromkeys(f"send/{key}" for key in range(50)))
    desk.clock.advance(5 * MINUTE)
    lines = (await desk.cli("names")).splitlines()
    assert [line.split()[0] for line in lines[1:3]] == ["send", "convert"]
