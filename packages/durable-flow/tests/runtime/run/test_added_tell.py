"""A `run.tell` that a deploy has added does not replace a newer state, and hides no other."""

import asyncio

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER, Orders

from durable_core import Cancelled, Fenced, Finished, NotEncodable, Retry, StepFailed
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Again, Run, cancel, revive, signal, start, tell

RETRY = Retry(first=HOUR, most=HOUR, attempts=3)


class Shop(Orders):
    """A line of a program is a verb and a name, such as `tell placed`."""

    has_crashed = False

    async def perform(self, run: Run, *lines: str) -> None:
        for verb, name in map(str.split, lines):
            match verb:
                case "tell":
                    await run.tell(f"state: {name}", name)
                case "step":
                    await self.step(run, name)
                case "retry":
                    await self.step(run, name, retry=RETRY)
                case "report":
                    await run.step(name, self.report, name, retry=RETRY)
                case "sleep":
                    await run.sleep(name, 2 * HOUR)
                case _:
                    await run.awaiting(name, bool)

    async def report(self, what: str) -> None:
        tell(self.apply(what))

    def program(self, *lines: str):
        async def order(run: Run) -> None:
            await self.perform(run, *lines)

        return order

    async def deploy(self, new, **outages):
        self.outages.update(outages)
        await signal(self.store, ORDER, "delivered", True)
        return await self.force(new)

    async def force(self, new):
        """Runs new code, also if it has added or removed a step."""
        await self.work(new, hours=2)
        if await self.held():
            await revive(self.store, ORDER, force=True)
        return await self.work(new)

    async def stream(self) -> list[object]:
        return [entry.value for entry in await self.store.checkpointer.published(ORDER)]

    def crash_at(self, method: str, name: str) -> None:
        """Ends the pass at the store's first write under a name, as a crash does."""
        real = getattr(self.store.checkpointer, method)

        async def write(holder, key, *args, **options):
            if key != name:
                return await real(holder, key, *args, **options)
            setattr(self.store.checkpointer, method, real)
            self.has_crashed = True
            raise Fenced(holder.workflow, holder.token)

        setattr(self.store.checkpointer, method, write)

    async def interrupt_shipping(self) -> None:
        self.outages["ship"] = 1
        await start(self.store, ORDER)
        await self.work(self.program("tell packed", "step ship"), hours=1)


@pytest.fixture
def shop(policy):
    return Shop(policy)


OLD = ("step charge", "step ship", "tell shipped", "await delivered")


@pytest.mark.parametrize("position", range(3))
@in_turn(
    pytest.mark.parametrize(
        "added",
        [
            ["tell placed"],
            ["tell placed", "tell paid"],
            ["step audit", "tell placed"],
            ["tell placed", "step audit", "tell paid"],
        ],
        ids=", ".join,
    ),
    POLICIES,
)
async def test_an_added_tell_does_not_replace_a_newer_state(shop, added, position):
    """RUN-ADDED-TELL"""
    await shop.run(shop.program(*OLD))
    new = shop.program(*OLD[:position], *added, *OLD[position:], "sleep trial", "tell done")
    assert await shop.deploy(new) == Finished(None)
    assert await shop.stream() == ["shipped", "done"]


async def test_an_added_tell_of_a_plain_workflow_does_not_replace_a_newer_state(shop):
    @workflow
    def order(run: BlockingRun) -> None:
        run.tell("state: placed", "placed")
        run.tell("state: shipped", "shipped")
        run.awaiting("delivered", bool)

    await shop.run(shop.program("tell shipped", "await delivered"))
    assert await shop.deploy(order) == Finished(None)
    assert await shop.stream() == ["shipped"]


@in_turn(pytest.mark.parametrize("outages", [0, 1]), POLICIES)
async def test_an_added_tell_does_not_replace_what_a_later_step_has_published(shop, outages):
    await shop.run(shop.program("report ship", "await delivered"), ship=outages)
    await shop.deploy(shop.program("tell placed", "report ship", "await delivered"))
    assert await shop.stream() == ["ship"]


@in_turn(pytest.mark.parametrize("verb", ["step", "retry"]), POLICIES)
async def test_an_added_step_that_fails_between_them_changes_nothing(shop, verb):
    await shop.run(shop.program(*OLD))
    new = shop.program("tell placed", f"{verb} audit", "tell paid", *OLD)
    assert await shop.deploy(new, audit=1) == Finished(None)
    assert await shop.stream() == ["shipped"]


@pytest.mark.parametrize("other", [["step bill", "step mail"], ["sleep due", "step mail"]])
@in_turn(pytest.mark.parametrize("is_first", [True, False]), POLICIES)
async def test_a_tell_that_is_added_to_a_branch_does_not_replace_its_state(shop, other, is_first):
    def version(*lines):
        async def order(run: Run) -> None:
            branches = [lines, other] if is_first else [other, lines]
            await asyncio.gather(*(shop.perform(run, *branch) for branch in branches))

        return order

    await shop.run(version(*OLD))
    assert await shop.deploy(version("tell placed", *OLD)) == Finished(None)
    assert await shop.stream() == ["shipped"]


async def test_the_value_of_a_withheld_tell_is_checked(shop):
    async def order(run: Run) -> None:
        with pytest.raises(NotEncodable):
            await run.tell("state: placed", object())
        await shop.perform(run, *OLD)

    await shop.run(shop.program(*OLD))
    assert await shop.deploy(order) == Finished(None)


# The twins: programs of the same shape, whose entries all have to be published.


async def test_an_added_tell_that_is_the_newest_state_is_published(shop):
    """RUN-ADDED-TELL"""
    await shop.run(shop.program("tell placed", "step charge", "step pack", "await delivered"))
    new = ["tell placed", "step charge", "tell paid", "step pack", "tell packed", "await delivered"]
    await shop.deploy(shop.program(*new))
    assert await shop.stream() == ["placed", "paid", "packed"]


@in_turn(pytest.mark.parametrize("method", ["publish", "record"]), POLICIES)
async def test_a_tell_that_a_crash_has_interrupted_is_published(shop, method):
    order = shop.program("tell placed", *OLD)
    shop.crash_at(method, "state: shipped")
    await shop.run(order)
    assert shop.has_crashed
    assert await shop.deploy(order) == Finished(None)
    assert list(dict.fromkeys(await shop.stream())) == ["placed", "shipped"]


@pytest.mark.parametrize("late", ["a", "b"])
async def test_a_branch_publishes_although_another_has_got_further(shop, late):
    async def branch(run: Run, name: str) -> None:
        if name == late:
            await shop.perform(run, f"retry {name}")
        await shop.perform(run, f"tell {name}", f"step after-{name}")

    async def order(run: Run) -> None:
        await asyncio.gather(branch(run, "a"), branch(run, "b"))

    assert await shop.run(order, **{late: 1}) == Finished(None)
    assert await shop.stream() == sorted("ab", key=late.__eq__)


@pytest.mark.parametrize("late", ["a", "b"])
async def test_a_branch_publishes_a_tell_that_a_crash_has_interrupted(shop, late):
    async def order(run: Run) -> None:
        await asyncio.gather(*(shop.perform(run, f"tell {name}", f"tell {name}2") for name in "ab"))

    shop.crash_at("record", f"state: {late}")
    assert await shop.run(order) == Finished(None)
    assert shop.has_crashed
    assert set(await shop.stream()) == {"a", "a2", "b", "b2"}


@in_turn(
    pytest.mark.parametrize("then", [[], ["await paid"], ["sleep trial", "tell done"]]), POLICIES
)
async def test_a_removed_tell_does_not_hide_the_later_ones(shop, then):
    """RUN-ADDED-TELL: the first pass has recorded nothing after it."""
    await shop.interrupt_shipping()
    await shop.force(shop.program("step ship", "tell shipped", "tell billed", *then))
    done = ["done"] if "tell done" in then else []
    assert await shop.stream() == ["packed", "shipped", "billed", *done]


async def test_a_removed_tell_does_not_put_another_behind_what_a_step_has_published(shop):
    await shop.interrupt_shipping()
    await shop.force(shop.program("step ship", "tell shipped", "report bill"))
    assert await shop.stream() == ["packed", "shipped", "bill"]


async def test_a_tell_follows_one_that_no_replay_reaches_inside_a_step(shop):
    async def order(run: Run) -> None:
        async def pack() -> None:
            await shop.perform(run, "tell packing", "step wrap")

        await run.step("pack", pack)
        await shop.perform(run, "retry ship", "tell shipped", "report bill")

    assert await shop.run(order, wrap=1, ship=1) == Finished(None)
    assert await shop.stream() == ["packing", "shipped", "bill"]


async def test_each_iteration_publishes_its_states(shop):
    async def order(run: Run):
        await shop.perform(run, "tell due", "sleep night", "tell done")
        return None if await run.input(int | None) else Again(1)

    await shop.run(order)
    assert await shop.stream() == ["due", "done"] * 2


@in_turn(pytest.mark.parametrize("is_cancelled", [True, False]), POLICIES)
async def test_a_handler_that_leaves_the_history_publishes_its_state(shop, is_cancelled):
    async def order(run: Run) -> None:
        try:
            await shop.perform(run, "retry audit", *OLD)
        except Cancelled, StepFailed:
            await shop.perform(run, "tell stopped", "step refund")
            raise

    await shop.run(shop.program(*OLD))
    if is_cancelled:
        await cancel(shop.store, ORDER, give_up="ship")  # or it is refused
    await shop.deploy(order, audit=3)
    assert await shop.stream() == ["shipped", "stopped"]


async def test_a_newer_entry_is_found_beyond_the_first_page_of_the_stream(tune):
    """RUN-ADDED-TELL"""
    tune(entries_in_stream_page=1)
    shop = Shop()
    await shop.run(shop.program("tell placed", "tell shipped", "await delivered"))
    await shop.deploy(shop.program("tell placed", "tell paid", "tell shipped", "await delivered"))
    assert await shop.stream() == ["placed", "shipped"]
