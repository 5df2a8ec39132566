"""`Retry(give_up_after=...)`, on both engines and wherever a policy is taken."""

import pickle
from contextlib import suppress
from datetime import timedelta

import pytest
from workbench import Workbench

import durable_core
from durable_core import Failed, Finished, GiveUp, Retry, StepFailed
from durable_core.errors import AttemptLost
from durable_core.history._failures import next_attempt
from durable_core.history._retries import next_attempt_key
from durable_flow import Saga, entity, runtime, workflow
from durable_flow.testing import simulate

HOUR = timedelta(hours=1)
DAY = timedelta(days=1)


class Hourly(Retry):
    def delay(self, failures):
        return HOUR


THREE_HOURS = Hourly(give_up_after=3 * HOUR)


class Endpoint(Workbench):
    """Notes the hour of each call, and raises while it has an `error`."""

    def __init__(self, engine=runtime):
        super().__init__()
        self.engine = engine
        self.began = self.clock.now()
        self.hours = []
        self.error = ConnectionError()

    async def post(self) -> str:
        self.hours.append((self.clock.now() - self.began) / HOUR)
        if self.error is not None:
            raise self.error
        return "delivered"

    async def work(self, function, hours=0):
        """Has a new worker run what is due now, and then every half hour."""
        for turn in range(2 * hours + 1):
            if turn:
                self.clock.advance(HOUR / 2)
            await self.engine.Worker(self.store).settle({"hook": function})

    async def deliver(self, retry, hours=0):
        async def hook(run):
            return await run.step("post", self.post, retry=retry)

        await self.engine.start(self.store, "hook/1")
        await self.work(hook, hours)
        return await self.result("hook/1")


@pytest.fixture(params=[durable_core, runtime], ids=["core", "flow"])
def endpoint(request):
    return Endpoint(request.param)


async def test_a_policy_without_it_stores_no_time(endpoint):
    assert isinstance(await endpoint.deliver(Hourly(attempts=4), 6), Failed)
    assert endpoint.hours == [0, 1, 2, 3]
    records = await endpoint.store.checkpointer.load("hook/1")
    assert list(records["again:1:post"]) == ["kind", "message", "attempt", "due"]


@pytest.mark.parametrize(
    ("retry", "hours"),
    [
        (THREE_HOURS, [0, 1, 2, 3]),
        (Hourly(give_up_after=1.5 * HOUR), [0, 1, 1.5]),
        (Hourly(give_up_after=DAY), list(range(25))),
        (Hourly(give_up_after=DAY, attempts=20), list(range(20))),
        (Hourly(give_up_after=HOUR, attempts=20), [0, 1]),
    ],
)
async def test_the_first_limit_that_is_reached_ends_the_step(endpoint, retry, hours):
    """RUN-RETRY-TIME"""
    assert (await endpoint.deliver(retry, 26)).reason.startswith("StepFailed")
    assert endpoint.hours == hours


@pytest.mark.parametrize("has_recovered", [True, False])
async def test_a_day_without_workers_is_followed_by_an_attempt(endpoint, has_recovered):
    await endpoint.deliver(THREE_HOURS)
    endpoint.clock.advance(DAY)
    if has_recovered:
        endpoint.error = None
    assert isinstance(await endpoint.deliver(THREE_HOURS, 2), Finished if has_recovered else Failed)
    assert endpoint.hours == [0, 24]


async def test_the_time_in_the_queue_does_not_count(endpoint):
    await endpoint.engine.start(endpoint.store, "hook/1")
    endpoint.clock.advance(DAY)
    await endpoint.deliver(THREE_HOURS, 6)
    assert endpoint.hours == [24, 25, 26, 27]


async def test_a_service_that_asks_for_a_delay_gets_it(endpoint):
    endpoint.error.retry_after = 5 * HOUR
    await endpoint.deliver(Retry(most=5 * HOUR, give_up_after=HOUR), 12)
    assert endpoint.hours == [0, 5]


async def test_an_operators_retry_begins_the_time_anew(endpoint):
    await endpoint.deliver(THREE_HOURS, 10)
    await endpoint.store.revive("hook/1")
    assert isinstance(await endpoint.deliver(THREE_HOURS, 10), Failed)
    assert endpoint.hours == [0, 1, 2, 3, 10, 11, 12, 13]


async def test_a_limit_that_a_deploy_adds_counts_from_the_next_failure(endpoint):
    await endpoint.deliver(Hourly(), 4)
    await endpoint.deliver(THREE_HOURS, 6)
    assert endpoint.hours == list(range(9))


async def test_a_replay_keeps_the_decision_even_under_a_longer_limit(endpoint):
    async def hook(run):
        try:
            return await run.step("post", endpoint.post, retry=retry)
        except StepFailed:
            await run.sleep("notice", 2 * HOUR)
            return "disabled"

    retry = THREE_HOURS
    await endpoint.engine.start(endpoint.store, "hook/1")
    await endpoint.work(hook, 4)
    retry, endpoint.error = Hourly(give_up_after=DAY), None
    await endpoint.work(hook, 2)
    assert await endpoint.result("hook/1") == Finished("disabled")


def test_a_lost_attempt_counts_from_when_it_was_due_and_not_from_when_it_is_found():
    began, records = Workbench().clock.now(), {}

    def is_retried(error, after):
        attempt = next_attempt(records, "post", THREE_HOURS, error, began + after)
        records[next_attempt_key(records, "post")] = attempt.as_record()
        return attempt.due is not None

    assert is_retried(ConnectionError(), timedelta(0))
    assert is_retried(AttemptLost("lost"), DAY)
    assert not is_retried(AttemptLost("lost"), 2 * DAY)


async def test_a_workflow_passes_it_to_its_steps():
    endpoint = Endpoint()

    @workflow(retry=THREE_HOURS)
    async def hook(run) -> str:
        return await run.step("post", endpoint.post)

    await hook.start(endpoint.store, 1)
    await endpoint.work(hook, 6)
    assert endpoint.hours == [0, 1, 2, 3]


async def test_an_entity_passes_it_to_its_steps():
    endpoint = Endpoint()

    @entity(retry=THREE_HOURS)
    async def hook(run, message: int, state: list[int]) -> None:
        with suppress(StepFailed):
            await run.step("post", endpoint.post)

    await hook.send(endpoint.store, 1, 7, once="a")
    await endpoint.settle_rounds([hook], 6, HOUR)
    assert endpoint.hours == [0, 1, 2, 3]


@pytest.mark.parametrize(("optional", "attempts"), [(True, 4), (False, 7)])
async def test_it_ends_only_an_optional_undo(optional, attempts):
    endpoint = Endpoint()

    async def hook(run):
        async with Saga(run) as saga:
            saga.undo("post", endpoint.post, retry=THREE_HOURS, optional=optional)
            raise GiveUp("sold out")

    await runtime.start(endpoint.store, "hook/1")
    await endpoint.work(hook, 6)
    assert endpoint.hours == list(range(attempts))


async def test_the_finish_of_a_saga_refuses_it():
    endpoint = Endpoint()

    async def hook(run):
        async with Saga(run) as saga:
            await saga.finish("post", endpoint.post, retry=THREE_HOURS)

    await runtime.start(endpoint.store, "hook/1")
    await endpoint.work(hook)
    (listed,) = await endpoint.store.workflows(prefix="hook/1")
    assert "a retry= that can end" in listed.reason


@pytest.mark.slow
async def test_a_simulation_waits_for_its_end(monkeypatch):
    monkeypatch.setattr("durable_flow.testing._simulation.injection._MOST_FAILURES", 2)

    async def post() -> None:
        raise ConnectionError

    @workflow(retry=THREE_HOURS)
    async def hook(run) -> str:
        with suppress(StepFailed):
            await run.step("post", post)
        return "disabled"

    async def scenario(sim):
        await hook.start(sim.store, 1)
        await sim.run(until=hook.id(1))
        assert sim.cancelled or await hook.result(sim.store, 1) == Finished("disabled")

    await simulate(scenario, [hook])


def test_a_worker_refuses_it(endpoint):
    with pytest.raises(ValueError, match="limit a worker's policy with attempts="):
        endpoint.engine.Worker(endpoint.store, retry=THREE_HOURS)


@pytest.mark.parametrize(("given", "error"), [(60, TypeError), (timedelta(0), ValueError)])
def test_it_is_a_positive_duration(given, error):
    with pytest.raises(error, match="give_up_after"):
        Retry(give_up_after=given)


@pytest.mark.parametrize("retry", [Retry(), Retry(give_up_after=DAY)])
def test_a_policy_can_be_pickled(retry):
    assert pickle.loads(pickle.dumps(retry)) == retry
    assert type(retry.attempts) is int
