"""Each write races `delete` and `sweep`, and must end as it does before or after them."""

from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial

from durable_conformance._suite._common import for_each, lists
from durable_conformance._suite._scenes import Target
from durable_conformance._suite._trials import Trial, observe, prepare_trials
from durable_conformance._suite._writes import TAKES, Write, all_writes_of
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import answers, checking, holds
from durable_conformance._support.suspensions import MOST_WAITS, interpose
from durable_core.contract import Durable
from durable_core.keys import INPUT, OUTCOME

_SECONDS = 5


@dataclass
class _Removal:
    """The races of `delete` or `sweep` with the writes of another instance."""

    bench: Bench
    writer: Durable[object]
    name: str
    remove: Callable[[Trial], Awaitable[object]]
    is_time_up: Callable[[], bool]
    needs_an_end: bool = False

    async def race_all(self, writes: Sequence[Write]) -> None:
        """Races each write. Starts come first, because a lost one does most harm."""
        starts = [one for one in writes if "start" in one.method]
        takes = [one for one in writes if one.method in TAKES]
        others = [one for one in writes if one not in starts + takes]
        groups = [starts, *(others[index : index + 10] for index in range(0, len(others), 10))]
        # Each take races alone, or it would take another trial's workflow.
        groups += [[take] for take in takes]
        for done, group in enumerate(groups):
            if done and self.is_time_up():
                left = sum(map(len, groups[done:]))
                self.bench.leave_out(f"{left} of {len(writes)} writes against {self.name}")
                return
            await self._race_group(group)

    async def _race_group(self, writes: Sequence[Write]) -> None:
        controls = await self._controls(writes)
        for holds_the_write in (False, True):
            left = writes
            for wait in range(MOST_WAITS):
                reached: list[Write] = []
                race = partial(self._race, wait, holds_the_write, reached)
                for trial in await self._play(left, race):
                    held = trial.write.name if holds_the_write else self.name
                    when = f"{held} is held after its await number {wait + 1}"
                    with checking(trial.write.method):
                        self._judge(trial, controls, when)
                left = reached
                if not left:
                    break

    async def _race(
        self, wait: int, holds_the_write: bool, reached: list[Write], trial: Trial
    ) -> None:
        write, remove = partial(trial.run, self.writer), partial(self.remove, trial)
        held, other = (write, remove) if holds_the_write else (remove, write)
        if await interpose(wait, held(), other):
            reached.append(trial.write)

    async def _controls(self, writes: Sequence[Write]) -> list[Trial]:
        """Returns what each write leaves without a race."""

        async def write_first(trial: Trial) -> None:
            await trial.run(self.writer)
            await self.remove(trial)

        async def remove_first(trial: Trial) -> None:
            await self.remove(trial)
            await trial.run(self.writer)

        async def remove_if_finished(trial: Trial) -> None:
            # No user can tell whether a late write has put off the purge of a finished workflow.
            await trial.run(self.writer)
            if OUTCOME in await self.bench.checkpointer.load(trial.target.workflow):
                await self.bench.durable.delete(trial.target.workflow)

        controls = await self._play(writes, write_first) + await self._play(writes, remove_first)
        if self.needs_an_end:
            controls += await self._play(writes, remove_if_finished)
        return controls

    async def _play(
        self, writes: Sequence[Write], scene: Callable[[Trial], Awaitable[None]]
    ) -> list[Trial]:
        bench = self.bench
        trials = await prepare_trials(bench, writes)
        for trial in trials:
            # Finish only now, or another trial's `sweep` would have purged this workflow.
            if self.needs_an_end:
                await bench.durable.finish(trial.target.turn, 1)
            await answers(scene(trial), f"{trial.write.name} beside {self.name}", times=3)
        # Sweep again, since a sweep may have skipped a workflow that was being written.
        if self.needs_an_end:
            await self.remove(trials[-1])
        await observe(bench, trials, bench.durable, is_settled=True)
        await for_each(trials, lambda trial: bench.durable.delete(trial.target.workflow))
        return trials

    def _judge(self, trial: Trial, controls: Sequence[Trial], when: str) -> None:
        seen = trial.outcome
        allowed = [one.outcome for one in controls if one.write is trial.write]
        if self.bench.description.co_commits and trial.write.commits != "apart":
            is_right = seen in allowed
        else:
            is_right = all(any(one[part] == seen[part] for one in allowed) for part in seen)
        promised = f"{trial.write.name} beside {self.name}, when {when}, leaves one of {allowed}"
        holds(is_right, promised, str(seen))


async def _start_again(on: Target) -> None:
    await on.durable.delete(on.workflow)
    await on.durable.arrive(on.workflow, INPUT, 2)


async def _take_a_new_run(take: Write, on: Target) -> None:
    await _start_again(on)
    for _ in range(100):  # a take may skip a workflow that the sweep has locked
        if await take.call(on):
            return
        await sleep(0.02)


@shows("ANY-RACE")
async def each_write_races_a_delete(bench: Bench) -> None:
    """A write that races with a delete leaves the same state as one after the other would."""

    async def delete(trial: Trial) -> None:
        await bench.durable.delete(trial.target.workflow)

    removal = _Removal(bench, await bench.open(), "delete", delete, bench.allow(_SECONDS))
    # Left out: the delete frees the slot, so the deleted pass may get one that has already ended.
    writes = [one for one in all_writes_of(bench) if one.scene != "at a full limit"]
    # A split store's `begin` may claim after the delete, and that claim then just expires.
    if not bench.description.co_commits:
        writes = [one for one in writes if one.method != "begin"]
    await removal.race_all(writes)


@shows("ANY-RACE", when=lists)
async def each_write_races_a_sweep(bench: Bench) -> None:
    """Wherever a write to a finished workflow meets its purge, a new run of that id stays."""
    before = await bench.scheduler.now() + LONG

    async def sweep(_trial: Trial) -> None:
        await bench.catalog.sweep(before)

    writes = [Write("delete and start", "id", _start_again)]
    for write in {(one.method, one.arguments): one for one in all_writes_of(bench)}.values():
        call = partial(_take_a_new_run, write) if write.method in TAKES else write.call
        writes.append(replace(write, call=call, scene="running"))
    removal = _Removal(
        bench, await bench.open(), "sweep", sweep, bench.allow(_SECONDS), needs_an_end=True
    )
    await removal.race_all(writes)
