"""The pacer, which admits steps while the processors are busy."""

import asyncio

from durable_flow.runtime._functions.pacing import Pacer


async def full_pacer():
    pacer = Pacer()
    for step in range(4):
        await pacer.admit(step)
    return pacer


async def test_the_pacer_does_not_delay_the_steps_of_another_thread_s_loop():
    """RUN-WORK-PACED: a step may run a pass of its own."""
    pacer = await full_pacer()
    assert await asyncio.to_thread(asyncio.run, pacer.admit("inner")) is False


async def test_the_pacer_admits_the_step_behind_a_cancelled_one(monkeypatch):
    """RUN-WORK-PACED"""
    monkeypatch.setattr(Pacer, "_start_probe", lambda _: None)
    pacer = await full_pacer()
    first, second = (asyncio.create_task(pacer.admit(step)) for step in "ab")
    await asyncio.sleep(0)
    first.cancel()
    pacer.leave(0)
    pacer.leave("a")
    assert await second is True
