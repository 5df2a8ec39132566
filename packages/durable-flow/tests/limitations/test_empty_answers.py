"""A client gets `None`, because it lacks a run's number or the codec."""

import pickle
from unittest import mock
from uuid import uuid4

import pytest
from hiding_codecs import Hiding
from limitation_bench import shop as shop

import durable_core
from durable_core import Failed, GiveUp
from durable_flow import workflow
from durable_flow.runtime import Worker
from durable_flow.workflows._counter import Counter


@workflow
async def deploy(run, version: str) -> str:
    return version


@pytest.mark.parametrize("read", [deploy.result, deploy.status, deploy.describe])
async def test_a_key_without_its_number_is_logged_once(shop, read, caplog):
    """RUN-START-NEXT-KEY"""
    for key in "shop", "blog":
        await deploy.start_next(shop.store, key, "v1")
        await shop.settle(deploy)
        assert await read(shop.store, key) is None
        assert await read(shop.store, await deploy.current(shop.store, key)) is not None
    [warning] = caplog.messages
    assert f"{read.__name__}()" in warning
    assert "'shop#1'" in warning


async def test_twin_unknown_and_open_runs_have_no_result(shop, caplog):
    await deploy.start(shop.store, "shop", "v1")
    await deploy.start_next(shop.store, "shop", "v2", replace=True)
    for key in "shop", "shop#1", "shop#2", "blog":
        assert await deploy.result(shop.store, key) is None
    assert not caplog.messages


async def test_a_key_that_was_read_before_its_first_run_is_logged(shop, caplog):
    assert await deploy.status(shop.store, "shop") is None
    await deploy.start_next(shop.store, "shop", "v1")
    assert await deploy.result(shop.store, "shop") is None
    assert "'shop#1'" in caplog.text


async def test_a_loop_that_polls_an_open_run_looks_for_a_counter_once(shop):
    """RUN-START-NEXT-KEY"""
    key = uuid4()
    await deploy.start(shop.store, key, "v1")
    with mock.patch.object(Counter, "read", autospec=True, side_effect=Counter.read) as read:
        for _ in range(20):
            assert await deploy.result(shop.store, key) is None
    assert read.call_count == 1


@workflow
async def payment(run, has_details: bool) -> None:
    raise GiveUp("declined", details=51) if has_details else GiveUp("declined")


SERVERS = [pytest.param(name, marks=pytest.mark.slow) for name in ("postgres", "redis")]


@pytest.fixture(params=["sqlite", *SERVERS])
async def failure(request, tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    if request.param == "postgres":
        url = request.getfixturevalue("postgres_database")
    elif request.param == "redis":
        url = request.getfixturevalue("own_redis").url
    async with durable_core.open(url, codec=Hiding()) as store:
        await payment.start_many(store, {"detailed": True, "plain": False})
        await Worker(store).settle(payment)

    async def failure(key, **options):
        async with durable_core.open(url, **options) as store:
            return await payment.result(store, key)

    return failure


async def test_details_that_need_the_codec_are_logged_once(failure, caplog):
    """RUN-DETAILS-CODEC"""
    for _ in range(2):
        assert (await failure("detailed")).details_as(int) is None
    [warning] = [line for line in caplog.messages if "details_as" in line]
    assert warning.startswith("payment/detailed: ")
    assert (await failure("detailed", codec=Hiding())).details_as(int) == 51


async def test_twin_a_monitor_without_the_codec_misses_nothing_that_it_asks_for(failure, caplog):
    detailed = await failure("detailed")
    assert pickle.loads(pickle.dumps(detailed)) == Failed(detailed.reason)
    assert (await failure("plain")).details_as(int) is None
    assert "details_as" not in caplog.text
