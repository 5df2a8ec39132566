"""The cost of many timers, and times at the ends of the calendar."""

from collections import Counter
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone

import pytest
from entity_bench import DAY, START, Alarm, Bench, Diary
from pydantic import BaseModel

from durable_flow import entity
from durable_flow.entities._state import timer_index as _timer_index
from durable_flow.runtime import Run

used = Counter()


@dataclass
class Remind:
    guest: int
    rooms: list[str]
    note: str = field(default="", compare=False)

    def __post_init__(self):
        used["built"] += 1


class RemindModel(BaseModel):
    guest: int
    rooms: list[str]

    def model_post_init(self, _context):
        used["built"] += 1


@dataclass
class Plan:
    room: str = ""
    guests: int = 0


@pytest.mark.parametrize("kind", [Remind, RemindModel])
async def test_replacing_the_timers_of_one_time_costs_the_same_for_each(kind, monkeypatch):
    """RUN-ENTITY-TIMER"""

    def reminders(plan):
        return [(START + DAY, kind(guest=one, rooms=[plan.room])) for one in range(plan.guests)]

    @entity(timers=reminders)
    async def event(run: Run, message: Plan | kind, plan: Plan) -> None:
        plan.room, plan.guests = message.room, message.guests

    monkeypatch.setattr(_timer_index, "_are_equal", lambda *_: used.update(["compared"]))
    costs = []
    for guests in 10, 50:
        bench = Bench(event)
        await bench.ask(event, 1, Plan("A", guests), 1)
        used.clear()
        await bench.ask(event, 1, Plan("B", guests), 2)
        costs.append(used.total())
    assert costs[1] <= 5 * costs[0]


@dataclass
class Room:
    """Is equal to another of any spelling."""

    name: str

    def __eq__(self, other):
        return self.name.lower() == other.name.lower()

    __hash__ = None


@dataclass
class Log:
    spelling: str = ""
    fired: int = 0


@pytest.mark.parametrize("message", [Room, lambda spelling: Remind(1, [], note=spelling)])
async def test_an_equal_message_in_another_form_does_not_fire_again(message):
    """RUN-ENTITY-DEPLOY"""

    @entity(timers=lambda state: [(START, message(state.spelling))])
    async def event(run: Run, given: str | Room | Remind, state: Log) -> None:
        if isinstance(given, str):
            state.spelling = given
        else:
            state.fired += 1

    bench = Bench(event)
    for spelling in "hall", "HALL":
        await event.send(bench.store, 1, spelling, once=spelling)
        await bench.work(DAY)
    assert await event.state(bench.store, 1) == Log("HALL", 1)


async def test_a_time_beyond_the_calendar_in_utc_is_its_end():
    west, east = timezone(timedelta(hours=-5)), timezone(timedelta(hours=5))
    diary = Diary(
        lambda _: [
            (datetime.max.replace(tzinfo=west), "never"),
            (datetime.min.replace(tzinfo=east), "now"),
        ]
    )
    await diary.handle(Alarm("unused", None))
    await diary.work(DAY)
    assert await diary.words() == ["now"]
    assert (await diary.status("diary/1")).due == datetime.max.replace(tzinfo=UTC)
