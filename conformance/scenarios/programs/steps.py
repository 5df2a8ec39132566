"""The step functions of the programs."""

import asyncio

from conformance.scenarios.programs.world import Visit
from durable_flow.runtime import checkpoint, last_checkpoint


class Declined(Exception):
    pass


async def work(visit: Visit) -> list[str]:
    visit.begin()
    await _take_a_while(visit)
    return [visit.call.key]


def work_in_thread(visit: Visit) -> list[str]:
    visit.begin()
    return [visit.call.key]


async def work_once(visit: Visit) -> list[str]:
    visit.world.unrepeatable.add(visit.call)
    visit.world.expect(visit.begin() == 1, "an at_most_once step runs again", visit.call)
    await _take_a_while(visit)
    return [visit.call.key]


async def fail_once(visit: Visit) -> list[str]:
    attempt = visit.begin()
    await _take_a_while(visit)
    if attempt == 1:
        raise Declined(visit.call.key)
    return [visit.call.key]


async def return_nothing(visit: Visit) -> None:
    await work(visit)


async def fail_once_then_return_nothing(visit: Visit) -> None:
    await fail_once(visit)


async def fail(visit: Visit) -> list[str]:
    await work(visit)
    raise Declined(visit.call.key)


async def fail_for_item_1(visit: Visit) -> list[str]:
    return await (fail if visit.call.key.endswith(" 1") else work)(visit)


async def resume_from_checkpoint(visit: Visit) -> list[str]:
    await work(visit)
    if progress := last_checkpoint(list[str], []):
        visit.world.expect(progress == ["half"], "a checkpoint changes", progress)
        return progress
    progress = ["half"]
    await checkpoint(progress)
    progress.append("changed")
    raise Declined(visit.call.key)


async def _take_a_while(visit: Visit) -> None:
    await asyncio.sleep(visit.world.chance.choice([0, 0, 0.001, 0.004, 0.01]))
