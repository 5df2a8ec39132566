"""Ctrl+C, or the handler of another signal, raises while a blocking client waits."""

import asyncio
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from durable_flow import BlockingClient


class Alarm(Exception):
    pass


@pytest.fixture
def interrupt():
    """Returns a coroutine function that raises `Alarm` once in the main thread."""
    has_raised = threading.Event()

    def handle(*_):
        if not has_raised.is_set():
            has_raised.set()
            raise Alarm

    async def send():
        while not has_raised.is_set():  # a signal just before a wait does not end that wait
            await asyncio.sleep(0.1)
            signal.pthread_kill(threading.main_thread().ident, signal.SIGURG)

    earlier = signal.signal(signal.SIGURG, handle)
    yield send
    signal.signal(signal.SIGURG, earlier)


def test_an_interrupted_write_does_not_go_on_waiting(tmp_path, interrupt):
    has_ended = threading.Event()

    async def wait_for_a_lock(_store):
        try:
            await interrupt()
            await asyncio.Future()
        finally:
            has_ended.set()

    with BlockingClient(tmp_path / "shop.db") as client:
        with pytest.raises(Alarm):
            client.call(wait_for_a_lock)
        assert has_ended.wait(60)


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
