"""An exception that the workflow raises itself postpones no cleanup, which a retry has to reach."""

import pytest
from combining import POLICIES, in_turn
from orders import ORDER, Orders

from durable_core import Failed, Finished, GiveUp
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Run, revive, start


@pytest.fixture
def shop(policy):
    return Orders(policy)


def async_order(shop, errors, *, reports=False):
    """Returns a workflow that raises one of the errors in each attempt, while there are any."""

    async def order(run: Run):
        await shop.step(run, "reserve")
        try:
            if errors:
                raise errors.pop()
            await shop.step(run, "ship")
        except ValueError:
            if reports:
                await shop.step(run, "report")
            raise
        finally:
            await shop.step(run, "release")

    return order


def plain_order(shop, errors, *, reports=False):
    @workflow
    def order(run: BlockingRun) -> None:
        run.step("reserve", shop.apply, "reserve")
        try:
            if errors:
                raise errors.pop()
            run.step("ship", shop.apply, "ship")
        except ValueError:
            if reports:
                run.step("report", shop.apply, "report")
            raise
        finally:
            run.step("release", shop.apply, "release")

    return order


@pytest.fixture(params=[async_order, plain_order])
def make_order(request):
    return request.param


async def test_cleanup_runs_in_the_first_attempt(shop, make_order):
    order = make_order(shop, [ValueError("out of stock")])
    await start(shop.store, ORDER)
    assert await shop.work(order, hours=1) is None
    assert shop.done == ["reserve", "release"]
    cleanup = ["life:in-handler:release", "release"]
    assert list(await shop.records()) == ["input", "reserve", *cleanup]


@in_turn(pytest.mark.parametrize("reports", [False, True], ids=["finally", "except"]), POLICIES)
async def test_the_workflow_goes_on_only_by_force_after_its_calls(shop, make_order, reports):
    order = make_order(shop, [ValueError("out of stock")], reports=reports)
    assert await shop.run(order) is None
    assert await shop.held()
    await revive(shop.store, ORDER, force=True)
    assert await shop.work(order) == Finished(None)
    assert shop.done == ["reserve", *["report"] * reports, "release", "ship"]


async def test_it_fails_after_its_last_attempt_with_one_cleanup(shop, make_order):
    errors = [ValueError("out of stock") for _ in range(5)]
    ended = await shop.run(make_order(shop, errors, reports=True), attempts=3)
    assert "out of stock" in ended.reason
    assert "retry=" not in ended.reason
    assert len(errors) == 2
    assert shop.done == ["reserve", "report", "release"]


async def test_no_attempt_follows_the_cleanup_for_give_up(shop, make_order):
    assert isinstance(await shop.run(make_order(shop, [GiveUp("out of stock")])), Failed)
    assert shop.done == ["reserve", "release"]
