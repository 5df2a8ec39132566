"""`Footed`: the server loses its latest writes at each `await` of each call, and in each turn."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import product

from durable_conformance._models.programs.calls import Row
from durable_conformance._models.programs.examples import AT_ONCE, Own
from durable_conformance._models.programs.model import find, has_method
from durable_conformance._models.programs.table import AFTER_A_LOSS, FILINGS, RELEASES
from durable_conformance._suite._common import (
    begun,
    for_each,
    require,
    started,
    together,
    unencodable,
)
from durable_conformance._suite._footing import require_footing
from durable_conformance._suite._interrupting import (
    Connection,
    Path,
    connection_of,
    hold_at,
    in_time,
    intruding,
    path_of,
    paths_of,
)
from durable_conformance._suite._losing import (
    SEEN,
    Loss,
    beside_a_pass,
    check_fenced,
    check_no_change,
    check_refusal,
)
from durable_conformance._suite._lossy_connection import Unanswered, line
from durable_conformance._suite._plays import Play, Stage
from durable_conformance._suite._subjects import HUGE, LARGE, Subject, sized, subjects_of
from durable_conformance._support.case import shows
from durable_conformance._support.context import EVENTUALLY, LONG, NOW, Bench
from durable_conformance._support.expect import (
    Broken,
    NotApplicable,
    answers,
    holds,
    same,
    sequence,
)
from durable_conformance._support.protocols import can_file
from durable_core.contract import Durable, Pass, Turn
from durable_core.errors import Fenced
from durable_core.keys import INPUT

_AFTER_THE_CALL = 10**9  # a wait number that no call reaches, so the loss comes after it
_SHOWN_KEYS = {
    "checkpointer.record": "k",
    "checkpointer.transact": "k",
    "file": "b",
    "checkpointer.load": "news",
}
_BATCHES = (2, 5, 33)


def _is_no_filing(row: Row) -> bool:
    return row.method not in FILINGS


def _is_of_a_pass(subject: Subject) -> bool:
    return any(one in (Own.TURN, Own.HOLDER) for one in subject.example.args)


async def _confirmed(play: Callable[[], Awaitable[None]], what: str) -> None:
    """Fails only if a play fails three times, since the harness may race a request in flight."""
    for _ in range(2):
        with suppress(Broken):
            return await answers(play(), what, times=12)
    await answers(play(), what, times=12)


async def _see(play: Play) -> None:
    await play.on.records.record(play.on.holder, SEEN, 1)


# ------------------------------------------------------------------------------------ during a call


async def _lose_during_each_call(bench: Bench, is_wanted: Callable[[Row], bool]) -> None:
    stage = Stage(bench, bench.durable, await bench.open())
    for subject in in_time(bench, beside_a_pass(bench, is_wanted)):
        is_guarded = subject.method in AFTER_A_LOSS
        for path in await paths_of(stage, subject, every_size=is_guarded):
            waits = [*path.waits, _AFTER_THE_CALL]
            if _outlives_a_loss(bench, subject):
                waits = [_AFTER_THE_CALL]
            for wait in [0, *waits] if is_guarded else path.some(bench, waits):
                what = f"{path.subject}, with a loss {_when(wait)}"
                lose = partial(_lose_seen, path.subject, wait, what)
                try:
                    await answers(lose(Connection(stage, None)), what, times=12)
                # Retry with a dropped connection: a real failover would end an open transaction.
                except Broken:
                    async with connection_of(bench) as connection:
                        await _confirmed(partial(lose, connection), what)


def _outlives_a_loss(bench: Bench, subject: Subject) -> bool:
    """Returns whether a call may check for a loss early, and commit later without a lock."""
    has_connections = "wire" in bench.harness.offers
    is_transact = subject.method == "checkpointer.transact"
    return is_transact and has_connections and bench.description.interleaves


def _when(wait: int) -> str:
    return {0: "before it", _AFTER_THE_CALL: "after it"}.get(wait, f"after wait {wait}")


async def _lose_seen(subject: Subject, wait: int, what: str, connection: Connection) -> None:
    """The server loses a record that the pass has seen before the call."""
    stage = connection.stage
    async with stage.play(subject) as play:
        await _see(play)
        loss = Loss(play)
        if wait:
            await loss.happen_at(wait, play.call, connection.wire)
        else:
            await loss.happen()
            await play.call()
        if loss.left is None or subject.method in RELEASES:
            return
        if subject.method in AFTER_A_LOSS:
            if not wait:
                check_refusal(play, what)
            await check_no_change(play, loss, what)
        # A split store may have released the claim before it noticed the loss.
        if stage.bench.description.co_commits or subject.is_of_a_half:
            await check_fenced(stage.store, play.on.holder, what)


async def _lose_what_each_call_shows(bench: Bench, is_wanted: Callable[[Row], bool]) -> None:
    stage = Stage(bench, bench.durable, await bench.open())
    for subject in subjects_of(bench, lambda row: row.method in _SHOWN_KEYS and is_wanted(row)):
        if subject.scene in ("running", "furnished", "long"):
            for path in await paths_of(stage, subject, every_size=True):
                for wait in (*path.waits, _AFTER_THE_CALL):
                    what = f"{path.subject}, whose last record is lost {_when(wait)}"
                    await _confirmed(partial(_lose_shown, stage, path.subject, wait, what), what)


async def _lose_shown(stage: Stage, subject: Subject, wait: int, what: str) -> None:
    """The server loses the record that the call returns, perhaps before the reply arrives."""
    key = _SHOWN_KEYS[subject.method]
    async with stage.play(subject) as play:
        on, is_shown = play.on, False
        if not subject.is_write:
            await play.rival.records.supply(on.workflow, key, on.value)

        async def call() -> None:
            nonlocal is_shown
            with suppress(Fenced):
                answer = await subject.call(on)
                is_shown = subject.is_write or key in answer

        loss = Loss(play, key)
        await loss.happen_at(wait, call)
        is_gone = key not in await play.rival.records.history(on.workflow)
        if loss.left is not None and is_shown and is_gone:
            await check_fenced(stage.store, on.holder, what)


@shows("CKP-FOOTING")
async def a_loss_at_each_wait_of_each_call_is_noticed(bench: Bench) -> None:
    """No call, with values of any size, writes after a lost record or hides the loss."""
    require_footing(bench)
    await _lose_during_each_call(bench, _is_no_filing)
    await _lose_what_each_call_shows(bench, _is_no_filing)


# ------------------------------------------------------------------------- after a call that failed


async def _lose_around_each_failure(bench: Bench, is_wanted: Callable[[Row], bool]) -> None:
    async with connection_of(bench) as connection:
        stage = connection.stage
        subjects = [one for one in beside_a_pass(bench, is_wanted) if one.method not in RELEASES]
        for subject in in_time(bench, subjects):
            paths = await paths_of(stage, subject)
            for path in paths if _is_of_a_pass(subject) else paths[:1]:
                await _drop_and_lose(connection, path)
            if subject.method in AFTER_A_LOSS:
                for name, spoil in _SPOILERS.items():
                    what = f"{subject}, {name}, and then a loss"
                    await _confirmed(partial(_refuse_and_lose, stage, subject, spoil, what), what)


async def _drop_and_lose(connection: Connection, path: Path) -> None:
    subject = path.subject
    if subject.method in _SHOWN_KEYS:
        for wait in connection.waits(path):
            what = f"{subject}, dropped at wait {wait} and repeated, whose last record is lost"
            await _confirmed(partial(_lose_repeated, connection, subject, wait, what), what)
    for is_lost_first in (True, False) if subject.method in AFTER_A_LOSS else (False,):
        for wait in connection.waits(path):
            order = "after" if is_lost_first else "before"
            what = f"{subject}, dropped at wait {wait} {order} a loss"
            await _confirmed(
                partial(_fail_over, connection, subject, wait, is_lost_first, what), what
            )


async def _lose_repeated(connection: Connection, subject: Subject, wait: int, what: str) -> None:
    key = _SHOWN_KEYS[subject.method]
    async with connection.stage.play(subject) as play:
        if not subject.is_write:
            await play.rival.records.supply(play.on.workflow, key, 1)
        if not await connection.drop(wait, play.call()):
            await play.call()
        loss = Loss(play, key)
        await loss.happen()
        if loss.left is not None:
            await check_fenced(play.on.durable, play.on.holder, what)


async def _fail_over(
    connection: Connection, subject: Subject, wait: int, is_lost_first: bool, what: str
) -> None:
    async with connection.stage.play(subject) as play:
        await _see(play)
        loss = Loss(play)
        if is_lost_first:
            await loss.happen()
        await connection.drop(wait, play.call())
        if not is_lost_first:
            await loss.happen()
        await _check_repeat(play, loss, what)


async def _check_repeat(play: Play, loss: Loss, what: str) -> None:
    if loss.left is None:
        return
    if play.subject.method in AFTER_A_LOSS:
        await play.call()
        check_refusal(play, f"the repeat of {what}")
        await check_no_change(play, loss, what)
    await check_fenced(play.on.durable, play.on.holder, what)


async def _with_a_refused_value(play: Play) -> None:
    if Own.EFFECT in play.subject.example.args:
        effect = play.on.bench.effects.fail(play.on.workflow, first=True)
        with suppress(Exception):
            await play.on.records.transact(play.on.holder, "k", effect)
    else:
        await play.make(replace(play.on, value=unencodable(play.on.bench)))


async def _beside_news(play: Play) -> None:
    """Adds rival records, so that `finish` with `seen` raises `Unread`, and filing fails."""
    await play.rival.records.append(play.on.workflow, "unread")
    for other in play.neighbours:
        await play.rival.records.supply(other, INPUT, 1)
    await play.call()
    for other in play.neighbours:
        await play.rival.durable.delete(other)


_SPOILERS = {"with a value that is refused": _with_a_refused_value, "beside news": _beside_news}


async def _refuse_and_lose(
    stage: Stage, subject: Subject, spoil: Callable[[Play], Awaitable[None]], what: str
) -> None:
    async with stage.play(subject) as play:
        await _see(play)
        await spoil(play)
        loss = Loss(play)
        await loss.happen()
        if loss.left is not None:
            await check_fenced(stage.store, play.on.holder, what)


@shows("CKP-FOOTING")
async def a_call_that_fails_does_not_hide_a_loss(bench: Bench) -> None:
    """A loss is still noticed after a call that was refused or lost its connection."""
    require_footing(bench)
    await _lose_around_each_failure(bench, _is_no_filing)


@shows("FIL-FENCED")
async def no_loss_at_any_wait_is_filed_over(bench: Bench) -> None:
    """Nothing is filed after a loss, whenever it happens and whatever becomes of the connection."""
    require_footing(bench)
    if not can_file(bench.durable):
        raise NotApplicable("the store cannot file")
    for lose in (_lose_during_each_call, _lose_what_each_call_shows, _lose_around_each_failure):
        await lose(bench, lambda row: row.method in FILINGS)


# ------------------------------------------------------------------------------------ for each turn


async def _is_guarded(bench: Bench, store: Durable[object], holder: Pass, what: str) -> None:
    await store.checkpointer.record(holder, SEEN, 1)
    await bench.harness.lose_records(bench.at, holder.workflow, 1)
    await check_fenced(store, holder, f"a loss in {what}")


async def _batch(bench: Bench, store: Durable[object], values: Sequence[object]) -> list[Turn]:
    """Starts a workflow for each value, and takes them in as few calls as the store likes."""
    for value in values:
        await store.arrive(bench.workflow(), INPUT, value)
    await bench.elapse(AT_ONCE)
    turns: list[Turn] = []
    while len(turns) < len(values):
        more = await answers(store.begin(EVENTUALLY, LONG, limit=len(values)), "begin", times=5)
        holds(bool(more), "begin returns the workflows that were started", "no turn")
        turns += more
    return turns


@shows("CKP-FOOTING")
async def each_turn_of_a_batch_is_guarded(bench: Bench) -> None:
    """Each turn of a batch notices a loss, at any position and size, also through a view."""
    require_footing(bench)
    stores = {"the store": bench.durable}
    if has_method(bench, "put_back"):
        stores["a view"] = find(bench.durable, "in_queue")("away")
    large = sized(1, LARGE)
    batches: list[list[object]] = [[1] * size for size in _BATCHES]
    batches.append([large, 1, *[large] * (HUGE // LARGE), 1])
    for name, store in stores.items():
        for values in batches if store is bench.durable else batches[:1]:
            for position, turn in enumerate(await _batch(bench, store, values), 1):
                what = f"turn {position} of {len(values)} from {name}"
                await _is_guarded(bench, store, turn.holder, what)
                await store.delete(turn.holder.workflow)


@shows("CKP-FOOTING")
async def of_concurrent_writes_only_the_lost_one_is_refused(bench: Bench) -> None:
    """Of concurrent writes, which a store may batch, only the one after a loss is fenced."""
    require_footing(bench)
    store = bench.durable
    writes: dict[str, Callable[[Turn], Awaitable[object]]] = {
        "record": lambda turn: store.checkpointer.record(turn.holder, "next", 1),
        "finish": lambda turn: store.finish(turn, 1),
        "pause": lambda turn: store.pause(turn, None),
    }

    async def is_fenced(write: Awaitable[object]) -> bool:
        with suppress(Fenced):
            await write
            return False
        return True

    for (name, write), position in product(writes.items(), range(3)):
        turns = await _batch(bench, store, [1] * 3)
        await for_each(turns, lambda turn: store.checkpointer.record(turn.holder, SEEN, 1))
        await bench.harness.lose_records(bench.at, turns[position].holder.workflow, 1)
        refused = await together(*(is_fenced(write(turn)) for turn in turns))
        lost = [turn is turns[position] for turn in turns]
        same(refused, lost, f"which of three concurrent calls of {name} is fenced")
        await for_each([turn.holder.workflow for turn in turns], store.delete)


@shows("CKP-FOOTING")
async def a_turn_is_guarded_after_a_dropped_take(bench: Bench) -> None:
    """A pass notices a loss even if the store had to retry its `claim` or `begin`."""
    require_footing(bench)
    require(bench, "wire")
    async with line(bench) as wire:
        store = wire.durable

        async def begin() -> Sequence[Pass]:
            return [turn.holder for turn in await store.begin(NOW, LONG, limit=2)]

        async def claim() -> Sequence[Pass]:
            holder = await store.checkpointer.claim(workflows[0], LONG, LONG)
            return [holder] if holder else []

        for take in (begin, claim):
            for position in wire.positions():
                workflows = [await started(bench), await started(bench)]
                await bench.elapse(AT_ONCE)
                with suppress(Unanswered):
                    for holder in await wire.attempt(take(), take.__name__, position):
                        what = f"a pass whose {take.__name__} lost a reply at position {position}"
                        await _is_guarded(bench, store, holder, what)
                await for_each(workflows, bench.durable.delete)


@shows("CKP-FOOTING")
async def a_late_call_does_not_unguard_the_next_pass(bench: Bench) -> None:
    """A pass notices a loss even after a late call of the same store object's earlier pass."""
    require_footing(bench)
    stage = Stage(bench, bench.durable, await bench.open())
    subjects = beside_a_pass(bench, lambda row: row.method in (*AFTER_A_LOSS, *RELEASES))
    for subject in in_time(bench, subjects):
        path = await path_of(stage, subject)
        for wait in (0, *path.waits):
            what = f"the pass that took over from {subject}, after {wait} waits"
            await _confirmed(partial(_take_over, stage, subject, wait, what), what)


async def _take_over(stage: Stage, subject: Subject, wait: int, what: str) -> None:
    async with stage.play(subject) as play:
        on, successors = play.on, list[Pass]()

        async def take_over() -> None:
            await play.rival.records.release(on.holder)  # simulates a lease expiry
            if holder := await on.records.claim(on.workflow, LONG, LONG):
                await on.records.record(holder, SEEN, 1)
                successors.append(holder)

        async with intruding(take_over) as intruder:
            if not wait:
                await intruder.finish()
            await hold_at(wait, play.call(), intruder)
        loss = Loss(play)
        await loss.happen()
        if successors and loss.left is not None:
            await check_fenced(stage.store, successors[0], f"a loss in {what}")


@shows("CKP-FOOTING-KEPT")
async def a_load_does_not_see_what_comes_during_it(bench: Bench) -> None:
    """A record that a concurrent `load` has missed is unseen, so its loss fences nobody."""
    require_footing(bench)
    stage = Stage(bench, bench.durable, await bench.open())
    subject, *_ = subjects_of(bench, lambda row: row.method == "checkpointer.load")
    for wait in (await path_of(stage, subject)).waits:
        async with stage.play(subject) as play:
            on = play.on
            async with intruding(
                partial(play.rival.records.supply, on.workflow, "late", 1)
            ) as news:
                await hold_at(wait, play.call(), news)
            if ("late", 1) not in sequence(play.answer):
                await bench.harness.lose_records(bench.at, on.workflow, 1)
                what = f"a record after the loss of one that came at wait {wait} of a load"
                await answers(on.records.record(on.holder, "next", 1), what)


@shows("CKP-FOOTING")
async def a_repeat_of_an_earlier_record_proves_nothing(bench: Bench) -> None:
    """Retrying an earlier record after a lost reply does not hide the loss of a later one."""
    require_footing(bench)
    holder = (await begun(bench)).holder
    for key in ("earlier", SEEN, "earlier"):
        await bench.checkpointer.record(holder, key, 1)
    await bench.harness.lose_records(bench.at, holder.workflow, 1)
    await check_fenced(bench.durable, holder, "the repeat of an earlier record, and a loss")
