"""On Python 3.15 a module's namespace has placeholders for what it imports lazily."""

import importlib
import subprocess
import sys

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker, result, signal, start
from durable_flow.worker._targets import load_workflows

WORKFLOW = "from durable_flow import workflow\n@workflow\nasync def {}(run): ...\n"
JOB = """
from durable_flow.blocking import BlockingClient

@BlockingClient("sqlite:///:memory:").job(name="{}")
def job(): ...
"""


@pytest.fixture
def write(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)

    def write(**modules):
        for name, text in modules.items():
            path = tmp_path / f"{name.replace('_dot_', '/')}.py"
            path.parent.mkdir(exist_ok=True)
            path.write_text(text)
            # Other tests import modules of their own with such names.
            module = name.replace("_dot_", ".").removesuffix(".__init__")
            monkeypatch.delitem(sys.modules, module, raising=False)
        importlib.invalidate_caches()

    return write


def test_a_worker_runs_what_its_module_imports_lazily(write, caplog):
    write(
        store_dot___init__="lazy from refunds import refund\nlazy import store.mail, no_such_extra",
        store_dot_mail="lazy from . import sms\n" + JOB.format("mail"),
        store_dot_sms=JOB.format("sms"),
        refunds=WORKFLOW.format("refund"),
    )
    assert sorted(load_workflows(["store"])) == ["mail", "refund", "sms"]
    [warning] = caplog.messages
    assert "store.no_such_extra is not searched" in warning


PAYMENTS = """
lazy from bank import Declined

async def charge() -> None:
    raise Declined

async def payment(run):
    try:
        await run.step("charge", charge)
    except Declined:
        return await run.awaiting("other card", str)
"""


async def test_a_new_process_replays_an_exception_whose_class_is_imported_lazily(write):
    write(
        payments=PAYMENTS,
        bank_dot___init__="from bank.errors import Declined",
        bank_dot_errors="class Declined(Exception): ...",
    )
    store = MemoryDurable()
    await start(store, "payment/1")
    await Worker(store, cache=None).settle([importlib.import_module("payments").payment])
    for name in ("payments", "bank", "bank.errors"):
        del sys.modules[name]
    await signal(store, "payment/1", "other card", "visa")
    await Worker(store, cache=None).settle([importlib.import_module("payments").payment])
    assert await result(store, "payment/1") == Finished("visa")


REPORTS = """
{future}
import functools
from dataclasses import dataclass
from durable_flow import workflow
lazy from asyncio import run as run_async
lazy from datetime import timedelta
lazy from decimal import Decimal
lazy from durable_flow import Run
lazy from uuid import UUID

@dataclass
class Query:
    customer: UUID

def blocking(function):
    @functools.wraps(function)
    def wrapper():
        return run_async(function())
    return wrapper

@blocking
async def measure() -> timedelta:
    return __import__("datetime").timedelta(seconds=1)

@workflow
async def report(run: Run, query: Query) -> "Decimal":
    took = await run.step("measure", measure)
    return str(query.customer.int + took.seconds)
"""


@pytest.mark.parametrize("future", ["", "from __future__ import annotations"])
async def test_annotations_and_decorators_may_use_lazy_names(write, future):
    name = f"reports{len(future)}"
    write(**{name: REPORTS.format(future=future)})
    report, store = importlib.import_module(name).report, MemoryDurable()
    await start(store, "report/1", {"customer": f"{1:032}"})
    await Worker(store).settle([report])
    assert await report.result(store, 1) == Finished(2)


COVERED = """
from durable_flow.worker._databases import covering_sqlalchemy
lazy from sqlalchemy import create_engine

with covering_sqlalchemy():
    print(len(create_engine("sqlite://").dialect.dispatch.do_execute))
"""


@pytest.mark.slow
def test_steps_wait_for_a_database_of_a_sqlalchemy_that_is_imported_lazily():
    assert subprocess.check_output([sys.executable, "-c", COVERED], text=True, timeout=120) == "1\n"
