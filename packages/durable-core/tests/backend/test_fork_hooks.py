"""Which forks call the hooks of a store."""

import asyncio
import os
import subprocess

import anyio
import pytest

from durable_core.backend import forks

uvloop = pytest.importorskip("uvloop", reason="Windows has neither uvloop nor forks")

pytestmark = pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")


@pytest.fixture
def calls(monkeypatch):
    """The calls of a plain hook, and of one that is wrapped in `unless_exec_follows`."""
    calls = []
    monkeypatch.setattr(forks, "_hooks", list(forks._hooks))  # a hook cannot be removed
    forks.call_before_fork(lambda: calls.append("plain"))
    forks.call_before_fork(forks.unless_exec_follows(lambda: calls.append("wrapped")))
    return calls


async def execute(**options):
    process = await asyncio.create_subprocess_exec("true", **options)
    await process.wait()


async def run_shell(**options):
    process = await asyncio.create_subprocess_shell("true", **options)
    await process.wait()


async def run_with_anyio():
    await anyio.run_process(["true"])


@pytest.mark.parametrize("start", [execute, run_shell, run_with_anyio])
def test_a_plain_subprocess_of_uvloop_skips_only_the_wrapped_hook(calls, start):
    uvloop.run(start())
    assert calls == ["plain"]


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
@pytest.mark.parametrize("start", [execute, run_shell])
def test_a_subprocess_with_preexec_fn_calls_both(calls, start, run):
    run(start(preexec_fn=os.setsid))
    assert calls == ["plain", "wrapped"]


def test_a_subprocess_whose_options_are_unknown_calls_both(calls):
    class Waiting(asyncio.SubprocessProtocol):
        def connection_lost(self, _):
            has_ended.set()

    async def start():
        loop = asyncio.get_running_loop()
        transport, _ = await loop.subprocess_exec(Waiting, "true", preexec_fn=os.setsid)
        await has_ended.wait()
        transport.close()

    has_ended = asyncio.Event()
    uvloop.run(start())
    assert calls == ["plain", "wrapped"]


def test_an_older_uvloop_calls_both_since_it_runs_hooks_in_the_child(calls, monkeypatch):
    monkeypatch.setattr(uvloop, "__version__", "0.23.0")
    uvloop.run(execute())
    assert calls == ["plain", "wrapped"]


def test_a_fork_calls_both(calls):
    if not (child := os.fork()):
        os._exit(0)
    os.waitpid(child, 0)
    assert calls == ["plain", "wrapped"]


def test_a_plain_subprocess_without_uvloop_calls_neither(calls):
    subprocess.run(["true"], check=True)
    asyncio.run(execute())
    assert calls == []
