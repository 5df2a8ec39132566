"""`CatchUp`: keeps a job from deciding on an outdated state of the key that has enqueued it.

The job does not wait in its slot, which the key may need. It snoozes, and begins again.

[RUN-ENTITY-STATE-IN-JOB] In a job that a key has enqueued with `then`, `state` of that key shows
    each message and timer from before the attempt. Until it can, the job snoozes, which uses up no
    attempt. Meanwhile its function does not run, and it has no slot of a limit. A wait of over five
    minutes is logged. The job does not wait for another key, or for a later message.
[RUN-ENTITY-STATE-COUNTED] A job with `count_lost` waits before its function begins, whether or not
    that reads the state, because the function must not begin twice.
[RUN-ENTITY-STATE-BUSY] If the key has newer messages each time that it has caught up, the job stops
    waiting after two rounds, and sees all from before the second. If that round has taken over two
    seconds, as across an outage, a third one follows.
"""

from collections.abc import Mapping
from contextvars import ContextVar
from datetime import datetime, timedelta
from functools import partial
from typing import Never, cast

from durable_core.contract import Durable, Wait
from durable_core.engines.records import command_line
from durable_flow.jobs._records.catch_ups import Round, enqueuing_lines, next_round_key, open_round
from durable_flow.jobs._records.snoozes import snooze_until
from durable_flow.jobs._running.deadlocks import Suspect, find_suspect
from durable_flow.limit._holds import free_until_next_call
from durable_flow.runtime._interface.steps import attempting
from durable_flow.runtime.events import log
from durable_flow.runtime.hooks.note import Notes
lazy from durable_flow.entities._records.unhandled import (
    has_had_its_turn,
    may_have_unhandled,
    unhandled_at,
    values_of,
)

_ROUNDS, _MOST_ROUNDS = 2, 3
_QUICK_ROUND = timedelta(seconds=2)
_SHORTEST_PAUSE, _LONGEST_PAUSE = timedelta(milliseconds=50), timedelta(minutes=1)
# The pause grows by this for each waiting message, or the polls of many jobs would slow their key
# down.
_PER_MESSAGE = timedelta(milliseconds=10)
# The shortest pause while a request's step runs. Polling faster would show nothing new, since its
# run time is known only from its worker's heartbeats.
_SHORTEST_BESIDE_STEP = timedelta(seconds=1)
_LONG_WAIT = timedelta(minutes=5)


class KeyIsBehind(BaseException):
    """Ends an attempt whose entity has unhandled messages, so that the job begins again later.

    Unlike `Snooze`, it is not an `Exception`, which the job might catch and take for a failure.
    """


class CatchUp:
    """Makes a job wait for the entity key that has enqueued it, in one pass.

    It keeps no reference to the records, because they refer to the policy that holds this object.

    Attributes:
        awaited: The wait that keeps the job from going on, if any.
    """

    _began: datetime  # when the current attempt began

    def __init__(self, job: str, *, counts_lost: bool) -> None:
        self.awaited: Round | None = None
        self._job = job
        self._counts_lost = counts_lost
        # The ids of the enqueuing keys that this attempt has yet to check.
        self._unchecked: set[str] = set()
        self._last: Round | None = None  # the wait that preceded this attempt
        self._suspect: Suspect | None = None  # a request that may be waiting for this job

    # Before the job's function runs

    async def resume(self, notes: Notes) -> None:
        """Checks the entity keys before the job takes a limit's slot, which a wait would waste."""
        if (store := _store_of(notes)) is None:
            return
        last = open_round(notes)
        if last is not None and await notes.claim.insist(None, partial(self._lasts, store, last)):
            self.awaited = last
        elif last is not None or self._counts_lost:
            await self._look(notes)

    async def begin_attempt(self, notes: Notes) -> None:
        """Checks the entity keys just before the job's function would begin."""
        await self._look(notes)
        if self.awaited is not None:
            return
        if self._last is not None:
            await notes.note(next_round_key(notes), None)
        self._warn_of_suspect()

    async def _look(self, notes: Notes) -> None:
        """Checks the keys that the function is known to need."""
        if (store := _store_of(notes)) is None:
            return
        self.awaited = self._suspect = None
        self._began = notes.claim.now()
        self._last = open_round(notes)
        self._unchecked = enqueuing_lines(self._job, notes)
        needed = [] if self._last is None else [self._last["line"]]
        for line in sorted(self._unchecked) if self._counts_lost else needed:
            if await notes.claim.insist(None, partial(self._has_to_wait, store, line)):
                return

    async def _has_to_wait(self, store: Durable[Never], line: str) -> bool:
        await self._check(store, line, await store.checkpointer.load(line))
        return self.awaited is not None

    async def _lasts(self, store: Durable[Never], last: Round) -> bool:
        """Returns whether the job has to go on with the wait `last`.

        This reads only a few records while a message waits, however long the backlog is.
        """
        line, entry = last["line"], last["entry"]
        if entry is None or await has_had_its_turn(store, line, entry):
            history = await store.checkpointer.history(line)
            if unhandled_at(history, datetime.fromisoformat(last["moment"])) is None:
                return False
        return await self._can_wait(store, line, datetime.fromisoformat(last["newest"]))

    # While the job's function runs, perhaps in another thread

    async def current_records(
        self, store: Durable[Never], line: str, loaded: Mapping[str, object]
    ) -> Mapping[str, object]:
        """Returns the records for a key's `state`, or raises `KeyIsBehind` if the job must wait."""
        attempt = attempting.get()
        if attempt is None or attempt.has_ended or attempt.workflow != self._job:
            return loaded
        if line in self._unchecked:
            loaded = await self._check(store, line, loaded)
            self._warn_of_suspect()
        self.raise_if_behind()
        return loaded

    def raise_if_behind(self) -> None:
        """Raises `KeyIsBehind` if this attempt has to wait, also after the function caught that."""
        if self.awaited is not None:
            raise KeyIsBehind(
                f"{self.awaited['line']!r} has unhandled messages, so {self._job!r} "
                "begins again when they are handled: do not catch this"
            )

    async def _check(
        self, store: Durable[Never], line: str, loaded: Mapping[str, object]
    ) -> Mapping[str, object]:
        """Sets `awaited` if the job has to wait for a key. Returns the key's latest records."""
        number, moment = self._next_round()
        if may_have_unhandled(loaded, moment):
            history = await store.checkpointer.history(line)
            loaded = values_of(history)
            unhandled = unhandled_at(history, moment)
            if unhandled is not None and await self._can_wait(store, line, unhandled.newest):
                self.awaited = Round(
                    number=number,
                    line=line,
                    moment=moment.isoformat(),
                    count=unhandled.count,
                    newest=unhandled.newest.isoformat(),
                    entry=unhandled.entry,
                )
                if self._counts_lost:
                    self.awaited["is_before_function"] = True
                return loaded
        self._unchecked.discard(line)
        return loaded

    def _next_round(self) -> tuple[int, datetime]:
        """Returns the number of the next wait, and the time up to which it covers messages.

        Clauses: [RUN-ENTITY-STATE-BUSY]
        """
        if self._last is None:
            return 1, self._began
        number, moment = self._last["number"], datetime.fromisoformat(self._last["moment"])
        most = _ROUNDS if self._began - moment <= _QUICK_ROUND else _MOST_ROUNDS
        return (number, moment) if number >= most else (number + 1, self._began)

    async def _can_wait(self, store: Durable[Never], line: str, newest: datetime) -> bool:
        self._suspect = await find_suspect(store, self._job, line, newest)
        return self._suspect is None or self._suspect.left > timedelta(0)

    def _warn_of_suspect(self) -> None:
        if self.awaited is None and self._suspect is not None:
            log.warning(
                "%s: gets the state from before the request %r, without its message or any later "
                "one, because that request may be waiting for this job. Move its wait or its slow "
                "step into a job or a workflow of then()",
                self._job,
                self._suspect.request,
            )
            self._suspect = None

    # Snoozing until the key has caught up

    async def snooze(self, notes: Notes) -> Wait | None:
        """If the job has to wait for a key, records that, and returns a snooze until next time."""
        if (awaited := self.awaited) is None:
            return None
        waited = notes.claim.now() - datetime.fromisoformat(awaited["moment"])
        if waited >= _LONG_WAIT and "is_logged" not in awaited:
            log.warning(
                "%s: waits until the key that has enqueued it has handled its messages: see `%s`. "
                "If a request there waits for this job, the job must not read the state",
                notes.workflow,
                command_line("show", awaited["line"]),
            )
            awaited = awaited.copy()
            awaited["is_logged"] = True
        if awaited != open_round(notes):
            await notes.note(next_round_key(notes), awaited)
        # Free the job's slots, since a request of the key may need the same limit.
        await free_until_next_call(notes.claim)
        return snooze_until(notes.claim.now() + self._pause(awaited, waited))

    def _pause(self, awaited: Round, waited: timedelta) -> timedelta:
        for_backlog = min(awaited["count"] * _PER_MESSAGE, _LONG_WAIT)
        pause = max(min(waited / 2, _LONGEST_PAUSE), for_backlog, _SHORTEST_PAUSE)
        if self._suspect is not None:
            pause = min(pause, max(self._suspect.left, _SHORTEST_BESIDE_STEP))
        return pause


def _store_of(notes: Notes) -> Durable[Never] | None:
    """Returns the worker's store, or `None` for a pass that no worker runs, as in `replay`."""
    return cast("Durable[Never] | None", notes.claim.store)  # the transaction type is irrelevant


current_catch_up: ContextVar[CatchUp | None] = ContextVar("durable_catch_up", default=None)
"""The `CatchUp` of the job that is running."""


async def records_for_state(
    store: Durable[Never], line: str, loaded: Mapping[str, object]
) -> Mapping[str, object]:
    """Returns the records of a key from which `state` may answer. Raises: `KeyIsBehind`."""
    catch_up = current_catch_up.get()
    return loaded if catch_up is None else await catch_up.current_records(store, line, loaded)
