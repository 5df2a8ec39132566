"""A retry loop that repeats the names of several calls ends alike in every pass."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, Orders, cancelled

from durable_core import Finished, Retry
from durable_core.errors import DuplicateStep
from durable_flow import workflow

ALWAYS = 99


class Shop(Orders):
    """`slow` is a step that still runs when its siblings have ended."""

    slow = ""

    async def do(self, what: str) -> str:
        for _ in range(100 if what == self.slow else 1):
            await asyncio.sleep(0)
        return self.apply(what)

    def note(self, _data):
        return self.apply("note")

    async def steps(self, run, *names):
        for name in names:
            await self.step(run, name)

    async def retry(self, run, shape):
        """Returns whether one of three rounds has succeeded."""
        for _ in range(3):
            with suppress(ConnectionError):  # also in an exception group
                await shape(self, run)
                return True
        return False

    def order(self, shape):
        async def order(run):
            is_booked = await self.retry(run, shape)
            if not is_booked:
                await self.step(run, "refund")
            await run.sleep("think", HOUR)
            await run.sleep("think again", HOUR)
            return is_booked

        return order


@pytest.fixture
def shop(policy):
    return Shop(policy)


async def two_steps(shop, run):
    await asyncio.gather(shop.step(run, "a"), shop.step(run, "b"))


async def three_steps(shop, run):
    await asyncio.gather(shop.step(run, "a"), shop.step(run, "b"), shop.step(run, "c"))


async def helpers(shop, run):
    await asyncio.gather(shop.steps(run, "a"), shop.steps(run, "b", "c"))


async def nested(shop, run):
    await asyncio.gather(shop.step(run, "c"), two_steps(shop, run))


async def other_calls(shop, run):
    await asyncio.gather(
        two_steps(shop, run),
        run.now("now"),
        run.sleep("pause", timedelta(0)),
        run.each("page", shop.do, ["c", "d"]),
        run.transact("note", shop.note, str),
    )


async def task_group(shop, run):
    async with asyncio.TaskGroup() as group:
        for name in "abc":
            group.create_task(shop.step(run, name))


async def sequence(shop, run):
    await shop.steps(run, "a", "b")


@in_turn(
    pytest.mark.parametrize("shape", [two_steps, three_steps, helpers, nested, other_calls]),
    pytest.mark.parametrize(
        ("a", "b", "slow"),
        [(1, 1, ""), (ALWAYS, 0, ""), (0, ALWAYS, ""), (1, 0, "b"), (2, 1, "b"), (ALWAYS, 0, "b")],
    ),
    POLICIES,
)
async def test_every_pass_leaves_the_loop_alike(shop, shape, a, b, slow):
    """RUN-STEP-NAME: the siblings of a failed step may not have returned yet."""
    shop.slow = slow
    is_booked = ALWAYS not in (a, b)

    assert await shop.run(shop.order(shape), a=a, b=b) == Finished(is_booked)
    assert ("refund" not in shop.done) == is_booked
    assert len(shop.done) == len(set(shop.done))


@pytest.mark.parametrize("shape", [sequence, task_group])
@in_turn(pytest.mark.parametrize(("a", "b"), [(1, 2), (2, 1), (2, 2)]), POLICIES)
async def test_a_replay_has_no_round_left_if_several_steps_have_used_them_up(shop, shape, a, b):
    """RUN-CAUGHT: the group cancels the slow step whenever "a" raises."""
    shop.slow = "b"

    assert await shop.run(shop.order(shape), a=a, b=b) == Finished(False)
    assert "b" not in shop.done


@in_turn(
    pytest.mark.parametrize(("shape", "a", "b"), [(two_steps, ALWAYS, 0), (task_group, 2, 2)]),
    POLICIES,
)
async def test_eager_tasks_leave_the_loop_alike(shop, shape, a, b):
    """RUN-STEP-NAME"""
    shop.slow = "b"
    asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)

    assert await shop.run(shop.order(shape), a=a, b=b) == Finished(False)


@in_turn(pytest.mark.parametrize("shape", [two_steps, helpers]), POLICIES)
async def test_the_creator_of_the_tasks_may_repeat_their_calls(shop, shape):
    """RUN-STEP-NAME: the exception of "mail" has that of "a" recorded, which a replay raises."""

    async def order(run):
        try:
            await shape(shop, run)
        except ConnectionError:
            await sequence(shop, run)
        with suppress(ConnectionError):
            await shop.step(run, "mail")
        await run.sleep("think", HOUR)

    assert await shop.run(order, a=1, mail=1) == Finished(None)
    assert len(shop.done) == len(set(shop.done))


@in_turn(pytest.mark.parametrize("a", [2, ALWAYS]), POLICIES)
async def test_a_loop_around_a_group_may_sleep_between_its_rounds(shop, a):
    """RUN-CAUGHT: in a replay, the group cancels "b" just after the timer has fired."""

    async def order(run):
        for _ in range(3):
            with suppress(ConnectionError):
                await task_group(shop, run)
                break
            await asyncio.sleep(0.001)
        with suppress(ConnectionError):
            await shop.step(run, "mail")
        await run.sleep("think", HOUR)

    assert await shop.run(order, a=a, mail=1) == Finished(None)
    assert len(shop.done) == len(set(shop.done))


async def test_a_def_workflow_leaves_the_loop_alike(shop):
    """RUN-STEP-NAME"""

    @workflow(name="order")
    def order(run):
        for _ in range(3):
            with suppress(ConnectionError):
                run.call(lambda run: two_steps(shop, run))
                break
        run.sleep("think", HOUR)
        return "booked"

    assert await shop.run(order, a=1, b=1) == Finished("booked")
    assert sorted(shop.done) == ["a", "b"]


async def beside_a_backoff(shop, run):
    await asyncio.gather(shop.step(run, "a"), shop.step(run, "b", retry=Retry(attempts=3)))


async def test_a_repetition_waits_for_a_step_in_backoff(shop):
    """RUN-STEP-NAME: the pass suspends meanwhile."""
    assert await shop.run(shop.order(beside_a_backoff), a=1, b=2) == Finished(True)
    assert shop.done == ["a", "b"]


async def test_a_workflow_can_be_cancelled_while_a_repetition_waits(shop):
    """RUN-STEP-NAME"""
    shop.outages.update(a=1, b=2)

    assert (await cancelled(shop, shop.order(beside_a_backoff))).cancelled
    assert shop.done == ["a"]


async def test_twin_two_tasks_of_one_round_may_not_share_a_name(shop):
    """RUN-STEP-NAME: neither is a repetition, although a step has failed before."""

    async def order(run):
        with suppress(ConnectionError):
            await shop.step(run, "a")
        with pytest.raises(DuplicateStep):
            await asyncio.gather(shop.step(run, "b"), shop.step(run, "b"))
        await run.sleep("think", HOUR)
        with pytest.raises(DuplicateStep):
            await asyncio.gather(shop.step(run, "think"))

    assert await shop.run(order, a=1) == Finished(None)


@pytest.mark.parametrize("hours", [1, 3])
@in_turn(
    pytest.mark.parametrize("begin", [asyncio.create_task, lambda coroutine: coroutine]), POLICIES
)
async def test_an_unrelated_failure_lets_no_two_tasks_share_a_name(shop, begin, hours):
    """RUN-STEP-NAME: nobody repeats the first task, which mails before or after the second."""

    async def remind(run, hours):
        await run.sleep(f"wait {hours}", hours * HOUR)
        await shop.step(run, "mail")

    async def order(run):
        first = asyncio.create_task(remind(run, hours))
        with suppress(ConnectionError):
            await shop.step(run, "a")
        await begin(remind(run, 2))
        await first

    assert "DuplicateStep" in (await shop.run(order, a=1)).reason


async def test_a_loop_may_number_the_step_that_fails_and_repeat_its_siblings(shop):
    """RUN-STEP-NAME: in a replay, the siblings begin after the exception."""

    async def order(run):
        for number in range(3):
            with suppress(ConnectionError):
                await asyncio.gather(shop.step(run, f"a{number}"), shop.steps(run, "b", "c"))
                break
        await run.sleep("think", HOUR)

    assert await shop.run(order, a0=1, a1=1) == Finished(None)
    assert sorted(shop.done) == ["a2", "b", "c"]
