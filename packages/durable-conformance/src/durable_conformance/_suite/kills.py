"""A process is killed in the middle of each write of the table, and others go on."""

from __future__ import annotations

from asyncio.tasks import sleep
from collections.abc import Sequence
from contextlib import suppress

from durable_conformance._suite._common import require, survives_kill
from durable_conformance._suite._later_writes import write_after_a_kill
from durable_conformance._suite._trials import (
    Controls,
    Trial,
    delete_trials,
    observe,
    prepare_trials,
    settling_time,
)
from durable_conformance._suite._writes import (
    RENEWALS,
    TAKES,
    Write,
    all_writes_of,
    for_another_process,
    one_of_each_method,
)
from durable_conformance._support.case import shows
from durable_conformance._support.context import Bench
from durable_conformance._support.expect import Broken, answers, same, told
from durable_conformance._support.processes import Died

_KILLS = 4  # of each write
_KILLS_OF_A_SUSPECT = 24
_SECONDS = 3


@shows("ANY-KILLED", real=True)
async def processes_die_inside_each_write(bench: Bench) -> None:
    """The write is whole or absent, another client writes, and the next process opens the store."""
    require(bench, "processes")
    writes = for_another_process(one_of_each_method(all_writes_of(bench)))
    bench.random.shuffle(writes)
    is_time_up = bench.allow(_SECONDS)
    for done, write in enumerate(writes):
        if done and is_time_up():
            bench.leave_out(f"the kills in {len(writes) - done} of {len(writes)} writes")
            return
        await _kill_around_the_commit(bench, write)


async def _kill_around_the_commit(bench: Bench, write: Write) -> None:
    """Bisects the call's time. Half a write lies between a kill that is too early and too late."""
    controls = await Controls.measure(bench, [write])
    absent = controls.absent[write.name]
    await delete_trials(bench, controls.trials)
    # Without its answer, nobody knows the workflow of a take or the receipt of a renewal.
    is_judged = survives_kill(bench.description) and write.method not in (*TAKES, *RENEWALS)
    fraction, kills, is_suspect = 0.5, 0, False
    while kills < (_KILLS_OF_A_SUSPECT if is_suspect else _KILLS):
        trial = await _kill_and_observe(bench, write, fraction)
        kills += 1
        try:
            if is_judged:
                controls.judge(trial, "whose process was killed", repeats_the_case=False)
                await _add_a_record(bench, trial)
        except Broken:
            if is_suspect:
                raise
            is_suspect = True  # once, a server's late commit may have come amid the observation
        else:
            step = max(0.5 / 2**kills, 0.1)
            fraction += step if trial.state == absent.state else -step
            await delete_trials(bench, [trial])  # that of a suspect may be beyond deleting


async def _add_a_record(bench: Bench, trial: Trial) -> None:
    """What the dead process has left uncommitted, as at the end of a log, must not surface."""
    store, workflow = bench.checkpointer, trial.target.workflow
    what = f"the records after a kill in {trial.write.name} and one more write"
    before = dict(await store.load(workflow))
    try:
        await store.supply(workflow, "later", 1)
        after = dict(await store.load(workflow))
    except Exception as raised:
        raise Broken(f"{what} can be read", told(raised)) from raised
    same(after, {**before, "later": 1}, what)


async def _kill_and_observe(bench: Bench, write: Write, fraction: float) -> Trial:
    *rehearsals, trial = await prepare_trials(bench, [write] * 3)
    await _kill_inside(bench, rehearsals, trial, fraction)
    await sleep(settling_time().total_seconds())
    await write_after_a_kill(bench, trial.target.workflow, write.name)
    await observe(bench, [trial], bench.durable, is_settled=True)
    await delete_trials(bench, rehearsals)
    return trial


async def _kill_inside(
    bench: Bench, rehearsals: Sequence[Trial], trial: Trial, fraction: float
) -> None:
    """The first rehearsal warms a new process up, and the second shows how long the write takes."""
    process = await answers(bench.process(), "a new process that opens the store", times=6)
    for rehearsal in rehearsals:
        await answers(rehearsal.run(process.like(bench.durable)), trial.write.name, times=3)
    process.die_in_next_call(after=fraction * process.call_seconds[-1])
    with suppress(Died):
        await trial.run(process.like(bench.durable))
    await process.aclose()
    if trial.write.method == "checkpointer.claim":  # which may end with its connection
        trial.has_answered = False
