"""A reader shows a history as calls, whichever records the engine has written for them."""

import asyncio
import subprocess
import sys
from datetime import timedelta

import pytest
from tuning import ENGINE

from durable_conformance.memory import MemoryDurable
from durable_core import Cancelled, Retry
from durable_core.errors import Misconfigured, StepFailed
from durable_flow.runtime import Run, Worker, cancel, send, start
from durable_flow.runtime.execution.replay_check import replay
from durable_flow.runtime.history.reader import Reader

DAY = timedelta(days=1)
MARK = {"life:order:1": {"order": [{"engine": 2, "after": 2}]}}


async def work() -> int:
    return 7


async def decline() -> int:
    raise ValueError("declined")


async def parcel(_run: Run) -> str:
    return "sent"


async def read_after(order, *, is_cancelled=False):
    store = MemoryDurable()
    functions = {"order": order, "parcel": parcel}
    await start(store, "order/1")
    await send(store, "order/1", "hello")
    await Worker(store).settle(functions)
    if is_cancelled:
        await cancel(store, "order/1", "not wanted")
        await Worker(store).settle(functions)
    return Reader(await store.checkpointer.load("order/1"))


def outline(reader):
    return [(call.name, call.kind, call.ending and call.ending.how) for call in reader.calls()]


async def test_each_call_has_its_kind_and_its_ending():
    async def order(run: Run) -> None:
        await run.step("charge", work)
        await run.now("charged")
        await run.receive("note", str, after=None)
        await run.child("ship", "parcel/1", returns=str)
        await run.awaiting("approved", bool, timeout=DAY, default=False)

    reader = await read_after(order)
    assert outline(reader) == [
        ("charge", "step", "value"),
        ("charged", "clock", "value"),
        ("note", "read", "value"),
        ("ship", "child", "value"),
        ("approved", "wait", None),
    ]
    assert reader.call("charge").ending.value == 7
    assert (reader.call("ship").child, reader.call("ship").ending.value) == ("parcel/1", "sent")
    assert reader.call("approved").deadline is not None
    assert not reader.is_parallel
    assert not reader.cancellation.is_requested


def test_a_name_without_a_record_is_an_open_call_of_unknown_kind():
    call = Reader({"input": 1}).call("charge")
    assert (call.kind, call.ending, call.keys, call.attempts) == ("unknown", None, set(), [])
    assert (call.deadline, call.child, call.retry_due) == (None, None, None)


async def test_a_listed_failure_is_an_ending():
    async def order(run: Run) -> None:
        with pytest.raises(StepFailed):
            await run.step("charge", decline, failures=(ValueError,))

    ending = (await read_after(order)).call("charge").ending
    assert ending.how == "failed"
    assert (ending.failure.kind, ending.failure.message) == ("ValueError", "declined")


async def test_a_step_is_open_until_its_last_attempt():
    async def order(run: Run) -> None:
        await run.step("charge", decline, retry=Retry(attempts=2, first=DAY, most=DAY))

    reader = await read_after(order)
    call = reader.call("charge")
    assert (call.ending, call.has_failed) == (None, False)
    assert call.attempts == [call.last_attempt]
    assert call.retry_due == call.last_attempt.due is not None
    assert call.keys == {event.key for event in reader.events()}


ATTEMPT = {"kind": "ValueError", "message": "declined", "attempt": 1, "due": None}


@pytest.mark.parametrize(
    ("records", "how"),
    [
        ({"again:1:a": ATTEMPT}, "gave up"),
        ({"again:1:a": ATTEMPT | {"raised": {}}}, "raised"),
        ({"again:1:a": ATTEMPT, "again:2:a": None}, None),
        ({"start:a": 1}, "unknown"),
        ({"life:told:a": None}, "cancelled"),
        ({"life:skipped": {"steps": ["a"], "stop": None}}, "skipped"),
        ({"child:a": "c/1", "ended:c/1": {"kind": "Failed", "message": ""}}, "gave up"),
        (
            {"child:a": "c/1", "ended:c/1": {"kind": "Failed", "message": ""}, "again:1:a": None},
            None,
        ),
    ],
)
def test_the_stored_forms_of_endings_are_read(records, how):
    ending = Reader(records).call("a").ending
    assert (ending and ending.how) == how
    assert ending is None or ending.key in records


async def test_a_cancellation_lands_at_a_call():
    async def order(run: Run) -> None:
        await run.step("charge", work)
        try:
            await run.sleep("trial", DAY)
        except Cancelled:
            await run.step("refund", work)
            raise

    reader = await read_after(order, is_cancelled=True)
    assert outline(reader)[1:] == [("trial", "sleep", "cancelled"), ("refund", "step", "value")]
    cancellation = reader.cancellation
    assert (cancellation.call, cancellation.is_pending) == ("trial", False)
    assert cancellation.earlier_calls == {"charge", "trial"}
    assert cancellation.warnings == []


async def test_a_parallel_call_is_in_the_order_before_it_has_a_record():
    async def order(run: Run) -> None:
        await asyncio.gather(run.awaiting("approved", bool), run.step("charge", work))

    reader = await read_after(order)
    assert reader.is_parallel
    assert reader.call("approved").is_in_order
    assert not reader.call("approved").keys
    assert not reader.call("ship").is_in_order


def test_a_call_that_was_cancelled_before_any_record_is_listed():
    records = {"cancel:": "", "cancelled:": {"call": "approved", "at": "2026-01-01T00:00:00Z"}}
    assert outline(Reader(records)) == [("approved", "unknown", "cancelled")]
    assert outline(Reader(records | {"life:passed-over:approved": None})) == []


def test_a_step_of_format_1_may_have_a_reserved_name():
    reader = Reader({"input": None, "child:care": 1, "life:format": 1, "child:ship": "parcel/1"})
    assert [(event.call, event.what) for event in reader.events()] == [
        ("child:care", "returned"),
        ("ship", "began"),
    ]


def test_the_path_has_no_bookkeeping_and_no_empty_read():
    records = {"input": 1, "inbox:1": "a", "read:poll": None, "life:checkpoint:1:a": 1, "a": 2}
    assert Reader(records).path() == ["input", "a"]


def test_a_reader_sees_new_records():
    records = {}
    call = Reader(records).call("charge")
    records["charge"] = 7
    assert call.ending.value == 7


def test_a_question_about_one_call_does_not_search_the_history():
    class Unlisted(dict):
        def __iter__(self):
            raise AssertionError("searched")

    call = Reader(Unlisted({"again:1:a": ATTEMPT})).call("a")
    assert (call.kind, call.ending.how, call.keys) == ("step", "gave up", {"again:1:a"})


def test_the_reader_loads_neither_the_engine_nor_asyncio():
    code = "import sys, durable_flow.runtime.history.reader; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert [name for name in loaded if name == "asyncio" or name.startswith(ENGINE)] == []


async def test_replay_refuses_the_history_of_a_later_release():
    store = MemoryDurable()
    for key, value in {"input": None, "charge": 7, **MARK}.items():
        await store.checkpointer.supply("order/1", key, value)
    assert Reader(await store.checkpointer.load("order/1")).is_of_later_release
    with pytest.raises(Misconfigured, match=r"'order/1' was written by a later release.*upgrade"):
        await replay(store, "order/1", parcel)
