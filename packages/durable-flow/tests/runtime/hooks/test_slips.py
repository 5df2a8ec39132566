"""A slip of a library gets an error that names the workflow, and forges or blocks nothing."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

from durable_conformance.testing import MemoryDurable
from durable_core import Failed, Finished, Retry
from durable_core.contract import Wait
from durable_core.errors import Fenced
from durable_flow.runtime import Worker, WorkflowCache, result, revive, signal, start, status
from durable_flow.runtime.hooks.attempt import StepPolicy
from durable_flow.runtime.hooks.wait import Found, Pause
from durable_flow.runtime.run.current import hooks_of

PAST, FUTURE = datetime(2000, 1, 1, tzinfo=UTC), datetime(2999, 1, 1, tzinfo=UTC)
NAIVE = FUTURE.replace(tzinfo=None)
MOMENT = timedelta(milliseconds=1)


async def charge() -> int:
    return 7


async def decline() -> int:
    raise ValueError("declined")


async def settled(body, **options):
    store = MemoryDurable(**options)
    await start(store, "w/1", 0)
    await Worker(store, retry=Retry(attempts=1)).settle({"w": body})
    return store


async def assert_refused(body, expected):
    store = await settled(body)
    ended = await result(store, "w/1")
    assert isinstance(ended, Failed)
    assert expected in ended.reason
    assert "'w/1'" in ended.reason
    return await store.checkpointer.load("w/1")


def answering(answer):
    """Returns a function that gives up in the end, since a spinning pass would block the test."""
    answers = iter([answer] * 100)

    async def ask(*_):
        return next(answers)

    return ask


@pytest.mark.parametrize(
    "key", ["charge", "cancel:", "outcome:", "life:", "life:start", "life:hold:1", "life:mine"]
)
async def test_a_marker_cannot_have_a_key_of_the_engine(key):
    async def body(run):
        await hooks_of(run).notes.note(key, 0)
        return await run.step("charge", charge)

    assert key not in await assert_refused(body, f"cannot note {key!r}")


@pytest.mark.parametrize(
    ("key", "expected"), [(3, "must be a str"), ("life:library:" * 100, "the limit is 1000")]
)
async def test_the_key_of_a_marker_is_a_name(key, expected):
    async def body(run):
        await hooks_of(run).notes.note(key, 0)

    await assert_refused(body, expected)


@pytest.mark.parametrize("is_waiting", [False, True])
async def test_a_marker_after_the_turn_is_refused(is_waiting):
    kept = []

    async def body(run):
        kept.append(hooks_of(run).notes)
        if is_waiting:
            await run.awaiting("paid", bool)

    store = await settled(body)
    with pytest.raises(Fenced, match="w/1"):
        await kept[0].note("life:library:late", 0)
    assert "life:library:late" not in await store.checkpointer.load("w/1")


async def test_a_listener_writes_in_each_turn_of_a_cached_pass():
    noted = asyncio.Queue()

    class Counting:
        def __init__(self, notes):
            self.notes, self.turns = notes, 0

        async def after_turn(self, *, is_waiting):
            self.turns += 1
            await self.notes.note(f"life:library:turn:{self.turns}", is_waiting)
            noted.put_nowait(self.turns)

    async def body(run):
        hooks_of(run).turns.listener(Counting)
        await run.awaiting("paid", bool)
        await run.awaiting("shipped", bool)

    store = MemoryDurable()
    await start(store, "w/1", 0)
    worker = Worker(store, cache=WorkflowCache(min_records=0))
    async with asyncio.timeout(60), worker.running({"w": body}):
        assert await noted.get() == 1
        await signal(store, "w/1", "paid", True)
        assert await noted.get() == 2


async def test_a_policy_cannot_note_the_result_of_its_step():
    class Forging(StepPolicy):
        async def before_attempt(self, notes, /):
            await notes.note("charge", 0)
            return True

    async def body(run):
        hooks_of(run).attempts.set_policy("charge", Forging())
        return await run.step("charge", charge)

    assert "charge" not in await assert_refused(body, "cannot note 'charge'")


async def test_a_listener_is_made_once_and_cannot_note_a_result():
    class Forging:
        def __init__(self, notes):
            self.notes = notes

    async def body(run):
        listener = hooks_of(run).turns.listener(Forging)
        assert hooks_of(run).turns.listener(Forging) is listener
        await listener.notes.note("charge", 0)

    await assert_refused(body, "cannot note 'charge'")


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        (None, "must be a Found or a Pause"),
        (Pause(FUTURE), "must be a Wait"),
        (Pause(Wait("time", "other", FUTURE)), "must be Wait('time', 'parcel', due)"),
        (Pause(Wait("child", "parcel", None)), "must be Wait('time', 'parcel', due)"),
        (Pause(Wait("time", "parcel", None)), "would never end"),
        (Pause(Wait("time", "parcel", NAIVE)), "is naive"),
        (Pause(Wait("time", "parcel", PAST)), "without waiting"),
        (Pause(Wait("time", "parcel", FUTURE), "input"), "without waiting"),
        (Found(1, NAIVE), "is naive"),
    ],
)
async def test_a_wrong_answer_of_a_look_is_refused(seen, expected):
    async def body(run):
        return await hooks_of(run).waits.call("parcel", answering(seen))

    assert "parcel" not in await assert_refused(body, expected)


async def test_a_pause_may_be_over_before_it_begins():
    answers = iter([Pause(Wait("time", "parcel", PAST)), Found(1)])

    async def look():
        return next(answers)

    async def body(run):
        return await hooks_of(run).waits.call("parcel", look)

    assert await result(await settled(body), "w/1") == Finished(1)


@pytest.mark.parametrize(
    ("method", "answer", "expected"),
    [
        ("snooze_wait", timedelta(hours=1), "must be a Wait"),
        ("snooze_wait", Wait("time", "other", FUTURE), "must be Wait('time', 'charge', due)"),
        ("snooze_wait", Wait("time", "charge", None), "would never end"),
        ("before_attempt", None, "must be a bool"),
        ("before_attempt", False, "without waiting"),
        ("failure_for", None, "must be a BaseException"),
    ],
)
async def test_a_wrong_answer_of_a_policy_is_refused(method, answer, expected):
    async def body(run):
        policy = StepPolicy()
        setattr(policy, method, answering(answer))
        hooks_of(run).attempts.set_policy("charge", policy)
        return await run.step("charge", decline)

    await assert_refused(body, expected)


async def test_a_step_that_snoozes_without_a_wait_is_not_repeated_without_end():
    attempts = []

    class Restless(StepPolicy):
        def snoozes(self, _notes, raised, /):
            attempts.append(raised)
            return len(attempts) < 100

    async def body(run):
        hooks_of(run).attempts.set_policy("charge", Restless())
        return await run.step("charge", decline)

    await assert_refused(body, "without waiting")
    assert len(attempts) == 10


async def test_snoozes_with_failed_attempts_between_them_are_not_in_a_row():
    errors = [PermissionError("the token has expired"), OSError("the service is away")] * 12
    is_done = asyncio.Event()

    class Renewing(StepPolicy):
        def snoozes(self, _notes, raised, /):
            return isinstance(raised, PermissionError)

    async def upload() -> str:
        if errors:
            raise errors.pop()
        return "done"

    async def body(run):
        hooks_of(run).attempts.set_policy("upload", Renewing())
        beside = asyncio.create_task(run.step("keep running", is_done.wait, returns=bool))
        try:
            return await run.step("upload", upload, retry=Retry(MOMENT, MOMENT))
        finally:
            is_done.set()
            await beside

    assert await result(await settled(body), "w/1") == Finished("done")


async def test_a_policy_after_its_step_is_refused():
    async def body(run):
        await run.step("charge", charge)
        hooks_of(run).attempts.set_policy("charge", StepPolicy())

    await assert_refused(body, "call set_policy before the step")


async def test_a_policy_is_an_instance():
    async def body(run):
        hooks_of(run).attempts.set_policy("charge", StepPolicy)

    await assert_refused(body, "must be a StepPolicy")


async def test_a_default_retry_is_no_number():
    async def body(run):
        hooks_of(run).attempts.set_default_retry(3)

    await assert_refused(body, "Retry(attempts=3)")


def test_only_a_run_has_hooks():
    with pytest.raises(TypeError, match="takes the Run of an async def workflow, not NoneType"):
        hooks_of(None)


async def test_a_listener_that_hangs_does_not_keep_the_workflow_from_waiting():
    class Hanging:
        def __init__(self, _notes):
            pass

        async def after_turn(self, *, is_waiting):
            await asyncio.Event().wait()

    async def body(run):
        hooks_of(run).turns.listener(Hanging)
        await run.awaiting("paid", bool)

    async with asyncio.timeout(60):
        store = await settled(body, lease=timedelta(seconds=2))
    assert (await status(store, "w/1")).state == "waiting"


@pytest.mark.parametrize("is_gathered", [False, True])
async def test_a_workflow_cannot_act_on_the_exception_of_a_look(is_gathered):
    errors, caught = [OSError("the disk is away")], []

    async def look():
        if errors:
            raise errors.pop()
        return Found("found")

    async def body(run):
        waiting = hooks_of(run).waits.call("file", look)
        try:
            if is_gathered:
                return (await asyncio.gather(waiting, run.step("charge", charge)))[0]
            return await waiting
        except OSError as error:
            caught.append(error)
            return await run.step("give up", charge)

    store = await settled(body)
    ended = await result(store, "w/1")
    assert isinstance(ended, Failed)
    assert "the disk is away" in ended.reason

    await revive(store, "w/1")
    await Worker(store).settle({"w": body})
    assert (await result(store, "w/1"), caught) == (Finished("found"), [])
