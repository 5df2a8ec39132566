"""`@entity(steps=False)`: its declaration, its request, a unit test, and a change of form."""

import functools
from dataclasses import dataclass
from datetime import UTC, datetime
from uuid import uuid4

import pytest
from entity_bench import DAY, HOUR, START, Bench

from durable_conformance.testing import replay, simulate
from durable_core import Finished, GiveUp, Retry
from durable_core.errors import Misconfigured
from durable_flow import BlockingClient, BlockingRun, Refused, current_request, entity, workflow
from durable_flow.entities import CurrentRequest, FakeRequest
from durable_flow.runtime import Run, revive


@dataclass
class Account:
    balance: int = 0


@workflow
async def pay_out(run: Run, cents: list[int]) -> None: ...


@entity(steps=False)
def account(request: CurrentRequest, cents: int, state: Account) -> bool:
    if state.balance + cents < 0:
        raise GiveUp("not covered")
    state.balance += cents
    if cents < 0:
        request.then(pay_out, [-cents])
    if not state.balance:
        request.end_entity()
    return True


async def test_now_is_the_time_of_the_call_and_not_of_the_arrival():
    """RUN-ENTITY-NO-STEPS"""

    @entity(steps=False)
    def clock(request: CurrentRequest, _: None) -> tuple[datetime, datetime]:
        return request.arrived_at, request.now

    bench = Bench(clock)
    await clock.send(bench.store, 1, None, once=1)
    await bench.work(after=HOUR)
    assert await bench.ask(clock, 1, None, 1) == (START, START + HOUR)


async def test_an_entity_with_a_run_is_told_to_record_the_time():
    """RUN-ENTITY-NO-STEPS"""

    @entity
    async def clock(run: Run, _: None) -> datetime:
        return current_request(run).now

    bench = Bench(clock)
    await clock.send(bench.store, 1, None, once=1)
    await bench.work()
    assert 'await run.now("name")' in await bench.failure()


async def test_replay_accepts_a_reply_that_would_be_another_one_now():
    """RUN-ENTITY-NO-STEPS"""

    @entity(steps=False)
    def ticket(request: CurrentRequest, _: None, issued: list[str]) -> str:
        issued.append(uuid4().hex)
        return issued[-1]

    bench = Bench(ticket)
    await bench.ask(ticket, 1, None, 1)
    for one in "ticket/1", "ticket/1/1":
        assert (await replay(bench.store, one, ticket)).problems == ()


async def test_simulate_runs_its_messages_timers_and_calls():
    @entity(steps=False, timers=lambda due: [(at, "ring") for at in due])
    def alarm(request: CurrentRequest, word: str, due: list[datetime]) -> None:
        due[:] = [request.now + DAY] if word == "set" else []
        if word == "ring":
            request.then(account, request.key, 5)

    async def scenario(sim):
        await alarm.send(sim.store, 7, "set", once=1)
        await sim.run(2 * DAY)
        assert await account.ask(sim.store, 7, -2, once=1)
        with pytest.raises(Refused):
            await account.ask(sim.store, 7, -9, once=2)
        assert await account.state(sim.store, 7) == Account(3)
        assert await sim.run("account/7/1") == Finished(True)

    await simulate(scenario, [alarm, account, pay_out])


# The declaration


def passing_on(function):
    @functools.wraps(function)
    def wrapper(*arguments):
        return function(*arguments)

    return wrapper


async def waits(request: CurrentRequest, cents: int) -> None: ...
def takes_run(run: Run, cents: int) -> None: ...
def takes_blocking_run(run: BlockingRun[None], cents: int) -> None: ...
def takes_message(cents: int, state: Account) -> None: ...
def takes_nothing(request: CurrentRequest) -> None: ...
def method(self, request: CurrentRequest, cents: int) -> None: ...
def plain(request: CurrentRequest, cents: int) -> None: ...


@pytest.mark.parametrize(
    ("function", "options", "advice"),
    [
        (waits, {}, "without `async`"),
        (passing_on(waits), {}, "without `async`"),
        (takes_run, {}, r"request: CurrentRequest, message, state\)`, or leave out steps=False"),
        (passing_on(takes_run), {}, "gets the request first"),
        (takes_blocking_run, {}, "gets the request first"),
        (takes_message, {}, "gets the request first, and not int"),
        (takes_nothing, {}, r"`takes_nothing\(request, message\)`"),
        (method, {}, "takes `self` there, as a method does"),
        (plain, {"retry": Retry()}, "leave out retry="),
        (plain, {"steps": 0}, "True or False"),
        (plain, {"steps": True}, r"write @entity\(steps=False\)"),
    ],
)
def test_a_function_of_the_wrong_form_is_refused_when_it_is_declared(function, options, advice):
    """RUN-ENTITY-NO-STEPS"""
    with pytest.raises(Misconfigured, match=advice):
        entity(**{"steps": False, **options})(function)


async def test_a_first_parameter_may_lack_an_annotation_and_a_decorator_may_wrap_it():
    @entity(steps=False)(name="double")
    @passing_on
    def twice(request, number: int) -> int:
        return 2 * number

    assert await Bench(twice).ask(twice, 1, 4, 1) == 8


@pytest.mark.parametrize(
    ("body", "advice"),
    [(lambda request: waits(request, 1), "returned a coroutine"), (current_request, "leave out")],
)
async def test_a_function_that_does_as_if_it_had_a_run_fails_with_advice(body, advice):
    bench = Bench(confused := entity(lambda request, _: body(request), name="it", steps=False))
    await confused.send(bench.store, 1, None, once=1)
    await bench.work()
    assert advice in await bench.failure()


@pytest.mark.parametrize("steps", [False, True])
async def test_a_request_that_enqueues_a_job_itself_is_told_to_use_then(steps, tmp_path):
    @BlockingClient(f"sqlite:///{tmp_path / 'store.db'}").job(name="mail")
    def mail() -> None: ...

    bench = Bench(signup := entity(lambda first, _: mail.delay(), name="signup", steps=steps))
    await signup.send(bench.store, 1, None, once=1)
    await bench.work()
    assert "write request.then(mail, ...)" in await bench.failure()


# A unit test


def test_a_unit_test_calls_the_function_and_reads_its_calls():
    request, state = FakeRequest(key=7), Account(balance=500)
    assert account(request, -200, state)
    assert (state, request.ends_entity) == (Account(300), False)
    assert account(request, -300, state)
    assert request.calls == [(pay_out, ([200],), {}), (pay_out, ([300],), {})]
    assert request.ends_entity


def test_a_fake_request_has_what_it_was_given():
    request = FakeRequest("a/b", once=3, now=START + HOUR, arrived_at=START)
    assert (request.key, request.once) == ("a/b", "3")
    assert (request.arrived_at, request.now) == (START, START + HOUR)
    assert FakeRequest(arrived_at=START).now == FakeRequest(now=START).arrived_at == START
    assert FakeRequest().now.tzinfo == UTC
    with pytest.raises(ValueError, match="now"):
        FakeRequest(now=START.replace(tzinfo=None))


def test_a_fake_request_checks_and_copies_a_call():
    request, amounts = FakeRequest(), [5]
    request.then(pay_out, amounts)
    amounts.clear()
    with pytest.raises(Misconfigured):
        request.then(account, 7, "five")
    assert request.calls == [(pay_out, ([5],), {})]


def test_only_the_fake_request_of_a_timer_may_erase():
    FakeRequest(is_timer=True).end_entity(erase=True)
    with pytest.raises(Misconfigured, match="erase from a timer"):
        FakeRequest().end_entity(erase=True)


def test_a_call_that_is_no_unit_test_gets_advice():
    with pytest.raises(Misconfigured, match="pass a FakeRequest first"):
        account(500, Account())
    with pytest.raises(Misconfigured, match=r"simulate\(\)"):
        entity(lambda run, message: None, name="it")(FakeRequest(), 1)


# A change of form


@pytest.mark.parametrize("begins_with_steps", [False, True])
async def test_a_key_changes_its_form_with_a_state_a_timer_a_backlog_and_an_open_request(
    begins_with_steps,
):
    faults = {"bug"}

    def apply(word, words):
        if word in faults:
            raise KeyError("a bug")
        words.append(word)
        return len(words)

    declare = entity(name="diary", timers=lambda words: [(START + HOUR, "ring")] if words else [])

    @declare
    async def with_steps(run: Run, word: str, words: list[str]) -> int:
        return apply(word, words)

    @declare(steps=False)
    def without(request: CurrentRequest, word: str, words: list[str]) -> int:
        return apply(word, words)

    old, new = (with_steps, without) if begins_with_steps else (without, with_steps)
    bench = Bench(old)
    for word in "a", "b", "bug", "c":
        await old.send(bench.store, 1, word, once=word)
    await bench.work()
    faults.clear()
    bench.functions = [new]
    await revive(bench.store, "diary/1/bug")
    await new.send(bench.store, 1, "other", once="a")
    await bench.work(after=DAY)
    assert await new.state(bench.store, 1) == ["a", "b", "bug", "c", "ring"]
    assert await bench.ask(new, 1, "b", "b") == 2
