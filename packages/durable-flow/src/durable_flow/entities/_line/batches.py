"""`Batches`: with `steps=False`, a key's workflow runs requests itself, many to a commit.

Such a function has no effect before its commit. So the key's workflow (its *line*) can run several
requests in a row, and then store them as finished workflows, together with the last turn and its
report. The records have the same form as without a batch. A request that does not fit this path
runs as a workflow.

The line records no turn for the other requests of a batch. So if one of those is deleted while a
later request holds up the key, a repeated `ask` raises `NoReply` instead of running it again.

[RUN-ENTITY-BATCH] With `steps=False` and `Filer`, up to 100 requests share one commit, which also
    ends the pass if the key is then idle. Each leaves the records that it would leave as a
    workflow. A batch ends before a timer and a repeat, and after a request with calls of `then`.
    The line looks for a deletion before the next batch.
[RUN-ENTITY-BATCH-SEEN] After the commit, an observer gets a `PassBegan` and a `PassEnded` for each
    request. Each has its own scope of Sentry and its own context variables. A wrapper that a worker
    was given for the entity is called for each request, which then runs as a workflow.
[RUN-ENTITY-BATCH-FAILURE] A request that raises runs again as a workflow, where it fails, is
    retried and is skipped as any other. After the line's worker was lost, so do at least the
    next 100 waiting requests, so that one which kills its process fails, and not the line.
[RUN-ENTITY-BATCH-FAIR] The event loop runs between any two requests. After 16 commits or a second,
    the key goes to the end of its queue.
"""

import math
from asyncio.tasks import sleep
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import cast

from durable_core import keys
from durable_core.contract import RecordSearch, Wait
from durable_core.engines.stores import agrees_with_load, copying, load_at_least
from durable_core.errors import NotEncodable
from durable_flow.entities._declaration import Declaration
from durable_flow.entities._line.inline import run_inline
from durable_flow.entities._line.outcomes import LineRestart
from durable_flow.entities._line.place import SLICE
from durable_flow.entities._line.starts import describe_start
from durable_flow.entities._line.turns import MOST_TURNS, Turns, idle_wait, timer_of
from durable_flow.entities._records.forms import Line, Memory, Saved, Turn, due_at, pending_timers
from durable_flow.entities._records.roles import REPORT
from durable_flow.entities._request.draft import Draft
lazy from durable_flow.runtime._interface.turns import DirectTurn

_MOST = 100  # requests in one batch
# A batch ends once its requests have run for this many seconds, which also limits the size of its
# commit.
_LONGEST = 0.05


@dataclass(frozen=True, slots=True)
class _Batch:
    """Requests that have run in memory, with the last one's turn and the state after it."""

    drafts: list[Draft]
    turn: Turn
    saved: Saved | None


class Batches:
    """Runs the batches of one pass of a key's workflow.

    Attributes:
        has_filed: Whether a batch was committed.
        wait: What the key's workflow waits for, once a batch has ended the pass.
    """

    def __init__(self, declaration: Declaration, worker: DirectTurn, turns: Turns) -> None:
        self.has_filed: bool = False
        self.wait: Wait | None = None
        self._declaration = declaration
        self._records = worker.notes
        self._worker = worker
        self._turns = turns
        self._size = _MOST
        self._failed = ""  # the id of a request that has raised, and must run as a workflow
        self._unused: set[str] = set()  # request ids that are known to be free in the store
        # When this key's time slice ends. It begins with the first batch, after the backlog is
        # read.
        self._until = math.inf

    @property
    def has_used_slice(self) -> bool:
        """Whether this key has used up its time slice, and should let other workflows run."""
        return self.has_filed and self._records.claim.monotonic() >= self._until

    async def run(self, line: Line, first: Turn, saved: Saved | None) -> bool:
        """Commits a batch. Returns false if `first` has to run as a workflow instead."""
        if first["request"] == self._failed:
            return False
        # A timer that was skipped may hang again, so it must not run on this event loop.
        # [RUN-ENTITY-HANG]
        if "timer" in first and "skipped" in timer_of(first, saved):
            return False
        self._until = min(self._until, self._records.claim.monotonic() + SLICE.total_seconds())
        planned = await self._until_repeat(self._turns.starting_with(line, first, self._size))
        # The id may not stay free: the request may be started as a workflow instead.
        self._unused.discard(first["request"])
        if (batch := await self._draft(planned, saved)) is None:
            return False
        count = len(batch.drafts)
        if not await self._commit(line, batch):
            self._size = 1  # retry one by one, to find the request that the store refuses
            return count > 1 and await self.run(line, first, saved)
        self._size = min(2 * (count if count < len(planned) else self._size), _MOST)
        self.has_filed = True
        for draft in batch.drafts:
            self._unused.discard(draft.workflow)
            self._worker.announce(draft.workflow)
        if self.wait is None and self._records.entries(batch.turn.get("entry", line.handled)):
            await self._records.refresh()  # notice a deletion of the key before the next batch
        return True

    async def _until_repeat(self, turns: list[Turn]) -> list[Turn]:
        """Returns the turns up to the first repeat: a request id that is stored or listed twice."""
        requests = [turn["request"] for turn in turns]
        if unknown := [request for request in requests if request not in self._unused]:
            taken = await self._records.claim.insist(None, partial(self._started, unknown))
            self._unused.update(request for request in unknown if request not in taken)
        new: dict[str, Turn] = {}
        for request, turn in zip(requests, turns, strict=True):
            if request in new or request not in self._unused:
                break
            new[request] = turn
        return list(new.values())

    async def _started(self, requests: list[str]) -> set[str]:
        checkpointer = self._records.checkpointer
        if agrees_with_load(checkpointer, "having", RecordSearch):
            return set(await checkpointer.having(keys.INPUT, requests))
        read = partial(load_at_least, checkpointer, keys=[keys.INPUT])
        return {request for request in requests if keys.INPUT in await read(request)}

    async def _draft(self, turns: list[Turn], saved: Saved | None) -> _Batch | None:
        """Runs in memory as many turns as fit a batch. Returns `None` if the first fails."""
        records, monotonic = self._records, self._records.claim.monotonic
        drafts: list[Draft] = []
        spent = 0.0
        for turn in turns:
            if drafts:
                if spent > _LONGEST or monotonic() >= self._until or _may_follow_timer(turn, saved):
                    break
                await sleep(0)  # heartbeats and the application share the event loop
            began = monotonic()
            start = describe_start(self._declaration, records, turn, saved)
            started = {keys.STARTED: start.note, keys.INPUT: start.value}
            draft = Draft(records, start.workflow, {**started, **self._worker.first_records})
            if not await run_inline(self._declaration, draft, self._worker.may_log_messages):
                self._failed = turn["request"]
                break
            drafts.append(draft)
            saved = draft.report.get("saved", saved)
            spent += monotonic() - began
            if "then" in draft.report:  # its `then` calls must be made before the next request runs
                break
        return _Batch(drafts, turns[len(drafts) - 1], saved) if drafts else None

    async def _commit(self, line: Line, batch: _Batch) -> bool:
        """Returns false if the store refuses the batch, which has then changed nothing."""
        turn, saved = batch.turn, batch.saved
        finished = {draft.workflow: draft.history for draft in batch.drafts}
        report = batch.drafts[-1].report
        handled = turn.get("entry", line.handled)
        # A wait for a timer that is due would put the key ahead of the whole queue again.
        has_due_timer = _is_timer_due(saved, self._records.claim.now())
        has_more = "then" in report or has_due_timer or bool(self._records.entries(handled))
        try:
            with copying():
                if saved is None or has_more:
                    own = self._turns.records_of(turn)
                    own[REPORT + turn["ticket"]] = {**report, "saved": saved}
                    return await self._worker.file(own, finished)
                restart = LineRestart(Memory(saved=saved, at=turn["at"]), handled)
                wait = idle_wait(saved)
                if await self._worker.file_and_restart(restart, finished, wait):
                    self.wait = wait
                return self.wait is not None
        except NotEncodable:
            return False


def count_alone(worker: DirectTurn) -> int:
    """Returns how many requests must run as workflows after a crash, and not in a batch.

    The count begins at the last restart of the key's workflow.
    """
    records = worker.notes
    has_marker = any(key.startswith(keys.BEGAN) for key in records.without_backlog())
    # A lost worker shows in a `BEGAN` marker, or in `lapses` if its marker is not in the records
    # yet.
    if has_marker or worker.lapses:
        return _MOST + MOST_TURNS  # up to `MOST_TURNS` of them may have run before the crash
    # The input of a key's workflow is its `Memory`.
    memory = cast("Memory | None", records[keys.INPUT])
    return 0 if memory is None else memory.get("alone", 0)


def _may_follow_timer(turn: Turn, saved: Saved | None) -> bool:
    """Returns whether a timer was due when a message arrived, and so may have to run first.

    `Turns.next` decides the order in that case. [RUN-ENTITY-DEADLINE]
    """
    return _is_timer_due(saved, datetime.fromisoformat(turn["at"]))


def _is_timer_due(saved: Saved | None, moment: datetime) -> bool:
    timers = pending_timers(saved)
    return bool(timers) and due_at(timers[0]) <= moment
