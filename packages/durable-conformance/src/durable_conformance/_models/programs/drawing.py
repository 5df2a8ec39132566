"""Draws a program while it runs, so that most of its calls have an effect."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from random import Random

from durable_conformance import _reference as reference
from durable_conformance._models.programs import table
from durable_conformance._models.programs.calls import DRAWN_IDS, RIVAL, Call, Draw, Ref, Row
from durable_conformance._models.programs.freedoms import BEGIN_A_RUN
from durable_conformance._models.programs.machine import Machine
from durable_conformance._models.programs.model import CLIENTS
from durable_conformance._models.programs.situations import Situation, situations_of
from durable_conformance._models.programs.table import Mix
from durable_core.keys import ENTITY_TURN, INPUT, LIFE, OUTCOME

_WRITES = 80
# The chance that a watched read follows a write, for each unit of the read's weight.
_SAMPLE = 0.03
_WATCHED = 1 / 3  # the chance that a program watches a read, for each unit of its weight
_AIMED = 0.85  # the share of writes that target a workflow on which they have an effect
_EXPLORING = 0.3  # the share of writes that are picked as the least tried of `_CANDIDATES`
_LOSING = 0.15  # the chance that the server loses a record, when there is one that it can lose
_ENTITIES = 0.5  # the share of workflows that act as entities when they restart days later
_CANDIDATES = 12
_VISITS = 0.03  # the chance that a new process opens the store after a write, while work runs


class Drawing:
    """Draws one program. It stresses some writes and omits others, to reach rarer states.

    Reads cost most, and a wrong state usually persists. So a program repeats only some reads
    throughout (it "watches" them), and makes the others at its end. A thorough program watches all
    reads, twice as often.
    """

    def __init__(
        self,
        machine: Machine,
        mix: Mix,
        random: Random,
        tried: Counter[Situation],
        *,
        is_thorough: bool,
    ) -> None:
        self._machine = machine
        self._model = machine.model
        self._random = random
        self._tried = tried
        self._ids = random.sample(DRAWN_IDS, random.choice((2, 3, 4)))
        self._is_two_ready = not machine.has_processes
        self._ever_urgent = set[str]()
        self._writes, self._reads, self._lists = (
            [row for row in rows if row.method in machine.abilities.methods]
            for rows in (mix.writes, mix.reads, mix.lists)
        )
        others = [row.weight * random.choice((0, 1, 1, 4)) for row in self._writes[2:]]
        self._weights = [sum(others) // 4 + 2, sum(others) // 30 + 2, *others]
        away = ["away"] if machine.abilities.has_queues else []
        self._writers = ["one", "two"] * 2 + random.choices(["one", "dying", *away], k=2)
        self._readers = ["one", "two", "reader", *away]
        self._sample = _SAMPLE * (2 if is_thorough else 1)
        self._watched = [
            row
            for row in (*self._reads, *self._lists)
            if is_thorough or random.random() < _WATCHED * row.weight
        ]
        # The writes so far, each as (method, workflow) and as (method, "").
        self._written = set[tuple[str, str]]()

    def __iter__(self) -> Iterator[Call]:
        """Yields calls. Each must be made before the next is drawn."""
        for _ in range(_WRITES):
            write = self._draw_write()
            if write is None:
                break
            yield from self._observe(write)
            yield from self._admit_processes()
        for workflow in DRAWN_IDS:
            yield from self._read(self._reads, "reader", workflow)
        yield from self._read(self._lists, "reader", "")
        yield from self._placed(self._let_days_pass())

    def _let_days_pass(self) -> Iterator[Call]:
        """Yields calls that restart workflows twice, days apart, and then resend old messages.

        These come last in a program, because hardly any other state outlasts a day.
        """
        rows = {row.method: row for row in reversed(self._writes)}  # the first of each method
        if not {"advance", "restart"} <= rows.keys():
            return
        append = rows["checkpointer.append"]
        for workflow in self._held():
            yield Call("one", append, (workflow, None), {"once": "k"})
            restart = (Ref("turn", workflow), None)
            yield Call("one", rows["restart"], restart, {"after": Ref("message", workflow)})
        sent = [(one, old.once) for one in DRAWN_IDS for old in self._model.see(one).ledger.sent]
        if not sent:
            return

        yield Call("clock", table.ADVANCE, (self._random.choice((2, 5)) * table.DAY,))
        for client in sorted({"one", "away"}.intersection(self._readers)):
            yield Call(client, table.BEGIN, (table.ZERO, table.LEASE), {"limit": len(DRAWN_IDS)})
        endings = [rows[method] for method in ("restart", "file_and_restart") if method in rows]
        for workflow in self._held():
            if self._random.random() < _ENTITIES:
                record = (Ref("holder", workflow), f"{ENTITY_TURN}1", None)
                yield Call("one", rows["checkpointer.record"], record)
            yield self._draw(self._random.choice(endings), "one", workflow)
        for workflow, once in sent:
            yield Call("one", append, (workflow, None), {"once": once})

    def _held(self) -> list[str]:
        return [one for one in DRAWN_IDS if self._model.is_held(one)]

    def _admit_processes(self) -> Iterator[Call]:
        """Yields reads that make other processes open the store while work is running."""
        model = self._model
        running = [one for one in DRAWN_IDS if model.is_held(one) or model.is_taken(one)]
        if not (self._machine.has_processes and running):
            return
        if not self._is_two_ready:
            self._is_two_ready = True
            yield from self._read(self._reads[:1], "two", running[0])
        elif self._random.random() < _VISITS:
            yield from self._read(self._reads[:1], "newcomer", running[0])

    def _observe(self, write: Call) -> Iterator[Call]:
        """Yields a write, and before and after it the calls that reveal its effect."""
        is_new = self._times_tried(write) == 0
        self._tried.update(situations_of(write, self._model))
        before = {one: self._phase(one) for one in DRAWN_IDS}
        slots = self._taken_slots()
        if write.row is table.BEGIN:
            yield from self._show_priority(write)
        yield write
        self._written |= {(write.method, write.workflow), (write.method, "")}
        self._ever_urgent.update(one for one in DRAWN_IDS if self._model.see(one).ledger.ahead)
        yield from self._show_slots(write, slots)

        changed = [one for one in DRAWN_IDS if self._phase(one) != before[one]]
        for workflow in changed:
            rows = [row for row in self._watched if row in self._reads]
            yield from self._read(rows, "reader", workflow)
        begins_a_run = bool(changed) and write.method in BEGIN_A_RUN
        rows = self._sample_reads(write, is_new=is_new or begins_a_run)
        yield from self._read(rows, self._random.choice(self._readers), write.workflow)
        if begins_a_run:
            yield from self._show_priority(self._draw(table.BEGIN, write.client))

    def _sample_reads(self, write: Call, *, is_new: bool) -> list[Row]:
        """Picks the reads to follow a write. A new situation always gets the weightiest ones."""
        is_stale = write.grant is not None and write.grant.back > 0
        chance = self._sample * (2 if is_stale else 1)
        return [
            row
            for row in self._watched
            if (is_new and _WATCHED * row.weight >= 1)
            or self._random.random() < chance * row.weight
        ]

    def _read(self, rows: Sequence[Row], client: str, workflow: str) -> Iterator[Call]:
        """Yields those reads that may have something to find."""
        for row in rows:
            call = self._draw(row, client, workflow)
            if not row.sources or any((one, call.workflow) in self._written for one in row.sources):
                yield call

    def _show_priority(self, begin: Call) -> Iterator[Call]:
        """Reveals a priority, which no read shows, by starting a rival for the next turn."""
        due = self._model.due(CLIENTS[begin.client].queue)
        if self._ever_urgent.isdisjoint(due) or self._random.random() < 0.4:
            return
        ahead = table.SOON * self._random.choice((0.5, 0.5, 2))
        yield Call(begin.client, table.START, (RIVAL, INPUT, None), {"ahead": ahead})
        yield replace(begin, options={**begin.options, "limit": 1})
        yield Call(begin.client, table.DELETE, (RIVAL,))

    def _show_slots(self, write: Call, before: Counter[str]) -> Iterator[Call]:
        """Reveals how many slots are taken, by calling `enter` with limits around that number."""
        holders = [Ref("holder", one) for one in self._held()]
        if not holders:
            return
        taken = self._taken_slots()
        for name in before:
            has_freed = taken[name] < before[name]
            step = (self._random.choice(holders), name, "probe")
            if taken[name] and (has_freed or write.row is table.LEAVE or not write.grant):
                yield Call(write.client, table.ENTER, step, {"most": taken[name]})
            if has_freed:
                yield Call(write.client, table.ENTER, step, {"most": taken[name] + 1})
                yield Call(write.client, table.LEAVE, step)

    def _taken_slots(self) -> Counter[str]:
        limits = self._model.limits()
        return Counter({one.name: one.taken for one in limits if one.name in table.NAME})

    def _phase(self, workflow: str) -> object:
        """Returns what changes when a workflow begins, ends, restarts or is deleted."""
        state = self._model.state(workflow)
        records = state.ledger.records
        return bool(records), records.get(LIFE), reference.result(state)

    def _draw(self, row: Row, client: str, workflow: str = "") -> Call:
        draw = Draw(
            self._random,
            workflow or self._random.choice(self._ids),
            is_marked=self._machine.codec is not None,
            has_queues=self._machine.abilities.has_queues,
        )
        is_early = client == "two" and not self._is_two_ready
        return row.call("one" if is_early else client, draw)

    def _draw_write(self) -> Call | None:
        if self._random.random() < _EXPLORING:
            rows = self._random.choices(
                self._writes, [row.weight for row in self._writes], k=_CANDIDATES
            )
            aimed = (self._aim(row, self._random.choice(self._writers)) for row in rows)
            if candidates := list(self._placed(aimed)):
                return min(candidates, key=self._times_tried)
        return next(self._placed(self._propose() for _ in range(100)), None)

    def _placed(self, calls: Iterator[Call | None]) -> Iterator[Call]:
        """Yields those calls that can be made now."""
        for call in calls:
            if call is not None and (placed := self._machine.place(call)):
                yield placed

    def _times_tried(self, write: Call) -> int:
        return min(self._tried[one] for one in situations_of(write, self._model))

    def _propose(self) -> Call | None:
        random = self._random
        (row,) = random.choices(self._writes, self._weights)
        client = random.choice(self._writers)
        if random.random() > _AIMED:
            return self._draw(row, client)
        for waiter in filter(self._model.is_held, self._model.waiters()):
            if random.random() < 0.5:
                must_ask = waiter in self._machine.freedoms.must_ask
                return self._draw(table.ACQUIRE if must_ask else table.SLEEP, client, waiter)
        if table.LOSE in self._writes and self._targets(table.LOSE) and random.random() < _LOSING:
            row = table.LOSE
        elif random.random() < 0.3 and self._may_compete_for_slots():
            row = random.choice((table.ENTER, table.ENTER, table.LEAVE))
        elif random.random() < 0.15 and self._may_start_again():
            row = table.DELIVER_OR_START
        return self._aim(row, client)

    def _may_start_again(self) -> bool:
        has_finished = any(self._model.has(one, OUTCOME) for one in self._ids)
        return has_finished and table.DELIVER_OR_START in self._writes

    def _may_compete_for_slots(self) -> bool:
        return len(self._held()) > 1 and bool(self._taken_slots())

    def _aim(self, row: Row, client: str) -> Call | None:
        targets = self._targets(row)
        if not targets:
            return None
        workflow = self._random.choice(targets)
        call = self._draw(row, client, workflow)
        if row is table.BEGIN and self._model.is_foreign(call, workflow):
            at_home = "two" if self._is_two_ready else "one"
            return replace(call, client=at_home if client == "away" else "away")
        return call

    def _targets(self, row: Row) -> Sequence[str]:
        """Returns the workflows on which a write would have an effect."""
        model = self._model
        if row.method in ("begin", "scheduler.next_delivery"):
            return model.due("home") + model.due("away")
        if row.args[0] in table.GRANTED:
            return [one for one in DRAWN_IDS if model.is_held(one) or model.is_taken(one)]
        if row.method in ("sweep", "revive"):
            return [one for one in self._ids if reference.result(model.state(one))]
        if row is table.DELIVER_OR_START:  # favor finished workflows, which start again (STA-AGAIN)
            return self._ids + [one for one in self._ids if model.has(one, OUTCOME)] * 4
        if row is table.LOSE:
            return list(filter(self._machine.losses.can_lose, DRAWN_IDS))
        if row.method == "withdraw":
            return list(model.waiters())
        return self._ids
