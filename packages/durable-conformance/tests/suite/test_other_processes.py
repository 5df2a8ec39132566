"""The cases in which other processes call, leave or die, on variants of the guide's store."""

import os
import time
from contextlib import asynccontextmanager
from dataclasses import replace
from types import MappingProxyType

import pytest
from folder_store import Folder, FolderCheckpointer, FolderScheduler, Log

from durable_conformance import Harness, check
from durable_conformance._runner import search
from durable_conformance._suite import kills
from durable_split import SplitDurable
from mutants.processes import TWO_COMMITS

pytestmark = pytest.mark.slow


class InFolder(Harness):
    offers = frozenset({"codec", "queues", "restart", "processes"})
    durable = SplitDurable
    checkpointer = FolderCheckpointer

    @asynccontextmanager
    async def open(self, at):
        records = self.checkpointer(at.folder, at.codec)
        yield self.durable(records, FolderScheduler(at.folder, at.queue, at.lease))


class WithViews(SplitDurable):
    async def begin(self, *arguments, **options):
        turns = await super().begin(*arguments, **options)
        return [
            replace(one, records=one.records and MappingProxyType(one.records)) for one in turns
        ]


class AnswersCannotBePickled(InFolder):
    durable = WithViews


class ClosingRemovesTheData(InFolder):
    offers = InFolder.offers - {"restart"}

    @asynccontextmanager
    async def open(self, at):
        async with super().open(at) as store:
            yield store
        for file in at.folder.rglob("*.json*"):
            file.unlink()


class ExpiringLock(FolderCheckpointer):
    """Refuses claims for a moment after another process has opened the store."""

    def __init__(self, path, codec):
        super().__init__(path, codec)
        self.lock = path / "owner"
        self.lock.write_text(str(os.getpid()))

    async def claim(self, *arguments, **options):
        is_foreign = self.lock.read_text() != str(os.getpid())
        if is_foreign and time.time() < self.lock.stat().st_mtime + 0.3:
            raise TimeoutError("the lock has not expired yet")
        return await super().claim(*arguments, **options)


class LockOutlivesItsProcessBriefly(InFolder):
    checkpointer = ExpiringLock


@pytest.mark.parametrize("harness", [AnswersCannotBePickled, ClosingRemovesTheData])
def test_twin_passes_the_programs(harness, monkeypatch):
    monkeypatch.setattr(search, "_SEARCH", 0)
    (result,) = check(harness, only="ANY-TOGETHER", quick=True).results
    assert result.verdict == "held", str(result)


def test_twin_the_first_calls_after_a_kill_may_raise():
    results = check(LockOutlivesItsProcessBriefly, only="ANY-KILLED", quick=True).results
    assert {one.verdict for one in results} == {"held"}, list(map(str, results))


class WithoutRenew(SplitDurable):
    async def renew(self, turn, /, **options):
        raise NotImplementedError


class HasNoHeartbeat(InFolder):
    durable = WithoutRenew
    absent = MappingProxyType({"renew": "its turns are short"})


def test_twin_no_process_is_killed_in_an_absent_method(monkeypatch):
    monkeypatch.setattr(kills, "_FRACTIONS", [0.5])
    (result,) = check(HasNoHeartbeat, only="no_take_or_renewal", quick=False).results
    assert result.verdict == "held", str(result)


@pytest.mark.parametrize("only", ["ANY-KILLED", "when_a_removal_is_killed"])
def test_twin_a_harness_without_processes_needs_no_new_gap(only, monkeypatch):
    monkeypatch.setattr(InFolder, "offers", frozenset())
    assert check(InFolder, only=only).exit_code == 0


class OnlyOneProcessOpensIt(InFolder):
    @asynccontextmanager
    async def open(self, at):
        owner = at.folder / "owner"
        if owner.exists() and owner.read_text() != str(os.getpid()):
            raise OSError("another process has the store open")
        owner.write_text(str(os.getpid()))
        async with super().open(at) as store:
            yield store


@pytest.mark.parametrize(
    ("only", "verdict"),
    [("ANY-TOGETHER", "held"), ("ANY-KILLED", "gap"), ("when_a_removal_is_killed", "gap")],
)
def test_twin_a_gap_for_the_second_process_is_enough(only, verdict, tmp_path, monkeypatch):
    monkeypatch.setattr(search, "_SEARCH", 0)
    gaps = tmp_path / "gaps.toml"
    gaps.write_text(
        '[OnlyOneProcessOpensIt]\ntest_CKP_LOAD_SHARED_a_second_process_sees_the_same = "a lock"'
    )
    results = check(OnlyOneProcessOpensIt, gaps=gaps, only=only, quick=True).results
    assert {one.verdict for one in results} == {verdict}, list(map(str, results))


class UntruncatedLog(Log):
    def append(self, size, records):
        end = self.path.stat().st_size if self.path.exists() else 0
        added = super().append(end, records) - end
        time.sleep(0.02)  # as a flush would, so that most kills come before the commit
        return size + added


class UntruncatedFolder(Folder):
    def _log(self, path):
        return UntruncatedLog(path)


class UntruncatedCheckpointer(FolderCheckpointer):
    def __init__(self, path, codec):
        super().__init__(path, codec)
        self._folder = UntruncatedFolder(path)


class KeepsWhatAKillHasLeft(InFolder):
    checkpointer = UntruncatedCheckpointer


def result_of_kills_in(method, harness, monkeypatch):
    def only_the_method(writes):
        return [one for one in writes if one.method == method] * 10

    monkeypatch.setattr(kills, "for_another_process", only_the_method)
    (result,) = check(harness, only="processes_die_inside_each_write", quick=False).results
    return result


@pytest.mark.parametrize("method", TWO_COMMITS)
def test_two_commits_that_only_a_kill_can_part_are_found(method, monkeypatch):
    with TWO_COMMITS[method].applied() as harness:
        result = result_of_kills_in(method, harness, monkeypatch)
    assert result.verdict == "broken"
    assert method in result.promised


def test_uncommitted_lines_at_the_end_of_a_log_are_found(monkeypatch):
    result = result_of_kills_in("checkpointer.supply", KeepsWhatAKillHasLeft, monkeypatch)
    assert result.verdict == "broken"
    assert "one more write" in result.promised


@pytest.mark.parametrize("only", ["processes_die", "no_take_or_renewal", "a_removal_is_killed"])
def test_twin_a_kill_is_not_applicable_without_fork(only, monkeypatch):
    monkeypatch.delattr("os.fork", raising=False)
    (result,) = check(InFolder, only=only).results
    assert (result.verdict, result.seen) == ("not applicable", "this system has no fork")
