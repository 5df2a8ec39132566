"""Worker processes that are killed, stopped, told to end, or taken down by a body."""

import asyncio
import os
import signal
import sqlite3
import subprocess
import sys
from collections.abc import Generator
from contextlib import ExitStack, closing
from datetime import timedelta

import pytest
from polling import until

from conformance.scenarios.place import Place
from conformance.scenarios.rotation import on_store
from durable_core.contract import Durable, Failed, Finished
from durable_flow.runtime.client import start

pytestmark = pytest.mark.skipif(os.name != "posix", reason="needs signals")

LEASE = timedelta(seconds=1)


class Fleet:
    """Worker processes on one datastore, and the lines that they left."""

    def __init__(self, place: Place) -> None:
        self.place = place
        self.processes: list[subprocess.Popen[bytes]] = []

    def worker(self, who: str, grace: float = 30) -> subprocess.Popen[bytes]:
        """Start one."""
        command = [
            sys.executable,
            "-m",
            "conformance.scenarios.worker",
            self.place.words,
            who,
            str(grace),
        ]
        process = subprocess.Popen(command)
        self.processes.append(process)
        return process

    def freeze(self, process: subprocess.Popen[bytes]) -> None:
        """Stop a worker, but not within a commit to SQLite: nobody could write after that."""
        with ExitStack() as locks:
            for path in self.place.at.folder.glob("*.db"):
                writer = locks.enter_context(closing(sqlite3.connect(path, timeout=60)))
                writer.execute("BEGIN IMMEDIATE")
            process.send_signal(signal.SIGSTOP)
            os.waitpid(process.pid, os.WUNTRACED)

    def lines(self) -> list[str]:
        log = self.place.at.folder / "log"
        return log.read_text().splitlines() if log.exists() else []

    def steps(self) -> list[str]:
        """Give the lines of the bodies themselves."""
        return [line for line in self.lines() if "PassBegan" not in line and "GaveUp" not in line]

    def attempts(self) -> set[str]:
        """Give the attempts of the passes that began."""
        return {line.split()[-1] for line in self.lines() if "PassBegan slow/1" in line}

    async def says(self, line: str) -> None:
        """Wait for a line."""
        await until(lambda: line in self.lines())

    async def ends(self, durable: Durable[object]) -> Finished[object] | Failed:
        """Let the slow step end, and wait for its workflow."""
        (self.place.at.folder / "go").touch()
        return await ended(durable, "slow/1")


async def ended(durable: Durable[object], workflow: str) -> Finished[object] | Failed:
    async with asyncio.timeout(60):
        while (answer := await durable.result(workflow)) is None:
            await durable.watch(workflow, LEASE)
    return answer


@pytest.fixture
def fleet(shared_place: Place) -> Generator[Fleet]:
    """No workers yet."""
    made = Fleet(shared_place.leased(LEASE))
    try:
        yield made
    finally:
        for process in made.processes:
            process.kill()
            process.wait()


@pytest.mark.slow
@on_store("postgres")
async def test_a_slow_pass_that_renews_is_nobody_elses(fleet: Fleet) -> None:
    """For longer than its lease, with another worker on the queue: one effect, one attempt.

    Clauses: [RUN-WORK]
    """
    lease = 5 * LEASE
    fleet.place = fleet.place.leased(lease)
    async with fleet.place.open() as durable:
        await start(durable, "slow/1")
        fleet.worker("first")
        await fleet.says("first second")
        fleet.worker("other")
        until = await durable.scheduler.now() + 1.5 * lease
        while await durable.scheduler.now() < until:
            assert not await durable.begin(LEASE / 10, LEASE)
        assert await fleet.ends(durable) == Finished("done")
        assert (fleet.steps(), fleet.attempts()) == (["first first", "first second"], {"1"})


@pytest.mark.slow
@on_store("redis")
async def test_a_killed_workers_workflow_is_taken_up(fleet: Fleet) -> None:
    """Once its window is over, and not its budget; what was recorded is replayed.

    Clauses: [RUN-WORK]
    """
    async with fleet.place.open() as durable:
        await start(durable, "slow/1")
        first = fleet.worker("first")
        await fleet.says("first second")
        first.kill()
        fleet.worker("other")
        await fleet.says("other second")
        assert await fleet.ends(durable) == Finished("done")
        assert fleet.steps() == ["first first", "first second", "other second"]


@pytest.mark.slow
@on_store("sqlite")
async def test_a_stopped_workers_pass_ends_soon_after_it_wakes(fleet: Fleet) -> None:
    """Its body is cancelled by the next renewal, it records nothing, and the worker goes on
    working.

    Clauses: [RUN-WORK]
    """
    async with fleet.place.open() as durable:
        await start(durable, "slow/1")
        first = fleet.worker("first")
        await fleet.says("first second")
        fleet.freeze(first)
        fleet.worker("other")
        await fleet.says("other second")
        first.send_signal(signal.SIGCONT)
        await fleet.says("first cancelled")
        assert await fleet.ends(durable) == Finished("done")
        await start(durable, "job/1")
        assert await ended(durable, "job/1") == Finished(None)
        first.send_signal(signal.SIGTERM)
        assert await asyncio.to_thread(first.wait, 60) == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("shared_place", "number"),
    [("postgres", signal.SIGTERM), ("sqlite", signal.SIGINT)],
    indirect=["shared_place"],
)
async def test_a_signal_hands_the_work_over_at_once(fleet: Fleet, number: signal.Signals) -> None:
    """After the grace time the pass is cancelled and given on as the same attempt; exit code 0.

    Clauses: [RUN-WORK-DRAIN]
    """
    fleet.place = fleet.place.leased(120 * LEASE)  # a lapse would count as an attempt
    async with fleet.place.open() as durable:
        await start(durable, "slow/1")
        first = fleet.worker("first", grace=0.2)
        await fleet.says("first second")
        other = fleet.worker("other")
        first.send_signal(number)
        assert await asyncio.to_thread(first.wait, 60) == 0
        assert fleet.steps()[:4] == [
            "first first",
            "first second",
            "first cancelled",
            "first ended",
        ]
        await fleet.says("other second")
        assert await fleet.ends(durable) == Finished("done")
        assert fleet.attempts() == {"1"}
        other.send_signal(number)
        assert await asyncio.to_thread(other.wait, 60) == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("shared_place", "killer", "processes"),
    [("redis", "exit/1", 1), ("postgres", "bad/1", 2)],
    indirect=["shared_place"],
)
async def test_the_killer_is_given_up_and_none_of_the_innocents_is(
    fleet: Fleet, killer: str, processes: int
) -> None:
    """All twenty finish, and the killer is given up after its sixth crash.

    Clauses: [RUN-WORK-SUSPECT] [RUN-STEP-EXIT]
    """
    innocents = [f"job/{number}" for number in range(20)]
    async with fleet.place.open() as durable:
        for workflow in (killer, *innocents):
            await start(durable, workflow)
        deaths, workers = 0, [fleet.worker("crowd") for _ in range(processes)]
        failed = None
        while failed is None:
            failed = await durable.result(killer)  # first, so that the last death is seen too
            for index, process in enumerate(workers):
                if process.poll() is not None:
                    assert process.returncode == 13
                    deaths += 1
                    workers[index] = fleet.worker("crowd")
            await asyncio.sleep(0.01)
        assert {type(await ended(durable, workflow)) for workflow in innocents} == {Finished}
        for process in workers:
            process.send_signal(signal.SIGTERM)
        for process in workers:  # one that was started just now may have no handler yet
            assert await asyncio.to_thread(process.wait, 60) in (0, -signal.SIGTERM)
        assert isinstance(failed, Failed)
        assert "last 4 times" in failed.reason
        assert deaths <= 6  # a stalled machine may make a lapse of its own
        assert sum(f"GaveUp {killer}" in line for line in fleet.lines()) == 1


@pytest.mark.slow
@on_store("sqlite")
async def test_deleted_in_a_crash_loop(fleet: Fleet) -> None:
    """The delete waits for nobody, and the workflow never comes back."""
    async with fleet.place.open() as durable:
        await start(durable, "bad/1")
        assert await asyncio.to_thread(fleet.worker("crowd").wait, 60) == 13
        assert await durable.delete("bad/1") == 2
        await start(durable, "job/1")
        fleet.worker("crowd")
        assert await ended(durable, "job/1") == Finished(None)
        assert await durable.result("bad/1") is None
        assert not await durable.checkpointer.load("bad/1")
        assert sum("PassBegan bad/1" in line for line in fleet.lines()) == 1
