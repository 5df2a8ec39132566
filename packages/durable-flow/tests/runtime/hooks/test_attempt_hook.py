"""The attempt hook, as a library uses it: through public names alone."""

import asyncio
from contextlib import nullcontext, suppress
from datetime import datetime, timedelta

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable, crash_everywhere
from durable_core import Cancelled, Failed, Finished, Retry, StepFailed
from durable_core.contract import Wait
from durable_flow.runtime import Worker, cancel, result, send, signal, start
from durable_flow.runtime.execution import step_context
from durable_flow.runtime.hooks.attempt import StepPolicy, internal_step
from durable_flow.runtime.run.current import hooks_of
from probe import Effect, Held

HOUR = timedelta(hours=1)
ONCE = Retry(attempts=1)
DUE = "life:library:patience:due"


class Busy(Exception):
    pass


class Declined(Exception):
    pass


class Patient(StepPolicy):
    """Lets the step "call" snooze for an hour when it first raises `Busy`, and notes until when."""

    is_busy = False

    def snoozes(self, notes, raised):
        self.is_busy = isinstance(raised, Busy) and DUE not in notes
        return self.is_busy

    async def snooze_wait(self, notes):
        if self.is_busy:
            await notes.note(DUE, (notes.claim.now() + HOUR).isoformat())
        if DUE in notes and (due := datetime.fromisoformat(notes[DUE])) > notes.claim.now():
            return Wait("time", "call", due)
        return None


class Counting(StepPolicy):
    def __init__(self):
        self.attempts = 0

    async def before_attempt(self, _notes):
        self.attempts += 1
        return True


class World:
    def __init__(self):
        self.clock = ManualClock()
        self.store = MemoryDurable(clock=self.clock)

    async def settle(self, body, after=None):
        if after is not None:
            self.clock.advance(after)
        await Worker(self.store).settle({"w": body})
        return await result(self.store, "w/1")


@pytest.fixture
async def world():
    world = World()
    await start(world.store, "w/1")
    return world


def calling(function, create_policy, **options):
    async def body(run):
        hooks_of(run).attempts.set_policy("call", create_policy())
        return await run.step("call", function, returns=str, **options)

    return body


async def test_the_default_policy_changes_nothing(world):
    call = Effect(OSError(), "done")
    body = calling(call, StepPolicy, retry=Retry(attempts=2))
    assert await world.settle(body) is None
    assert await world.settle(body, after=HOUR) == Finished("done")


async def test_a_snooze_frees_the_worker_and_uses_up_no_attempt(world):
    call = Effect(Busy(), "done")
    body = calling(call, Patient, retry=ONCE)
    assert await world.settle(body) is None
    assert await world.settle(body, after=HOUR / 2) is None
    assert call.runs == 1
    assert await world.settle(body, after=HOUR) == Finished("done")


async def test_a_noted_snooze_outlasts_a_replay(world):
    call = Effect(Busy(), "done")
    body = calling(call, Patient, retry=ONCE)
    await world.settle(body)
    await send(world.store, "w/1", "wake up")
    assert await world.settle(body) is None
    assert call.runs == 1


async def test_an_exception_that_does_not_snooze_is_a_failure(world):
    body = calling(Effect(Busy(), Busy()), Patient, retry=ONCE)
    await world.settle(body)
    assert "Busy" in (await world.settle(body, after=2 * HOUR)).reason


async def test_a_cancellation_ends_a_snooze(world):
    call, release = Effect(Busy(), "done"), Effect(None)

    async def body(run):
        try:
            return await calling(call, Patient, retry=ONCE)(run)
        except Cancelled:
            await run.step("release", release)
            raise

    await world.settle(body)
    await cancel(world.store, "w/1", "stop")
    assert await world.settle(body) == Failed("stop", cancelled=True)
    assert (call.runs, release.runs) == (1, 1)


async def test_a_policy_can_hold_back_an_attempt(world):
    call, opens_at = Effect("done"), await world.store.scheduler.now() + HOUR

    class OpeningHours(StepPolicy):
        is_open = True

        async def before_attempt(self, notes):
            self.is_open = notes.claim.now() >= opens_at
            return self.is_open

        async def snooze_wait(self, _notes):
            return None if self.is_open else Wait("time", "call", opens_at)

    body = calling(call, OpeningHours, retry=ONCE)
    assert await world.settle(body) is None
    assert call.runs == 0
    assert await world.settle(body, after=2 * HOUR) == Finished("done")


async def test_a_policy_is_asked_for_each_attempt_of_its_step_and_not_in_a_replay(world):
    call, policy = Effect(OSError(), "done"), Counting()

    async def body(run):
        await calling(call, lambda: policy, retry=Retry(attempts=2))(run)
        await run.step("other", Effect(None))
        return await run.awaiting("go", bool)

    await world.settle(body)
    await world.settle(body, after=HOUR)
    await signal(world.store, "w/1", "go", True)
    assert await world.settle(body) == Finished(True)
    assert policy.attempts == 2


async def test_a_policy_is_asked_again_after_a_crash(probe):
    call, policy = Held("done"), Counting()
    body = calling(call, lambda: policy)
    crashing = asyncio.create_task(probe.advance(body))
    await call.began.wait()
    crashing.cancel()
    with suppress(asyncio.CancelledError):
        await crashing
    call.go.set()
    assert (await probe.advance(body)).value == "done"
    assert policy.attempts == 2


async def test_the_error_of_a_policy_counts_also_after_each_crash():
    class Translating(StepPolicy):
        async def failure_for(self, _notes, raised):
            return Declined("no funds") if isinstance(raised, OSError) else raised

    async def body(run):
        try:
            await calling(Effect(OSError(402)), Translating, failures=(Declined,))(run)
        except StepFailed as failed:
            return await run.step("report", Effect(f"{failed.kind}: {failed.message}"), returns=str)

    assert (await crash_everywhere(body)).value == "Declined: no funds"


async def test_other_attributes_of_a_policy_mean_nothing_to_the_engine(world):
    class Labelled(StepPolicy):
        label = "mine"
        is_undo = True

    assert await world.settle(calling(Effect("done"), Labelled)) == Finished("done")


@pytest.mark.parametrize(("options", "runs"), [({}, 2), ({"retry": ONCE}, 1)])
async def test_the_default_retry_is_for_steps_without_one(world, options, runs):
    call = Effect(OSError())

    async def body(run):
        hooks_of(run).attempts.set_default_retry(Retry(attempts=2))
        with suppress(StepFailed):
            await run.step("call", call, **options)
        return call.runs

    await world.settle(body)
    assert await world.settle(body, after=HOUR) == Finished(runs)


async def test_no_step_context_surrounds_an_internal_step(world):
    entered = []

    def context():
        entered.append(None)
        return nullcontext()

    async def count() -> int:
        return len(entered)

    @internal_step
    async def count_internally() -> int:
        return len(entered)

    async def body(run):
        return [await run.step("own", count_internally), await run.step("theirs", count)]

    with step_context(context):
        assert await world.settle(body) == Finished([0, 1])
