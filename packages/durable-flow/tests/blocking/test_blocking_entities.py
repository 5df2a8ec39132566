"""A `BlockingClient` sends to entities, asks, reads and deletes them, also in steps and jobs."""

import asyncio
from datetime import timedelta

import pytest
from wallets import PATIENCE, Pay, Wallet, wallet

import durable_core
from durable_core.errors import Misconfigured
from durable_flow import (
    BlockingClient,
    Finished,
    OnceReused,
    Refused,
    Retry,
    current_job,
    current_request,
    current_step,
    current_store,
    eager,
    entity,
)
from durable_flow.runtime import Worker


@pytest.fixture
def url(tmp_path):
    return f"sqlite:///{tmp_path}/shop.db"


@pytest.fixture
def client(url):
    with BlockingClient(url) as client:
        yield client


async def beside_worker(url, functions, blocking):
    async with durable_core.open(url) as store, Worker(store).running(functions):
        await asyncio.to_thread(blocking)


def settle(url, *functions):
    async def work():
        async with durable_core.open(url) as store:
            await Worker(store).settle(functions)

    asyncio.run(work())


async def test_send_ask_state_and_delete(url):
    def view():
        with BlockingClient(url) as client:
            assert client.send(wallet, 7, Pay(5), once=1) is None
            assert client.ask(wallet, 7, Pay(2), once=2) == 7
            assert client.ask(wallet, 7, Pay(5), once=1) == 5
            with pytest.raises(OnceReused):
                client.ask(wallet, 7, Pay(6), once=1)
            with pytest.raises(Refused):
                client.ask(wallet, 7, Pay(-8), once=3)
            assert client.state(wallet, 7) == Wallet([5, 2])
            assert client.delete(wallet, 7) > 0
            assert client.state(wallet, 7) == Wallet()
            assert client.ask(wallet, 7, Pay(6), once=1) == 6

    await beside_worker(url, [wallet], view)


def test_an_ask_without_a_worker_times_out_and_keeps_its_message(client, url):
    with pytest.raises(TimeoutError, match="The message is kept"):
        client.ask(wallet, 7, Pay(5), once=1, timeout=timedelta(milliseconds=1))
    settle(url, wallet)
    assert client.state(wallet, 7) == Wallet([5])


@pytest.mark.parametrize(
    ("call", "advice"),
    [
        (lambda client: client.ask(wallet, 7, Pay(1)), "once="),
        (lambda client: client.send(wallet, 7, Pay(1)), "once"),
        (lambda client: client.start(wallet, 7, Pay(1)), r"call send\(\)"),
        (lambda client: client.start_many(wallet, {7: Pay(1)}), r"call send\(\)"),
        (lambda client: client.start_next(wallet, 7, Pay(1)), "[eE]ntity"),
        (lambda client: client.signal(wallet, 7, "paid", True), r"call send\(\)"),
        (lambda client: client.cancel(wallet, 7), r"call delete\(\)"),
        (lambda client: client.result(wallet, 7), "[eE]ntity"),
        (lambda client: client.schedule(wallet, "* * * * *"), "timers="),
    ],
)
def test_a_wrong_call_writes_nothing(client, call, advice):
    with pytest.raises((Misconfigured, TypeError), match=advice):
        call(client)
    assert not client.workflows()


def test_each_message_carries_the_context_of_its_sender(url):
    tenant, seen = {"name": ""}, []

    def note() -> None:
        seen.append(current_step().context["name"])

    @entity
    def desk(run, _: int, state: list[int]) -> None:
        run.step("note", note)
        current_request(run).then(follow_up)

    with BlockingClient(url, carry=tenant.copy) as client:
        follow_up = client.job(name="follow_up", retry=Retry())(note)
        tenant["name"] = "acme"
        client.send(desk, 1, 0, once=1)
        tenant["name"] = "zenith"
        with pytest.raises(TimeoutError):
            client.ask(desk, 1, 0, once=2, timeout=timedelta(milliseconds=1))
        tenant["name"] = "worker"
        settle(url, desk, follow_up)
    assert sorted(seen) == ["acme", "acme", "zenith", "zenith"]


async def test_a_plain_step_and_a_job_reach_an_entity_through_current_store(url):
    client = BlockingClient(url)

    def charge() -> list[int]:
        balance = current_store().ask(wallet, 7, Pay(5), once=current_step().workflow)
        return [balance, *current_store().state(wallet, 7).payments]

    @client.job(name="refund", retry=Retry())
    def refund() -> None:
        current_store().send(wallet, 7, Pay(-5), once=current_job().id)

    @entity
    def checkout(run, _: int, state: list[int]) -> None:
        state += run.step("charge", charge)
        current_request(run).then(refund)

    def view():
        with client:
            client.ask(checkout, 1, 0, once=1)
            (job,) = client.workflows(prefix="refund/")
            assert client.result(job.workflow, wait=PATIENCE) == Finished(None)
            assert client.state(checkout, 1) == [5, 5]
            assert client.ask(wallet, 7, Pay(1), once=1) == 1

    await beside_worker(url, [checkout, refund, wallet], view)


@pytest.mark.parametrize("selected", [None, []])
def test_in_eager_mode_messages_and_the_jobs_of_then_go_to_the_store(client, url, selected):
    mails = []

    @client.job(name="mail", retry=Retry())
    def mail(to: str) -> None:
        mails.append(to)

    @entity
    async def signup(run, name: str) -> None:
        current_request(run).then(mail, name)

    with eager(run=selected) as calls:
        client.send(signup, 1, "ada", once=1)
        settle(url, signup, mail)
    assert (calls, mails) == ([], ["ada"])
