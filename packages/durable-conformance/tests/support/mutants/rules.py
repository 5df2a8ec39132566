"""Mutants of the rules that hold everywhere, of the codec, of what a store says of itself, of
split, and of several processes.
"""
# mypy: ignore-errors

from __future__ import annotations

import asyncio
import json
import os
import threading
import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta

from durable_conformance.memory._checkpointer import MemoryCheckpointer
from durable_core import contract
from durable_core.backend.loop_guard import Home
from durable_core.contract import Pass, Recorded
from durable_core.errors import Fenced, NotEncodable
from durable_split import SplitDurable
from mutants.harness import (
    Codec,
    FileHarness,
    LabHarness,
    LocalClockHarness,
    NeverHarness,
    SplitHarness,
    Transaction,
)
from mutants.records import ignores_the_nonce
from mutants.registry import Whole, ledger, mutant, then, woken
from mutants.store import (
    RULES,
    Checkpointer,
    Durable,
    FileDatastore,
    FileLock,
    Link,
    MachineClock,
    NeverCheckpointer,
    Scheduler,
)

SECOND, HOUR = timedelta(seconds=1), timedelta(hours=1)

# ------------------------------------------------------------------------ clock, home, ends, repeat


def is_answered(old, self, *rest, **options):
    """Serve also where it should be refused."""
    home, self._home = self._home, Home("anywhere")
    try:
        return old(self, *rest, **options)
    finally:
        self._home = home


async def hangs(old, self, *rest, **options):
    while self.memory.stalled:  # noqa: ASYNC110 - nothing tells
        await asyncio.sleep(0.01)
    return await old(self, *rest, **options)


async def second_release_raises(old, self, holder):
    if not await self.renew(holder, HOUR):
        raise Fenced(holder.workflow, holder.token)
    await old(self, holder)


async def granted_again(old, self, workflow, *rest, **worker):
    return await old(self, workflow, *rest, **worker) or Pass(workflow, 1, self.memory.clock.now())


def second_wake_adds(old, state, now, delivery, *rest):
    stale = (
        state.wakeup is not None
        and state.wakeup.receipt != delivery.receipt
        and state.wakeup.reason is None
    )
    return (
        woken(state, attempt=state.wakeup.attempt + 1)
        if stale
        else old(state, now, delivery, *rest)
    )


def repeated_end_answers(old, state, now, *rest):
    return RULES.make_due(state, now) if state.wakeup is None else old(state, now, *rest)


async def counted_twice(old, self, delivery, when, *, attempt=1, lapses=0):
    await old(self, delivery, when, attempt=attempt + self.memory.losing, lapses=lapses)


async def applied_again(old, self, holder, key, effect):
    lost = self.memory.lost
    value = await old(self, holder, key, effect)
    if self.memory.lost > lost:
        self.data.update({name: count + 1 for name, count in self.data.items()})
    return value


mutant(
    "ANY-CLOCK",
    "a pass begins by a clock that is an hour ahead",
    Checkpointer,
    claim=then(lambda holder, *_: holder and replace(holder, at=holder.at + HOUR)),
)
mutant(
    "ANY-CLOCK",
    "a turn begins before its delivery was due",
    Durable,
    begin=then(
        lambda turns, *_: [
            replace(turn, holder=replace(turn.holder, at=turn.holder.at - HOUR)) for turn in turns
        ]
    ),
)
mutant("ANY-HOME", "serves every thread and every fork", Home, check=lambda *_: None)
mutant(
    "ANY-HOME",
    "refuses other threads, and serves a fork",
    Home,
    check=lambda old, self: old(self) if os.getpid() == PROCESS else None,
)
mutant("ANY-ENDS", "waits for its server for ever", Checkpointer, load=hangs)
mutant("ANY-REPEAT", "a second release is an error", Checkpointer, release=second_release_raises)
mutant(
    "ANY-REPEAT",
    "a repeated claim is granted to the same instance",
    Checkpointer,
    claim=granted_again,
)
mutant("ANY-REPEAT", "a second wake_at counts", RULES, wake_at=second_wake_adds)
mutant(
    "ANY-REPEAT", "a repeated end answers for what came after it", RULES, pause=repeated_end_answers
)
mutant("ANY-REPEAT", "the nonce is ignored by the pair", Durable, deliver=ignores_the_nonce)
mutant(
    "ANY-REPEAT",
    "an answer whose reply was lost is counted twice",
    Scheduler,
    wake_at=counted_twice,
)
mutant(
    "ANY-REPEAT",
    "an effect whose reply was lost is applied again",
    Checkpointer,
    transact=applied_again,
)


async def calls_a_lost_reply_decided(old, self, holder, key, effect):
    lost = getattr(self.memory, "lost", 0)
    value = await old(self, holder, key, effect)
    if getattr(self.memory, "lost", 0) > lost:
        error = ConnectionError("the server has hung up")
        vars(error)["durable_decided"] = True
        raise error
    return value


mutant(
    "CKP-TRANSACT-DECIDED",
    "each error of transact counts as decided",
    Checkpointer,
    transact=calls_a_lost_reply_decided,
)
PROCESS = os.getpid()

# -------------------------------------------------------------------------------- valid, positional


def refuses(when):
    """A method that refuses some keys: `when(key)`."""

    async def method(old, self, owner, key, *rest, **options):
        if when(key):
            raise ValueError("not here")
        return await old(self, owner, key, *rest, **options)

    return method


def naive_is_utc(old, self, delivery, when, **counts):
    return old(self, delivery, when if when.tzinfo else when.replace(tzinfo=UTC), **counts)


def hides(*prefixes):
    return then(
        lambda loaded, *_: {
            key: value for key, value in loaded.items() if not key.startswith(prefixes)
        }
    )


async def by_name_only(self, holder, *, alive=HOUR):
    return await MemoryCheckpointer.renew(self, holder, alive)


def any_inbox_key(old, self, holder, key, *rest, **took):
    return old(
        self,
        holder,
        key if key[:6] != "inbox:" or len(key) == 26 else f"inbox:{1:020}",
        *rest,
        **took,
    )


mutant(
    "ANY-VALID",
    "an id that is too long is cut",
    Checkpointer,
    supply=lambda old, self, workflow, key, value: old(self, workflow[:900], key[:900], value),
)
mutant(
    "ANY-VALID",
    "an empty id is taken by make_due",
    Scheduler,
    make_due=lambda old, self, workflow, **revive: old(self, workflow or "default", **revive),
)
mutant(
    "ANY-VALID", "an id with a slash is refused", Durable, arrive=refuses(lambda key: "/" in key)
)
mutant(
    "ANY-VALID",
    "a reserved key of more than 1 000 bytes is refused",
    Checkpointer,
    supply=refuses(lambda key: len(key) > 1_000),
)
mutant(
    "ANY-VALID",
    "a reason with NUL is refused",
    Durable,
    fail=refuses(lambda reason: "\0" in reason),
)
mutant("ANY-VALID", "a naive instant is taken for UTC", Scheduler, wake_at=naive_is_utc)
mutant(
    "ANY-VALID",
    "a budget beyond the limit is cut",
    Checkpointer,
    claim=lambda old, self, workflow, budget, *rest, **worker: old(
        self, workflow, min(budget, timedelta(days=365)), *rest, **worker
    ),
)
mutant(
    "ANY-VALID",
    "a budget of zero is taken",
    Checkpointer,
    claim=lambda old, self, workflow, budget, *rest, **worker: old(
        self, workflow, max(budget, SECOND), *rest, **worker
    ),
)
mutant(
    "ANY-POSITIONAL",
    "a method is inherited from the protocol, and returns None",
    Checkpointer,
    extend=Whole(contract.Checkpointer.extend),
)
mutant(
    "ANY-POSITIONAL", "a parameter must be given by name", Checkpointer, renew=Whole(by_name_only)
)
mutant(
    "CKP-KEY-RESERVED",
    "an inbox key that is no twenty digits is taken",
    Checkpointer,
    record=any_inbox_key,
)
mutant(
    "CKP-KEY-RESERVED",
    "reserved keys are refused by record",
    Checkpointer,
    record=refuses(lambda key: ":" in key),
)
mutant("CKP-KEY-RESERVED", "load hides reserved keys", Checkpointer, load=hides("start:", "until:"))

# -------------------------------------------------------------------------------------------- codec


def floats_become_ints(_, __, text):
    return json.loads(
        text, parse_float=lambda part: int(float(part)) if float(part).is_integer() else float(part)
    )


def order_matters(old, self, value):
    is_unsorted = isinstance(value, dict) and list(value) != sorted(value, key=str)
    return old(self, [list(item) for item in value.items()] if is_unsorted else value)


def lossy(old, self, value):
    try:
        return old(self, value)
    except NotEncodable:
        if type(value) in (int, list):
            raise
        return json.dumps(value, default=str, skipkeys=True)


def names_no_part(old, self, value):
    try:
        return old(self, value)
    except NotEncodable:
        raise NotEncodable("this value cannot be encoded") from None


mutant(
    "CDC-ROUND", "a float without a fraction comes back an int", Codec, decode=floats_become_ints
)
mutant(
    "CDC-ROUND",
    "True comes back 1",
    Codec,
    decode=lambda old, self, text: 1 if text == "true" else old(self, text),
)
mutant(
    "CDC-ROUND",
    "large integers come back as doubles do",
    Codec,
    decode=lambda _, __, text: json.loads(
        text, parse_int=lambda part: int(float(part)) if len(part) < 300 else int(part)
    ),
)
mutant(
    "CDC-PLAIN",
    "a moment comes back as a number",
    Codec,
    encode=lambda old, self, value: old(
        self, value.timestamp() if isinstance(value, datetime) else value
    ),
)
mutant("CDC-SAME", "what comes back depends on the order of a mapping", Codec, encode=order_matters)
mutant("CDC-REFUSE", "lossy encodings are accepted", Codec, encode=lossy)
mutant(
    "CDC-REFUSE",
    "NaN and infinities are encoded, and come back None",
    Codec,
    encode=lambda old, self, value: (
        json.dumps(value) if isinstance(value, float) else old(self, value)
    ),
    decode=lambda old, self, text: (
        None if text.strip("-") in ("NaN", "Infinity") else old(self, text)
    ),
)
mutant("CDC-REFUSE", "a refusal does not say which part", Codec, encode=names_no_part)
mutant(
    "CDC-REFUSE",
    "a refusal is a TypeError",
    Codec,
    encode=lambda _, __, value: json.dumps(value, allow_nan=False, sort_keys=True),
)

# ----------------------------------------------------------------------------------------- describe


def describing(**change):
    """A description with other values."""
    return lambda old, self: replace(old(self), **change)


async def commits_on_error(old, self, effect, hand):
    try:
        return await old(self, effect, hand)
    except Exception:
        self.keep(hand)
        raise


async def ran(_, self, holder, key, __):
    return (await self.record(holder, key, "ran")).value


mutant(
    "DUR-DESCRIBE",
    "says that a failed effect is undone, and it stays",
    Checkpointer,
    apply=commits_on_error,
)
mutant(
    "DUR-DESCRIBE",
    "says that it has effects, and refuses them",
    NeverCheckpointer,
    on=type("Says", (LabHarness,), {"checkpointer": NeverCheckpointer}),
    build_description=describing(transacts=True),
)
mutant(
    "DUR-DESCRIBE",
    "says that it has no effects, and runs them",
    NeverCheckpointer,
    on=NeverHarness,
    transact=ran,
)
mutant(
    "DUR-DESCRIBE",
    "lists, and says that it does not",
    Durable,
    build_description=describing(lists=False),
)
mutant("DUR-DESCRIBE", "says that it lists, and does not", Durable, workflows=then(lambda *_: []))
mutant(
    "DUR-DESCRIBE",
    "says that it joins, and loses what was joined",
    Transaction,
    commit=lambda _, self: self.rollback(),
)
mutant(
    "DUR-DESCRIBE",
    "a word that is none of the three",
    Checkpointer,
    build_description=describing(survives_kill="maybe", version=""),
)
mutant(
    "DUR-DESCRIBE",
    "a pair promises what only one of its halves does",
    SplitDurable,
    on=SplitHarness,
    describe=then(
        lambda pair, *_: replace(pair, survives_kill="yes", poll=timedelta(0), product="pair")
    ),
)

# -------------------------------------------------------------------------------------------- split


async def wakes_first(_, self, workflow, key, value):
    await self.scheduler.make_due(workflow)
    return await self.checkpointer.supply(workflow, key, value)


async def answers_first(_, self, turn, value, **seen):
    await self.scheduler.done(turn.delivery)
    await self.checkpointer.release(turn.holder)
    return await self.checkpointer.record(turn.holder, "outcome:", value)


async def wakes_when_first(_, self, workflow, key, value):
    recorded = await self.checkpointer.supply(workflow, key, value)
    known = self.__dict__.setdefault("known", set())
    if recorded.first and workflow not in known:
        known.add(workflow)
        await self.scheduler.make_due(workflow)
    return recorded


async def not_healed(_, self, workflow, key, value):
    known = len(await self.checkpointer.load(workflow))
    recorded = await self.checkpointer.supply(workflow, key, value)
    if not known:
        await self.scheduler.make_due(workflow)
    return recorded


mutant(
    "DUR-SPLIT-ORDER",
    "wakes first and records second",
    SplitDurable,
    on=SplitHarness,
    arrive=wakes_first,
)
mutant(
    "DUR-SPLIT-ORDER",
    "answers first, and records and releases afterwards",
    SplitDurable,
    on=SplitHarness,
    finish=answers_first,
)
mutant(
    "DUR-SPLIT-ORDER",
    "what died half way is not healed by asking again",
    SplitDurable,
    on=SplitHarness,
    arrive=not_healed,
)

# -------------------------------------------------------------------------------- several processes


def buffered(old, self):
    """Read once, and write once in ten seconds."""
    if "buffered" not in vars(self):
        self.buffered = time.monotonic()
        old(self)


def seldom(old, self):
    if time.monotonic() - self.buffered > 10:
        self.buffered = time.monotonic()
        old(self)


for name, text in {
    "CKP-RECORD-DURABLE": "acknowledged from a buffer, which dies with its process",
    "CKP-SUPPLY-DURABLE": "a supply is acknowledged from a buffer, which dies with its process",
    "CKP-LOAD-SHARED": "a cache for the process, which another process's write does not reach",
    "DUR-DESCRIBE": "says that a write survives a kill, and keeps it in a buffer",
}.items():
    mutant(name, text, FileDatastore, on=FileHarness, read=buffered, write=seldom)


def own_lock(_, self):
    """Take a lock that only this process knows."""
    self.depth += 1
    OURS.acquire()
    if self.depth == 1:
        self.file.read()


def late_write(_, self, *__):
    self.depth -= 1
    if self.depth == 0:
        time.sleep(0.0005)
        self.file.write()
    OURS.release()


OURS = threading.RLock()
for name, text in {
    "CKP-CLAIM-ONE": "claims exclude each other within one process only",
    "CKP-RECORD-ONCE": "records exclude each other within one process only",
    "CKP-LOAD-PREFIX": "the order is kept within one process only",
    "CKP-APPEND-CURSOR": "numbers are drawn within one process only",
    "SCH-NEXT-ONE": "takes exclude each other within one process only",
}.items():
    mutant(name, text, FileLock, on=FileHarness, __enter__=own_lock, __exit__=late_write)


def of_the_process(old, self, workflow, budget, alive, worker):
    drawn = DRAWN[0] = DRAWN[0] + 1
    return self.store.change(
        workflow,
        None,
        lambda state, now: RULES.claim(
            ledger(state, issued=drawn - 1), now, budget, alive, drawn, worker
        ),
    )


DRAWN = [0]


def believes_it_holds(old, state, now, holder, key, encoded, took=None):
    current = state.ledger.claim is None or state.ledger.claim.token == holder.token
    return (
        old(state, now, holder, key, encoded, took)
        if current
        else RULES.supply(state, now, key, encoded)
    )


async def record_first(old, self, effect, hand):
    for state in self.memory.states("default"):
        self.memory.change(
            state.workflow, None, lambda state, now: RULES.supply(state, now, "k", '"done"')
        )
    return await old(self, effect, hand)


def keeps_the_effect(_, self, state, now, holder, key, encoded, took, hand):
    self.keep(hand)
    return state, Recorded(encoded, True)


def a_little_later(seconds):
    async def transact(old, self, holder, key, effect):
        value = await old(self, holder, key, effect)
        await asyncio.sleep(seconds)
        return (await self.record(holder, key, value)).value

    return transact


async def dies_with_its_taker(old, self, wait):
    delivery = await old(self, wait)
    with self.memory._lock:
        first = delivery and self.memory.data.setdefault(f"first {delivery.workflow}", os.getpid())
    return delivery if delivery is None or delivery.lapses == 0 or first == os.getpid() else None


async def client_in_two(_, self, workflow, key, value):
    recorded = await self.checkpointer.supply(workflow, key, value)
    await asyncio.sleep(0.05)
    await self.scheduler.make_due(workflow)
    return recorded


async def worker_in_two(old, self, turn, value, **seen):
    await self.scheduler.done(turn.delivery)
    await asyncio.sleep(1)  # so that the kill comes here, also on a busy machine
    return await old(self, turn, value, **seen)


def clients_time(*_):
    return datetime.fromtimestamp(time.time(), UTC)


mutant(
    "CKP-CLAIM-RISING",
    "each process counts its own tokens",
    Link,
    on=FileHarness,
    claim=of_the_process,
)
mutant(
    "CKP-RECORD-FENCED",
    "the fence is a lock that the process believes it holds",
    RULES,
    on=FileHarness,
    record=believes_it_holds,
)
mutant(
    "CKP-CLAIM-LAPSE",
    "a claim lasts an hour, though its process has died",
    RULES,
    on=FileHarness,
    claim=lambda old, state, now, budget, alive, *rest: old(
        state, now, max(budget, HOUR), max(alive, HOUR), *rest
    ),
)
mutant(
    "CKP-CLAIM-CLOCK",
    "lapse is decided by the clock of who claims",
    MachineClock,
    on=FileHarness,
    now=clients_time,
)
mutant(
    "CKP-HISTORY-TIME",
    "records are stamped by the clock of who writes",
    MachineClock,
    on=FileHarness,
    now=clients_time,
)
mutant(
    "SCH-WAKE-NOT-BEFORE",
    "due times are compared with the clock of who takes",
    MachineClock,
    on=FileHarness,
    now=clients_time,
)
mutant(
    "CKP-CLAIM-BACK",
    "a claim of an hour ahead lapses in an hour",
    RULES,
    on=LocalClockHarness,
    claim=lambda old, state, *rest: (lambda after, holder: (after if holder else state, holder))(
        *old(state, *rest)
    ),
).also(MachineClock, now=clients_time)
mutant(
    "CKP-TRANSACT-ATOMIC",
    "the record is committed before the effect runs, and a process that dies in it leaves it",
    Checkpointer,
    on=FileHarness,
    apply=record_first,
)
mutant(
    "CKP-TRANSACT-ONCE",
    "the effect is committed, and its record a little later",
    Checkpointer,
    on=FileHarness,
    commit=keeps_the_effect,
    transact=a_little_later(0.05),
)
mutant(
    "SCH-READY-EVENTUALLY",
    "what a process has taken dies with it",
    Scheduler,
    on=FileHarness,
    next_delivery=dies_with_its_taker,
)
mutant(
    "SCH-DONE-STALE",
    "done goes by the workflow and not by the receipt",
    RULES,
    on=FileHarness,
    done=lambda _, state, *__: replace(state, wakeup=None),
)
mutant(
    "SCH-NEXT-WAIT",
    "what another process makes due is not noticed during a wait",
    MachineClock,
    on=FileHarness,
    timer=lambda _, __, seconds: seconds,
)
mutant(
    "DUR-RESULT",
    "a watch does not see another process",
    MachineClock,
    on=FileHarness,
    timer=lambda _, __, seconds: seconds,
)
mutant(
    "DUR-CO-COMMIT",
    "a client's value and its wakeup are two commits, and it may die in between",
    Durable,
    on=FileHarness,
    arrive=client_in_two,
)
mutant(
    "DUR-CO-COMMIT",
    "a worker answers first, and records a little later",
    Durable,
    on=FileHarness,
    finish=worker_in_two,
)
