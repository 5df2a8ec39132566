"""Makes each example write several times, and loses another of its replies each time."""

from collections.abc import Sequence
from contextlib import suppress

from durable_conformance._models.programs.model import find
from durable_conformance._suite._batch_writes import Purge
from durable_conformance._suite._common import begun
from durable_conformance._suite._lossy_connection import Line, Unanswered, line
from durable_conformance._suite._trials import Controls, observe, prepare_trials
from durable_conformance._suite._writes import Write, writes_of
from durable_conformance._support.context import Bench
from durable_conformance._support.expect import NotApplicable, NotShown, same
from durable_conformance._support.suspensions import MOST_WAITS
from durable_core.contract import Finished

_SECONDS = 7
_SECONDS_OF_SWEEP = 2
_GROUP = 8  # how many writes are checked together


async def lose_each_reply(bench: Bench, writes: Sequence[Write]) -> None:
    """Checks each write with each of its replies lost. Non-idempotent writes come first."""
    if not writes:
        raise NotApplicable("it has no such write")
    writes = sorted(writes, key=lambda write: write.is_repeatable)
    is_time_up = bench.allow(_SECONDS)
    lost = 0
    async with line(bench) as wire:
        for done in range(0, len(writes), _GROUP):
            if done and is_time_up():
                bench.leave_out(f"the lost replies of {len(writes) - done} writes")
                break
            lost += await _lose_in_group(bench, wire, writes[done : done + _GROUP])
    if not lost:
        raise NotShown("no reply was lost")


async def _lose_in_group(bench: Bench, wire: Line, writes: Sequence[Write]) -> int:
    """Checks some writes with each of their replies lost, and returns how many were lost."""
    controls = await Controls.measure(bench, writes)
    lost = 0
    for position in range(MOST_WAITS):
        trials = await prepare_trials(bench, writes)
        writes = list[Write]()
        for trial in trials:
            with suppress(Unanswered):
                await wire.attempt(trial.run(wire.durable), trial.write.name, position)
            if wire.has_lost:
                writes.append(trial.write)
        await observe(bench, trials, bench.durable)
        for trial in trials:
            controls.judge(trial, f"with a reply lost at position {position}")
        lost += len(writes)
        if not writes:
            break
    return lost


async def lose_replies_of_sweep(bench: Bench, wire: Line) -> None:
    """Checks `sweep` with each reply lost. Its count is ignored, as it may purge only some."""
    is_time_up = bench.allow(_SECONDS_OF_SWEEP)
    for position in wire.positions():
        if position and is_time_up():
            bench.leave_out("the later lost replies of sweep")
            return
        purge = await Purge.prepare(bench)
        later = await begun(bench)
        await bench.durable.finish(later, 1)
        with suppress(Unanswered):
            await wire.attempt(find(wire.durable, "sweep")(purge.before), "sweep", position)
        what = f"with a reply lost at position {position}"
        result = await bench.durable.result(later.holder.workflow)
        same(result, Finished(1), f"a result that is too recent for sweep, {what}")
        await purge.judge(what)
        await bench.durable.delete(later.holder.workflow)


def writes_named(bench: Bench, prefix: str) -> list[Write]:
    """Returns the store's writes whose method begins with a prefix."""
    return [write for write in writes_of(bench) if write.method.startswith(prefix)]
