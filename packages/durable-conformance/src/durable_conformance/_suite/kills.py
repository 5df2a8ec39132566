"""A process is killed in the middle of each example write, and other clients must continue."""

from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import product

from durable_conformance._models.programs.model import has_method
from durable_conformance._suite._common import require, started, survives_kill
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
    for_another_process,
    writes_of,
)
from durable_conformance._support.case import shows
from durable_conformance._support.context import EVENTUALLY, LONG, Bench
from durable_conformance._support.expect import Broken, answers, holds, same, told
from durable_conformance._support.processes import Died, Process
from durable_core.keys import INBOX

_KILLS = 4  # how often each write is killed
_KILLS_OF_A_SUSPECT = 24
_FRACTIONS = (0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8, 0.9)  # how far into a take or renewal a kill comes
_SECONDS = 3


@shows("ANY-KILLED", real=True)
async def processes_die_inside_each_write(bench: Bench) -> None:
    """The write is whole or absent, another client writes, and the next process opens the store."""
    require(bench, "processes")
    writes = for_another_process(writes_of(bench))
    bench.random.shuffle(writes)
    is_time_up = bench.allow(_SECONDS)
    for done, write in enumerate(writes):
        if done and is_time_up():
            bench.leave_out(f"the kills in {len(writes) - done} of {len(writes)} writes")
            return
        await _kill_around_the_commit(bench, write)


async def _kill_around_the_commit(bench: Bench, write: Write) -> None:
    """Kills a write several times, and bisects for its commit, where a partial write would show."""
    controls = await Controls.measure(bench, [write])
    absent = controls.absent[write.name]
    await delete_trials(bench, controls.trials)
    fraction, kills, is_suspect = 0.5, 0, False
    while kills < (_KILLS_OF_A_SUSPECT if is_suspect else _KILLS):
        trial = await _kill_and_observe(bench, write, fraction)
        kills += 1
        try:
            if survives_kill(bench.description):
                await _judge(bench, controls, trial)
        except Broken:
            if is_suspect:
                raise
            # One failure may be a late commit during the reads, so try more kills.
            is_suspect = True
        else:
            step = max(0.5 / 2**kills, 0.1)
            fraction += step if trial.state == absent.state else -step
            # Not done after a failure, whose workflow may be too damaged to delete.
            await delete_trials(bench, [trial])


async def _judge(bench: Bench, controls: Controls, trial: Trial) -> None:
    write, state = trial.write, trial.state
    controls.judge(trial, "whose process was killed", repeats_the_case=False)
    # `discard` may fence the pass before it removes the records, but not after.
    if write.method == "checkpointer.discard" and not state["records"]:
        same(state["claim"], "free", f"the claim, once a killed {write.name} has left no records")
    if write.has_once:
        await _repeat_the_message(bench, trial)
    await _add_a_record(bench, trial)


async def _repeat_the_message(bench: Bench, trial: Trial) -> None:
    """Resends a killed message, to check that it and its id were committed together."""
    what = f"{trial.write.name}, repeated after a kill"
    await answers(trial.write.call(trial.target), what)
    records = await bench.checkpointer.load(trial.target.workflow)
    same(sum(key.startswith(INBOX) for key in records), 1, f"how many messages {what}, leaves")


async def _add_a_record(bench: Bench, trial: Trial) -> None:
    """Checks that a later write does not expose what the killed process left uncommitted."""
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
    """Kills a process during a write. Rehearsals warm it up, and show how long the write takes."""
    process = await answers(bench.process(), "a new process that opens the store", times=6)
    for rehearsal in rehearsals:
        await answers(rehearsal.run(process.like(bench.durable)), trial.write.name, times=3)
    process.die_in_next_call(after=fraction * min(process.call_seconds[-len(rehearsals) :]))
    with suppress(Died):
        await trial.run(process.like(bench.durable))
    await process.aclose()
    # A claim may end with its connection, so even a granted one need not remain.
    if trial.write.method == "checkpointer.claim":
        trial.has_answered = False


@shows("ANY-KILLED", real=True)
async def no_take_or_renewal_loses_a_workflow(bench: Bench) -> None:
    """Whatever a killed process was taking or renewing is delivered again."""
    require(bench, "processes")
    methods = (*TAKES, *RENEWALS) if has_method(bench, "begin") else TAKES
    kills = list(product([one for one in methods if has_method(bench, one)], _FRACTIONS))
    bench.random.shuffle(kills)
    is_time_up = bench.allow(_SECONDS / 2)
    awaited: set[str] = set()
    for done, (method, fraction) in enumerate(kills):
        if done and is_time_up():
            bench.leave_out(f"{len(kills) - done} of {len(kills)} kills in takes and renewals")
            break
        workflows = [await started(bench) for _ in range(3)]
        awaited.update(workflows)
        process = await answers(bench.process(lease=bench.window), "a new process", times=6)
        await answers(_die_in_third_call(process, method, fraction), method, times=6)
        await process.aclose()
        await write_after_a_kill(bench, workflows[-1], method)

    scheduler = (await bench.open(lease=bench.window)).scheduler
    await bench.elapse(bench.window)
    while awaited and survives_kill(bench.description):
        what = f"after kills in takes and renewals, {len(awaited)} more workflows are delivered"
        delivery = await answers(scheduler.next_delivery(EVENTUALLY), what, times=2)
        if delivery is None:
            raise Broken(what, "none came")
        awaited.discard(delivery.workflow)
        await scheduler.done(delivery)


async def _die_in_third_call(process: Process, method: str, fraction: float) -> None:
    """Kills a process in its third call. The first warms it up, and the second is timed."""
    for _ in range(2):
        await (await _prepare_call(process, method))()
    seconds = process.call_seconds[-1]
    call = await _prepare_call(process, method)
    process.die_in_next_call(after=fraction * seconds)
    with suppress(Died):
        await call()


async def _prepare_call(process: Process, method: str) -> Callable[[], Awaitable[object]]:
    """Returns a call of the method. For a renewal, it first takes a workflow."""
    begin = partial(process.durable.begin, EVENTUALLY, LONG)
    if method == "begin":
        return begin
    if method == "scheduler.next_delivery":
        return partial(process.scheduler.next_delivery, EVENTUALLY)
    turns = await begin()
    holds(bool(turns), "begin returns a workflow that was started", "no turn")
    if method == "renew":
        return partial(process.durable.renew, turns[0])
    return partial(process.scheduler.renew, turns[0].delivery)
