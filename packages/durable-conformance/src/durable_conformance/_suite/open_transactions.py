"""Each write meets an open transaction of the application that has written to its workflow.

The write may wait for the commit, the message may get its place and its time at the commit, or the
commit may fail. A commit that also fails without a rival is an error.
"""

from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import product

from durable_conformance._models.programs.calls import Dynamic, Row
from durable_conformance._models.programs.examples import AT_ONCE, Scene
from durable_conformance._models.programs.table import AFTER_A_LOSS, BEGIN, FILINGS, WRITES
from durable_conformance._suite._common import SECOND, joins, require
from durable_conformance._suite._interrupting import in_time, intruding
from durable_conformance._suite._plays import Play, Stage
from durable_conformance._suite._rival_turns import Moves
from durable_conformance._suite._serial_orders import Seen, judging
from durable_conformance._suite._subjects import RIVAL_VALUE, Subject, subjects_of
from durable_conformance._suite._writes import MESSAGES, TAKES
from durable_conformance._support.case import shows
from durable_conformance._support.context import EVENTUALLY, LONG, NOW, Bench
from durable_conformance._support.expect import NotApplicable, answers, holds
from durable_conformance._support.protocols import can_file
from durable_conformance._support.suspensions import Intruder
from durable_conformance.harness import Application
from durable_core.contract import Start, Turn

_DONE = "committed"
# Errors that are bugs, and so are never taken for a conflict between transactions.
_MISTAKES = (TypeError, AttributeError, NameError, NotImplementedError)
_ENDS = ("finish", "restart", "pause", "file_and_restart", "sweep")
_OF_A_CLIENT = ("arrive", "deliver", "start_many", "deliver_or_start")
# An entity compares the times of these calls' records, so their order is checked.
_TIMED = frozenset({*AFTER_A_LOSS, *MESSAGES})


@dataclass(frozen=True)
class _Joined:
    """A client's call that is made inside the application's transaction."""

    name: str
    send: Callable[[Play, Dynamic], Awaitable[object]]

    async def as_a_rival(self, play: Play) -> Moves:
        """Makes the call outside a transaction."""
        await self.send(play, play.rival.durable)
        yield _DONE


@dataclass
class _Commits:
    """Tells a conflict from a commit that would have failed anyway.

    Attributes:
        count: How many commits have succeeded beside a rival.
    """

    count: int = 0
    _controlled: set[str] = field(default_factory=set[str])

    async def commit_after(self, rival: Intruder, application: Application) -> bool:
        """Lets a rival go as far as it can, and returns whether the transaction then commits."""
        await rival.let_in()
        try:
            await application.commit()
        except _MISTAKES:
            raise
        except Exception:  # perhaps a conflict with the rival, whose reply may be on its way
            await application.rollback()
            return False
        self.count += 1
        return True

    async def control(self, stage: Stage, subject: Subject, joined: _Joined, *, ages: bool) -> None:
        """Commits such a transaction without a rival, and lets its error through."""
        what = f"the commit of a transaction that has {joined.name}, without a rival"
        kind = f"{what} {subject}" if joined is _THE_SAME_CALL else what
        if kind in self._controlled:
            return
        async with stage.play(subject) as play:
            async with stage.bench.harness.application(stage.bench.at) as application:
                await joined.send(play, application.client)
                if ages:
                    await _let_it_age(stage.bench)
                await answers(application.commit(), what)
        self._controlled.add(kind)

    def require_one(self, bench: Bench, what: str) -> None:
        """Ends the case without a verdict if no transaction has got past its rival."""
        if not self.count:
            bench.give_up(f"{what} beside an open transaction", "since each commit has failed")


async def _let_it_age(bench: Bench) -> None:
    await (bench.elapse(SECOND) if bench.manual else sleep(3 * AT_ONCE.total_seconds()))


async def _deliver(play: Play, client: Dynamic) -> None:
    await client.deliver(play.on.workflow, RIVAL_VALUE)


async def _arrive(play: Play, client: Dynamic) -> None:
    await client.arrive(play.on.workflow, "k", RIVAL_VALUE)


async def _deliver_or_start(play: Play, client: Dynamic) -> None:
    await client.deliver_or_start(Start(play.on.workflow, 1), RIVAL_VALUE)


async def _call_too(play: Play, client: Dynamic) -> None:
    await play.subject.call(replace(play.rival, durable=client))


_A_SIGNAL = _Joined("sent a signal", _arrive)
_A_MESSAGE = _Joined("sent a message", _deliver)
_A_MESSAGE_THAT_STARTS = _Joined("sent as to an entity", _deliver_or_start)
_THE_SAME_CALL = _Joined("made the same call", _call_too)


def _joined_calls(subject: Subject, client: object) -> Iterator[_Joined]:
    yield _A_MESSAGE
    if subject.method in _ENDS and hasattr(client, "deliver_or_start"):
        yield _A_MESSAGE_THAT_STARTS
    if subject.method in _OF_A_CLIENT and hasattr(client, subject.method):
        yield _THE_SAME_CALL


async def _write_beside_transactions(
    bench: Bench, what: str, is_wanted: Callable[[Row], bool]
) -> None:
    require(bench, "joined")
    stage, commits = Stage(bench, bench.durable, await bench.open()), _Commits()
    subjects = [one for one in subjects_of(bench, is_wanted) if one.scene == one.example.scenes[0]]
    async with bench.harness.application(bench.at) as application:
        client = application.client
    async with judging(stage) as judge:
        for subject in in_time(bench, [one for one in subjects if one.scene != "long"]):
            for joined in _joined_calls(subject, client):
                how = f"beside an open transaction that has {joined.name}"
                run = partial(_write_beside, commits, subject, joined)
                await judge.check(subject, joined.as_a_rival, how, run)
    commits.require_one(bench, what)


async def _write_beside(commits: _Commits, subject: Subject, joined: _Joined, stage: Stage) -> Seen:
    bench = stage.bench
    async with stage.play(subject) as play:
        async with bench.harness.application(bench.at) as application:
            await joined.send(play, application.client)
            await _let_it_age(bench)
            async with intruding(play.call) as write:
                if await commits.commit_after(write, application):
                    play.rival_answers.append(_DONE)
        if subject.method in _TIMED:
            await _check_times(play)
        # A take may skip a workflow that the transaction has locked.
        has_passed_over = subject.method in TAKES and not play.answer
        outcome = await play.outcome()
    if _DONE not in play.rival_answers:
        await commits.control(stage, subject, joined, ages=True)
    return Seen(outcome, bench.description.co_commits, may_be_absent=has_passed_over)


async def _check_times(play: Play) -> None:
    history = await play.on.records.history(play.on.workflow)
    times = [written.at for written in history.values()]
    promised = f"the times rise after {play.subject} beside an open transaction"
    holds(times == sorted(times), promised, {key: str(one.at) for key, one in history.items()})


@shows("CKP-HISTORY-RISING", when=joins)
async def also_beside_an_open_transaction(bench: Bench) -> None:
    """A message's time is not before that of an earlier write, or a timer would overtake it."""
    await _write_beside_transactions(
        bench, "the times of writes", lambda row: row.method in _TIMED - set(FILINGS)
    )


@shows("FIL-ATOMIC", when=joins)
async def filing_beside_an_open_transaction(bench: Bench) -> None:
    """Filing keeps an open transaction's message, which wakes the workflow. Times keep rising."""
    if not can_file(bench.durable):
        raise NotApplicable("the store cannot file")
    await _write_beside_transactions(bench, "filing", lambda row: row.method in FILINGS)


@shows("ANY-RACE", when=joins)
async def no_write_undoes_an_open_transaction(bench: Bench) -> None:
    """A write beside an open transaction ends as if it had come before or after it."""
    await _write_beside_transactions(bench, "writes", lambda row: row.method in WRITES - _TIMED)


@shows("ANY-RACE", when=joins)
async def a_pass_beside_an_open_transaction_misses_no_wakeup(bench: Bench) -> None:
    """A worker uses up an earlier wakeup before the commit, so the commit must bring its own."""
    require(bench, "joined")
    stage, commits = Stage(bench, bench.durable, await bench.open()), _Commits()
    async with bench.harness.application(bench.at) as application:
        sends_to_entities = hasattr(application.client, "deliver_or_start")
    calls = [_A_SIGNAL, _A_MESSAGE, *([_A_MESSAGE_THAT_STARTS] if sends_to_entities else [])]
    scenes: tuple[Scene, ...] = ("due", "woken")
    for joined, scene, pauses_first in product(calls, scenes, (True, False)):
        subject = Subject(BEGIN, BEGIN.examples[0], scene)
        what = f"a pass [{scene}] beside an open transaction that has {joined.name}"
        run = _pass_beside(commits, stage, subject, joined, pauses_first, what)
        await answers(run, what, times=12)
    commits.require_one(bench, "a pass")


async def _pass_beside(
    commits: _Commits,
    stage: Stage,
    subject: Subject,
    joined: _Joined,
    pauses_first: bool,
    what: str,
) -> None:
    bench, store = stage.bench, stage.store
    async with stage.play(subject) as play:
        turns: list[Turn] = []
        read: list[object] = []

        async def pause() -> None:
            while turns:
                await store.pause(turns.pop(), None)

        async def run_pass() -> None:
            if subject.scene == "woken":
                await store.pause(play.on.turn, None)
                await stage.settle()
            turns.extend(await store.begin(NOW, LONG))
            if turns:
                read.extend((await play.on.records.load(play.on.workflow)).values())
            if pauses_first:
                await pause()

        async with bench.harness.application(bench.at) as application:
            await joined.send(play, application.client)
            async with intruding(run_pass) as worker:
                has_committed = await commits.commit_after(worker, application)
        await pause()
        if has_committed and RIVAL_VALUE not in read:
            await stage.settle()
            again = await store.begin(NOW if bench.manual else EVENTUALLY, LONG)
            holds(bool(again), f"the workflow is due after {what}", "it is not")
    if not has_committed:
        await commits.control(stage, subject, joined, ages=False)
