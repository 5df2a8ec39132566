"""What the manual promises about time. Each function sets the `body` and `check` of a `Trial`."""

import asyncio
from contextlib import suppress
from functools import partial

from conformance.scenarios.times.trial import BACKOFFS, POLICY, SECOND, Catalogue, take
from durable_flow import GiveUp, Limit, Retry, Saga, Snooze, StepFailed, Undone
from durable_flow.debounce import debounce
from durable_flow.runtime import result

PROMISES = promise = Catalogue()

FULL = Limit("full", at_once=1)
SLOW_RETRY = Retry(first=15 * SECOND)
SHORT_TIMEOUT = {"timeout": 5 * SECOND, "failures": (TimeoutError,)}


# What a workflow can be busy with


def _unanswered(run, **options):
    return run.awaiting("never", bool, **options)


def _retried(trial):
    return lambda run: run.step("try", trial.fail, retry=SLOW_RETRY, **trial.step_options)


def _blocked(trial, **options):
    """Returns a wait for a slot that another workflow holds for the first 45 seconds."""
    holder = trial.define("holder", lambda run, _: run.sleep("keep", 45 * SECOND), limit=FULL)
    trial.actors.append(lambda: holder.start(trial.store, 1))

    async def wait(run):
        await run.step("first", take, 0.1)
        await run.step("blocked", take, 1, limit=FULL, **options)

    return wait


# Retries


def _backs_off(trial, backoffs, asked=None, **options):
    async def body(run):
        with suppress(StepFailed):
            await run.step("try", trial.fail, "try", asked, **options, **trial.step_options)

    trial.body = body
    trial.as_job = partial(trial.fail, "try", asked), options
    trial.check = lambda: trial.assert_backoffs(backoffs)


@promise
def backoff(trial):
    _backs_off(trial, BACKOFFS, retry=POLICY)


@promise
def retry_after(trial):
    without_jitter = Retry(most=20 * SECOND, attempts=3)
    _backs_off(trial, [(20, 20)] * 2, asked="20", retry=without_jitter)


@promise
def default_policy(trial):
    longest = [min(2**failures, 600) for failures in range(19)]
    _backs_off(trial, [(most / 2, most) for most in longest], retry=Retry())
    trial.horizon = 7000


@promise
def worker_backoff(trial):
    _backs_off(trial, BACKOFFS)


@promise
def worker_patience(trial):
    """A step with no option may run more often, but is retried for about the policy's time."""
    least = sum(least for least, _ in BACKOFFS[1:])  # the first arrival counts
    most = sum(most for _, most in BACKOFFS) + 32  # the last one begins a backoff anew
    worker_backoff(trial)
    attempts = trial.times["try"]

    def check():
        trial.assert_apart(attempts[0], attempts[-1], least, trial.resumed_at + most)

    trial.check = check


@promise
def backoff_of_items(trial):
    items = range(20)

    async def body(run):
        options = {"retry": POLICY, "return_failures": True, **trial.step_options}
        await run.each("item", trial.fail, items, **options)

    def check():
        for item in items:
            trial.assert_backoffs(BACKOFFS, item)

    trial.body = body
    trial.check = check


def _recovering(trial):
    """Returns a step function that succeeds at the last attempt of `POLICY`."""

    async def call() -> None:
        is_down = len(trial.times["try"]) < len(BACKOFFS)
        await (trial.fail() if is_down else trial.note("try"))

    return call


@promise
def backoff_of_a_finish(trial):
    retry = Retry.forever(first=POLICY.first, most=POLICY.most)

    async def body(run):
        async with Saga(run) as saga:
            saga.undo("refund", take, 0)
            await saga.finish("ship", _recovering(trial), retry=retry, **trial.step_options)

    trial.body = body
    trial.check = lambda: trial.assert_backoffs(BACKOFFS)


@promise
def backoff_of_an_undo(trial):
    async def body(run):
        with suppress(Undone, GiveUp):
            async with Saga(run) as saga:
                saga.undo("refund", _recovering(trial), retry=POLICY, **trial.step_options)
                await run.step("ship", trial.fail, "ship", failures=(ConnectionError,))

    trial.body = body
    trial.check = lambda: trial.assert_backoffs(BACKOFFS)


@promise
def snooze(trial):
    poll = _recovering(trial)

    async def job() -> None:
        try:
            await poll()
        except ConnectionError:
            raise Snooze(10 * SECOND) from None

    trial.as_job = job, {}
    trial.check = lambda: trial.assert_backoffs([(10, 10)] * len(BACKOFFS))


# Sleeps and timeouts


def _lasts(trial, wait, seconds=30):
    async def body(run):
        await trial.mark(run, "from")
        try:
            await wait(run)
        except TimeoutError, StepFailed:
            pass
        await trial.mark(run, "to")

    trial.body = body
    trial.check = lambda: trial.assert_ends_after(seconds, since=trial.times["from"][0])


def _ends_by_timer(trial, wait):
    async def limited(run):
        async with asyncio.timeout(30):
            await wait(run)

    _lasts(trial, limited)


@promise
def sleep(trial):
    _lasts(trial, lambda run: run.sleep("nap", 30 * SECOND))


@promise
def timeout_of_a_wait(trial):
    _lasts(trial, partial(_unanswered, timeout=30 * SECOND, default=False))


@promise
def timeout_of_a_step(trial):
    _lasts(trial, lambda run: run.step("hang", take, 99, **SHORT_TIMEOUT, **trial.step_options), 5)


@promise
def timeout_after_a_limit(trial):
    """The wait for a slot does not count towards the step's timeout."""
    _lasts(trial, _blocked(trial, **SHORT_TIMEOUT))
    trial.check = lambda: trial.assert_ends_after(46)


@promise
def timer_around_a_wait(trial):
    _ends_by_timer(trial, _unanswered)


@promise
def timer_around_retries(trial):
    _ends_by_timer(trial, _retried(trial))


@promise
def timer_around_a_step(trial):
    _ends_by_timer(trial, lambda run: run.step("hang", take, 99))


@promise
def timer_around_a_limit(trial):
    _ends_by_timer(trial, _blocked(trial))


@promise
def debounce_quiet(trial):
    _lasts(trial, lambda run: debounce(run, "edits", str, quiet=10 * SECOND))
    trial.repeat(trial.send, every=6, times=3)
    trial.check = lambda: trial.assert_ends_after(28, max(28, trial.resumed_at + 10))


@promise
def debounce_most(trial):
    _lasts(trial, lambda run: debounce(run, "edits", str, quiet=10 * SECOND, most=20 * SECOND))
    trial.repeat(trial.send, every=6)
    trial.check = lambda: trial.assert_ends_after(26, max(26, trial.resumed_at + 20))


@promise
def child_end(trial):
    child = trial.define("slow", lambda run, _: run.sleep("work", 30 * SECOND))
    _lasts(trial, lambda run: run.child("slow", child, 1, 0))


@promise
def child_deadline(trial):
    child = trial.define("stuck", lambda run, _: _unanswered(run))
    _lasts(trial, lambda run: run.child("stuck", child, 1, 0, deadline=30 * SECOND))


# Options of a start


@promise
def delay(trial):
    trial.start_options["delay"] = 30 * SECOND
    trial.body = lambda run: trial.mark(run, "to")
    trial.as_job = partial(trial.note, "to"), {}
    trial.check = lambda: trial.assert_ends_after(30)


def _ends_by_deadline(trial, body):
    async def watch():
        while not (ended := await result(trial.store, trial.id)):  # noqa: ASYNC110 - virtual time
            await asyncio.sleep(0.25)
        assert "its deadline has passed" in ended.reason, ended
        await trial.note("to")

    trial.start_options["deadline"] = 30 * SECOND
    trial.at(29, watch)
    trial.linger = 0.3
    trial.body = body
    trial.check = lambda: trial.assert_ends_after(30, 34)  # a running step ends first


@promise
def deadline_in_a_backoff(trial):
    _ends_by_deadline(trial, _retried(trial))
    trial.as_job = trial.fail, {"retry": SLOW_RETRY}


@promise
def deadline_with_no_option(trial):
    _ends_by_deadline(trial, lambda run: run.step("try", trial.fail, **trial.step_options))


@promise
def deadline_in_a_wait(trial):
    _ends_by_deadline(trial, _unanswered)


@promise
def deadline_at_a_limit(trial):
    _ends_by_deadline(trial, _blocked(trial))


@promise
def deadline_among_steps(trial):
    async def body(run):
        await run.each("busy", take, [3] * 20, at_once=1, **trial.step_options)

    _ends_by_deadline(trial, body)


# Limits


def _shares(trial, limit, *, most, period, step_time=0.1, holds=False):
    """Six steps of the workflow and three of a rival want the same limit."""

    async def use(_: int) -> None:
        await trial.note("use")
        await asyncio.sleep(step_time)

    async def use_in_hold(run, number):
        async with run.hold(f"turn {number}", limit):
            await run.step(f"use {number}", use, number)

    async def body(run, count=6):
        if holds:
            await asyncio.gather(*(use_in_hold(run, number) for number in range(count)))
        else:
            await run.each("use", use, range(count), limit=limit, retry=POLICY)

    rival = trial.define("rival", body)
    trial.at(0.5, lambda: rival.start(trial.store, 1, 3))
    trial.linger = min(4 * period, 65)
    trial.body = body
    trial.check = lambda: trial.assert_pace(9, most, period)


@promise
def rate_a_second(trial):
    _shares(trial, Limit("api", per_second=1), most=1, period=1)


@promise
def rate_a_minute(trial):
    _shares(trial, Limit("api", at_once=2, per_minute=3), most=3, period=60)


@promise
def slots(trial):
    _shares(trial, Limit("api", at_once=2), most=2, period=4, step_time=4)


@promise
def slots_of_holds(trial):
    _shares(trial, Limit("api", at_once=2), most=2, period=4, step_time=4, holds=True)


def slot_behind_a_cancelled_step(trial):
    """A cancellation stops the first in line, and a cleanup asks when the slot is long free.

    This one brings its own surrounding.
    """

    async def export(run):
        try:
            await run.step("export", take, 200)
        finally:
            await run.step("to", trial.note, "to", limit=FULL)

    trial.body = _blocked(trial)
    trial.beside(export)
    trial.at(2.3, trial.cancel)
    trial.check = lambda: trial.assert_ends_after(200)
