"""The jobs, workflows and messages of `then`, and the context that they get."""

import asyncio
import itertools
from datetime import timedelta

import pytest
from entity_bench import DAY, HOUR, MINUTE, ONE_ATTEMPT, START, Bank, Bench, begun

from durable_core import GiveUp, Retry, SizeLimits, set_limits
from durable_core.errors import Misconfigured
from durable_flow import (
    Refused,
    carrying,
    current_job,
    current_request,
    current_step,
    entity,
    workflow,
)
from durable_flow.runtime import Run, workflows


class Office(Bench):
    """`act` has an entity call a function of its request. Its targets note their calls."""

    def __init__(self, client, **options):
        self.calls, self.contexts = [], []

        async def note(*call: object) -> None:
            self.calls.append(call)
            self.contexts.append(dict(current_step().context))

        @client.declare(retry=Retry.forever())
        async def pay(cents: list[int], *, to: str = "nobody") -> str:
            await note("pay", cents, to)
            return current_job().id

        @workflow
        async def ship(run: Run, item: str) -> None:
            await run.step("note", note, "ship", item)

        @workflow
        async def tidy(run: Run) -> None:
            await run.step("note", note, "tidy")

        @entity
        async def wallet(run: Run, cents: int) -> None:
            await run.step("note", note, "wallet", current_request(run).key, cents)

        @entity(**options)
        async def desk(run: Run, number: int, numbers: list[int]) -> None:
            numbers.append(number)
            if (pending := self._action(current_request(run), run)) is not None:
                await pending

        super().__init__(desk, pay, ship, tidy, wallet)
        self.desk, self.pay, self.ship, self.tidy, self.wallet = self.functions

    async def act(self, action, queue="default"):
        self._action = action
        await self.desk.send(self.store, 1, 1, once="e")
        await self.work(queue=queue)

    def call_each_kind(self, request, _run):
        request.then(self.pay, [5], to="Ada")
        request.then(self.ship, "tea")
        request.then(self.tidy)
        request.then(self.wallet, 7, 30)


EACH_KIND = [("pay", [5], "Ada"), ("ship", "tea"), ("tidy",), ("wallet", "7", 30)]


@pytest.fixture
def office(bench):
    return Office(bench)


async def test_then_enqueues_a_job_starts_a_workflow_and_sends_to_an_entity(office):
    """RUN-ENTITY-THEN"""
    await office.act(office.call_each_kind)
    assert sorted(office.calls) == EACH_KIND
    (job,) = await office.ids("pay/")
    assert job.startswith("pay/desk/1/")
    assert (await office.store.result(job)).value == job


async def test_equal_calls_are_all_made_and_messages_keep_their_order(office):
    """RUN-ENTITY-THEN"""
    amounts = [3, 1, 1, 2]

    def send_all(request, _run):
        for cents in amounts:
            request.then(office.wallet, 7, cents)

    await office.act(send_all)
    assert [cents for *_, cents in office.calls] == amounts


async def test_an_entity_can_send_to_its_own_key():
    """RUN-ENTITY-THEN: behind the messages that wait."""

    @entity
    async def countdown(run: Run, number: int, seen: list[int]) -> None:
        seen.append(number)
        if number:
            current_request(run).then(countdown, 1, number - 1)

    bench = Bench(countdown)
    await countdown.send(bench.store, 1, 2, once="first")
    await countdown.send(bench.store, 1, 0, once="second")
    await bench.work()
    assert await countdown.state(bench.store, 1) == [2, 0, 1, 0]


@pytest.mark.parametrize("error", [GiveUp("no"), KeyError("a bug")], ids=["refused", "failed"])
async def test_a_request_that_does_not_return_makes_no_calls(office, error):
    """RUN-ENTITY-THEN"""

    def call_and_raise(request, run):
        office.call_each_kind(request, run)
        raise error

    await office.act(call_and_raise)
    assert await office.ids() == ["desk/1", "desk/1/e"]


@pytest.mark.slow
async def test_each_call_is_made_once_after_any_crash(bench):
    """RUN-ENTITY-THEN"""
    for calls in itertools.count():
        office = Office(bench)
        office._action = office.call_each_kind
        await office.desk.send(office.store, 1, 1, once="e")
        await office.work_until_killed(calls)
        has_got_past_the_calls = bool(office.calls)
        await office.work(after=5 * MINUTE)
        started = [await office.ids(prefix) for prefix in ("pay/", "ship/", "tidy/", "wallet/7/")]
        assert [len(ids) for ids in started] == [1, 1, 1, 1]
        if has_got_past_the_calls:
            break


async def test_the_arguments_are_copied_at_the_call(office):
    def call_and_change(request, _run):
        amounts = [5]
        request.then(office.pay, amounts)
        amounts.append(6)

    await office.act(call_and_change)
    assert office.calls == [("pay", [5], "nobody")]


@pytest.mark.parametrize("delay", [HOUR, START + HOUR], ids=["a duration", "a time"])
async def test_a_job_keeps_its_options(office, delay):
    later = office.pay.options(key="june", delay=delay, queue="bank", tags={"kind": "wage"})
    await office.act(lambda request, _: request.then(later, [5]))
    await office.work(after=59 * MINUTE, queue="bank")
    await office.work(after=MINUTE)
    assert office.calls == []
    await office.work(queue="bank")
    assert office.calls == [("pay", [5], "nobody")]
    tagged = await workflows(office.store.in_queue("bank"), tags={"kind": "wage"})
    assert [one.workflow for one in tagged] == ["pay/june"]


async def test_a_job_keeps_its_deadline(office):
    late = office.pay.options(delay=HOUR, deadline=2 * HOUR, ahead=timedelta(seconds=5))
    await office.act(lambda request, _: request.then(late, [5]))
    await office.work(after=DAY)
    assert office.calls == []
    assert (await office.store.result(*await office.ids("pay/"))) is not None


async def test_calls_with_one_waiting_key_join_one_job(office):
    waiting = office.pay.options(waiting_key="index", delay=HOUR)

    def call_twice(request, _run):
        request.then(waiting, [1])
        request.then(waiting, [2])

    await office.act(call_twice)
    await office.work(after=DAY)
    assert office.calls == [("pay", [1], "nobody")]


async def test_an_entity_runs_in_its_queue_and_its_targets_in_theirs(bench):
    office = Office(bench, queue="desks")
    await office.act(office.call_each_kind)
    assert await office.desk.state(office.store, 1) == []
    await office.work(queue="desks")
    assert (await office.desk.state(office.store, 1), office.calls) == ([1], [])
    await office.work()
    assert sorted(office.calls) == EACH_KIND


async def test_a_key_stays_in_the_queue_in_which_it_began():
    bank, moved = Bank(), Bank(queue="other")
    await bank.handle(100)
    await moved.account.send(bank.store, 1, 5, once=5)
    await bank.work()
    assert await bank.balance() == 105


@pytest.mark.parametrize(
    ("arguments", "advice"),
    [
        (lambda _: (print,), "Put @job on a plain function"),
        (lambda office: (office.ship, "tea", "cups"), "cannot call"),
        (lambda office: (office.wallet, 30), "then(entity, key, message)"),
        (lambda office: (office.wallet, 7, "thirty"), "does not take this message"),
        (lambda office: (office.ship, 5), "Misconfigured"),
        (lambda office: (office.pay,), "cents"),
        (lambda office: (office.pay.options(connection=object()), [5]), "leave out connection="),
    ],
)
async def test_a_wrong_call_fails_the_request(office, arguments, advice):
    await office.act(lambda request, _: request.then(*arguments(office)))
    assert advice in await office.failure()


async def test_a_job_without_a_retry_policy_is_refused(bench, office):
    @bench.declare
    def careless() -> None: ...

    @bench.declare(retry=ONE_ATTEMPT)
    def deliberate() -> None: ...

    def call_both(request, _run):
        request.then(deliberate)
        request.then(careless)

    await office.act(call_both)
    assert "the job careless has no retry=" in await office.failure()


@pytest.mark.parametrize("method", ["then", "end_entity"])
async def test_a_call_in_a_step_or_after_the_return_is_refused(bench, method):
    office = Office(bench, retry=ONE_ATTEMPT)
    calls = []

    def call_in_step(request, run):
        async def call() -> None:
            getattr(request, method)(*([office.tidy] if method == "then" else []))

        calls.append(call)
        return run.step("call", call)

    await office.act(call_in_step)
    assert "which a replay skips" in await office.failure()
    with pytest.raises(Misconfigured, match="had returned"):
        await calls[0]()


@pytest.mark.parametrize("key", ["", "k" * 2000], ids=["empty", "long"])
async def test_a_bad_key_of_a_receiver_refuses_the_message(office, key):
    """RUN-ENTITY-REFUSE: because no deploy corrects data."""
    await office.act(lambda request, _: request.then(office.wallet, key, 30))
    assert await office.ids(state="failed") == []
    with pytest.raises(Refused):
        await office.ask(office.desk, 1, 1, "e")


async def test_a_bad_key_fails_a_request_that_has_begun_a_step(office):
    """RUN-ENTITY-REFUSE"""

    async def nothing() -> None: ...

    async def call_after_step(request, run):
        await run.step("first", nothing)
        request.then(office.wallet, "", 30)

    await office.act(call_after_step)
    assert await office.ids(state="failed") == ["desk/1/e"]


async def test_a_receiver_that_refuses_holds_up_the_key_and_the_reply_until_it_accepts():
    """RUN-ENTITY-THEN, RUN-ENTITY-LINE: and no earlier call is made again."""
    bank = Bank({1: "step"})

    @entity
    async def payer(run: Run, cents: int, paid: list[int]) -> int:
        paid.append(cents)
        current_request(run).then(bank.functions[1], -cents)
        current_request(run).then(bank.account, 1, cents)
        return cents

    bank.functions.append(payer)
    await bank.handle(1, 2, 3)
    set_limits(bank.store, SizeLimits(messages=2))
    asking = await begun(payer.ask(bank.store, 1, 10, once="first", timeout=365 * DAY))
    await payer.send(bank.store, 1, 20, once="second")
    for _ in range(5):
        await bank.work(after=HOUR)
        await bank.store.delete(*(await bank.ids("receipt/") or ["receipt/none"]))
    await begun(asyncio.sleep(0))
    assert (await payer.state(bank.store, 1), asking.done()) == ([10], False)
    assert (await bank.status("payer/1")).state == "retrying"

    bank.faults.clear()
    for _ in range(3):
        await bank.work(after=HOUR)
    assert (await asking, await bank.balance()) == (10, 36)
    assert bank.mailed.count(-10) == 1


async def test_a_key_that_owes_a_refused_call_is_deleted_only_after_that_call():
    """RUN-ENTITY-DELETE"""
    bank = Bank({1: "step"})

    @entity
    async def payer(run: Run, cents: int, paid: list[int]) -> None:
        current_request(run).then(bank.account, 1, cents)

    bank.functions.append(payer)
    await bank.handle(1, 2, 3)
    set_limits(bank.store, SizeLimits(messages=2))
    await payer.send(bank.store, 1, 10, once="first")
    await bank.work()
    with pytest.raises(Misconfigured, match="owes a call to 'account/1'"):
        await payer.delete(bank.store, 1)

    set_limits(bank.store, SizeLimits())
    await payer.delete(bank.store, 1)
    bank.faults.clear()
    await bank.work(after=HOUR)
    assert (await bank.ids("payer/"), await bank.balance()) == ([], 16)


async def test_all_targets_get_the_context_of_the_request(office):
    """RUN-ENTITY-CONTEXT"""
    with carrying(lambda: {"tenant": "acme"}):
        await office.desk.send(office.store, 1, 1, once="e")
    await office.act(office.call_each_kind)
    assert office.contexts == 4 * [{"tenant": "acme"}]


async def test_a_request_has_the_context_of_its_sender_and_a_timer_that_of_its_first_lister():
    """RUN-ENTITY-CONTEXT"""

    async def user() -> object:
        return current_step().context.get("user")

    @entity(timers=lambda seen: [(START + HOUR, "timer")] if "arm" in seen else [])
    async def audit(run: Run, word: str, seen: dict[str, object]) -> None:
        seen[word] = await run.step("user", user)

    bench = Bench(audit)
    senders = {"first": "Ada", "arm": "Bob", "plain": None, "last": "Cy"}
    for word, name in senders.items():
        with carrying(lambda name=name: name and {"user": name}):
            await audit.send(bench.store, 1, word, once=word)
    await bench.work(after=DAY)
    assert await audit.state(bench.store, 1) == {**senders, "timer": "Bob"}
