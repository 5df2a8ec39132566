"""Rule 6, for the worker: it retries a step's own exception, unless the workflow catches it."""

import asyncio
import logging
from contextlib import asynccontextmanager, suppress
from datetime import timedelta

import pytest
from services import HOUR, ID

from durable_core import (
    Cancelled,
    Completed,
    Failed,
    Finished,
    Retry,
    Sleeping,
    Worker,
    resume,
    signal,
    start,
    status,
)

# The backoff


async def test_messages_and_signals_neither_shorten_a_backoff_nor_use_attempts(w):
    await w.start(w.using, use=2)
    for number in range(9):
        await w.wake()
        await signal(w.store, ID, "paid", True, once=str(number))
        await w.work()
    assert w.tried == ["use"]
    assert await w.work(2) == Finished(None)
    assert w.tried == ["use"] * 3 + ["release"]


async def test_a_cancellation_ends_a_backoff(w):
    await w.start(w.using, use=9)
    await w.cancel()
    assert (await w.work()).cancelled
    assert w.tried == ["use", "release"]


async def test_an_old_cancellation_does_not_end_the_backoff_of_its_cleanup(w):
    async def main(run):
        try:
            await run.awaiting("paid", bool)
        except Cancelled:
            await w.step(run, "refund")
            raise

    await w.start(main, refund=1)
    await w.cancel()
    await w.work()
    await w.wake()
    assert await w.work() is None
    assert w.tried == ["refund"]
    assert (await w.work(1)).cancelled


async def test_an_exception_in_each_is_retried(w):
    async def main(run):
        await run.each("item", w.do, "abc", at_once=1)

    await w.start(main, b=1)
    assert await w.work(1) == Finished(None)
    assert sorted(w.tried) == list("abbc")


async def test_a_cancellation_waits_for_the_attempts_of_a_shielded_step(w):
    async def main(run):
        await asyncio.shield(w.using(run))

    await w.start(main, use=2)
    await w.cancel()
    assert await w.work(2) == Finished(None)
    assert w.tried == ["use"] * 3 + ["release"]


# `finally`


@pytest.mark.parametrize("failures", [1, 2, 3])
@pytest.mark.parametrize("form", ["finally", "with", "group", "task", "wrapped", "child"])
async def test_finally_runs_once_after_the_last_attempt(w, form, failures):
    @asynccontextmanager
    async def rented(run):
        try:
            yield
        finally:
            await w.step(run, "release")

    async def main(run):
        if form == "finally":
            await w.using(run)
        elif form == "with":
            async with rented(run):
                await w.step(run, "use")
        elif form == "group":
            async with rented(run), asyncio.TaskGroup() as group:
                group.create_task(w.step(run, "use"))
        else:
            try:
                await w.step(run, "use")
            except ConnectionError:
                if form == "wrapped":
                    raise LookupError  # noqa: B904
                raise
            finally:
                if form == "child":
                    await run.child("kid", "kid/1", returns=str)
                else:
                    await asyncio.wait_for(asyncio.shield(w.step(run, "release")), 60)

    w.functions["kid"] = lambda run: w.step(run, "release")
    await w.start(main, use=failures)
    assert isinstance(await w.work(6), Failed if failures == 3 else Finished)
    assert w.tried == ["use"] * min(failures + 1, 3) + ["release"]


async def test_no_attempt_follows_a_finally_that_has_begun(w):
    async def main(run):
        try:
            await w.step(run, "use")
        finally:
            await w.step(run, "release", retry=Retry())

    await w.start(main, use=3, release=2)
    assert isinstance(await w.work(9), Failed)
    assert w.tried == ["use"] * 3 + ["release"] * 3


async def test_a_retry_of_a_failed_finally_does_not_reopen_its_block(w):
    await w.start(w.using, use=3, release=1)
    assert isinstance(await w.work(4), Failed)
    await w.store.revive(ID)
    assert isinstance(await w.work(4), Failed)
    assert w.tried.count("use") == 3


async def test_an_added_finally_does_not_withdraw_what_a_fallback_has_answered(w):
    async def main(run):
        try:
            await (w.using(run) if is_deployed else w.step(run, "use"))
        except ConnectionError:
            await w.step(run, "fallback")
        await run.sleep("pause", HOUR)

    is_deployed = False
    await w.start(main, use=1)
    is_deployed = True
    assert await w.work(3) == Finished(None)
    assert w.tried == ["use", "fallback", "release"]


async def test_under_resume_finally_runs_at_once(w):
    w.down["use"] = 1
    store = w.store.checkpointer
    with pytest.raises(ConnectionError):
        await resume(store, await store.claim(ID, HOUR, HOUR), w.using)
    assert w.tried == ["use", "release"]


@pytest.mark.parametrize("has_next_step", [False, True])
async def test_under_resume_the_next_pass_tries_a_background_step_again(w, has_next_step, caplog):
    async def main(run):
        mail = asyncio.create_task(w.step(run, "mail"))
        if has_next_step:
            await w.step(run, "pack")
            await w.step(run, "ship")
        await run.awaiting("signed", bool)
        return await mail

    w.down["mail"] = 1
    store = w.store.checkpointer
    holder = await store.claim(ID, HOUR, HOUR)
    assert isinstance(await resume(store, holder, main), Sleeping)
    assert (w.tried.count("mail"), len(caplog.messages)) == (1, 1)
    await store.supply(ID, "signed", True)
    assert await resume(store, holder, main) == Completed("mail")


# Who catches it


@pytest.mark.parametrize("form", ["task", "finally", "gather", "shield", "wait"])
async def test_an_exception_that_nobody_has_read_is_retried(w, form):
    async def main(run):
        use = w.using(run) if form == "finally" else w.step(run, "use")
        begin = {"gather": asyncio.gather, "shield": asyncio.shield}.get(form, asyncio.create_task)
        task = begin(use)
        await w.step(run, "pack")
        signed = asyncio.create_task(run.awaiting("signed", bool))
        await (asyncio.wait([task, signed]) if form == "wait" else signed)
        await task

    await w.start(main, use=2)
    assert await w.work(2) is None
    assert sorted(w.tried) == ["pack", *["release"] * (form == "finally"), *["use"] * 3]
    await signal(w.store, ID, "signed", True)
    assert await w.work() == Finished(None)


async def test_a_task_that_nobody_awaits_has_its_attempts_and_fails_nothing(w, caplog):
    async def main(run):
        asyncio.create_task(w.step(run, "mail"))  # noqa: RUF006
        await run.sleep("delivery", 5 * HOUR)

    await w.start(main, mail=9)
    assert await w.work(6) == Finished(None)
    assert w.tried == ["mail"] * 3
    assert len(caplog.messages) == 3
    assert "step 'mail' in a background task failed" in caplog.messages[-1]


async def test_a_bug_in_a_task_that_nobody_awaits_is_logged(w, caplog):
    async def remind():
        raise KeyError("address")

    async def main(run):
        asyncio.create_task(remind())  # noqa: RUF006
        await w.step(run, "ship")

    assert await w.start(main) == Finished(None)
    assert "a background task failed: KeyError" in caplog.text


async def test_what_wait_has_returned_is_not_retried(w):
    async def main(run):
        await asyncio.wait([asyncio.create_task(w.step(run, one)) for one in "ab"])
        await w.step(run, "report")

    assert await w.start(main, a=1, b=1) == Finished(None)
    assert w.tried == ["a", "b", "report"]


@pytest.mark.parametrize("form", ["sibling", "sleep", "timer", "clock", "guarded", "stubborn"])
async def test_no_call_of_a_cleanup_precedes_the_retry(w, form):
    async def hold(run):
        try:
            await run.sleep("hold", HOUR / 2)
        finally:
            await w.step(run, "release")

    async def main(run):
        if form == "sibling":
            async with asyncio.TaskGroup() as group:
                group.create_task(hold(run))
                group.create_task(w.step(run, "use"))
            return
        try:
            await w.step(run, "use")
        finally:
            if form == "sleep":
                await run.sleep("drain", HOUR)
            elif form == "timer":
                await asyncio.sleep(60)
            elif form == "clock":
                await run.now("end")
            while True:
                try:
                    await w.step(run, "release")
                    break
                except ConnectionError:
                    if form != "stubborn":
                        await w.step(run, "alert")

    await w.start(main, use=1)
    ended = await w.work(4)
    if form == "stubborn":  # it cannot be skipped, so it counts as a handler
        assert isinstance(ended, Failed)
        assert w.tried == ["use", "release"]
    else:
        assert ended == Finished(None)
        assert w.tried == ["use", "use", "release"]


async def test_a_cleanup_that_waits_for_a_task_has_not_caught_it(w):
    async def upload_slowly() -> None:
        while not w.tried:  # noqa: ASYNC110
            await asyncio.sleep(0)
        for _ in range(50):
            await asyncio.sleep(0)

    async def main(run):
        upload = asyncio.create_task(run.step("upload", upload_slowly))
        try:
            await w.using(run)
        finally:
            await upload

    await w.start(main, use=1)
    assert await w.work(1) == Finished(None)
    assert w.tried == ["use", "use", "release"]


@pytest.mark.parametrize("form", ["outside", "inside"])
async def test_a_handler_gets_the_first_exception(w, form):
    async def guarded(run):
        try:
            await w.using(run)
        except ConnectionError:
            await w.step(run, "fallback")

    async def main(run):
        if form == "outside":
            await guarded(run)
        else:
            try:
                pass
            finally:
                await guarded(run)
        await run.sleep("pause", HOUR / 2)

    await w.start(main, use=9)
    assert w.tried == ["use", "release", "fallback"]
    assert await w.work(1) == Finished(None)
    assert len(w.tried) == 3


@pytest.mark.parametrize("has_fallback", [False, True])
@pytest.mark.parametrize("failures", [1, 9])
async def test_a_context_manager_around_a_cleanup_gets_the_last_exception(
    w, has_fallback, failures
):
    @asynccontextmanager
    async def optional(run):
        try:
            yield
        except ConnectionError:
            if has_fallback:
                await w.step(run, "fallback")

    async def main(run):
        async with optional(run):
            await w.using(run)

    await w.start(main, use=failures)
    assert await w.work(3) == Finished(None)
    after_the_last = ["release", *["fallback"] * has_fallback]
    assert w.done == (["use", "release"] if failures == 1 else after_the_last)


async def test_a_generator_that_catches_the_exception_of_its_own_step_gets_the_first(w):
    async def answers(run):
        try:
            yield await w.using(run)
        except ConnectionError:
            yield await w.step(run, "fallback")

    async def main(run):
        return [answer async for answer in answers(run)]

    assert await w.start(main, use=1) == Finished(["fallback"])


async def test_a_removed_handler_does_not_withdraw_what_it_has_answered(w):
    async def main(run):
        caught = () if is_deployed else ConnectionError
        try:
            await w.step(run, "use")
        except caught:
            await w.step(run, "fallback")
        await run.sleep("pause", HOUR)

    is_deployed = False
    await w.start(main, use=1)
    is_deployed = True
    assert isinstance(await w.work(2), Failed)
    assert w.tried == ["use", "fallback"]


async def test_an_operators_retry_gives_all_attempts_again(w):
    await w.start(lambda run: w.step(run, "use"), use=5)
    assert isinstance(await w.work(2), Failed)
    assert len(w.tried) == 3
    assert await w.retry()
    assert await w.work(2) == Finished("use")
    assert len(w.tried) == 6


@pytest.mark.parametrize("has_waited", [False, True])
async def test_a_timeout_around_nothing_but_steps_starts_over(w, has_waited):
    async def main(run):
        with suppress(TimeoutError):
            async with asyncio.timeout(1800):
                if has_waited:
                    await run.sleep("pause", timedelta(0))
                await w.step(run, "use")
                await run.awaiting("approved", bool)

    await w.start(main, use=2)
    assert await w.work(2) == (Finished(None) if has_waited else None)
    assert await w.work(1) == Finished(None)
    assert has_waited or w.tried == ["use"] * 3


@pytest.mark.parametrize("is_stopped", [False, True])
async def test_a_running_step_runs_on_and_holds_nothing_up(w, is_stopped):
    retried = asyncio.Event()

    async def render() -> None:
        w.tried.append("render")
        while not retried.is_set():
            w.clock.advance(timedelta(milliseconds=100))
            await asyncio.sleep(0.001)

    async def tell() -> None:
        retried.set()

    async def main(run):
        async with asyncio.TaskGroup() as group:
            rendering = group.create_task(run.step("render", render))
            await w.using(run)
            if is_stopped:
                rendering.cancel()
            else:
                await run.step("tell", tell)

    w.down["use"] = 2
    await start(w.store, ID)
    await Worker(w.store, retry=Retry(first=timedelta(microseconds=1))).settle({"main": main})
    assert await w.result(ID) == Finished(None)
    assert sorted(w.tried) == ["release", "render", *["use"] * 3]


# What operators see


async def test_the_workflow_shows_the_error_and_the_attempt_also_after_a_wakeup(w, caplog):
    await w.start(w.using, use=2)
    await w.work(1)
    await w.wake()
    await w.work()
    listed = await status(w.store, ID)
    assert (listed.state, listed.attempt, listed.reason) == ("retrying", 3, "ConnectionError: use")
    assert len([one for one in caplog.records if one.levelno >= logging.WARNING]) == 2


async def test_the_exception_of_a_background_task_shows_too(w, caplog):
    async def main(run):
        mail = asyncio.create_task(w.step(run, "mail"))
        await run.awaiting("signed", bool)
        await mail

    await w.start(main, mail=1)
    assert (await status(w.store, ID)).reason == "step 'mail': ConnectionError: mail"
    assert caplog.text.count("attempt 1 of step 'mail'") == 1


async def test_a_supplied_result_ends_the_backoff(w):
    await w.start(w.using, use=9)
    await w.store.arrive(ID, "use", "by hand")
    assert await w.work() == Finished(None)
    assert w.tried == ["use", "release"]


async def test_an_early_answer_does_not_keep_the_worker_from_retrying(w):
    async def main(run):
        await run.sleep("first", HOUR / 2)
        await w.using(run)
        return await run.awaiting("approved", bool)

    await w.start(main, use=1)
    await w.store.arrive(ID, "approved", True)
    assert await w.work(2) == Finished(True)


@pytest.mark.parametrize("form", ["unbound", "in the handler", "none"])
async def test_an_error_that_follows_from_a_skipped_cleanup_retries_nothing(w, form):
    async def main(run):
        if form == "none":
            receipt = None
        try:
            try:
                await w.step(run, "use")
            finally:
                receipt = await w.step(run, "release")
        except ConnectionError:
            if form == "in the handler":
                return receipt.upper()
        return receipt.upper()

    assert await w.start(main, use=9) == Finished("RELEASE")
    assert w.tried == ["use", "release"]
