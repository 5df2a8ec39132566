"""Checks an interrupted write against two controls: a workflow without it, and one with it."""

from collections.abc import (
    Mapping,
    Sequence,
)
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import cast

from durable_conformance._models.programs.examples import AT_ONCE
from durable_conformance._suite._common import (
    for_each,
    started,
)
from durable_conformance._suite._scenes import SCENES, Target
from durable_conformance._suite._writes import Write
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import (
    checking,
    good_time,
    holds,
    same,
)
from durable_conformance._support.progress import note_late, note_progress
from durable_core import contract
from durable_core.contract import (
    Durable,
    Turn,
)
from durable_core.errors import (
    EffectTorn,
    Fenced,
    NotAsked,
    NotEncodable,
    NotParsed,
    Unread,
)
from durable_core.keys import (
    INBOX,
    LIFE,
)

# These errors count as results: the engine acts on them, and does not retry.
_REFUSALS = (Fenced, NotAsked, NotEncodable, NotParsed, Unread, EffectTorn)
_MARK = 77  # an attempt number that no example write sets


@dataclass
class Trial:
    """One write on a workflow of its own.

    Attributes:
        has_answered: Whether the call has returned, or was refused.
        answer: Its result, without what differs between workflows.
        state: What `observe` has found, by part of the store.
    """

    write: Write
    target: Target
    has_answered: bool = False
    answer: object = None
    state: dict[str, object] = field(default_factory=dict[str, object])

    @property
    def outcome(self) -> dict[str, object]:
        """The call's result together with the observed state."""
        return {"answer": self.answer, **self.state}

    async def run(self, through: Durable[object] | None = None) -> None:
        """Makes the call, by default through the case's first store object."""
        target = self.target if through is None else replace(self.target, durable=through)
        try:
            answer = await self.write.call(target)
        except _REFUSALS as refusal:
            answer = type(refusal).__name__
        is_entry = isinstance(answer, contract.Entry)
        self.answer = (
            cast("contract.Entry[object]", answer).value if is_entry else answer
        )  # `is_entry` says that the cast holds
        self.has_answered = True


async def prepare_trials(bench: Bench, writes: Sequence[Write]) -> list[Trial]:
    """Returns a trial of each write. Whatever else is due is taken too, and left alone."""
    workflows = await for_each(writes, lambda _: started(bench))
    turns: dict[str, Turn] = {}
    while not turns.keys() >= set(workflows):
        more = await bench.durable.begin(good_time.get() * 4, LONG, limit=64)
        holds(bool(more), "begin returns the workflows that were started", "no turn")
        turns |= {turn.holder.workflow: turn for turn in more}
    trials = [
        Trial(write, Target(bench, bench.durable, turns[workflow]))
        for write, workflow in zip(writes, workflows, strict=True)
    ]

    async def prepare(trial: Trial) -> None:
        for action in SCENES[trial.write.scene]:
            await action(trial.target)

    await for_each(trials, prepare)
    return trials


async def observe(
    bench: Bench, trials: Sequence[Trial], through: Durable[object], *, is_settled: bool = False
) -> None:
    """Reads the state of each trial's workflow, which consumes its claim and its wakeup.

    `is_settled` says that every call has returned, so that no late commit is waited for.
    """
    store, scheduler = through.checkpointer, through.scheduler
    await bench.elapse(AT_ONCE)

    async def read(trial: Trial) -> None:
        target = replace(trial.target, durable=through)
        records = await store.load(target.workflow)
        trial.state["records"] = [_comparable(key, value) for key, value in records.items()]
        if trial.write.inspect:
            trial.state["other"] = await trial.write.inspect(target)
        reason = await scheduler.given_up(target.workflow)
        trial.state["wakeup"] = "none" if reason is None else f"failed: {reason}"
        # `wake_at` ignores an acknowledged delivery, so a special attempt marks the others.
        await scheduler.wake_at(target.delivery, target.delivery.due, attempt=_MARK)

    async def claim(trial: Trial) -> None:
        holder = await store.claim(trial.target.workflow, LONG, LONG)
        trial.state["claim"] = "held" if holder is None else "free"

    await for_each(trials, read)
    by_workflow = {trial.target.workflow: trial for trial in trials}
    # A wait does not end while a manual clock stands still.
    wait = NOW if bench.manual or is_settled else settling_time()
    while delivery := await scheduler.next_delivery(wait):
        note_progress()
        if trial := by_workflow.get(delivery.workflow):
            is_marked = delivery.attempt == _MARK
            trial.state["wakeup"] = "taken" if is_marked else f"due, attempt {delivery.attempt}"
    await for_each(trials, claim)


async def delete_trials(bench: Bench, trials: Sequence[Trial]) -> None:
    """Deletes the workflows of some trials."""
    await for_each([trial.target.workflow for trial in trials], bench.durable.delete)


def settling_time() -> timedelta:
    """Returns for how long an abandoned write may still be committed."""
    return good_time.get() / 100


def _comparable(key: str, value: object) -> tuple[str, object]:
    """Returns a record without the numbers that the store chooses."""
    if key.startswith(INBOX):
        return INBOX, value
    return key, "a token" if key == LIFE else value


@dataclass(frozen=True)
class Controls:
    """For each write by name: a trial that was never run, and one that ran undisturbed."""

    absent: Mapping[str, Trial]
    whole: Mapping[str, Trial]
    co_commits: bool

    @classmethod
    async def measure(cls, bench: Bench, writes: Sequence[Write]) -> Controls:
        """Runs and observes the controls."""
        absent = await prepare_trials(bench, writes)
        whole = await prepare_trials(bench, writes)
        await for_each(whole, Trial.run)
        await observe(bench, absent + whole, bench.durable)
        return cls(
            {trial.write.name: trial for trial in absent},
            {trial.write.name: trial for trial in whole},
            bench.description.co_commits,
        )

    @property
    def trials(self) -> list[Trial]:
        """The control trials of both kinds."""
        return [*self.absent.values(), *self.whole.values()]

    def judge(self, trial: Trial, what: str, *, repeats_the_case: bool = True) -> None:
        """Checks that a write is fully applied, or else absent, if its call has not returned."""
        name, state = trial.write.name, trial.state
        absent, whole = self.absent[name].state, self.whole[name].state
        if trial.has_answered:
            with checking(trial.write.method):
                same(trial.answer, self.whole[name].answer, f"the answer of {name}, {what}")
            is_right = state == whole
            promised = f"{name}, {what}, has returned and so leaves {whole}"
        else:
            if self._is_one_commit(trial.write):
                is_right = state in (absent, whole)
            else:
                is_right = all(state[part] in (absent[part], whole[part]) for part in state)
            promised = f"{name}, {what}, leaves {absent} or {whole}"
        if repeats_the_case and not is_right:
            note_late()  # on a busy machine the commit may have landed between two reads
        with checking(trial.write.method):
            holds(is_right, promised, str(state))

    def judge_records(self, trial: Trial, what: str) -> None:
        """Checks only the records, for a store whose claims or deliveries end with an outage."""
        name = trial.write.name
        allowed = [self.whole[name].state["records"]]
        if not trial.has_answered or trial.answer == Fenced.__name__:
            allowed.append(self.absent[name].state["records"])
        records = trial.state["records"]
        with checking(trial.write.method):
            holds(records in allowed, f"{name}, {what}, leaves one of {allowed}", str(records))

    def _is_one_commit(self, write: Write) -> bool:
        return self.co_commits if write.commits == "shared" else write.commits == "one"
