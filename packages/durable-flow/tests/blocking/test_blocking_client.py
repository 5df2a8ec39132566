"""`BlockingClient`: threads, forks, the exit, and the same calls as the async client."""

import asyncio
import inspect
import os
import re
import signal
import subprocess
import sys
import threading
import typing
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest

from durable_core import Catalog, DurableError, Finished
from durable_core.contract import Queues
from durable_core.errors import Misconfigured, NotAsked
from durable_flow import Workflow, runtime, schedule, workflow
from durable_flow._bridge import store_thread
from durable_flow.blocking import BlockingClient, BlockingRun
from durable_flow.runtime import Run, Worker

MINUTE = timedelta(minutes=1)
forks = pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no os.fork")
pytestmark = pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")


@workflow
def order(run: BlockingRun, amount: int) -> int:
    run.tell("began", "began")
    amount += run.awaiting("tip", int)
    run.tell("tipped", "tipped")
    (request,) = run.receive("request", int, after=None)
    run.reply(request, amount)
    return amount + request.value


@pytest.fixture
def url(tmp_path):
    return f"sqlite:///{tmp_path}/shop.db"


@pytest.fixture
def client(url):
    with BlockingClient(url) as opened:
        yield opened


def settle(client):
    client.call(lambda store: Worker(store).settle(order))


def in_child(check):
    """Returns whether a function returns true in a forked process."""
    child = os.fork()
    if not child:
        try:
            signal.signal(signal.SIGALRM, signal.SIG_DFL)
            signal.alarm(60)  # one that hangs must not outlive the tests
            os._exit(0 if check() else 1)
        finally:
            os._exit(2)
    return os.waitpid(child, 0)[1] == 0


def test_a_client_runs_a_workflow_by_key_and_by_id(client):
    assert client.start(order, 1, 10, tags={"customer": 7}).first
    settle(client)
    assert client.status(order, 1).state == client.status("order/1").state == "waiting"
    assert [one.workflow for one in client.workflows(tags={"customer": 7})] == ["order/1"]
    client.answer(order, 1, "tip", 2)
    client.send("order/1", 3)
    settle(client)
    assert client.result(order, 1) == client.result("order/1", int) == Finished(15)
    assert [entry.value for entry in client.told(order.id(1))] == ["began", "tipped"]
    assert client.counts()["finished"] == 1
    with pytest.raises(NotAsked):
        client.cancel(order, 1)
    assert client.sweep(datetime.now(UTC) + MINUTE) == 1


def test_a_client_asks_and_starts_many(client):
    client.start_many(order, ((key, 10) for key in range(2)))
    client.start_many({"order/2": 20})
    client.signal(order, 2, "tip", 1)
    with ThreadPoolExecutor(1) as pool:
        asked = pool.submit(client.ask, order, 2, 5, returns=int)
        while not asked.done():
            settle(client)
    assert asked.result() == 21
    assert len(client.workflows()) >= 3


def test_a_client_connects_at_first_use_and_again_after_a_failure(url):
    """RUN-CLIENT: the function for its URL is asked each time."""
    urls = ["nowhere://", url]
    with BlockingClient(lambda: urls.pop(0)) as client:
        assert len(urls) == 2
        with pytest.raises(Misconfigured, match="nowhere"):
            client.counts()
        assert not os.path.exists(url.removeprefix("sqlite:///"))
        with ThreadPoolExecutor(4) as pool:
            started = pool.map(lambda key: client.start(order, key, 1).first, range(8))
        assert list(started) == [True] * 8


async def test_a_call_in_an_event_loop_says_what_to_write(client):
    """RUN-CLIENT: before anything is written."""
    with pytest.raises(Misconfigured, match=r"asyncio\.to_thread"):
        client.start(order, 1, 10)
    assert await asyncio.to_thread(client.status, order, 1) is None


def test_an_undecorated_function_is_refused(client):
    with pytest.raises(Misconfigured, match="decorate it with @workflow"):
        client.start(settle, 1, 10)


@forks
def test_no_open_store_crosses_a_fork(client):
    """RUN-CLIENT-FORK: it is closed before, and opened again afterwards."""

    async def store_itself(store):
        return store

    before = client.call(store_itself)
    assert in_child(lambda: True)
    assert client.call(store_itself) is not before


@forks
def test_calls_under_way_survive_a_fork(client):
    """RUN-CLIENT-FORK: a wait and a stream go on in the parent, and the child has its own store."""
    client.start(order, 1, 10)
    settle(client)
    stream = client.told("order/1")
    assert next(stream).value == "began"
    with ThreadPoolExecutor(2) as pool:
        ended = pool.submit(client.result, order, 1, wait=MINUTE)
        rest = pool.submit(list, stream)
        assert in_child(lambda: client.answer(order, 1, "tip", 2).first)
        client.send(order, 1, 3)
        settle(client)
        assert ended.result() == Finished(15)
        assert [entry.value for entry in rest.result()] == ["tipped"]


@forks
@pytest.mark.slow
@pytest.mark.parametrize("store", ["sqlite", "postgres"])
def test_no_start_is_lost_among_threads_and_forks(store, url, request):
    """RUN-CLIENT-FORK: as under a server that forks while its threads write."""
    if store == "postgres":
        url = request.getfixturevalue("postgres_database")

    def start_all(prefix):
        with ThreadPoolExecutor(8) as pool:
            keys = (f"{prefix} {number}" for number in range(100))
            return all(pool.map(lambda key: client.start(order, key, 1).first, keys))

    with BlockingClient(url) as client, ThreadPoolExecutor(1) as background:
        client.counts()
        in_parent = background.submit(start_all, "parent")
        for number in range(3):
            assert in_child(lambda number=number: start_all(number))
        assert in_parent.result()
        assert sum(client.counts().values()) == 400


@forks
def test_closing_does_not_wait_for_a_write_that_hangs(client, monkeypatch, caplog):
    """RUN-CLIENT-EXIT, RUN-CLIENT-FORK: nor does a fork, whose child leaves the file alone."""
    monkeypatch.setattr(store_thread, "_PATIENCE", 0.01)
    began, release = threading.Event(), threading.Event()

    async def hang(store):
        began.set()
        await asyncio.to_thread(release.wait)
        return await order.start(store, 1, 10)

    def is_refused():
        with pytest.raises(DurableError, match="forked during a write"):
            client.counts()
        return True

    with ThreadPoolExecutor(1) as pool:
        written = pool.submit(client.call, hang)
        began.wait()
        try:
            client.close()
            assert "has not closed its store" in caplog.text
            assert in_child(is_refused)
        finally:
            release.set()
        assert written.result().first
    for thread in threading.enumerate():
        if thread.name == "durable client":
            thread.join()


def test_closing_ends_a_read_with_an_error(client):
    entries = client.told("order/1")
    client.start(order, 1, 10)
    settle(client)
    next(entries)
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(next, entries)
        while not waiting.done():
            client.close()
    with pytest.raises(DurableError, match="closed during this call"):
        waiting.result()


@pytest.mark.slow
@pytest.mark.parametrize("store", ["sqlite", "postgres"])
def test_a_global_client_closes_at_exit_without_a_complaint(store, url, request):
    """RUN-CLIENT-EXIT: and the process ends."""
    if store == "postgres":
        url = request.getfixturevalue("postgres_database")
    program = f"""
import atexit, threading
from durable_flow.blocking import BlockingClient
atexit.register(lambda: print("durable client" in [one.name for one in threading.enumerate()]))
client = BlockingClient({url!r})
client.start("order/1", 10)
"""
    done = subprocess.run(
        [sys.executable, "-Werror", "-c", program], capture_output=True, text=True
    )
    assert (done.returncode, done.stdout, done.stderr) == (0, "False\n", "")


def keywords_of(function):
    """Returns the keywords that any overload of a function takes, also through `Unpack`."""
    found = set()
    for form in typing.get_overloads(function) or [function]:
        for parameter in inspect.signature(form).parameters.values():
            if parameter.kind is parameter.VAR_KEYWORD:
                name = re.findall(r"\w*Options", str(parameter.annotation))[0]
                found |= inspect.unwrap(form).__globals__[name].__annotations__.keys()
            elif parameter.kind in (parameter.KEYWORD_ONLY, parameter.POSITIONAL_OR_KEYWORD):
                found.add(parameter.name)
    return found - {"self"}


def check_mirrors(calls, mirror, renamed=None):
    for name, call in calls.items():
        counterpart = getattr(mirror, (renamed or {}).get(name, name), None)
        assert counterpart is not None, f"{mirror.__name__} lacks {name}"
        if callable(call):
            missing = keywords_of(call) - keywords_of(counterpart)
            assert not missing, f"{mirror.__name__}.{name} lacks {missing}"


def async_calls_of(owner, names=None):
    found = {name: getattr(owner, name) for name in names or vars(owner) if name[0] != "_"}
    return {
        name: call
        for name, call in found.items()
        if inspect.iscoroutinefunction(call) or inspect.isasyncgenfunction(call)
    }


def test_every_call_and_keyword_of_the_run_has_a_blocking_counterpart():
    calls = {
        name: call
        for name, call in vars(Run).items()
        if name[0] != "_" and getattr(call, "fget", call).__module__ == Run.__module__
    }
    assert {"step", "workflow", "children"} <= calls.keys()
    check_mirrors(calls, BlockingRun)


def test_every_call_and_keyword_of_the_async_client_has_a_blocking_counterpart():
    calls = async_calls_of(runtime, runtime.__all__)
    del calls["resume"]  # which runs a pass
    assert {"start", "told", "ask"} <= calls.keys()
    check_mirrors(calls, BlockingClient)
    check_mirrors(async_calls_of(Catalog), BlockingClient)
    check_mirrors(async_calls_of(Queues), BlockingClient)
    renamed = {"pause": "pause_schedule", "resume": "resume_schedule"}
    check_mirrors(async_calls_of(schedule, schedule.__all__), BlockingClient, renamed)
    methods = async_calls_of(Workflow)
    check_mirrors({name: calls[name] for name in methods.keys() & calls.keys()}, Workflow)
    check_mirrors(methods, BlockingClient)
