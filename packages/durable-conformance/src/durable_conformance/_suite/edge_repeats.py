"""Large counts and durations that are reached by repetition, where a queue may have a limit."""

from durable_conformance._suite._common import (
    require,
    started,
)
from durable_conformance._support.case import shows
from durable_conformance._support.context import EVENTUALLY, LONG, NOW, Bench
from durable_conformance._support.expect import (
    answers,
    holds,
    same,
)
from durable_core.keys import (
    INPUT,
)

_REPEATS = 110


@shows("ANY-RANGE", short=True)
async def a_wakeup_outlasts_many_expiries(bench: Bench) -> None:
    """No number of expired leases sends a wakeup to a dead-letter queue."""
    workflow = await started(bench)
    for lapses in range(_REPEATS if bench.manual else 12):
        same((await bench.take(workflow)).lapses, lapses, "how many leases have expired")
        await bench.elapse(bench.scheduler.lease)


@shows("ANY-RANGE")
async def a_wakeup_outlasts_many_turns(bench: Bench) -> None:
    """A workflow is delivered however often it was requeued or restarted."""
    workflow = await started(bench)
    for _ in range(_REPEATS):
        await bench.durable.hand_back(await bench.turn(workflow), NOW)
    for number in range(_REPEATS // 4):
        await bench.durable.restart(await bench.turn(workflow), number)
        same((await bench.checkpointer.load(workflow)).get(INPUT), number, "the new input")


@shows("ANY-RANGE")
async def a_turn_is_renewed_for_days(bench: Bench) -> None:
    """Heartbeats keep a claim and its delivery for as long as the budget lasts."""
    require(bench, "clock")
    worker = await bench.open(lease=LONG)
    await started(bench)
    (turn,) = await answers(worker.begin(EVENTUALLY, _REPEATS * LONG), "begin")
    watch = bench.stopwatch()
    for _ in range(_REPEATS):
        await bench.elapse(LONG / 2)
        await bench.nothing_due(f"its turn was renewed for {watch()}")
        renewed = await worker.renew(turn)
        holds(renewed is not None, f"a turn is renewed after {watch()}", "it is lost")
        turn = renewed or turn
