"""Mutants of wait lists."""
# mypy: ignore-errors

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta

from durable_conformance.memory._wait_lists import WaitQueue
from mutants.registry import mutant
from mutants.store import Datastore

YEAR = timedelta(days=365)


def to_the_end(old, self, workflow, *rest):
    self.waiters.pop(workflow, None)
    return old(self, workflow, *rest)


def takes_what_is_free(old, self, holder, queue, slots, patience):
    for slot in slots:
        self.enter(holder, slot.name, slot.step, slot.most, slot.keep)
    return old(self, holder, queue, slots, patience)


def only_those_with_a_slot(old, self, waiter, due):
    return due > self.clock.now() or old(self, waiter, due)


mutant("LIM-SLOTS", "a refusal keeps some slots", Datastore, acquire=takes_what_is_free)
mutant(
    "LIM-SLOTS",
    "everybody gets one",
    Datastore,
    _vacancy=lambda old, *rest: replace(old(*rest), free=100),
)
mutant("LIM-ORDER", "whoever asks first", WaitQueue, ahead_of=lambda *_: 0)
mutant("LIM-KEPT", "who asks again goes to the end", WaitQueue, join=to_the_end)
mutant(
    "LIM-NEXT",
    "the first learns nothing",
    WaitQueue,
    join=lambda old, *rest: replace(old(*rest), ask_in=None),
)
mutant("LIM-NEXT", "who moves up sleeps on", Datastore, _wake=only_those_with_a_slot)
mutant(
    "LIM-OVERDUE",
    "it waits for ever",
    WaitQueue,
    ahead_of=lambda old, self, workflow, overdue, most: old(self, workflow, overdue - YEAR, most),
)
mutant(
    "LIM-WAKE",
    "all are woken",
    WaitQueue,
    advance=lambda old, self, vacancy, *rest: old(self, replace(vacancy, free=100), *rest),
)
mutant("LIM-WAKE", "nobody is woken", Datastore, _wake=lambda *_: True)
mutant("LIM-GONE", "they keep their turn", Datastore, _wake=lambda old, *rest: old(*rest) or True)
mutant("LIM-WITHDRAW", "it stays", WaitQueue, withdraw=lambda *_: None)
mutant(
    "LIM-WITHDRAW",
    "its wakeup is lost",
    WaitQueue,
    withdraw=lambda old, self, workflow, *_: self.waiters.pop(workflow, None),
)
mutant(
    "LIM-DELETED",
    "it stays until its turn",
    Datastore,
    _withdraw=lambda old, self, workflow, name=None: name and old(self, workflow, name),
)
mutant(
    "LIM-LIST",
    "the last in line is first",
    Datastore,
    limits=lambda old, self: [replace(one, waiters=one.waiters[::-1]) for one in old(self)],
)
