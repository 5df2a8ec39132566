"""`Retry(on=...)` retries only some exceptions."""

import asyncio
from datetime import timedelta

import pytest
from workbench import Workbench

from durable_conformance.testing import crash_everywhere
from durable_core import Failed, Finished, GiveUp, Retry, StepFailed
from durable_flow.runtime import revive, start

ON_OS = Retry(attempts=3, on=(OSError,))


class Failing:
    """Raises its errors in turn, and then returns."""

    def __init__(self, *errors):
        self.errors = list(errors)
        self.runs = 0

    def plain(self, *_) -> str:
        self.runs += 1
        if self.errors:
            raise self.errors.pop(0)
        return "done"

    async def asynchronous(self, *_) -> str:
        return self.plain()


class Shop(Workbench):
    def __init__(self, body, **options):
        super().__init__()
        self.body = body
        self.options = options

    async def finish(self):
        await start(self.store, "w/1")
        await self.settle_rounds({"w": self.body}, 5, timedelta(hours=1), **self.options)
        return await self.result("w/1")


def calling(function, **options):
    async def body(run):
        try:
            return await run.step("call", function, **options)
        except StepFailed as failed:
            return failed.kind

    return body


@pytest.mark.parametrize("kind", ["plain", "asynchronous"])
@pytest.mark.parametrize(
    ("errors", "ended", "runs"),
    [
        ([ConnectionError(), OSError()], "done", 3),
        ([OSError()] * 3, "OSError", 3),
        ([ValueError()], "ValueError", 1),
        ([OSError(), KeyError()], "KeyError", 2),
        ([ExceptionGroup("", [OSError(), ExceptionGroup("", [TimeoutError()])])], "done", 2),
        ([ExceptionGroup("", [OSError(), ValueError()])], "ExceptionGroup", 1),
    ],
)
async def test_only_the_named_exceptions_are_retried(kind, errors, ended, runs):
    """RUN-RETRY-ON: any other raises `StepFailed` at once."""
    step = Failing(*errors)
    assert await Shop(calling(getattr(step, kind), retry=ON_OS)).finish() == Finished(ended)
    assert step.runs == runs


async def test_a_step_ends_at_its_time_limit():
    """RUN-RETRY-TIME: the rounds are an hour apart."""
    step = Failing(*[OSError()] * 4)
    retry = Retry(on=(OSError,), give_up_after=timedelta(hours=2))
    assert await Shop(calling(step.plain, retry=retry)).finish() == Finished("OSError")
    assert step.runs == 3


async def test_the_other_exception_is_recorded():
    async def parse() -> str:
        raise ValueError

    assert (await crash_everywhere(calling(parse, retry=ON_OS))).value == "ValueError"


async def test_a_declared_failure_and_giving_up_come_first():
    step = Failing(FileNotFoundError())
    body = calling(step.plain, retry=ON_OS, failures=(FileNotFoundError,))
    assert (await Shop(body).finish(), step.runs) == (Finished("FileNotFoundError"), 1)
    step = Failing(GiveUp("gone"))
    ended = await Shop(calling(step.plain, retry=Retry(on=Exception))).finish()
    assert (type(ended), step.runs) == (Failed, 1)


@pytest.mark.parametrize(("on", "runs"), [(TimeoutError, 2), (ConnectionError, 1)])
async def test_a_timeout_counts_as_timeout_error(on, runs):
    began = []

    async def hang() -> str:
        began.append(True)
        return await asyncio.Future()

    body = calling(hang, retry=Retry(attempts=2, on=on), timeout=timedelta(milliseconds=1))
    assert (await Shop(body).finish(), len(began)) == (Finished("TimeoutError"), runs)


async def test_each_item_is_judged_by_its_own_exception():
    async def body(run):
        ended = await run.each(
            "item", Failing.asynchronous, steps, retry=ON_OS, return_failures=True
        )
        return [getattr(one, "kind", one) for one in ended]

    steps = [Failing(OSError()), Failing(ValueError())]
    assert await Shop(body).finish() == Finished(["done", "ValueError"])


async def test_a_revived_workflow_runs_the_step_again():
    step = Failing(ValueError("bad"), OSError())

    async def body(run):
        return await run.step("call", step.plain, retry=ON_OS)

    shop = Shop(body)
    assert ("bad" in (await shop.finish()).reason, step.runs) == (True, 1)
    assert await revive(shop.store, "w/1")
    assert await shop.finish() == Finished("done")


async def test_a_worker_retries_only_these_too():
    step = Failing(OSError(), ValueError())

    async def body(run):
        return await run.step("call", step.plain)

    assert (type(await Shop(body, retry=ON_OS).finish()), step.runs) == (Failed, 2)


@pytest.mark.parametrize("on", [OSError, [OSError], {OSError}, (OSError,)])
def test_one_class_or_any_collection_works(on):
    assert {Retry(on=on)} == {Retry(on=(OSError,))}


def test_a_union_works():
    assert Retry(on=OSError | KeyError).on == (OSError, KeyError)


@pytest.mark.parametrize("on", ["OSError", OSError(), (OSError, 404), KeyboardInterrupt, callable])
def test_what_is_no_exception_class_is_refused(on):
    with pytest.raises(TypeError, match=r"not a subclass of Exception: write on=\(OSError,\)"):
        Retry(on=on)


def test_no_class_at_all_is_refused():
    with pytest.raises(ValueError, match="is empty"):
        Retry(on=())
