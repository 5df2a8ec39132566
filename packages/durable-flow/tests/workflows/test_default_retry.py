"""`@workflow(retry=)`: which steps get the policy, and what a deploy of it does."""

import ast
import asyncio
from contextlib import suppress
from datetime import timedelta
from pathlib import Path

import pytest
from killing import World

import durable_flow.runtime
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere, simulate, skip_time
from durable_core import Finished, OutcomeUnknown, Retry, StepFailed
from durable_core.errors import GiveUp, Misconfigured
from durable_flow import BlockingRun, Limit, Saga, Undone, workflow
from durable_flow.graph import Node, compute
from durable_flow.runtime import Run, Worker

THRICE = Retry(attempts=3)
DAY = timedelta(days=1)


class Service:
    """Fails so many times, and then answers."""

    def __init__(self, failures=1000):
        self.failures = failures
        self.calls = 0

    async def call(self, *_arguments: object) -> str:
        self.calls += 1
        if self.calls <= self.failures:
            raise ConnectionError("no reply")
        return "done"


@pytest.fixture
def store():
    return MemoryDurable(clock=ManualClock())


async def ending(store, flow, *others):
    await flow.start(store, 1)
    return await skip_time(store, [flow, *others], until=flow.id(1))


def naming_the_error(call, retry=THRICE):
    @workflow(retry=retry)
    async def w(run: Run) -> str:
        try:
            return await call(run)
        except* Exception as group:
            name = type(group.exceptions[0]).__name__
        return name

    return w


CALLS = {
    "step": lambda run, function: run.step("call", function),
    "each": lambda run, function: run.each("call", function, [1]),
    "node": lambda run, function: compute(run, Node("call", function)),
    "limit": lambda run, function: run.step("call", function, limit=Limit("l", at_once=1)),
    "cancellable": lambda run, function: run.step("call", function, cancellable=True),
    "failures": lambda run, function: run.step("call", function, failures=(KeyError,)),
    "repeatable": lambda run, function: run.step("call", function, at_most_once=False),
}


@pytest.mark.parametrize("kind", CALLS)
async def test_a_step_without_a_policy_has_that_of_its_workflow(store, kind):
    """RUN-DEFAULT-RETRY"""
    service = Service()
    flow = naming_the_error(lambda run: CALLS[kind](run, service.call))
    assert await ending(store, flow) == Finished("StepFailed")
    assert service.calls == 3


@pytest.mark.parametrize("method", ["step", "each"])
@pytest.mark.parametrize(
    ("options", "error", "calls"),
    [
        ({"retry": None}, ConnectionError, 1),
        ({"retry": Retry(attempts=2)}, StepFailed, 2),
        ({"at_most_once": True}, OutcomeUnknown, 1),
    ],
)
async def test_the_options_of_a_step_win(store, method, options, error, calls):
    """RUN-DEFAULT-RETRY"""
    service = Service()
    flow = naming_the_error(lambda run: getattr(run, method)("call", service.call, [1], **options))
    assert await ending(store, flow) == Finished(error.__name__)
    assert service.calls == calls


@pytest.mark.parametrize("cached", [False, True])
async def test_a_def_workflow_has_it_too(store, cached):
    first, second, third = Service(2), Service(2), Service()

    @workflow(retry=THRICE, cached=cached)
    def w(run: BlockingRun) -> list[str]:
        done = [run.step("first", first.call), *run.each("second", second.call, [1])]
        try:
            run.step("third", third.call, retry=None)
        except ConnectionError:
            return done
        return []

    assert await ending(store, w) == Finished(["done", "done"])
    assert [first.calls, second.calls, third.calls] == [3, 3, 1]


async def test_a_function_of_the_library_gets_it_as_a_step_of_the_application(store):
    flow = naming_the_error(
        lambda run: run.step(
            "signal", durable_flow.runtime.signal, None, "a/1", "b", 1, returns=object
        )
    )
    assert await ending(store, flow) == Finished("StepFailed")


async def test_a_child_does_not_inherit_it(store):
    service = Service()

    @workflow
    async def child(run: Run) -> str:
        try:
            return await run.step("call", service.call)
        except ConnectionError:
            return "fallback"

    parent = naming_the_error(lambda run: run.child("child", child, 1))
    assert await ending(store, parent, child) == Finished("fallback")
    assert service.calls == 1


@pytest.mark.slow
async def test_an_undo_and_a_finish_outlast_it(store):
    undo, finish = Service(30), Service(30)

    @workflow(retry=THRICE)
    async def w(run: Run) -> str:
        with suppress(Undone):
            async with Saga(run) as saga:
                saga.undo("refund", undo.call)
                raise GiveUp("refused")
        async with Saga(run) as saga:
            return await saga.finish("ship", finish.call)

    assert await ending(store, w) == Finished("done")
    assert [undo.calls, finish.calls] == [31, 31]


async def test_count_lost_covers_the_application_s_steps_and_not_the_library_s(monkeypatch):
    """A kill at any write, and so also in `tell`, `tag` and `reply`, fails only the step."""
    endings = set()
    for writes in range(14):
        with monkeypatch.context() as patch:
            world = World(patch)
            world.kills = False

            @workflow(retry=Retry(attempts=1, count_lost=True), limit=Limit("l", per_hour=9))
            async def w(run: Run) -> str:
                await run.tell("tell", 1)
                await run.tag("tag", {"a": "b"})
                await run.reply((await run.receive("ask", str, after=None))[0], 1)
                try:
                    return await run.step("work", world.work)  # noqa: B023
                except StepFailed as failed:
                    return failed.kind

            await w.send(world.store, 1, "hello", start=None)
            await world.run_worker([w], writes)
            endings.add((await world.settle([w])).value)
            assert len(world.begun) <= 1
    assert endings == {"work", "AttemptLost"}


async def test_it_stores_what_the_same_policy_on_the_step_stores():
    histories = []
    for of_workflow, of_step in (THRICE, {}), (None, {"retry": THRICE}):
        store, call = MemoryDurable(clock=ManualClock()), Service(2).call
        flow = naming_the_error(lambda run: run.step("call", call, **of_step), of_workflow)  # noqa: B023
        assert await ending(store, flow) == Finished("done")
        histories.append(list(await store.checkpointer.load("w/1")))
    assert histories[0] == histories[1]


def with_fallback(service, retry):
    @workflow(retry=retry)
    async def w(run: Run) -> str:
        try:
            found = await run.step("call", service.call)
        except ConnectionError:
            found = "fallback"
        await run.sleep("pause", DAY)
        return found

    return w


@pytest.mark.parametrize(
    ("before", "after", "result", "calls"),
    [(None, THRICE, "fallback", 1), (THRICE, None, "done", 2), (THRICE, Retry(), "done", 2)],
    ids=["added after a caught exception", "removed in a backoff", "changed in a backoff"],
)
async def test_a_deploy_may_change_it(store, before, after, result, calls):
    service = Service(1)
    old = with_fallback(service, before)
    await old.start(store, 1)
    await Worker(store).settle([old])
    assert service.calls == 1
    assert await skip_time(store, [with_fallback(service, after)], until="w/1") == Finished(result)
    assert service.calls == calls


async def test_a_deploy_may_add_it_while_the_worker_retries_the_workflow(store):
    service = Service(3)

    async def w(run: Run) -> str:
        return await run.step("call", service.call)

    await workflow(w).start(store, 1)
    await Worker(store).settle([workflow(w)])
    assert service.calls == 1
    assert await skip_time(store, [workflow(w, retry=THRICE)], until="w/1") == Finished("done")


async def test_the_test_helpers_see_it():
    async def scenario(sim):
        await w.start(sim.store, 1)
        assert await sim.run(until="w/1") == Finished("done")

    async def call() -> str:
        await asyncio.sleep(0)
        return "done"

    w = naming_the_error(lambda run: run.step("call", call), Retry())
    await simulate(scenario, [w], skip=["cancel"])
    assert (await crash_everywhere(w, raise_once=True)).value == "done"
    w = naming_the_error(lambda run: run.step("call", call), THRICE)
    with pytest.raises(AssertionError, match="StepFailed"):
        await simulate(scenario, [w], skip=["cancel"])


@pytest.mark.parametrize("wrong", [3, True, Retry, Retry.forever])
def test_anything_but_a_policy_is_refused_at_the_definition(wrong):
    with pytest.raises(Misconfigured, match=r"workflow w has retry=.*write retry=Retry\(\)"):
        naming_the_error(None, wrong)


@pytest.mark.slow
def test_each_step_of_the_library_names_its_policy():
    """Only a graph's nodes get the application's. A saga passes its own among `**options`."""
    unnamed = {"graph/_graph.py", "_saga/finishing.py", "_saga/undoing.py"}
    found = set()
    for package in "core", "flow", "ai":
        root = Path(__file__).parents[3] / f"durable-{package}/src/durable_{package}"
        for file in root.rglob("*.py"):
            code = file.read_text("utf-8")
            for call in ast.walk(ast.parse(code)) if "run.step(" in code else ():
                is_step = isinstance(call, ast.Call) and ast.unparse(call.func).endswith("run.step")
                if is_step and all(one.arg != "retry" for one in call.keywords):
                    found.add(file.relative_to(root).as_posix())
    assert found == unnamed
