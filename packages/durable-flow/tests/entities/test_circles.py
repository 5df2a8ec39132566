"""A request waits for a workflow that asks the request's key."""

import pytest
from entity_bench import DAY, HOUR, Bench

from durable_core import Finished
from durable_flow import entity, result_of, workflow
from durable_flow.runtime import Run

NAMED = "session/ada/1 and task/1 wait for each other"


class Sessions(Bench):
    """A message waits for the end of its workflow, and `task` reports to a key once it may."""

    def __init__(self, method="ask", key="ada", timeout=None):
        @entity(queue="sessions")
        async def session(run: Run, awaited: str) -> None:
            if awaited:
                await result_of(run, "ended", awaited, object, timeout=timeout)

        @workflow
        async def task(run: Run) -> None:
            await getattr(run, method)("report", session, key, "")

        @workflow
        async def plan(run: Run) -> None:
            await run.child("task", task, 1)

        super().__init__(session, task, plan)
        self.session, self.task, self.plan = session, task, plan

    async def meet(self, first, awaited=None):
        awaited = awaited or self.task
        await awaited.start(self.store, 1)
        await self.session.send(self.store, "ada", awaited.id(1), once=1)
        await self.work(queue=first)
        await self.work(queue="sessions" if first == "default" else "default")

    async def go_on(self, after):
        await self.work(after)
        await self.work(queue="sessions")
        await self.work()
        await self.work(queue="sessions")


@pytest.mark.parametrize("first", ["default", "sessions"])
async def test_the_log_names_both_at_once_and_does_not_go_on(first, caplog):
    """RUN-ENTITY-CIRCLE"""
    bench = Sessions()
    await bench.meet(first)
    assert caplog.text.count(NAMED) == 1
    for _ in range(3):
        await bench.go_on(HOUR)
    assert caplog.text.count(NAMED) <= 2  # once by each


async def test_a_child_that_asks_is_named_at_its_next_look(caplog):
    """RUN-ENTITY-CIRCLE"""
    bench = Sessions()
    await bench.meet("sessions", bench.plan)
    await bench.go_on(HOUR)
    assert NAMED in caplog.text


async def test_a_timeout_ends_the_wait():
    bench = Sessions(timeout=HOUR)
    await bench.meet("sessions")
    await bench.go_on(DAY)
    assert await bench.task.result(bench.store, 1) == Finished(None)


@pytest.mark.parametrize("first", ["default", "sessions"])
@pytest.mark.parametrize(("method", "key"), [("send", "ada"), ("ask", "bob")])
async def test_a_send_or_another_key_is_no_circle(method, key, first, caplog):
    bench = Sessions(method, key)
    await bench.meet(first)
    await bench.go_on(HOUR)
    assert (await bench.status("session/ada/1")).state == "finished"
    assert "each other" not in caplog.text
