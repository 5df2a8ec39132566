"""The case in which a process forks beside its open store, on variants of the guide's store."""

import asyncio
import os
import signal
import subprocess
import sys
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest
from folder_store import Folder, FolderCheckpointer, FolderScheduler

from durable_conformance import Harness, check
from durable_conformance._suite import forks
from durable_split import SplitDurable
from mutants.forks import INHERITED_LOCK

pytestmark = pytest.mark.slow


def result_of(harness, **options):
    (result,) = check(harness, only="ANY-FORK", **options).results
    return result


class InFolder(Harness):
    offers = frozenset({"restart", "processes"})

    @asynccontextmanager
    async def open(self, at):
        store = SplitDurable(
            FolderCheckpointer(at.folder), FolderScheduler(at.folder, at.queue, at.lease)
        )
        # The environment outlasts a fork, and the suite loads this file again there.
        if os.environ.setdefault(f"OPENER_OF_{at.name}", str(os.getpid())) != str(os.getpid()):
            await self.open_in_fork(store)
        try:
            yield store
        finally:
            del os.environ[f"OPENER_OF_{at.name}"]

    async def open_in_fork(self, store):
        pass


class RefusesToOpen(InFolder):
    async def open_in_fork(self, store):
        raise OSError("not in a fork")


class RefusesToWrite(InFolder):
    async def open_in_fork(self, store):
        async def arrive(*_):
            raise OSError("not in a fork")

        store.arrive = arrive


class Crashes(InFolder):
    async def open_in_fork(self, store):
        os.kill(os.getpid(), signal.SIGKILL)


class Hangs(InFolder):
    patience = timedelta(seconds=10)

    async def open_in_fork(self, store):
        await asyncio.Event().wait()


class LosesWakeups(InFolder):
    async def open_in_fork(self, store):
        store.arrive = store.checkpointer.supply


def test_the_whole_case_runs_on_the_store_of_the_guide():
    result = result_of(InFolder)
    assert (result.verdict, result.left_out) == ("held", ""), str(result)


def test_starts_that_are_lost_after_the_parent_has_closed_are_found():
    with INHERITED_LOCK.applied() as harness:
        result = result_of(harness)
    assert result.verdict == "broken"
    assert result.seen.startswith("lost those by the child, after its parent has closed")


def test_lost_wakeups_are_found(monkeypatch):
    monkeypatch.setattr(forks, "EVENTUALLY", timedelta(0))
    result = result_of(LosesWakeups)
    assert result.verdict == "broken"
    assert result.seen.startswith("not those by the child")


@pytest.mark.parametrize(
    ("harness", "reason"),
    [
        (RefusesToOpen, "not in a fork"),
        (RefusesToWrite, "not in a fork"),
        (Crashes, "Died"),
        (Hangs, "TimeoutError"),
    ],
)
def test_twin_a_child_that_acknowledges_nothing_is_only_listed(harness, reason):
    result = result_of(harness)
    assert result.verdict == "held", str(result)
    assert reason in result.left_out


@pytest.mark.parametrize("hook", ["processes", "restart"])
def test_twin_a_harness_without_a_hook_needs_no_new_gap(hook, monkeypatch):
    monkeypatch.setattr(InFolder, "offers", InFolder.offers - {hook})
    assert result_of(InFolder).verdict == "not applicable"


@pytest.mark.parametrize("gap", ["ANY-HOME", "CKP-LOAD-SHARED"])
def test_twin_an_older_gap_is_enough(gap, tmp_path):
    gaps = tmp_path / "gaps.toml"
    with INHERITED_LOCK.applied() as harness:
        gaps.write_text(f'["{harness.title()}"]\n{gap} = "known"')
        assert result_of(harness, gaps=gaps).verdict == "gap"


async def test_a_child_does_not_keep_the_lock_of_the_guides_store(tmp_path, monkeypatch):
    """As when a step's thread forks during a write: the child has the lock's file open."""
    files = []

    def noting_open(*arguments):
        files.append(open(*arguments))  # noqa: SIM115 - the store closes it
        return files[-1]

    monkeypatch.setattr("folder_store.open", noting_open, raising=False)
    folder = Folder(tmp_path)
    with folder.locked():
        child = holder_of(files[0])
    with child, folder.locked():
        assert child.poll() is None


def holder_of(file):
    command = [sys.executable, "-c", "import sys; sys.stdin.read()"]
    return subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=[file.fileno()])
