"""The CLI and the console with numbered runs, keys that name a tenant, and the words of `runs`."""

import json

import pytest

from durable_core import GiveUp
from durable_flow import workflow
from durable_flow.runtime import Run, Worker, delete


async def build(version: str) -> None:
    if version == "broken":
        raise OSError("no space")


@workflow
async def deploy(run: Run, version: str) -> None:
    await run.step("build", build, version, failures=(OSError,))
    await run.awaiting("approved", bool)


async def fail_runs(desk, number):
    for _ in range(number):
        await deploy.start_next(desk.store, "shop", "broken")
        await Worker(desk.store).settle(deploy)


async def test_a_numbered_run_is_followed_by_start_next_and_not_by_a_fork(desk):
    await fail_runs(desk, 1)
    page = await desk.page("workflow?id=deploy/shop%231")
    for said in page, await desk.cli("show", "deploy/shop#1", "--full"):
        assert "Start the next run with start_next" in said
        assert "durable fork" not in said
    assert "start_next does not see the fork" in page

    await deploy.start_next(desk.store, "shop", "2")
    await Worker(desk.store).settle(deploy)
    assert (await deploy.calls(desk.store, "shop#2"))[0].status == "succeeded"


async def test_twin_a_plain_key_with_a_number_is_forked(desk):
    await deploy.start(desk.store, "repo#12", "broken")
    await Worker(desk.store).settle(deploy)
    shown = await desk.cli("show", "deploy/repo#12", "--full")
    assert "fork 'deploy/repo#12' 'deploy/repo#12-2'" in shown
    assert "start_next" not in await desk.page("workflow?id=deploy/repo%2312")


@pytest.mark.parametrize("words", ["show", "answer approved yes", "answer approved true"])
async def test_a_key_without_its_number_suggests_the_current_run(desk, words):
    await fail_runs(desk, 3)
    command, *rest = words.split()
    assert "its current run is deploy/shop#3" in await desk.cli(command, "deploy/shop", *rest)


async def test_a_counter_is_deleted_after_a_question(desk):
    await fail_runs(desk, 1)
    await delete(desk.store, "deploy/shop#1")
    counter = deploy.counter_id("shop")
    assert "idempotency keys" in await desk.cli("delete", counter)
    assert "would delete" in await desk.cli("delete", counter, "--dry-run")
    assert await deploy.current(desk.store, "shop") == "shop#1"
    assert "deleted the counter" in await desk.cli("delete", counter, "--yes")
    assert await deploy.current(desk.store, "shop") == "shop"
    assert "there is no" in await desk.cli("delete", counter, "--yes")


async def test_a_state_may_be_a_status_of_runs(desk):
    statuses = "open", "succeeded", "failed", "cancelled"
    for key in statuses:
        await deploy.start(desk.store, key, "broken" if key == "failed" else "1")
    await deploy.signal(desk.store, "succeeded", "approved", True)
    await deploy.cancel(desk.store, "cancelled")
    await Worker(desk.store).settle(deploy)
    for status in statuses:
        for more in [], ["--since", "1h"], ["--name", "deploy"]:
            listed = await desk.cli("list", "--state", status, "--json", *more)
            assert json.loads(listed)["workflow"] == f"deploy/{status}"
    assert "write cancelled" in await desk.cli("list", "--state", "timed_out")
    await desk.cli("delete", "--state", "succeeded", "--yes")
    left = await deploy.runs(desk.store, status="", prefix=None)
    assert {run.key for run in left} == {"open", "failed", "cancelled"}


@pytest.mark.parametrize("text", ["acme/1", "deploy/acme/1", "shop"])
async def test_a_search_finds_a_key(desk, text):
    await fail_runs(desk, 2)
    await deploy.start(desk.store, "acme/1", "new")
    said = await desk.cli("runs", "deploy", "--search", text)
    assert "1 match" in said
    assert ("shop#2" if text == "shop" else "acme/1") in said


async def test_twin_a_search_that_matches_an_argument_adds_no_key(desk):
    await deploy.start_many(desk.store, {"7": "new", "8": "7"})
    assert "1 match" in await desk.cli("runs", "deploy", "--search", "7")


async def test_a_cause_that_quotes_the_id_is_one_group_and_selects_its_failures(desk):
    @workflow
    async def order(run: Run, key: str) -> None:
        raise GiveUp(f"'order/{key}' has no stock for shipment/{key}: see order/{key}.")

    await order.start_many(desk.store, {key: key for key in ("acme/1", "acme/2", "bolt/1")})
    await Worker(desk.store).settle(order)
    _, group = (await desk.cli("list", "--group")).splitlines()
    cause = group.rpartition("  ")[2]
    assert "would retry 3 " in await desk.cli("retry", "--reason", cause, "--dry-run")


async def test_twin_paths_that_are_no_ids_stay_two_causes(desk):
    @workflow
    async def order(run: Run, path: str) -> None:
        raise GiveUp(f"cannot read {path}")

    await order.start_many(desk.store, {"a": "etc/prices", "b": "etc/stock"})
    await Worker(desk.store).settle(order)
    assert len((await desk.cli("list", "--group")).splitlines()) == 3
