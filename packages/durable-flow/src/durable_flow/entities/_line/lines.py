"""The line of one key, which gives messages and timers their turns.

A line is not replayed. Each pass reads from the records where the line stands, does what comes
next, and waits for any wakeup. It restarts only while no request is open, because a restart
would remove a report that arrives just then.

[RUN-ENTITY-ORDER] A key runs one request at a time, in the order of its inbox.
[RUN-ENTITY-ONCE] A repeated `once` runs nothing until retention or an erasure has deleted its
    request. A repeat that was sent within a day of the message runs nothing either, however long it
    waits. A different message with a used `once` is ignored, with a warning. See also
    RUN-ENTITY-HIDDEN.
[RUN-ENTITY-MISTYPED] A message of `durable send` that was skipped does not use up its `once`: the
    next message with that `once` replaces its request.
[RUN-ENTITY-STALL] A worker that wakes after another one has taken its line or its request deletes
    no request. Unless its monotonic clock has stood still, it also starts none, and makes no call
    of `then`. Where RUN-CROSSING does not hold, the one call that it was about to send can still
    land. A request that is started so late does not run.
[RUN-ENTITY-DEADLINE] A message that the store stamped before a timer's time runs before the timer.
    Any other runs after it, whether or not a worker ran in between. A timer waits for an open
    transaction that has sent in time.
[RUN-ENTITY-TIME] `arrived_at` is that stamp, or the timer's time. It never decreases while the key
    has a state.
[RUN-ENTITY-SKIPPED] A timer has fired only when its request has returned. A skipped one fires a day
    later if it is still listed, with the same idempotency keys.
[RUN-ENTITY-LINE] A line does not fail permanently, and no size limit applies to what it copies.
    While it is idle, it has a wakeup only for a timer.
[RUN-ENTITY-PLACE] A key waits for its queue once for many messages: its line and its requests
    pass their place on to each other. After a second of work, and after a retry, a wait or the
    line's restart, the key goes to the end of the queue. It never overtakes what was due before it.
[RUN-ENTITY-HELD-UP] While a request is open, a worker or a caller of `state` loads the key's
    waiting messages once, and not again for each new message or call. That needs `Excerpts`.
[RUN-ENTITY-BACKLOG] A line restarts after 16 turns. Behind more than 256 messages that run as
    workflows, that number grows with the root of the backlog, unless the reports are large.
[RUN-ENTITY-CAPACITY] A message that the store cannot hold in one record with the state is refused,
    and logged as an error. A timer is skipped.
[RUN-ENTITY-END] A line without a state finishes when it is idle, for retention to delete it. It has
    none after `end_entity`, or if no request has changed the new state.
"""

from datetime import timedelta
from functools import partial
from itertools import dropwhile
from math import isqrt
from typing import cast

from durable_core import keys
from durable_core.contract import Wait
from durable_core.engines.stores import copying, files, least_size, load_at_least
from durable_flow.entities._declaration import Declaration
from durable_flow.entities._line.batches import Batches, count_alone
from durable_flow.entities._line.held_up import HeldUp
from durable_flow.entities._line.outcomes import LineEnd, LineOutcome, LineRestart
from durable_flow.entities._line.place import lead_of, pass_place_on
from durable_flow.entities._line.starts import Starts, is_request_of, wait_for
from durable_flow.entities._line.turns import MOST_TURNS, Turns, idle_wait, timer_of
from durable_flow.entities._records.forms import (
    DUE,
    PUT_OFF,
    Ending,
    Line,
    Report,
    Saved,
    Turn,
    calls_key,
    erases,
)
from durable_flow.entities._records.roles import ENDING, REPORT
from durable_flow.entities._request.calls import make_call
from durable_flow.runtime._interface.records import IGNORED_CANCEL
from durable_flow.runtime.events import log
lazy from durable_flow.runtime._interface.turns import DirectTurn

# Restart once this many new messages wait, since the worker then keeps them in memory.
# [RUN-BACKLOG]
_MANY_MESSAGES = 32
_PUT_OFF = timedelta(days=1)
# The estimated size of a turn's records without the report, and also of a waiting message.
_TURN_BYTES = 500


class Lines:
    """Runs the key workflows of one entity."""

    def __init__(self, entity: object, declaration: Declaration) -> None:
        self.entity: object = entity
        self.declaration: Declaration = declaration
        self.held_up: HeldUp = HeldUp()

    async def run(self, worker: DirectTurn) -> LineOutcome:
        """Works until a key's workflow has to wait, restart or finish. The worker calls this."""
        return await LinePass(self, worker).run()


class LinePass:
    """One pass of a key's workflow."""

    def __init__(self, lines: Lines, worker: DirectTurn) -> None:
        self._held_up = lines.held_up
        self._records = worker.notes
        self._store = worker.store
        self._worker = worker
        self._turns = Turns(self._records)
        is_plain = lines.declaration.caller is None
        # After a crash: how many requests, counted from the last restart, may not join a batch.
        self._alone = count_alone(worker) if is_plain else 0
        self._starts = Starts(lines.declaration, worker, follows_loss=self._alone > 0)
        self._batches: Batches | None = None
        if is_plain and not self._alone and worker.served is lines.entity and files(self._store):
            self._batches = Batches(lines.declaration, worker, self._turns)

    async def run(self) -> LineOutcome:
        """Runs requests until the key's workflow has to wait, restart or finish."""
        records = self._records
        if IGNORED_CANCEL in records and keys.CANCELLED not in records:
            log.warning("%s: is an entity, and ignores a cancellation", records.workflow)
            # The next restart removes a cancellation that has this record.
            await records.note(keys.CANCELLED, None)
        while True:
            line = Line(records, records.without_backlog())
            if line.turn is not None:
                if line.report is None:
                    if await self._is_open(line, line.turn):
                        self._held_up.remember(records.workflow, records, line.turn)
                        return wait_for(line.turn, records.claim.now())
                    continue
                await self._follow_up(line, line.turn, line.report)
            if keys.DELETING in records:
                since = dropwhile(keys.DELETING.__ne__, records)
                if any(key.startswith(keys.INBOX) for key in since):
                    log.warning(
                        "%s: is being deleted; if it stays, delete it again", records.workflow
                    )
                return Wait("time", keys.DELETING, None)
            if line.report is not None and erases(line.report):
                # the restart erases this workflow's copies of the state
                return self._restart(line, None)
            saved = line.saved()
            if self._is_full(line):
                return self._restart(line, saved)
            turn = await self._turns.next(line, saved)
            if turn is None:
                return await self._rest(line, saved)
            if self._batches is not None and await self._batches.run(line, turn, saved):
                if self._batches.wait is not None:
                    return self._batches.wait
                continue
            await self._turns.take(line, turn)
            if await self._starts.start(turn, saved) and REPORT + turn["ticket"] not in records:
                await pass_place_on(self._worker, turn["request"])
                return wait_for(turn, records.claim.now())

    async def _rest(self, line: Line, saved: Saved | None) -> LineOutcome:
        """Returns whether to finish, wait or restart when no message waits and no timer is due."""
        if saved is None:
            return LineEnd(line.handled)
        wait = idle_wait(saved)
        if not line.turn_count and keys.CANCELLED not in self._records:
            return wait
        restart = self._restart(line, saved)  # an idle key keeps only its state
        if files(self._store):  # restart and pause in one commit, which saves a pass
            with copying():
                if await self._worker.file_and_restart(restart, {}, wait):
                    return wait
        return restart

    async def _is_open(self, line: Line, turn: Turn) -> bool:
        """Returns whether the request of an earlier pass's turn has yet to end.

        If that pass died before it could start the request, this starts it. If the request has
        ended, this records its report.
        """
        records = self._records
        wanted = [keys.STARTED, ENDING, keys.OUTCOME]
        read = partial(load_at_least, records.checkpointer, turn["request"], wanted)
        request = await records.claim.insist(None, read)
        key = REPORT + turn["ticket"]
        if not is_request_of(turn, request):
            # A request that was deleted meanwhile has sent its report first.
            await records.refresh()
            return key not in records and await self._starts.start(turn, line.saved())
        if ENDING in request:
            # A failover may lose the ending that was just read, so write a marker and read again.
            # Either the marker is lost too, which stops this pass, or the second read goes to the
            # new primary.
            await records.note(f"{DUE}{records.claim.holder.token}:{turn['ticket']}", None)
            if (await records.claim.insist(None, read)).get(ENDING) != request[ENDING]:
                return True
            await records.note(key, cast("Ending", request[ENDING])["report"])
        elif keys.OUTCOME in request:
            await records.note(key, Report(skipped="an earlier release has ended it"))
        return key not in records

    # Restarting

    def _is_full(self, line: Line) -> bool:
        records = self._records
        kept = self._worker.count_kept()
        if line.turn_count >= MOST_TURNS and not self._may_go_on(line, kept):
            return True
        # A whole batch counts as one turn, so the time slice limits batches too.
        if self._batches is not None and self._batches.has_filed:
            return self._batches.has_used_slice
        arrived = len(records.entries(None)) - kept
        has_many = line.turn_count > 0 and arrived >= max(_MANY_MESSAGES, 2 * isqrt(kept))
        # A restart would send the key to the end of the queue.
        return has_many and not lead_of(self._worker)

    def _may_go_on(self, line: Line, backlog: int) -> bool:
        """Returns whether a restart would cost more than it saves. [RUN-ENTITY-BACKLOG]

        A restart rewrites the backlog, and each pass loads all reports since the last restart. The
        sum is least if the passes of an iteration load about as much as its restart writes.
        """
        if self._batches is not None or backlog <= MOST_TURNS**2:
            return False
        if line.turn_count % MOST_TURNS:  # measuring the reports takes time, so do it rarely
            return True
        weight = line.turn_count * _TURN_BYTES + least_size(line.reports())
        return line.turn_count * weight < backlog * _TURN_BYTES

    def _restart(self, line: Line, saved: Saved | None) -> LineRestart:
        memory = self._turns.memory(line, saved)
        if self._alone > line.turn_count and self._records.entries(line.handled):
            memory["alone"] = self._alone - line.turn_count
        return LineRestart(memory, line.handled)

    # Acting on a request's report

    async def _follow_up(self, line: Line, turn: Turn, report: Report) -> None:
        if "then" in report:
            await self._make_calls(line, turn, report)
        elif "skipped" in report and "timer" in turn:
            await self._put_off(line, turn)

    async def _make_calls(self, line: Line, turn: Turn, report: Report) -> None:
        """Makes the remaining `then` calls of a request, and records how many are done.

        Otherwise, a long outage of one receiver could outlast the job of an earlier call, which a
        retry would enqueue again.
        """
        calls = report.get("then", [])
        made = before = line.calls_made()
        try:
            with copying():
                for call in calls[before:]:
                    await self._records.check_claim()
                    await make_call(self._store, call, report.get("context", {}))
                    # An erasure is not counted, or `ask` would return before the restart that
                    # completes it.
                    if call["kind"] != "erase":
                        made += 1
        except Exception as error:
            error.add_note(f"It holds up this key: {turn['request']!r} calls {calls[made]['id']!r}")
            raise
        finally:
            if made > before:
                await self._records.note(calls_key(turn["ticket"], made), None)

    async def _put_off(self, line: Line, turn: Turn) -> None:
        key = PUT_OFF + turn["ticket"]
        if key in self._records:
            return
        saved = line.saved()
        timer = timer_of(turn, saved)
        timer["put_off_to"] = (self._records.claim.now() + _PUT_OFF).isoformat()
        timer["skipped"] = turn["ticket"]
        await self._records.note(key, saved)
        log.warning(
            "%s: was skipped, so its timer fires again at %s if it is still listed",
            turn["request"],
            timer["put_off_to"],
        )
