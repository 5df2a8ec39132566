"""Chooses the faults for a scenario, from the places that its trials reach."""

from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Sequence

from durable_core.errors import Misconfigured
from durable_flow.entities._testing import is_request
from durable_flow.testing._simulation.advice import has_left_transaction
from durable_flow.testing._simulation.faults import (
    CANCEL_IN_OUTAGE,
    FIRST_FAULTS,
    NO_FAULT,
    Fault,
    Plan,
    name_of,
)
from durable_flow.testing._simulation.outside import has_done_io, repeated_io
from durable_flow.testing._simulation.report import (
    Failure,
    describe,
    describe_io_of,
    summarize,
)
from durable_flow.testing._simulation.sampling import Detours, choose
from durable_flow.testing._simulation.services import Uses
from durable_flow.testing._simulation.trial import Place, Refused, Stalled, Trial
from durable_flow.testing._warnings import warn

_SECOND_FAULTS = Fault.CRASH, Fault.OUTAGE


class Search:
    """One call of `simulate`.

    Args:
        play: Runs the scenario in a trial, and is told whether that is the first.
        skipped: The faults to leave out.
    """

    def __init__(self, play: Callable[[Trial, bool], Awaitable[None]], skipped: Fault) -> None:
        self._play = play
        self._skipped = skipped
        self._failures: list[Failure] = []
        self._trials = 0
        self._faults = 0  # the number of trials in which a fault has struck
        self._expected = 0  # the number of trials that are planned so far
        self._current: Plan = {}
        self._uses = Uses()

    def progress(self) -> str:
        """Describes the running trial."""
        number = self._trials + 1
        total = f" of at least {self._expected}" if number <= self._expected else ""
        fault = name_of(self._current) or "no fault"
        return f"simulate(): run {number}{total}, {len(self._failures)} failed, now with {fault}"

    async def run(self, only: Plan) -> None:
        """Runs all trials. Raises: `AssertionError` for the failed ones, or `Misconfigured`."""
        __tracebackhide__ = True
        if only and (await self._must_pass(only)).pending:
            raise Misconfigured(f"the scenario does not come to {name_of(only)!r}: remove only=")
        first = await self._must_pass({})
        if self._skipped == ~NO_FAULT:
            return
        # A second run without a fault exposes fakes that keep state, and ids that are random.
        second = await self._must_pass({})
        await self._try_each_fault(first, {place.name for place in second.places})
        self._raise_failures()
        if not self._faults and not await _has_only_decided(first):
            why = await _why_no_fault(first, second)
            raise Misconfigured(f"simulate() has no fault to try: {why}")
        for warning in self._uses.warnings():
            warn(warning)

    async def _must_pass(self, plan: Plan) -> Trial:
        __tracebackhide__ = True
        trial = await self._try(plan)
        self._raise_failures()
        return trial

    def _raise_failures(self) -> None:
        __tracebackhide__ = True
        if self._failures:
            message = summarize(self._failures, self._faults)
            raise AssertionError(message) from self._failures[0].error

    async def _try(self, plan: Plan) -> Trial:
        __tracebackhide__ = True
        trial = Trial(plan)
        self._current = plan
        is_first = self._trials == 0
        await self._play(trial, is_first)
        self._trials += 1
        self._faults += bool(trial.struck)
        self._uses.note(trial.services)
        if isinstance(trial.error, Refused):
            raise Misconfigured(str(trial.error)) from trial.error
        if trial.error is not None and not trial.is_void:
            self._failures.append(await describe(trial, trial.error, is_first=is_first))
        if has_done_io(trial):
            await self._fail_if_io_repeats(trial)
        return trial

    async def _fail_if_io_repeats(self, trial: Trial) -> None:
        """Repeats a trial that did I/O outside a step, and ends the search if it does so again.

        That I/O is the likely cause of any other failure.
        """
        __tracebackhide__ = True
        repeat = Trial(trial.plan)
        await self._play(repeat, False)
        if places := repeated_io(trial, repeat):
            raise AssertionError(describe_io_of(trial, places)) from trial.error
        if trial.error is None and repeat.error is not None and not repeat.is_void:
            self._failures.append(await describe(repeat, repeat.error, is_first=False))

    async def _try_each_fault(self, usual: Trial, stable: Collection[str]) -> None:
        __tracebackhide__ = True
        detours = Detours(usual.places)
        firsts = self._plans(FIRST_FAULTS, usual.places, stable)
        firsts += self._plans([Fault.NO_WORKER], usual.harmless_absences(), stable)
        late_cancels: list[Plan] = []
        self._expected = self._trials + len(firsts)

        def plans() -> Iterator[Plan]:
            yield from firsts
            yield from late_cancels
            yield from self._plans([CANCEL_IN_OUTAGE], [*detours.cleaned_up.values()], stable)
            for first, reached in detours.reached():
                yield from (first | second for second in self._plans(_SECOND_FAULTS, reached, ()))

        missed: list[Plan] = []
        swallowed: list[Plan] = []
        for plan in plans():
            trial = await self._try(plan)
            if trial.is_void:
                if any(Fault.CRASH in fault for fault in plan.values()):
                    swallowed.append(plan)
            elif isinstance(trial.error, Stalled) or has_left_transaction(trial):
                return
            elif trial.error is None and trial.pending:
                missed.append(plan)
            elif trial.error is None:
                detours.note(trial)
                late_cancels += self._late_cancels(trial)
        if swallowed:
            warn(
                f"simulate() has left out {name_of(swallowed[0])!r}, because the step goes on "
                "after a BaseException, as with `except:`, gather(return_exceptions=True) or "
                "tenacity's retry_if_not_exception_type: catch and retry only an Exception"
            )
        if missed and self._faults:
            warn(
                f"simulate() has left out {len(missed)} faults, such as {name_of(missed[0])!r}, "
                "because the scenario does not take the same steps in each run"
            )

    def _late_cancels(self, trial: Trial) -> list[Plan]:
        """Returns the plan in which no worker runs after this trial's cancel at a wait, if any."""
        if list(trial.plan.values()) != [Fault.CANCEL]:
            return []
        _, wait = trial.struck[0]
        following = trial.places[trial.places.index(wait) + 1 :][:1] if wait.step is None else []
        late = [one for one in trial.harmless_absences() if one in following]
        return [trial.plan | second for second in self._plans([Fault.NO_WORKER], late, ())]

    def _plans(
        self, faults: Iterable[Fault], places: Sequence[Place], stable: Collection[str]
    ) -> list[Plan]:
        return [
            {place.name if place.name in stable else place.by_count: fault}
            for fault in faults
            if not fault & self._skipped
            for place in choose(places, fault)
        ]


async def _has_only_decided(trial: Trial) -> bool:
    """Returns whether entities have handled messages without a step, which no fault can disturb."""
    listed = await trial.list_all()
    if any(one.step for one in trial.places) or any(one.reason for one in listed):
        return False
    return any(one.state == "finished" and is_request(trial.store, one.workflow) for one in listed)


async def _why_no_fault(first: Trial, second: Trial) -> str:
    if not first.places:
        for workflow, reason in first.failed.items():
            return f"{workflow} has failed before its first step: {reason}"
        for one in await first.list_all():
            if one.reason:
                return f"{one.workflow} has failed before its first step: {one.reason}"
        return (
            "no step has run. Start a workflow or a job, outside eager mode, and await "
            "sim.run(until=...). Test a path that has no step with skip_time()"
        )
    if not second.places:
        return "steps run only the first time. Reset the fakes and the database inside the scenario"
    return "remove a fault from skip=, and let the scenario take the same steps in each run"
