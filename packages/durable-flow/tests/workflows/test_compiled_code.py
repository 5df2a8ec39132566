"""Code that Cython has compiled, in which the engine cannot find `finally` and `except`."""

import asyncio
import functools
import importlib.util
import shutil
import subprocess
import sys
import sysconfig
from datetime import timedelta
from pathlib import Path

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_core.errors import Misconfigured
from durable_flow import entity, workflow
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Worker, result, start

pytestmark = pytest.mark.slow

SOURCE = """
import asyncio

import cython


def double(number: int) -> int:
    return 2 * number


async def triple(number: int) -> int:
    await asyncio.sleep(0)
    return 3 * number


def count(request, message: int) -> int:
    return message + 1


async def order(run):
    return 1


def plain_order(run):
    return 1


@cython.binding(False)
@cython.cclass
class Shop:
    async def order(self, run):
        return 1

    @classmethod
    async def reorder(cls, run):
        return 1
"""


def load(path):
    spec = importlib.util.spec_from_file_location("pricing", path)
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


@pytest.fixture(scope="module")
def compiled(tmp_path_factory):
    include = Path(sysconfig.get_path("include"))
    if sys.platform != "linux" or not shutil.which("cc") or not (include / "Python.h").exists():
        pytest.skip("this needs Linux, a C compiler and the headers of Python")
    source = tmp_path_factory.mktemp("compiled") / "pricing.py"
    source.write_text(SOURCE)
    library = source.with_suffix(".so")
    subprocess.run([sys.executable, "-m", "cython", source], check=True)
    flags = ["-shared", "-fPIC", f"-I{include}"]
    subprocess.run(["cc", *flags, source.with_suffix(".c"), "-o", library], check=True)
    return load(library)


async def result_of(function):
    store = MemoryDurable()
    await start(store, "order/1")
    await Worker(store).settle(workflow(function, name="order"))
    return await result(store, "order/1")


def traced(function):
    @functools.wraps(function)
    async def wrapper(run):
        return await function(run)

    return wrapper


@pytest.mark.parametrize(
    "register",
    [
        lambda module: module.order,
        lambda module: traced(module.order),
        lambda module: functools.partial(module.order),
        lambda module: workflow(module.order),
        lambda module: workflow(module.plain_order),
        lambda module: entity(module.count),
        lambda module: module.Shop().order,
        lambda module: module.Shop.reorder,
    ],
    ids=["bare", "decorated", "partial", "workflow", "plain", "entity", "method", "class method"],
)
async def test_a_worker_refuses_a_compiled_workflow_function(compiled, register):
    function = register(compiled)  # a client may still import it
    with pytest.raises(Misconfigured, match="is compiled"):
        await Worker(MemoryDurable()).settle({"order": function})


async def test_twin_an_async_workflow_uses_compiled_code_that_makes_no_call(compiled):
    async def function(run):
        beside = asyncio.gather(compiled.triple(1), run.step("triple", compiled.triple, 2))
        return [*await beside, await run.step("double", compiled.double, await compiled.triple(3))]

    assert await result_of(function) == Finished([3, 6, 18])


async def test_twin_a_plain_workflow_uses_compiled_code_that_makes_no_call(compiled):
    def function(run):
        def add(total, number):
            return total + run.step(f"add {number}", compiled.double, compiled.double(number))

        steps = (run.step(f"step {number}", compiled.double, number) for number in range(3))
        return [sum(steps), functools.reduce(add, range(3), 0)]

    assert await result_of(function) == Finished([6, 12])


async def test_twin_a_partial_of_a_compiled_job_runs(compiled):
    store = MemoryDurable()
    await start(store, "double/1", {"number": 2})
    with BlockingClient("sqlite:///:memory:") as client:
        job = functools.partial(client.job(name="double")(compiled.double))
        await Worker(store).settle({"double": job})
    assert await result(store, "double/1") == Finished(4)


async def test_twin_jobs_and_entities_without_steps_may_be_compiled(compiled, caplog):
    store = MemoryDurable()
    counter = entity(steps=False)(compiled.count)
    await start(store, "double/1", {"number": 2})
    with BlockingClient("sqlite:///:memory:") as client:
        async with Worker(store).running([client.job(name="double")(compiled.double), counter]):
            assert await counter.ask(store, 1, 5, once="a") == 6
            assert await result(store, "double/1", wait=timedelta(seconds=20)) == Finished(4)
    assert not caplog.messages
