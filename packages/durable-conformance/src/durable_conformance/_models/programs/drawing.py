"""Draws a program while it runs, so that most of its calls have an effect."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from random import Random

from durable_conformance import reference
from durable_conformance._models.programs import table
from durable_conformance._models.programs.calls import DRAWN_IDS, RIVAL, Call, Draw, Ref, Row
from durable_conformance._models.programs.machine import Machine
from durable_conformance._models.programs.model import CLIENTS
from durable_conformance._models.programs.table import Mix
from durable_core.keys import INPUT, LIFE, OUTCOME

_WRITES = 80
_SAMPLE = 0.08  # of the reads, after each write: all would cost thirty times the write
_AIMED = 0.85  # of the writes


class Drawing:
    """One program. It stresses some writes and omits others, which reaches rarer states."""

    def __init__(self, machine: Machine, mix: Mix, random: Random) -> None:
        self._machine = machine
        self._model = machine.model
        self._random = random
        self._ids = random.sample(DRAWN_IDS, random.choice((2, 3, 4)))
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

    def __iter__(self) -> Iterator[Call]:
        """Yields calls. Each must be made before the next is drawn."""
        for _ in range(_WRITES):
            write = self._draw_write()
            if write is None:
                break
            before = {one: self._phase(one) for one in DRAWN_IDS}
            slots = self._taken_slots()
            if write.row is table.BEGIN:
                yield from self._show_priority(write)
            yield write
            self._ever_urgent.update(one for one in DRAWN_IDS if self._model.see(one).ledger.ahead)
            yield from self._show_slots(write, slots)
            for workflow in DRAWN_IDS:
                if self._phase(workflow) != before[workflow]:
                    yield from (self._draw(row, "reader", workflow) for row in self._reads)
            is_stale = write.grant is not None and write.grant.back > 0
            for row in (*self._reads, *self._lists):
                if self._random.random() < _SAMPLE * row.weight * (2 if is_stale else 1):
                    yield self._draw(row, self._random.choice(self._readers), write.workflow)
        yield from (self._draw(row, "reader", one) for row in self._reads for one in DRAWN_IDS)
        yield from (self._draw(row, "reader") for row in self._lists)

    def _show_priority(self, begin: Call) -> Iterator[Call]:
        """No read shows a priority, so a rival competes for the next turn."""
        due = self._model.due(CLIENTS[begin.client].queue)
        if self._ever_urgent.isdisjoint(due) or self._random.random() < 0.4:
            return
        ahead = table.SOON * self._random.choice((0.5, 0.5, 2))
        yield Call(begin.client, table.START, (RIVAL, INPUT, None), {"ahead": ahead})
        yield replace(begin, options={**begin.options, "limit": 1})
        yield Call(begin.client, table.DELETE, (RIVAL,))

    def _show_slots(self, write: Call, before: Counter[str]) -> Iterator[Call]:
        """No read shows the slots of `enter`, so a step asks just below and above their number."""
        holders = [Ref("holder", one) for one in DRAWN_IDS if self._model.is_held(one)]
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
        return row.call(client, draw)

    def _draw_write(self) -> Call | None:
        for _ in range(100):
            call = self._propose()
            if call is not None and self._machine.place(call) is not None:
                return call
        return None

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
        targets = self._targets(row)
        if not targets:
            return None
        workflow = random.choice(targets)
        call = self._draw(row, client, workflow)
        if row is table.BEGIN and self._model.is_foreign(call, workflow):
            return replace(call, client="two" if client == "away" else "away")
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
        if row.method == "deliver_or_start":  # mostly for STA-AGAIN
            return self._ids + [one for one in self._ids if model.has(one, OUTCOME)] * 4
        if row.method == "withdraw":
            return list(model.waiters())
        return self._ids
