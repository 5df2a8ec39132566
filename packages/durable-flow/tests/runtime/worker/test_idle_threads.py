"""A plain step goes straight to a thread that is idle, on this version of Python."""

import inspect
import runpy
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from durable_core.backend.threads import call_in_background
from durable_flow.runtime._functions.idle_threads import has_idle_thread, submit_to_new_thread


def wait_until_idle(pool):
    deadline = time.monotonic() + 60
    while not has_idle_thread(pool):
        assert time.monotonic() < deadline
        time.sleep(0.001)


def test_a_thread_is_idle_between_two_calls():
    release = threading.Event()
    with ThreadPoolExecutor(2) as pool:
        assert not has_idle_thread(pool)
        submit_to_new_thread(pool, int).result(60)
        wait_until_idle(pool)
        pool.submit(release.wait, 60)
        is_idle = has_idle_thread(pool)
        release.set()
    assert not is_idle


def test_no_thread_counts_as_idle_until_another_submit_has_returned_or_is_cancelled():
    release = threading.Event()
    with ThreadPoolExecutor(2) as pool:
        pool.submit(int)
        wait_until_idle(pool)
        call_in_background(lambda: release.wait(60), print)
        waiting = submit_to_new_thread(pool, int)
        assert not has_idle_thread(pool)
        waiting.cancel()
        assert has_idle_thread(pool)
        release.set()


def test_the_module_loads_on_a_system_without_fork(monkeypatch):
    monkeypatch.delattr("os.register_at_fork", raising=False)
    assert "has_idle_thread" in runpy.run_path(inspect.getfile(has_idle_thread))
