"""A failure's details reach the workflow, the parent, the client and `on_failure`."""

import asyncio
import pickle
from contextlib import suppress
from dataclasses import dataclass, fields
from datetime import datetime, timedelta
from functools import reduce
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from hiding_codecs import Hiding

from durable_conformance.testing import ManualClock, MemoryDurable, crash_everywhere
from durable_core import (
    DetailedError,
    Failed,
    Fenced,
    Finished,
    GiveUp,
    NotEncodable,
    NotParsed,
    Retry,
    StepFailed,
    TooLarge,
    open,
)
from durable_core._values.plain_form import MAX_DEPTH
from durable_core.errors import with_details
from durable_flow import workflow
from durable_flow.blocking import BlockingClient, BlockingRun
from durable_flow.jobs import JobFailed, eager
from durable_flow.runtime import Run, Worker, revive
from durable_flow.waiting import result_of

HOUR = timedelta(hours=1)


@dataclass
class Rows:
    numbers: list[int]
    at: datetime
    columns: set[str]


ROWS = Rows(list(range(5000)), datetime(2026, 1, 1, tzinfo=ZoneInfo("Europe/Berlin")), {"a"})


class Rejected(DetailedError): ...


def nested(depth):
    return reduce(lambda inner, _: [inner], range(depth), 0)


async def load() -> None:
    raise Rejected("bad rows", details=ROWS)


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
def store(clock: ManualClock) -> MemoryDurable:
    return MemoryDurable(clock=clock)


async def settle(store: MemoryDurable, clock: ManualClock, *flows: Any) -> Any:
    for _ in range(4):
        await Worker(store, cache=None).settle(list(flows))
        clock.advance(HOUR)
    return await flows[0].result(store, 1)


@pytest.mark.parametrize("options", [{"failures": (Rejected,)}, {"retry": Retry(attempts=2)}, {}])
async def test_each_pass_reads_the_same(
    store: MemoryDurable, clock: ManualClock, options: dict[str, Any]
) -> None:
    """RUN-DETAILS: declared or not, and although the workflow changes what it reads."""
    read: list[Rows | None] = []

    @workflow
    async def flow(run: Run) -> None:
        try:
            await run.step("load", load, **options)
        except (StepFailed, Rejected) as failed:
            failed.details_as(Any)["numbers"].clear()
            read.append(failed.details_as(Rows))
        await run.sleep("pause", HOUR)

    await flow.start(store, 1)
    assert await settle(store, clock, flow) == Finished(None)
    assert read == [ROWS, ROWS]
    assert {str(rows and rows.at.tzinfo) for rows in read} == {"Europe/Berlin"}
    if options:  # it refuses any workflow that catches an undeclared exception
        await crash_everywhere(flow, ignore=[read])


@workflow
def table(run: BlockingRun, number: int) -> None:
    try:
        run.step("load", load, failures=(Rejected,))
    except StepFailed as failed:
        rows = failed.details_as(Rows)
        raise GiveUp("not loaded", details=[number, rows and len(rows.numbers)]) from None


@pytest.mark.parametrize("count", [2, pytest.param(60, marks=pytest.mark.slow)])
async def test_from_children_to_the_client(
    store: MemoryDurable, clock: ManualClock, count: int
) -> None:
    """RUN-DETAILS-END: also through the groups of a large fan-out, and after `revive`."""

    @workflow
    async def flow(run: Run) -> None:
        ends = await run.children("table", table, range(count), return_failures=True)
        read = [end and end.details_as(list[int]) for end in ends]
        assert read == [[number, 5000] for number in range(count)]
        await run.child("last", table, "last", 7)

    await flow.start(store, 1)
    for _ in range(2):
        failed = await settle(store, clock, flow, table)
        assert failed.details_as(list[int]) == [7, 5000]
        assert Failed(failed.reason) == failed == pickle.loads(pickle.dumps(failed))
        assert (repr(failed), hash(failed)) == (repr(plain := Failed(failed.reason)), hash(plain))
        await revive(store, flow.id(1))


@pytest.mark.parametrize("is_late", [False, True])
async def test_a_waiter_gets_them(store: MemoryDurable, clock: ManualClock, is_late: bool) -> None:
    """RUN-DETAILS-END: whether the waiter is notified, or looks by itself."""

    @workflow
    async def flow(run: Run) -> list[int] | None:
        failed = await result_of(run, "table", table, 1)
        return failed.details_as(list[int]) if isinstance(failed, Failed) else None

    await table.start(store, 1, 3, delay=timedelta(0) if is_late else HOUR)
    await flow.start(store, 1, delay=HOUR if is_late else timedelta(0))
    assert await settle(store, clock, flow, table) == Finished([3, 5000])


async def test_those_of_an_earlier_failure_do_not_count(
    store: MemoryDurable, clock: ManualClock
) -> None:
    """RUN-DETAILS-END: although the reason is the same."""
    given = [1, None, 2]

    @workflow
    async def flow(run: Run) -> None:
        raise GiveUp("the same reason", details=given[0])

    await flow.start(store, 1)
    while given:
        assert (await settle(store, clock, flow)).details_as(int) == given.pop(0)
        await revive(store, flow.id(1))


@pytest.mark.parametrize(
    ("details", "error"),
    [("x" * 300_000, TooLarge), (print, NotEncodable), (nested(MAX_DEPTH - 1), NotEncodable)],
    ids=["large", "function", "deep"],
)
async def test_refused_details_do_not_hide_the_failure(
    store: MemoryDurable,
    clock: ManualClock,
    caplog: pytest.LogCaptureFixture,
    details: object,
    error: type[Exception],
) -> None:
    """RUN-DETAILS-REFUSED: the step fails as declared."""

    async def refuse() -> None:
        raise Rejected("bad rows", details=details)

    @workflow
    async def flow(run: Run) -> None:
        await run.step("load", refuse, failures=(Rejected,))

    await flow.start(store, 1)
    failed = await settle(store, clock, flow)
    assert failed.reason.endswith("Rejected: bad rows")
    assert caplog.text.count("the details of a failure were not stored") == 1
    with pytest.raises(error, match=r"The failure was: .*bad rows"):
        failed.details_as(object)


async def test_each_member_of_a_caught_group_keeps_its_own(
    store: MemoryDurable, clock: ManualClock
) -> None:
    read: list[object] = []

    async def both() -> None:
        raise ExceptionGroup("both", [Rejected(details=[n] * 200) for n in (1, 2)])

    @workflow
    async def flow(run: Run) -> None:
        try:
            await run.step("both", both)
        except* Rejected as group:
            read.append([one.details_as(list[int]) for one in group.exceptions])
        await run.sleep("pause", HOUR)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(run.step("load", load, failures=(Rejected,)))

    await flow.start(store, 1)
    assert (await settle(store, clock, flow)).details_as(Rows) == ROWS
    assert read == [[[1] * 200, [2] * 200]] * 2


async def test_on_failure_of_a_job(store: MemoryDurable, clock: ManualClock) -> None:
    """RUN-DETAILS-END: under a worker, and in eager mode."""
    read: list[Rows | None] = []

    def report(failed: Failed) -> None:
        read.append(failed.details_as(Rows))

    job = BlockingClient("memory://").job(name="load", on_failure=report)(load)
    await job.workflow.start(store, 1)
    assert (await settle(store, clock, job.workflow)).details_as(Rows) == ROWS
    with eager(), pytest.raises(Rejected):
        await asyncio.to_thread(job.delay)
    assert read == [ROWS, ROWS]


async def test_an_attribute_of_that_name_is_not_recorded(
    store: MemoryDurable, clock: ManualClock
) -> None:
    class Foreign(Exception):
        details = "secret"

    class Own(GiveUp):
        details: str

    async def call() -> None:
        raise Foreign("no")

    @workflow
    async def flow(run: Run) -> None:
        try:
            await run.step("call", call, failures=(Foreign,))
        except StepFailed as failed:
            raise Own(str(failed.details_as(object)), "secret") from None

    await flow.start(store, 1)
    failed = await settle(store, clock, flow)
    assert (type(failed), vars(failed)) == (Failed, {"reason": "None", "cancelled": False})
    assert "details" not in repr(dict(await store.checkpointer.load(flow.id(1))))


def test_the_classes_are_as_before() -> None:
    error = GiveUp(reason="no")
    assert (error.args, vars(error), repr(error)) == (("no",), {"reason": "no"}, "GiveUp('no')")
    assert [one.name for one in fields(GiveUp)] == list(GiveUp.__match_args__) == ["reason"]
    assert StepFailed.__match_args__ == ("workflow", "key", "kind", "message")
    assert not any(hasattr(one, "details") for one in (error, Failed(""), StepFailed(*"abcd")))
    for detailed in GiveUp("no", details=ROWS), Rejected("no", details=ROWS):
        copied = pickle.loads(pickle.dumps(detailed))
        assert (copied.args, copied.details_as(Rows)) == (("no",), ROWS)


def test_a_pickled_failure_names_only_modules_that_earlier_releases_have():
    failed = with_details(Failed("no"), 5)
    assert b"durable_core._details" not in pickle.dumps(failed)
    assert pickle.loads(pickle.dumps(failed)).details_as(int) == 5


def test_a_subclass_of_give_up_keeps_its_field():
    class Own(GiveUp):
        details: str

    error = Own("no", details="mine")
    assert (error.details, error.details_as(str)) == ("mine", None)
    assert (with_details(error, 5).details, error.details_as(int)) == ("mine", 5)


@pytest.mark.parametrize("failure", [Failed("no"), JobFailed("no"), StepFailed(*"abcd")])
def test_a_test_constructs_a_failure(failure):
    made = with_details(failure, ROWS)
    assert made == failure
    assert made.details_as(Rows) == GiveUp("no", details=made).details_as(Rows) == ROWS
    with pytest.raises(NotParsed, match="details"):
        made.details_as(int)


def test_another_exception_cannot_be_given_details():
    with pytest.raises(TypeError, match="subclass `DetailedError`"):
        with_details(ValueError(), 1)


async def test_crash_everywhere_takes_them_and_shows_them_to_a_check():
    @workflow
    async def flow(run: Run) -> None:
        other = await result_of(run, "other", table, 2)
        try:
            await run.child("table", table, 1, 1)
        except StepFailed as failed:
            both = [failed.details_as(Rows), other.details_as(Rows)]
            raise GiveUp("no", details=both) from None

    rows, read = Rows([1], ROWS.at, {"a"}), []
    ends = {key: with_details(Failed("no"), rows) for key in ("table", "other")}
    with suppress(GiveUp):
        await crash_everywhere(
            flow, ends, check=lambda ended: read.append(ended.result.details_as(list[Rows]))
        )
    assert read[0] == [rows, rows]


@pytest.mark.parametrize("reason", ["no", "", "a\0\ud800\n" * 9000], ids=["plain", "empty", "odd"])
async def test_a_hiding_codec_covers_them(tmp_path, caplog, reason):
    @workflow
    async def inner(run: Run) -> None:
        raise GiveUp(reason, details={"account": "DE-" + "7031"})

    @workflow
    async def outer(run: Run) -> None:
        await run.child("inner", inner, 1)

    url = f"sqlite:///{tmp_path}/bank.db"
    async with open(url, codec=Hiding()) as store:
        await outer.start(store, 1)
        await Worker(store).settle([outer, inner])

    def read():
        with BlockingClient(url, codec=Hiding()) as client:
            return [client.result(one, 1).details_as(dict[str, str]) for one in (inner, outer)]

    assert await asyncio.to_thread(read) == [{"account": "DE-7031"}] * 2
    assert not any(b"DE-7031" in file.read_bytes() for file in tmp_path.glob("*.db"))
    assert "DE-7031" not in caplog.text


@pytest.mark.parametrize("last", ["failed:load", "life:details:", "began:"])
async def test_a_parent_gets_them_although_the_child_s_claim_is_lost(
    store, clock, monkeypatch, last
):
    real, lost = store.checkpointer.record, []

    async def record(holder, key, value, **options):
        recorded = await real(holder, key, value, **options)
        if key.startswith(last) and not lost:
            lost.append(key)
            clock.advance(HOUR)
            raise Fenced(holder.workflow, holder.token)
        return recorded

    @workflow
    async def flow(run: Run) -> None:
        await run.child("table", table, 1, 7)

    monkeypatch.setattr(store.checkpointer, "record", record)
    await flow.start(store, 1)
    assert (await settle(store, clock, flow, table)).details_as(list[int]) == [7, 5000]
    assert lost
