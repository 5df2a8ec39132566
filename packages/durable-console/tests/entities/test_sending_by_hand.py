"""`durable send` to a key shares its ids with the application, and names the class."""

from dataclasses import dataclass
from datetime import timedelta

import pytest

from durable_core import GiveUp, Retry, keys
from durable_flow import CurrentRequest, entity
from durable_flow.runtime import Run, Worker, cancel, delete, revive


@dataclass
class Deposit:
    cents: int


@dataclass
class Withdraw:
    cents: int


class Till:
    """One key, which has booked 1, and refuses to be overdrawn."""

    def __init__(self, desk):
        self.desk = desk
        self.is_down = False

        @entity(name="till")
        async def till(run: Run, message: int | Deposit | Withdraw, booked: list[int]) -> None:
            match message:
                case Deposit(cents) | int(cents):
                    change = cents
                case Withdraw(cents):
                    change = -cents
            if self.is_down:
                raise KeyError("the till is down")
            if sum(booked) + change < 0:
                raise GiveUp("not covered")
            booked.append(change)

        self.entity = till

    async def work(self):
        await Worker(self.desk.store).settle([self.entity])

    async def by_application(self, message, once):
        await self.entity.send(self.desk.store, 7, message, once=once)
        await self.work()

    async def by_hand(self, *words):
        said = await self.desk.cli("send", "till/7", *words)
        await self.work()
        return said

    async def skip(self, once):
        await cancel(self.desk.store, f"till/7/{once}")
        await self.work()

    async def booked(self):
        return await self.entity.state(self.desk.store, 7)


@pytest.fixture
async def till(desk):
    till = Till(desk)
    await till.by_application(1, "first")
    return till


async def test_an_event_that_was_sent_by_hand_is_not_booked_again_for_the_application(till):
    assert await till.by_hand("500", "--once", "evt") == "sent\n"
    await till.by_application(500, "evt")
    await till.entity.ask(till.desk.store, 7, 500, once="evt")  # which compares the messages
    assert await till.booked() == [1, 500]


async def test_an_event_that_the_application_has_sent_is_not_booked_again_by_hand(till):
    said = await till.by_hand("1", "--once", "first")
    assert said == "not sent again: till/7/first has handled a message with this id\n"
    assert await till.booked() == [1]


async def test_an_event_that_still_waits_is_not_booked_again_by_hand(till):
    await till.entity.send(till.desk.store, 7, 500, once="evt")
    await till.by_hand("500", "--once", "evt")
    assert await till.booked() == [1, 500]


@pytest.mark.parametrize("is_handled", [False, True])
@pytest.mark.parametrize(
    "typed",
    [['{"cents": 7}'], ['{"cents": 5}', "--kind", "Withdraw"], ['{"cents": 5, "tip": 1}'], ["5"]],
)
async def test_a_different_message_with_a_used_id_is_an_error(till, typed, is_handled):
    await till.entity.send(till.desk.store, 7, Deposit(5), once="evt")
    if is_handled:
        await till.work()
    said = await till.by_hand(*typed, "--once", "evt")
    assert said.startswith("durable: nothing was sent")
    assert "a different message with this id" in said
    assert await till.booked() == [1, 5]


async def test_a_message_from_the_middle_of_a_batch_does_not_count_as_waiting(desk):
    """A batch records only its last turn, and a held-up key keeps the messages before it."""
    broken = {3}

    @entity(steps=False)
    def tally(request: CurrentRequest, number: int, numbers: list[int]) -> None:
        if number in broken:
            raise KeyError(number)
        numbers.append(number)

    for number in 1, 2, 3:
        await tally.send(desk.store, 7, number, once=number)
    worker = Worker(desk.store, retry=Retry(attempts=1))
    await worker.settle([tally])
    await delete(desk.store, "tally/7/1")
    assert (await desk.cli("send", "tally/7", "10", "--once", "1")).startswith("sent")
    broken.clear()
    await revive(desk.store, "tally/7/3")
    await worker.settle([tally])
    assert await tally.state(desk.store, 7) == [1, 2, 3, 10]


async def test_twin_a_repeat_may_leave_out_the_class_and_a_default(desk, bank):
    await bank.deposit("evt", 5)
    await bank.work()
    said = await desk.cli("send", "account/7", '{"cents": 5}', "--once", "evt")
    assert said.startswith("not sent again")


async def test_a_repeat_of_the_command_is_dropped_after_retention_too(till, desk):
    await till.by_hand("500", "--once", "evt")
    desk.clock.advance(timedelta(minutes=10))
    assert await desk.store.sweep(desk.clock.now())
    await till.by_hand("500", "--once", "evt")
    assert await till.booked() == [1, 500]


async def test_a_message_without_an_id_counts_each_time(till):
    for _ in range(2):
        assert await till.by_hand("5") == "sent\n"
    assert await till.booked() == [1, 5, 5]


async def test_a_refused_event_is_sent_again_until_it_is_booked_once(till):
    await till.by_application(-200, "evt")
    assert "sent again as till/7/evt@resent-1" in await till.by_hand("-200", "--once", "evt")
    await till.by_application(500, "cover")
    assert "sent again as till/7/evt@resent-2" in await till.by_hand("-200", "--once", "evt")
    assert "not sent again" in await till.by_hand("-200", "--once", "evt")
    await till.by_application(-200, "evt")
    assert await till.booked() == [1, 500, -200]


async def test_a_skipped_event_of_the_application_is_sent_again_only_by_hand(till):
    till.is_down = True
    await till.by_application(500, "evt")
    await till.skip("evt")
    till.is_down = False
    await till.by_application(500, "evt")
    assert await till.booked() == [1]
    await till.by_hand("500", "--once", "evt")
    assert await till.booked() == [1, 500]


async def test_an_open_request_is_not_replaced(till):
    await till.by_hand('"typo"', "--once", "evt")
    assert "has this message, and has not ended" in await till.by_hand('"typo"', "--once", "evt")
    said = await till.by_hand("500", "--once", "evt")
    assert said.startswith("durable: nothing was sent")
    assert "skip it first: see `durable show till/7/evt`" in said
    assert "backlog none" in await till.desk.cli("show", "till/7")


@pytest.mark.parametrize("once", [[], ["--once", "evt"]])
async def test_every_message_is_marked_as_sent_by_hand(till, desk, once):
    await till.by_hand("5", *once)
    requests = await desk.store.workflows(prefix="till/7/")
    (request,) = [one.workflow for one in requests if one.workflow != "till/7/first"]
    given = (await desk.store.checkpointer.load(request))[keys.INPUT]
    assert given["message"] == {"value": 5, "by_hand": True}


async def test_kind_tells_apart_classes_with_the_same_fields(till):
    await till.by_hand('{"cents": 5}', "--kind", "Deposit")
    await till.by_hand('{"cents": 2}', "--kind", "Withdraw", "--once", "evt")
    await till.by_application(Withdraw(2), "evt")
    assert await till.booked() == [1, 5, -2]


@pytest.mark.parametrize(
    ("options", "refusal"),
    [
        (["--kind", ""], "the name of a class"),
        (["--kind", "bank.Deposit"], "without its module"),
        (["--once", ""], "once"),
        (["--once", "x" * keys.MAX_BYTES], "bytes"),
    ],
)
async def test_a_wrong_option_is_refused_before_anything_is_sent(till, options, refusal):
    said = await till.by_hand("5", *options)
    assert said.startswith("durable: ")
    assert refusal in said
    assert len(await till.desk.store.workflows()) == 2


async def test_kind_is_refused_for_a_workflow(desk):
    await desk.cli("start", "order/1")
    assert "--kind does not apply" in await desk.cli("send", "order/1", "5", "--kind", "Deposit")


@pytest.mark.parametrize("is_corrected_by_hand", [False, True])
async def test_a_skipped_typo_frees_its_id(till, is_corrected_by_hand):
    await till.by_hand('"typo"', "--once", "evt")
    await till.skip("evt")
    if is_corrected_by_hand:
        assert await till.by_hand("500", "--once", "evt") == "sent\n"
        assert await till.booked() == [1, 500]
    await till.by_application(500, "evt")
    assert await till.booked() == [1, 500]


async def test_the_same_message_is_sent_again_after_it_was_skipped(till):
    till.is_down = True
    await till.by_hand("500", "--once", "evt")
    await till.skip("evt")
    till.is_down = False
    await till.by_hand("500", "--once", "evt")
    assert await till.booked() == [1, 500]


async def test_a_mistyped_field_holds_up_the_key_and_runs_no_other_class(desk):
    @dataclass
    class Close: ...

    @entity
    async def shop(run: Run, message: Deposit | Close, handled: list[str]) -> None:
        handled.append(type(message).__name__)

    await shop.send(desk.store, 7, Deposit(1), once="first")
    await Worker(desk.store).settle([shop])
    await desk.cli("send", "shop/7", '{"cent": 5}')
    await Worker(desk.store).settle([shop])
    assert await shop.state(desk.store, 7) == ["Deposit"]
    assert "held up" in await desk.cli("show", "shop/7")


async def test_a_message_that_is_too_deep_is_refused_before_anything_is_sent(till):
    assert "deeper than 180 levels" in await till.by_hand("[" * 181 + "]" * 181)
    await till.by_application(2, "next")
    assert await till.booked() == [1, 2]
