"""A compiled module makes calls of the run."""

import sys
from importlib.machinery import EXTENSION_SUFFIXES
from types import ModuleType, SimpleNamespace
from unittest.mock import MagicMock

import pytest
from limitation_bench import shop as shop

from durable_core import Finished, GiveUp
from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Run, result, start

CYTHON = {"__file__": f"shipping{EXTENSION_SUFFIXES[0]}"}
NUITKA = {"__file__": "shipping.py", "__compiled__": ()}


@workflow
async def order(run): ...


@pytest.fixture
def work_beside(shop, monkeypatch):
    async def work_beside(names):
        await shop.settle([order])  # an earlier worker of the process must not hide the module
        module = ModuleType("shipping")
        vars(module).update(names)
        monkeypatch.setitem(sys.modules, "shipping", module)
        await start(shop.store, "order/1")
        await shop.settle([order])
        return await result(shop.store, "order/1")

    return work_beside


@pytest.mark.parametrize("compiled", [CYTHON, NUITKA], ids=["Cython", "Nuitka"])
@pytest.mark.parametrize("kind", [Run, BlockingRun])
async def test_a_compiled_module_that_imports_a_run_is_refused(shop, work_beside, compiled, kind):
    """RUN-COMPILED-HELPER"""
    refusal = "the module shipping is compiled"
    with pytest.raises(Misconfigured, match=refusal):
        await work_beside({**compiled, kind.__name__: kind})
    with pytest.raises(Misconfigured, match=refusal):
        await shop.settle([order])
    assert await result(shop.store, "order/1") is None


@pytest.mark.parametrize(
    "names",
    [{**CYTHON, "GiveUp": GiveUp}, {**CYTHON, "Run": dict}, {"__file__": "a.py", "Run": Run}],
    ids=["steps", "another Run", "not compiled"],
)
async def test_twin_other_modules_are_not_refused(work_beside, names):
    assert await work_beside(names) == Finished(None)


async def test_later_workers_do_not_read_the_same_modules_again(shop, monkeypatch):
    modules = MagicMock(**{"copy.return_value": {}})
    monkeypatch.setattr("durable_flow.workflows._compiled.sys", SimpleNamespace(modules=modules))
    for _ in range(3):
        await shop.settle([order])
    assert modules.copy.call_count == 1
