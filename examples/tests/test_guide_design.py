"""Both engines do with the programs of "Where the guarantee lives" what the page says."""

import asyncio
import itertools
import re
from datetime import timedelta

import pytest

import durable_core
import durable_flow.runtime
from durable_conformance._store_clauses import store_clauses
from durable_core import Completed, Failed
from durable_core.errors import Fenced
from durable_flow.runtime import cancel
from examples.tests.pages import GUIDE, Page, blocks_of

NAME = "../implementers/where-the-guarantee-lives"
TEXT = (GUIDE / f"{NAME}.md").read_text("utf-8")
ID = "story/1"
ENGINES = {"core": durable_core, "flow": durable_flow.runtime}
LEASE = timedelta(minutes=1)


class Service:
    """Takes the place of the page's `do`. The first call of an action may be disturbed."""

    def __init__(self):
        self.calls = []
        self.disturbances = {}

    async def do(self, action: str) -> str:
        self.calls.append(action)
        if disturbance := self.disturbances.pop(action, None):
            await disturbance()
        return action


@pytest.fixture
def service():
    return Service()


@pytest.fixture
def page(service):
    page = Page(NAME)
    page["do"] = service.do
    return page


async def one_pass(engine, checkpointer, function):
    holder = await checkpointer.claim(ID, LEASE, LEASE)
    outcome = await ENGINES[engine].resume(checkpointer, holder, function)
    await checkpointer.release(holder)
    return outcome.value if isinstance(outcome, Completed) else None


@pytest.mark.parametrize(
    "turns", list(itertools.combinations_with_replacement(ENGINES, 3)), ids="-".join
)
async def test_flow_takes_over_at_any_pass(turns, page, service, durable, clock):
    first, second, third = turns
    checkpointer = durable.checkpointer

    assert await one_pass(first, checkpointer, page["article"]) is None
    clock.advance(timedelta(days=1, seconds=1))
    assert await one_pass(second, checkpointer, page["article"]) is None
    await checkpointer.supply(ID, "approved", True)
    assert await one_pass(third, checkpointer, page["article"]) == "publish"

    assert service.calls == ["draft", "publish"]
    assert list(await checkpointer.load(ID)) == ["draft", "sleep:embargo", "approved", "publish"]


async def test_the_store_fences_a_small_engine_that_has_stalled(page, service, durable, clock):
    async def stall():
        clock.advance(2 * LEASE)
        await one_pass("core", durable.checkpointer, page["article"])

    service.disturbances["draft"] = stall
    with pytest.raises(Fenced):
        await one_pass("core", durable.checkpointer, page["article"])


def test_the_clauses_of_the_page_are_in_the_contract():
    clauses = re.findall(r"CKP-[A-Z-]+", TEXT)
    assert clauses
    assert set(clauses) <= store_clauses().keys()


def tables():
    """Returns the calls that the page promises, by program and engine."""
    promised = {}
    for section in TEXT.split("\n### ")[1:]:
        if program := re.search(r"^async def (\w+)\(run\)", section, re.MULTILINE):
            cells = re.search(r"^\| (.*) \| (`.*) \|$", section, re.MULTILINE).groups()
            for engine, cell in zip(ENGINES, cells, strict=True):
                promised[program[1], engine] = re.findall(r"`(.*?)`", cell)
    return promised


async def fail():
    raise ConnectionError("the service hung up")


async def hang():
    await asyncio.Event().wait()


async def lag():
    """Outlasts what the other branches do, since the memory store waits for no I/O."""
    for _ in range(500):
        await asyncio.sleep(0)


DISTURBANCES = {
    "beside": {"upload": lag},
    "race": {"ask Ann": lag},
    "impatient": {"taxi": hang},
    "fallback": {"email": fail},
    "cleanup": {"copy": fail},
    "cancelled": {},
    "changed": {"audit": fail},
}
PROGRAMS = [
    pytest.param(name, marks=pytest.mark.slow if name == "impatient" else ())
    for name in DISTURBANCES
]


def test_each_program_of_the_page_is_run():
    assert set(tables()) == set(itertools.product(DISTURBANCES, ENGINES))


def before_the_deploy(page, program):
    """Returns a program without the line that a deploy adds, if it has one."""
    blocks = blocks_of(GUIDE / f"{NAME}.md")
    block = next(one for one in blocks if f"def {program}(" in one)
    names = dict(page)
    exec(re.sub(r".*# added by the deploy\n", "", block), names)
    return names[program]


@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.parametrize("program", PROGRAMS)
async def test_a_program_makes_the_calls_of_its_table(
    program, engine, page, service, durable, clock
):
    async def work(function):
        worker = ENGINES[engine].Worker(durable)
        for _ in range(6):
            await worker.settle({"story": function})
            clock.advance(timedelta(minutes=10))

    service.disturbances.update(DISTURBANCES[program])
    await ENGINES[engine].start(durable, ID)
    await work(before_the_deploy(page, program))
    if program == "cancelled":
        await cancel(durable, ID)
    await durable.arrive(ID, "approved", True)
    await work(page[program])

    ended = await durable.result(ID)
    is_refused = isinstance(ended, Failed) and ended.reason.startswith("NeedsFlow")
    assert service.calls + ["NeedsFlow"] * is_refused == tables()[program, engine]
