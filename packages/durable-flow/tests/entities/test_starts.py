"""A request that cannot be started as usual does not hold up its key."""

from contextlib import suppress

import pytest
from entity_bench import HOUR, START, Alarm, Bank, Bench, Diary, Mortal

from durable_core import Fenced, TooLarge
from durable_flow import Refused, entity
from durable_flow.runtime import Run, cancel

CAPACITY = 40_000


class Notes(Bench):
    """An entity that keeps a text, on a store with small records.

    `heard` has the first letter of each message, and that of the state which it has met.
    """

    def __init__(self):
        self.heard = []

        @entity
        async def note(run: Run, text: str, state: dict[str, str]) -> int:
            self.heard.append((text[0], state.get("text", "-")[0]))
            state["text"] = text
            return len(text)

        super().__init__(note)
        self.note = note
        self.store.checkpointer.coding.capacity = CAPACITY

    async def send(self, *texts):
        for text in texts:
            await self.note.send(self.store, 1, text, once=text[0])


async def test_a_message_that_does_not_fit_beside_the_state_is_refused(caplog):
    """RUN-ENTITY-CAPACITY"""
    notes = Notes()
    first, second = "a" * 21_000, "b" * 21_000
    await notes.send(first, second)
    with pytest.raises(Refused, match=r"one record with the state.* 40,000 at most"):
        await notes.ask(notes.note, 1, second, "b")
    assert await notes.note.state(notes.store, 1) == {"text": first}
    assert await notes.ask(notes.note, 1, "c", "c") == 1
    assert notes.heard[-1] == ("c", "a")
    (logged,) = caplog.records
    assert logged.levelname == "ERROR"
    assert logged.getMessage().startswith("note/1/b: does not run")


async def test_a_repeat_that_does_not_fit_beside_the_state_is_only_a_repeat(caplog):
    """RUN-ENTITY-CAPACITY"""
    notes = Notes()
    await notes.send("a" * 21_000, "a" * 21_001, "c")
    await notes.work()
    assert await notes.ask(notes.note, 1, "a" * 21_000, "a") == 21_000
    assert caplog.messages == ["note/1/a: ignores a different message with the same once="]


@pytest.mark.parametrize("calls", range(22))
async def test_such_a_message_never_runs_without_the_state_whenever_a_worker_dies(calls):
    """RUN-ENTITY-CAPACITY"""
    notes = Notes()
    await notes.send("a" * 21_000)
    await notes.work()
    await notes.send("b" * 21_000, "c")
    mortal = Mortal(notes.store, calls)
    mortal.store.checkpointer.coding.capacity = CAPACITY
    with suppress(Fenced):
        await notes.worker(mortal.store).settle(notes.functions)
    await notes.work(after=HOUR)
    assert ("b", "-") not in notes.heard
    assert notes.heard[-1] == ("c", "a")
    assert await notes.note.state(notes.store, 1) == {"text": "c"}


async def test_the_largest_message_that_send_accepts_does_not_hold_up_its_key():
    """RUN-ENTITY-CAPACITY: it may not even fit into a request without the state."""
    notes = Notes()
    for size in range(CAPACITY, 0, -1):
        with suppress(TooLarge):
            await notes.send("a" * size)
            break
    await notes.send("c")
    await notes.work()
    assert await notes.note.state(notes.store, 1) == {"text": "c"}


async def send_by_hand(bank, cents, once):
    letter = bank.account._address.letter(1, cents, once)
    letter.message["by_hand"] = True
    await letter.post(bank.store)


@pytest.mark.parametrize("has_waited", [False, True])
async def test_a_skipped_message_of_an_operator_leaves_its_id_to_the_real_one(has_waited):
    """RUN-ENTITY-MISTYPED"""
    bank = Bank({99: "before"})
    await send_by_hand(bank, 99, once=5)
    await (bank.handle(5) if has_waited else bank.work())
    await cancel(bank.store, "account/1/5")
    await bank.handle(5)
    assert bank.booked == [5]
    assert await bank.reply(5) == 5


async def test_an_ask_gets_past_a_skipped_message_of_an_operator():
    """RUN-ENTITY-MISTYPED"""
    bank = Bank({99: "before"})
    await send_by_hand(bank, 99, once=5)
    await bank.work()
    await cancel(bank.store, "account/1/5")
    await bank.work()
    assert await bank.reply(5) == 5


@pytest.mark.parametrize("cents", [99, -99], ids=["handled", "refused"])
async def test_any_other_message_of_an_operator_uses_up_its_id(cents):
    """RUN-ENTITY-MISTYPED"""
    bank = Bank()
    await send_by_hand(bank, cents, once=5)
    await bank.handle(5)
    assert 5 not in bank.booked


async def test_a_skipped_message_of_the_application_uses_up_its_id():
    """RUN-ENTITY-MISTYPED"""
    bank = Bank({99: "before"})
    await bank.account.send(bank.store, 1, 99, once=5)
    await bank.work()
    await cancel(bank.store, "account/1/5")
    await bank.handle(5)
    assert bank.booked == []


async def diary_with_timer():
    """Returns a diary, and the `once` that would give a message the id of its timer's request."""
    diary = Diary()
    await diary.handle(Alarm("ring", START + HOUR))
    memory = (await diary.store.checkpointer.load("diary/1"))["input"]
    (timer,) = memory["saved"]["timers"]
    return diary, f"timer@{timer['at']}-{timer['id']}"


async def test_a_timer_fires_although_a_message_has_taken_the_id_of_its_request():
    """RUN-ENTITY-TIMER"""
    diary, once = await diary_with_timer()
    await diary.diary.send(diary.store, 1, "early", once=once)
    await diary.work(after=2 * HOUR)
    await diary.handle("late")
    assert (await diary.heard())[:2] == [("early", START), ("ring", START + HOUR)]
    assert await diary.words() == ["early", "ring", "late"]


async def test_a_message_with_the_id_of_a_timer_that_has_fired_is_ignored(caplog):
    """RUN-ENTITY-ONCE"""
    diary, once = await diary_with_timer()
    await diary.work(after=2 * HOUR)
    await diary.diary.send(diary.store, 1, "same id", once=once)
    await diary.handle("late")
    assert await diary.words() == ["ring", "late"]
    assert caplog.messages == [f"diary/1/{once}: ignores a different message with the same once="]
