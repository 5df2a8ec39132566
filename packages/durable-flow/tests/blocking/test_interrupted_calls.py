"""Ctrl+C, or the handler of another signal, raises while a blocking client waits."""

import asyncio
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from durable_flow import BlockingClient


class Alarm(Exception):
    pass


async def signal_until(is_handled):
    while not is_handled.is_set():  # a signal just before a wait does not end that wait
        signal.pthread_kill(threading.main_thread().ident, signal.SIGURG)
        await asyncio.sleep(0.05)


@pytest.fixture
def interrupt():
    """Returns a coroutine function that raises `Alarm` once in the main thread."""
    has_raised = threading.Event()

    def handle(*_):
        if not has_raised.is_set():
            has_raised.set()
            raise Alarm

    earlier = signal.signal(signal.SIGURG, handle)
    yield lambda: signal_until(has_raised)
    signal.signal(signal.SIGURG, earlier)


def test_an_interrupted_write_does_not_go_on_waiting(tmp_path, interrupt, monkeypatch):
    has_ended = threading.Event()

    async def wait_for_a_lock(_store, _workflow):
        try:
            await interrupt()
            await asyncio.Future()
        finally:
            has_ended.set()

    monkeypatch.setattr("durable_sqlite.SqliteDurable.delete", wait_for_a_lock)
    with BlockingClient(tmp_path / "shop.db") as client:
        with pytest.raises(Alarm):
            client.delete("order/1")
        assert has_ended.wait(60)


def test_an_interrupted_function_of_the_application_runs_to_completion(tmp_path, interrupt):
    has_ended = threading.Event()

    async def write_slowly(_store):
        await interrupt()
        await asyncio.sleep(0.6)
        has_ended.set()

    with BlockingClient(tmp_path / "shop.db") as client, pytest.raises(Alarm):
        client.call(write_slowly)
    assert has_ended.is_set()


def test_a_call_from_a_handler_during_close_leaves_no_store_open(tmp_path, interrupt):
    has_begun, is_handled = threading.Event(), threading.Event()
    client = BlockingClient(tmp_path / "shop.db")

    def handle(*_):
        if not is_handled.is_set():
            is_handled.set()
            client.start("order/1")

    async def signal_during_close(_store):
        has_begun.set()
        await client._thread._session._closing.wait()
        await signal_until(is_handled)

    signal.signal(signal.SIGURG, handle)  # the fixture restores it
    with ThreadPoolExecutor() as threads:
        threads.submit(client.call, signal_during_close)
        has_begun.wait(60)
        client.close()
    assert [one for one in threading.enumerate() if str(tmp_path) in one.name] == []


def test_a_second_close_waits_for_the_writes_in_flight(tmp_path, interrupt):
    has_begun, has_ended = threading.Event(), threading.Event()
    client = BlockingClient(tmp_path / "shop.db")

    async def write(_store):
        has_begun.set()
        await client._thread._session._closing.wait()
        await interrupt()
        await asyncio.sleep(0.2)
        has_ended.set()

    with ThreadPoolExecutor() as threads:
        threads.submit(client.call, write)
        has_begun.wait(60)
        with pytest.raises(Alarm):
            client.close()
        client.close()
        assert has_ended.is_set()
