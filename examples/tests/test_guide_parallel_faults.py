"""Each form of the guide to parallel work, with a fault at each write of a running worker."""

import asyncio
import inspect
import itertools
from collections import Counter
from contextlib import AsyncExitStack, suppress
from datetime import timedelta
from functools import partial

import pytest

import durable_core
import durable_flow.runtime
from conformance.scenarios.programs.virtual_time import VirtualClock, virtual_time
from durable_conformance.memory import Memory, MemoryDurable
from durable_core import Cancelled, Failed, Finished, NotAsked, Retry
from durable_flow import GiveUp, workflow
from durable_flow.runtime import Run, Worker, WorkflowCache
from examples.tests.pages import Page

TICK = timedelta(seconds=0.02)  # in place of a minute or a day of the guide
TWICE = Retry(TICK, attempts=2)
LEASE = timedelta(seconds=2)
ITEMS = ["a", "b", "c"]
CONFIRMED = ["confirmed a", "confirmed b", "confirmed c"]
WITHOUT_B = ["confirmed a", "unknown", "confirmed c"]
WRITES = {"record", "supply", "arrive", "start_many", "pause", "finish", "fail", "revive"}
CACHES = {
    "replayed": None,
    "cached": WorkflowCache(min_records=0, defer_cleanup=True),  # also inside `finally`
}
# For each form: the effect that may be down, and the results if none is, and if that one is.
FORMS = {
    "chapter": ("count_words b", [3], [3]),
    "trip": ("find_hotel b", *2 * [[["a flight to b", "a hotel in b"]]]),
    "excursions": ("confirm b", [CONFIRMED], [WITHOUT_B]),
    "tour": ("confirm b", [CONFIRMED], [CONFIRMED]),
    "package": ("confirm b", [True], [False]),
    "large_package": ("confirm b", [True], [False]),
    "first_offer": (
        "find_hotel a",
        [f"bought a hotel in {town}" for town in "abc"],
        ["no offer", *(f"bought a hotel in {town}" for town in "bc")],
    ),
    "cruise": ("reserve b", [CONFIRMED], [WITHOUT_B]),
}
FAILING = ("chapter", "trip", "tour")  # the others go on after a failure
SAGAS = ("package", "large_package")  # which finish after a cancellation
STEPS = (
    "count_words",
    "find_flight",
    "find_hotel",
    "reserve",
    "confirm",
    "release",
    "buy",
    "notify",
)
FAULTS = ("crash", "cancel", "crash and cancel", "deadline")
KEYS = itertools.count()


class Trial:
    """One run of a form inside an order that refunds when it is cancelled.

    The fault comes before write number `at`, or the deadline after so many ticks. An operator
    mends the outage and revives the order if it has failed; with "crash and cancel", cancels it.
    """

    def __init__(self, form, fault, at, is_down, error=ConnectionError):
        self.form, self.fault, self.at, self.is_down = form, fault, at, is_down
        self.error = error
        self.key = next(KEYS)
        self.down = {FORMS[form][0]} if is_down else set()
        self.effects = []
        self.writes = self.revivals = 0
        self.values = set()  # that the form has returned, on any pass after the next record
        self.is_struck = False
        self.page = page = Page("parallel", retry=TWICE).add_file("refunds_by_hand.py")
        page["timedelta"] = lambda minutes=0, days=0: (minutes + days) * TICK
        for name in STEPS:
            page[name] = self.observed(name, page[name])
        self.order = page[form] if form in SAGAS else self.order_around(page[form])

    def __repr__(self):
        return f"<{self.fault} at {self.at}, down: {self.is_down}, {self.effects}>"

    def observed(self, name, function):
        async def step(item, *key):
            await asyncio.sleep(TICK.total_seconds() * (1 + ord(item[-1]) % 3) / 2)
            if f"{name} {item}" in self.down:
                raise self.error("the service is down")
            if name == "release":
                self.down.clear()  # so a failed step that ran again would take effect
            self.effects.append(f"{name} {item}")
            return await function(item, *key)

        step.__annotations__ = function.__annotations__
        return step

    def order_around(self, form):
        async def note(effect: str) -> None:
            self.effects.append(effect)

        async def work(run):
            value = await form.__wrapped__(run, "b" if self.form == "trip" else ITEMS)
            await run.step("invoice", note, "invoice")
            self.values.add(repr(value))
            await run.sleep("rest", TICK)

        async def plain(run: Run) -> None:
            try:
                await work(run)
            except Cancelled:
                await run.step("refund", note, "refund")
                raise

        async def around_group(run: Run) -> None:
            try:
                await work(run)
            except* Cancelled:
                await run.step("refund", note, "refund")
                raise

        function = around_group if self.form in ("trip", "cruise") else plain
        return workflow(name="order", retry=TWICE)(function)

    async def play(self, open_store, cache):
        async with AsyncExitStack() as stack:
            self.client = await stack.enter_async_context(open_store())
            deadline = self.at * TICK if self.fault == "deadline" else None
            value = [ITEMS] if self.form in SAGAS else []
            workflows = [self.order, self.page["arrangement"], self.page["part"]]
            await self.order.start(self.client, self.key, *value, deadline=deadline)
            ending = asyncio.create_task(self.operate())
            while not ending.done():
                store = await stack.enter_async_context(open_store())
                worker = Worker(store, cache=cache)
                running = asyncio.create_task(worker.run(workflows))
                with pytest.MonkeyPatch.context() as patch:
                    self.intercept(patch, store, running)
                    await asyncio.wait([running, ending], return_when=asyncio.FIRST_COMPLETED)
                    worker.drain()
                    with suppress(asyncio.CancelledError):
                        await running
            if deadline is not None:
                records = await self.client.checkpointer.load(self.order.id(self.key))
                self.is_struck = durable_core.keys.CANCEL in records
        self.check(ending.result())

    def intercept(self, patch, store, running):
        async def call(name, method, /, *arguments, **options):
            if name in WRITES:
                self.writes += 1
                if self.writes == self.at and self.fault != "deadline":
                    self.is_struck = True
                    if "cancel" in self.fault:
                        await self.cancel()
                    if "crash" in self.fault:
                        running.cancel()
            if running.cancelling():
                raise ConnectionError("this process is dead")
            return await method(*arguments, **options)

        for part in (store, store.checkpointer, store.scheduler):
            for name, _ in inspect.getmembers(type(part), inspect.iscoroutinefunction):
                if not name.startswith("_"):
                    patch.setattr(part, name, partial(call, name, getattr(part, name)))

    async def cancel(self):
        with suppress(NotAsked):  # it has finished
            await self.order.cancel(self.client, self.key)

    async def operate(self):
        async with asyncio.timeout(120):
            while True:
                await asyncio.sleep(0.2)
                match ended := await self.order.result(self.client, self.key):
                    case None:
                        pass
                    case Failed(cancelled=False) if "cancel" in self.fault and self.is_struck:
                        pass  # a worker has yet to act on it
                    case Failed(cancelled=False) if self.fault == "crash and cancel":
                        await self.cancel()
                    case Failed(cancelled=False) if self.revivals < 2:
                        self.down.clear()
                        self.revivals += 1
                        await durable_flow.runtime.revive(self.client, self.order.id(self.key))
                    case _:
                        return ended

    def done(self, step):
        return {one.split()[-1] for one in self.effects if one.startswith(f"{step} ")}

    def check(self, ended):
        has_crashed = "crash" in self.fault
        times = Counter(one for one in self.effects if one != "notify still booking")
        assert max(times.values(), default=0) <= 1 + has_crashed, self
        # the guide says that a crash may cost revived children a second `revive`
        has_revived_child = self.form == "tour" and self.revivals > 0
        may_fail = self.is_down and self.form in FAILING
        assert self.revivals <= may_fail + (has_revived_child and has_crashed), self
        assert len(self.values) <= 1, self
        assert self.values <= set(map(repr, FORMS[self.form][1 + self.is_down])), self
        if self.form in SAGAS:
            self.check_saga(ended)
        elif isinstance(ended, Finished):
            assert self.effects[-1] == "invoice", self
            assert "refund" not in times, self
        else:
            assert ended.cancelled, self
            assert self.fault != "crash", self
            assert self.effects[-1:] == ["refund"], self
        if self.form == "first_offer":
            assert len(self.done("buy")) <= 1, self

    def check_saga(self, ended):
        if ended == Finished(True):
            assert (self.done("confirm"), self.done("release")) == (set(ITEMS), set()), self
            return
        assert ended == Finished(False), self
        assert self.is_down or self.fault != "crash", self
        assert self.done("release") == set(ITEMS), self
        later = itertools.dropwhile(lambda one: "release" not in one, self.effects)
        assert all(one.startswith("release") for one in later), self


def sweep(form, fault, is_down, cache, stride=1, error=ConnectionError):
    """Lets the fault come later and later, until the order has ended before it."""

    async def play(trial):
        await trial.play(partial(MemoryDurable, memory=Memory(VirtualClock()), lease=LEASE), cache)

    for at in itertools.count(1, stride):
        with virtual_time(at) as runner:
            runner.run(play(trial := Trial(form, fault, at, is_down, error)))
        if not trial.is_struck:
            assert at > 1
            return


@pytest.mark.slow
@pytest.mark.parametrize("form", FORMS)
def test_a_form_withstands_some_faults_of_each_kind(form, caplog):
    for fault, cache in zip(FAULTS, itertools.cycle(CACHES.values())):
        sweep(form, fault, True, cache, stride=7)
    assert "asyncio.CancelledError" not in caplog.text
    assert "as_completed" not in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("form", "fault", "down"),
    [
        ("package", "crash", "reserve b"),
        ("package", "deadline", "confirm b"),
        ("large_package", "cancel", "reserve b"),
        ("large_package", "crash and cancel", "confirm b"),
    ],
)
def test_a_saga_whose_step_gives_up_confirms_nothing_after_a_release(
    form, fault, down, monkeypatch
):
    monkeypatch.setitem(FORMS, form, (down, [True], [False]))
    sweep(form, fault, True, None, stride=7, error=GiveUp)


@pytest.mark.slow
def test_no_crash_repeats_the_step_of_a_child_that_has_returned_its_give_up():
    """The crash that matters comes between the message to the parent and the child's own end."""
    sweep("large_package", "crash", True, None, error=GiveUp)
