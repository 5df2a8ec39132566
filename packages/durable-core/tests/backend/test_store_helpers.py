"""The helpers for authors of stores: filters, background threads and the caller's transactions."""

import asyncio
import os
import runpy
import threading
from concurrent.futures import CancelledError, Future
from contextvars import Context
from types import SimpleNamespace
from weakref import ref

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core.backend import _callers, threads
from durable_flow.runtime.run import _uncommitted


@pytest.mark.parametrize(
    ("filters", "said"),
    [({"name": "order/1"}, "before its first /"), ({"state": "redy"}, "state must be one of")],
)
async def test_a_filter_that_nothing_can_match_is_refused(filters, said):
    with pytest.raises(ValueError, match=said):
        await MemoryDurable().workflows_by_name(**filters)


def test_a_call_is_made_although_the_starter_gets_no_thread(monkeypatch):
    class Refused(threading.Thread):
        def start(self):
            raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threads, "_starter", threads._Starter())
    monkeypatch.setattr(threads, "threading", SimpleNamespace(Thread=Refused))
    called = threading.Event()
    threads.call_in_background(called.set, print)
    assert called.wait(60)


def test_a_call_that_its_executor_cancels_is_cancelled():
    dropped = Future()
    dropped.cancel()
    with pytest.raises(CancelledError):
        threads.submit_in_background(lambda: dropped).result(60)


def test_threads_start_on_a_system_without_fork(monkeypatch):
    monkeypatch.delattr(os, "register_at_fork", raising=False)
    called = threading.Event()
    runpy.run_path(threads.__file__)["call_in_background"](called.set, print)
    assert called.wait(60)


async def test_the_transaction_of_a_task_that_is_gone_gets_time_to_end(monkeypatch):
    monkeypatch.setattr(_callers, "_GRACE", 3600.0)
    transactions, context, is_locked = _callers.OpenTransactions(bool), Context(), [True, False]

    async def begin():
        transactions.add("transaction")

    async def blocks(_):
        return is_locked.pop(0)

    parent = ref(asyncio.create_task(begin(), context=context))
    while parent() is not None:  # noqa: ASYNC110 - it is freed once it has run
        await asyncio.sleep(0)
    assert not await asyncio.create_task(transactions.any_blocks(blocks), context=context)
    assert is_locked == []


def test_a_statement_of_sqlalchemy_without_a_context_is_not_noted():
    caller = Context()
    caller.run(_callers._note_statement, "cursor", "SELECT 1", (), None)
    assert not caller.run(bool, _callers.sqlite_connections)


def test_a_write_of_sqlalchemy_outside_a_transaction_is_not_noted():
    pooled = SimpleNamespace(dbapi_connection=None)
    connection = SimpleNamespace(connection=pooled, get_transaction=lambda: None)
    context = SimpleNamespace(root_connection=connection)
    caller = Context()
    caller.run(_uncommitted._note_statement, "cursor", "DELETE FROM orders", (), context)
    assert not caller.run(bool, _uncommitted._writing)
