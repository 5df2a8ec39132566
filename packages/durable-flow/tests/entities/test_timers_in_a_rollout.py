"""An old worker leaves a timer that it does not know to a new one."""

import pytest
from entity_bench import HOUR, MINUTE, START, Agenda, Alarm, Diary


async def beside_old_worker(minutes):
    diary = Diary()
    await diary.handle(Alarm("ring", START + MINUTE))
    diary.deploy(None)
    for _ in range(minutes):
        await diary.work(MINUTE)
    return diary


@pytest.mark.parametrize("minutes", [1, 14])
async def test_a_new_timer_fires_once_when_a_worker_lists_it(minutes, caplog):
    """RUN-ENTITY-DEPLOY"""
    diary = await beside_old_worker(minutes)
    await diary.handle("meanwhile")
    diary.deploy(Agenda.timers)
    await diary.work(MINUTE / 2)
    assert await diary.words() == ["meanwhile", "ring"]
    await diary.work(HOUR)
    assert await diary.words() == ["meanwhile", "ring"]
    assert not caplog.text


async def test_after_a_rollback_the_timer_goes_with_one_warning(caplog):
    """RUN-ENTITY-DEPLOY"""
    diary = await beside_old_worker(16)
    assert await diary.words() == []
    assert (await diary.status("diary/1")).due is None
    assert caplog.text.count("does not list the timer") == 1
    assert len(await diary.ids("diary/1/timer@")) == 1
