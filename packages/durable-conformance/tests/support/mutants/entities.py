"""Mutants of the day for which an entity keeps the ids of its messages."""
# mypy: ignore-errors

from dataclasses import replace
from datetime import timedelta

from durable_core.keys import ENTITY_TURN
from mutants.registry import mutant
from mutants.store import Datastore

DAY = timedelta(days=1)


def has_key(ledger, prefix=ENTITY_TURN):
    return any(key.startswith(prefix) for key in ledger.records)


def forgetting(victims, age=DAY):
    """After a restart, the ids of `victims(store, workflow, old ledger)` go if they are so old."""

    def keep_ledger(old, self, workflow, before, after, now):
        old(self, workflow, before, after, now)
        if after.sent is before.sent or not after.records:
            return
        for victim in victims(self, workflow, before):
            ledger = self._ledgers[victim]
            sent = tuple(one for one in ledger.sent if now - one.at < age)
            self._ledgers[victim] = replace(ledger, sent=sent)

    return keep_ledger


def all_with_an_entity(store, _, before):
    return list(store._ledgers) if has_key(before) else []


def itself_beside_an_entity(store, workflow, _):
    return [workflow] if any(map(has_key, store._ledgers.values())) else []


def itself_with(prefix):
    return lambda _, workflow, before: [workflow] if has_key(before, prefix) else []


for clause in ("DUR-RESTART-ONCE", "STA-REPEAT", "FIL-RESTART-REPEAT", "ANY-TOGETHER"):
    mutant(
        clause,
        "an entity's restart forgets the day-old ids of every workflow",
        Datastore,
        _keep_ledger=forgetting(all_with_an_entity),
    )
mutant(
    "DUR-RESTART-ONCE",
    "one entity makes every workflow count as one",
    Datastore,
    _keep_ledger=forgetting(itself_beside_an_entity),
)
mutant(
    "DUR-RESTART-ONCE",
    "a shorter prefix makes a workflow an entity",
    Datastore,
    _keep_ledger=forgetting(itself_with(ENTITY_TURN[:-1])),
)
mutant(
    "DUR-RESTART-ONCE",
    "an entity keeps its ids for an hour",
    Datastore,
    _keep_ledger=forgetting(itself_with(ENTITY_TURN), DAY / 24),
)
mutant(
    "DUR-RESTART-ONCE",
    "an entity keeps no ids",
    Datastore,
    _keep_ledger=forgetting(itself_with(ENTITY_TURN), timedelta(0)),
)
