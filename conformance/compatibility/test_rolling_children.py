"""Workers of a supported release and of this code take turns in a large `run.children`."""

import subprocess
import sys
from itertools import accumulate

import pytest

from conformance.compatibility.cases import each_supported
from conformance.compatibility.releases import ROOT

pytestmark = [each_supported, pytest.mark.slow]

AT_ONCE = 3
IN_GROUPS, IN_NESTED_GROUPS = 54, 153  # sellers
STUCK = [0, 1, 2, 3, 6, 9]  # the first of each group, and more of the first group

# Signals the given sellers, and runs what is due. Prints who begins and ends, and any result.
PROGRAM = f"""
import asyncio, sys
from durable_flow.runtime import Worker, open, result, signal, start, workflows

async def note(event: str, seller: int) -> None:
    print(event, seller)

async def pay(run):
    seller = await run.input(int)
    await run.step("begin", note, "begin", seller)
    if seller in {STUCK}:
        await run.awaiting("go", bool)
    await run.step("end", note, "end", seller)
    return seller

async def pay_all(run):
    sellers = list(range(await run.input(int)))
    return sellers == await run.children("pay", "pay", sellers, returns=int, at_once={AT_ONCE})

async def main(url, count, *released):
    async with open(url) as store:
        await start(store, "pay_all/1", int(count))
        for child in await workflows(store, prefix="pay/", state="waiting"):
            if child.workflow.rpartition("/")[2] in released:
                await signal(store, child.workflow, "go", True)
        await Worker(store).settle([pay_all, pay])
        if ended := await result(store, "pay_all/1"):
            print("result", int(ended.value))

asyncio.run(main(*sys.argv[1:]))
"""


class Payouts:
    """Runs the program under the "old" or the "new" library, and collects what it prints."""

    def __init__(self, url, sellers, old_environment):
        self.sellers = sellers
        self._command = [sys.executable, "-c", PROGRAM, url, str(sellers)]
        self._environments = {"old": old_environment, "new": None}
        self._events = []

    def work(self, library, *released):
        command = [*self._command, *map(str, released)]
        environment = self._environments[library]
        printed = subprocess.check_output(command, cwd=ROOT, env=environment, text=True)
        self._events += map(str.split, printed.splitlines())

    def numbers(self, kind):
        return sorted(int(number) for event, number in self._events if event == kind)

    @property
    def running(self):
        return set(self.numbers("begin")) - set(self.numbers("end"))

    def finish(self, *libraries):
        """Releases the last stuck child in each turn, until the batch has ended."""
        for turn in range(len(STUCK)):
            if self.running:
                self.work(libraries[turn % len(libraries)], max(self.running))
        assert self.numbers("result") == [1]
        assert self.numbers("begin") == self.numbers("end") == list(range(self.sellers))
        changes = [{"begin": 1, "end": -1, "result": 0}[event] for event, _ in self._events]
        assert max(accumulate(changes)) == AT_ONCE


@pytest.fixture
def payouts(request, checkout, tmp_path, release):
    old = checkout(release).environment("durable-core", "durable-flow", "durable-sqlite")
    return Payouts(f"sqlite:///{tmp_path}/test.db", request.param, old)


@pytest.mark.parametrize(
    ("payouts", "libraries"),
    [(IN_GROUPS, ["old"]), (IN_NESTED_GROUPS, ["old", "new"])],
    ids=["rollback", "nested, in turns"],
    indirect=["payouts"],
)
def test_the_release_goes_on_with_a_group_that_has_got_slots(payouts, libraries):
    payouts.work("new")
    payouts.work("new", 1, 2)
    assert len(payouts.running) == AT_ONCE
    payouts.finish(*libraries)
