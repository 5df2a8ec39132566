"""Many children, a few at a time; and children in another queue."""

import pytest
from shop import HOUR, Shop
from workbench import Workbench

from durable_conformance.testing import MemoryDurable, crash_everywhere, replay
from durable_core import Cancelled, Failed, Finished, GiveUp, StepFailed
from durable_core.codec import JsonCodec
from durable_flow.runtime import Run, Worker, cancel, revive, start, workflows


@pytest.fixture(params=[pytest.param(50, id="no groups"), pytest.param(2, id="groups")])
def most(request, tune):
    tune(children_without_group=request.param)
    tune(children_in_sequence=2)
    return request.param


class Squares(Shop):
    """Children that take an hour, and fail for the numbers in `bad`."""

    def __init__(self, **options):
        super().__init__()
        self.bad = set()
        self.options = {"at_once": 3, **options}
        self.bodies = {"parent": self.parent, "square": self.square}

    async def parent(self, run: Run):
        try:
            squares = await run.children("item", "square", range(7), returns=int, **self.options)
        except Cancelled:
            await run.step("undo", self.note, "undone")
            raise
        return [one.key if isinstance(one, StepFailed) else one for one in squares]

    async def square(self, run: Run):
        number = await run.input(int)
        await run.step("note", self.note, number)
        await run.sleep("work", HOUR)
        if number in self.bad:
            raise GiveUp(f"bad {number}")
        return number**2

    async def run_out(self):
        """Returns the most children that ran at the same time."""
        peak = 0
        while await self.result("parent") is None:
            await self.settle(self.bodies, HOUR)
            peak = max(peak, len(await workflows(self.store, prefix="square/", state="sleeping")))
        return peak


async def test_children_run_a_few_at_a_time(most):
    """RUN-CHILDREN: each once, and no workflow has too many."""
    shop = Squares()
    await start(shop.store, "parent")
    assert await shop.run_out() == 3
    assert await shop.result("parent") == Finished([number**2 for number in range(7)])
    assert sorted(shop.log) == list(range(7))
    for listed in await workflows(shop.store):
        records = await shop.store.checkpointer.load(listed.workflow)
        assert sum(key.startswith("child:") for key in records) <= most
    assert await replay(shop.store, "parent", shop.parent)


async def test_a_failed_child_stops_no_other_and_is_revived_with_its_parent(most):
    """RUN-CHILDREN: the others do not run again."""
    shop = Squares()
    shop.bad = {1, 4}
    await start(shop.store, "parent")
    await shop.run_out()
    assert "bad" in (await shop.result("parent")).reason
    shop.bad.clear()
    await revive(shop.store, "parent")
    await shop.run_out()
    assert await shop.result("parent") == Finished([number**2 for number in range(7)])
    assert sorted(shop.log) == list(range(7))


async def test_a_text_is_not_taken_for_a_list_of_items():
    shop = Squares()

    async def parent(run):
        return await run.children("squares", "square", "123", returns=int)

    await start(shop.store, "parent")
    await shop.settle({"parent": parent}, HOUR)
    assert "pass a list" in (await shop.result("parent")).reason
    assert await workflows(shop.store, prefix="square/") == []


async def test_failures_can_be_returned(most):
    shop = Squares(return_failures=True)
    shop.bad = {1, 4}
    await start(shop.store, "parent")
    await shop.run_out()
    assert await shop.result("parent") == Finished([0, "item 1", 4, 9, "item 4", 25, 36])


async def test_a_cancellation_ends_the_running_children_and_starts_no_more(most):
    shop = Squares()
    await start(shop.store, "parent")
    await shop.settle(shop.bodies)
    await cancel(shop.store, "parent", "stop")
    await shop.settle(shop.bodies)
    assert await shop.result("parent") == Failed("stop", cancelled=True)
    assert shop.log[3:] == ["undone"]
    assert {listed.state for listed in await workflows(shop.store)} == {"finished"}


@pytest.mark.slow
async def test_children_survive_every_crash():
    async def body(run: Run) -> list[int]:
        return await run.children("item", "square", [1, 2, 3], returns=int, at_once=2)

    answers = {"item 0": 1, "item 1": 4, "item 2": 9}
    assert (await crash_everywhere(body, answers)).value == [1, 4, 9]


async def test_a_child_runs_and_is_revived_in_its_queue():
    """RUN-CHILD-QUEUE: the workers of the parent's queue never see it."""
    shop = Squares()
    shop.bad = {3}
    gpu = MemoryDurable(memory=shop.store.memory, queue="gpu")

    async def parent(run: Run):
        return await run.child("child", "square/3", 3, returns=int, queue="gpu")

    async def settle():
        for _ in range(2):
            await shop.settle({"parent": parent}, HOUR)
            await Worker(gpu).settle({"square": shop.square})
        await shop.settle({"parent": parent})

    await start(shop.store, "parent")
    await settle()
    assert "bad 3" in (await shop.result("parent")).reason
    shop.bad.clear()
    await revive(shop.store, "parent")
    await settle()
    assert await shop.result("parent") == Finished(9)


async def test_a_cancellation_does_not_wait_for_a_child_that_a_crash_left_unstarted():
    """RUN-CHILD-QUEUE: no worker of the parent's queue could end it."""
    shop = Shop()

    async def parent(run: Run):
        await run.child("child", "square/3", 3, returns=int, queue="gpu")

    await start(shop.store, "parent")
    await shop.store.checkpointer.supply("square/3", "parent:", ["parent", "child"])
    await cancel(shop.store, "parent", "stop")
    await shop.settle({"parent": parent})
    assert await shop.result("parent") == Failed("stop", cancelled=True)
    assert await workflows(shop.store, prefix="square/") == []


@pytest.mark.slow
async def test_ten_times_the_children_load_about_ten_times_the_records():
    """RUN-CHILDREN: also when they end one by one, and each wakeup replays."""
    loaded = []

    class CountingCodec(JsonCodec):
        def decode(self, text):
            loaded[-1] += 1
            return super().decode(text)

    async def child(run: Run):
        await run.sleep("work", HOUR + await run.input(int) * HOUR / 10_000)

    async def parent(run: Run):
        await run.children("item", "child", range(await run.input(int)), returns=object)

    for count in 100, 1_000:
        loaded.append(0)
        shop = Workbench(codec=CountingCodec())
        await start(shop.store, "parent", count)
        while await shop.result("parent") is None:
            await shop.settle({"parent": parent, "child": child}, HOUR / 3)
    assert 0 < loaded[1] < 15 * loaded[0]


@pytest.mark.parametrize("options", [{}, {"tags": {"team": "maths"}}])
@pytest.mark.parametrize("changes", [{"queue": "default"}, {"return_failures": True}])
async def test_a_group_whose_start_met_a_deploy_may_have_another_queue(
    options, changes, monkeypatch, tune
):
    """RUN-CHILDREN: it is still refused if anything else differs."""
    tune(children_without_group=4)
    shop = Squares(**options)
    record = shop.store.checkpointer.record

    async def stop_before_a_child_is_recorded(holder, key, *rest, **options):
        if holder.workflow == "parent" and key.startswith("child:"):
            raise GiveUp("the deploy")
        return await record(holder, key, *rest, **options)

    await start(shop.store, "parent")
    with monkeypatch.context() as patched:
        patched.setattr(shop.store.checkpointer, "record", stop_before_a_child_is_recorded)
        await shop.settle(shop.bodies)
    await revive(shop.store, "parent")
    shop.options |= changes
    await shop.run_out()
    ended = await shop.result("parent")
    if "queue" in changes:
        assert ended == Finished([number**2 for number in range(7)])
    else:
        assert "another input" in ended.reason
