"""Mutants of load, record, supply, append, history and discard."""
# mypy: ignore-errors

from __future__ import annotations

import asyncio
import json
import unicodedata
from dataclasses import replace
from datetime import UTC, datetime, timedelta, timezone

from durable_conformance._reference import FENCED, Ledger
from durable_core.contract import Entry, Pass, Recorded
from durable_core.errors import Fenced, NotEncodable
from durable_core.keys import inbox_key
from mutants.harness import LabHarness
from mutants.registry import (
    as_current,
    claimed,
    ledger,
    listed,
    moved,
    mutant,
    records,
    then,
    without,
)
from mutants.store import RULES, Checkpointer, Datastore, Scheduler

HOUR, DAY = timedelta(hours=1), timedelta(days=1)


async def turns(count):
    for _ in range(count):
        await asyncio.sleep(0)


def sorted_by(place):
    """load in another order."""

    async def load(old, self, workflow, /, *, skip=0):
        return dict(sorted((await old(self, workflow)).items(), key=place)[skip:])

    return load


# --------------------------------------------------------------------------------------------- load


async def leaves_a_row(old, self, workflow, **skip):
    loaded = await old(self, workflow, **skip)
    if not loaded:
        self.data[f"row of {workflow}"] = 1
    return loaded


async def counts_rows(old, self, workflow):
    return await old(self, workflow) or self.data.pop(f"row of {workflow}", 0)


async def unknown_raises(old, self, workflow, **skip):
    if not await old(self, workflow):
        raise KeyError(workflow)
    return await old(self, workflow, **skip)


mutant(
    "CKP-LOAD-EMPTY",
    "a load leaves a row, which discard counts",
    Checkpointer,
    load=leaves_a_row,
    discard=counts_rows,
)
mutant("CKP-LOAD-EMPTY", "an unknown id is a KeyError", Checkpointer, load=unknown_raises)


async def by_hash_when_large(old, self, workflow, **skip):
    loaded = await old(self, workflow, **skip)
    large = len(loaded) > 512 or any(len(str(value)) > 64 for value in loaded.values())
    return dict(sorted(loaded.items(), key=lambda one: one[0][::-1])) if large else loaded


def loser_moves(old, state, now, holder, key, *rest):
    known = key in state.ledger.records
    state, answer = old(state, now, holder, key, *rest)
    return moved(state, key) if known and answer is not FENCED else state, answer


async def entries_apart(old, self, workflow, **skip):
    places, order = {False: 0, True: 0}, []
    for key, value in (await old(self, workflow)).items():
        places[key.startswith("inbox:")] += 1
        order.append((places[key.startswith("inbox:")], key.startswith("inbox:"), key, value))
    return dict(
        [(key, value) for *_, key, value in sorted(order, key=lambda one: one[:2])][
            skip.get("skip", 0) :
        ]
    )


async def remembers_its_load(old, self, workflow, **skip):
    loaded = await old(self, workflow, **skip)
    self.loaded = len(loaded)
    return loaded


async def at_the_place_of_its_load(old, self, holder, key, value, **took):
    place = vars(self).get("loaded")
    recorded = await old(self, holder, key, value, **took)

    def move(state, _):
        kept = listed(state)
        return records(state, [*kept[:place], kept[-1], *kept[place:-1]]), None

    if place is not None:
        self.memory.change(holder.workflow, None, move)
    return recorded


async def skips_the_end(old, self, workflow, /, *, skip=0):
    return dict(list((await old(self, workflow)).items())[: -skip or None])


def effect_to_the_front(old, state, now, holder, key, *rest):
    state, answer = old(state, now, holder, key, *rest)
    return moved(state, key, first=True), answer


mutant("CKP-LOAD-ORDER", "by key", Checkpointer, load=sorted_by(lambda one: one[0]))
mutant(
    "CKP-LOAD-ORDER",
    "left to a hash, once it is large or has a long value",
    Checkpointer,
    load=by_hash_when_large,
)
mutant("CKP-LOAD-ORDER", "a record that is written again moves", RULES, record=loser_moves)
mutant(
    "CKP-LOAD-ORDER",
    "by a timestamp with ties",
    Checkpointer,
    load=sorted_by(lambda one: (len(one[0]), one[0])),
)
mutant(
    "CKP-LOAD-ORDER",
    "entries and other records are ordered apart",
    Checkpointer,
    load=entries_apart,
)
mutant(
    "CKP-LOAD-ORDER",
    "position taken from what the pass had loaded",
    Checkpointer,
    load=remembers_its_load,
    record=at_the_place_of_its_load,
)
mutant("CKP-LOAD-ORDER", "skip leaves out from the end", Checkpointer, load=skips_the_end)
mutant(
    "CKP-LOAD-ORDER", "an effect's record goes to the front", RULES, transact=effect_to_the_front
)


async def place_drawn_early(old, self, workflow, key, value):
    place = len(await self.load(workflow))
    await turns(4)
    given = await old(self, workflow, key, value)

    def move(state, _):
        kept = listed(state)
        return records(state, [*kept[:place], kept[-1], *kept[place:-1]]), None

    self.memory.change(workflow, None, move)
    return given


def losing_supply_moves(old, state, now, key, encoded):
    known = key in state.ledger.records
    state, answer = old(state, now, key, encoded)
    return moved(state, key, first=True) if known else state, answer


mutant(
    "CKP-LOAD-PREFIX",
    "a place drawn before the commit can be seen",
    Checkpointer,
    supply=place_drawn_early,
)
mutant(
    "CKP-LOAD-PREFIX",
    "a losing write moves the record to the front",
    RULES,
    supply=losing_supply_moves,
)


async def decodes_all(old, self, workflow, /, *, skip=0):
    return dict(list((await old(self, workflow)).items())[skip:])


async def reads_all(old, self, workflow, /, *, skip=0):
    for _ in range(len(self.memory.see(workflow).ledger.records)):
        self.memory.see(workflow)
    return await old(self, workflow, skip=skip)


mutant("CKP-LOAD-SKIP", "what is left out is decoded first", Checkpointer, load=decodes_all)
mutant("CKP-LOAD-SKIP", "what is left out is read first", Checkpointer, load=reads_all)


async def keeps_the_object(old, self, holder, key, value, **took):
    recorded = await old(self, holder, key, value, **took)
    self.__dict__.setdefault("objects", {})[holder.workflow, key] = value
    return recorded


async def gives_the_object(old, self, workflow, **skip):
    objects = vars(self).get("objects", {})
    return {
        key: objects.get((workflow, key), value)
        for key, value in (await old(self, workflow, **skip)).items()
    }


async def hands_out_its_own(old, self, workflow, **skip):
    loaded, kept = await old(self, workflow, **skip), self.__dict__.setdefault("kept", {})
    kept[workflow] = loaded | {
        key: value for key, value in kept.get(workflow, {}).items() if key in loaded
    }
    return kept[workflow]


async def record_gives_it_back(old, self, holder, key, value, **took):
    recorded = await old(self, holder, key, value, **took)
    return Recorded(value, True) if recorded.first else recorded


mutant(
    "CKP-LOAD-CODEC",
    "objects kept by identity",
    Checkpointer,
    record=keeps_the_object,
    load=gives_the_object,
)
mutant(
    "CKP-LOAD-CODEC",
    "load hands out the object that it keeps",
    Checkpointer,
    load=hands_out_its_own,
)
mutant(
    "CKP-LOAD-CODEC",
    "record gives back the value that it was handed",
    Checkpointer,
    record=record_gives_it_back,
)
mutant(
    "CKP-LOAD-CODEC",
    "an entry comes back as it was handed in",
    Checkpointer,
    append=then(lambda entry, _, __, value: replace(entry, value=value)),
)


def one_for_all(old, self, workflow, *rest):
    now = self.clock.now()
    return (
        None
        if any(RULES.held_until(state, now) for state in self.states(""))
        else old(self, workflow, *rest)
    )


async def by_prefix(old, self, workflow):
    for state in self.memory.states(""):
        if state.workflow.startswith(workflow) and state.workflow != workflow:
            await old(self, state.workflow)
    return await old(self, workflow)


async def braces_break(old, self, workflow, *rest):
    if "{" in workflow:
        raise LookupError("keys in a request don't hash to the same slot")
    return await old(self, workflow, *rest)


async def together_supply(old, self, workflow, key, value):
    owner, _, rest = workflow.partition(":")
    return await old(self, owner, f"{rest}:{key}" if rest else key, value)


async def together_load(old, self, workflow, **skip):
    owner, _, rest = workflow.partition(":")
    front = f"{rest}:" if rest else ""
    return {
        key[len(front) :]: value
        for key, value in (await old(self, owner)).items()
        if key.startswith(front)
    }


def folded(old, self, workflow, *rest, **options):
    return old(
        self, unicodedata.normalize("NFKC", workflow).casefold().rstrip() or "x", *rest, **options
    )


async def cancels_by_pattern(old, self, workflow):
    import fnmatch

    for state in self.memory.states(self.queue):
        if fnmatch.fnmatchcase(state.workflow, workflow):
            await old(self, state.workflow)
    await old(self, workflow)


mutant("CKP-LOAD-ISOLATED", "one claim for all workflows", Datastore, claim=one_for_all)
mutant("CKP-LOAD-ISOLATED", "discard by prefix", Checkpointer, discard=by_prefix)
mutant(
    "CKP-LOAD-ISOLATED",
    "braces in an id break the store's own tag",
    Checkpointer,
    supply=braces_break,
)
mutant(
    "CKP-LOAD-ISOLATED",
    "a:b and c is a and b:c",
    Checkpointer,
    supply=together_supply,
    load=together_load,
)
mutant(
    "CKP-LOAD-ISOLATED",
    "ids folded: case, trailing space, Unicode",
    Checkpointer,
    supply=folded,
    load=folded,
)
mutant(
    "CKP-LOAD-ISOLATED",
    "ids are patterns where one is cancelled",
    Scheduler,
    cancel=cancels_by_pattern,
)


async def cached(old, self, workflow, /, *, skip=0):
    cache = self.__dict__.setdefault("cache", {})
    if workflow not in cache:
        cache[workflow] = await old(self, workflow)
    return dict(list(cache[workflow].items())[skip:])


async def forgets_its_cache(old, self, holder, *rest, **took):
    self.__dict__.setdefault("cache", {}).pop(holder.workflow, None)
    return await old(self, holder, *rest, **took)


def each(change):
    """A restart that does something to every workflow."""

    async def restart(old, self, at):
        for state in self.store(at).states(at.queue):
            self.store(at).put(change(state), at.queue)

    return restart


def by_key(state):
    return records(state, sorted(listed(state), key=lambda one: one.key))


mutant(
    "CKP-LOAD-SHARED",
    "a cache for each instance",
    Checkpointer,
    load=cached,
    record=forgets_its_cache,
)
mutant("CKP-LOAD-SHARED", "a restart loses the order", LabHarness, restart=each(by_key))

# ------------------------------------------------------------------------------------------- record


def early(old, self, owner, key, value, **took):
    """Acknowledge now, and write a moment later."""

    async def later():
        await asyncio.sleep(0.01)
        await old(self, owner, key, value, **took)

    async def answer():
        task = asyncio.ensure_future(later())
        task.add_done_callback(lambda done: done.cancelled() or done.exception())
        return Recorded(self.roundtrip(value), True)

    return answer()


mutant("CKP-RECORD-DURABLE", "acknowledged before the commit", Checkpointer, record=early)
mutant(
    "CKP-RECORD-DURABLE",
    "a restart loses the last record of each workflow",
    LabHarness,
    restart=each(lambda state: records(state, listed(state)[:-1])),
)
mutant(
    "CKP-RECORD-DURABLE",
    "acknowledged before the server has written it down",
    LabHarness,
    kill=each(lambda state: records(state, listed(state)[:-2])),
)


async def looks_then_writes(old, self, owner, key, value, **took):
    by_pass = isinstance(owner, Pass)
    workflow = owner.workflow if by_pass else owner
    if key in await self.load(workflow):
        return await old(self, owner, key, value, **took)
    encoded = self.encoded(workflow, key, value)
    await asyncio.sleep(0)

    def write(state, now):
        free = without(state, key)
        return (
            RULES.record(free, now, owner, key, encoded)
            if by_pass
            else RULES.supply(free, now, key, encoded)
        )

    return self.recorded(
        workflow, key, self.memory.change(workflow, None, write), owner if by_pass else None
    )


async def loser_gets_an_error(old, self, *rest, **took):
    recorded = await old(self, *rest, **took)
    if not recorded.first:
        raise RuntimeError("UNIQUE constraint failed")
    return recorded


def answering(change):
    """A rule whose answer is changed, when it is a record:
    `change(answer, encoded, whether the key was free)`.
    """

    def rule(old, state, now, *rest):
        key, encoded = rest[1:3] if len(rest) > 2 else rest
        free = key not in state.ledger.records
        state, answer = old(state, now, *rest)
        return state, change(answer, encoded, free) if isinstance(answer, Recorded) else answer

    return rule


def its_own(answer, encoded, _):
    return replace(answer, value=encoded)


def overwrites_what_is_empty(old, state, now, holder, key, *rest):
    is_empty = any(one.key == key and not json.loads(one.value) for one in listed(state))
    return old(without(state, key) if is_empty else state, now, holder, key, *rest)


mutant("CKP-RECORD-ONCE", "an empty value counts as none", RULES, record=overwrites_what_is_empty)
mutant(
    "CKP-RECORD-ONCE",
    "last writer wins",
    RULES,
    record=lambda old, state, now, holder, key, *rest: old(
        without(state, key), now, holder, key, *rest
    ),
)
mutant("CKP-RECORD-ONCE", "the loser gets its own value back", RULES, record=answering(its_own))
mutant(
    "CKP-RECORD-ONCE",
    "looks, lets the loop turn, then writes",
    Checkpointer,
    record=looks_then_writes,
)
mutant(
    "CKP-RECORD-ONCE", "the loser gets the driver's error", Checkpointer, record=loser_gets_an_error
)

mutant(
    "CKP-RECORD-FIRST",
    "always",
    RULES,
    record=answering(lambda answer, *_: replace(answer, first=True)),
)
mutant(
    "CKP-RECORD-FIRST",
    "never",
    RULES,
    record=answering(lambda answer, *_: replace(answer, first=False)),
)
mutant(
    "CKP-RECORD-FIRST",
    "a tie is a loss",
    RULES,
    record=answering(lambda answer, _, free: replace(answer, first=free)),
)
mutant(
    "CKP-RECORD-FIRST",
    "compares what was handed in with what is decoded",
    Checkpointer,
    record=then(
        lambda recorded, _, __, ___, value: replace(recorded, first=recorded.value == value)
    ),
)
mutant(
    "CKP-RECORD-FIRST",
    "compares decoded values, so that 1, True and 1.0 are one",
    Checkpointer,
    record=then(
        lambda recorded, self, _, __, value: replace(
            recorded, first=recorded.value == self.roundtrip(value)
        )
    ),
)


def accepted(when):
    """record that accepts a pass as the current one: `when(state, now, holder, key)`."""

    def record(old, state, now, holder, key, *rest):
        return old(
            state,
            now,
            as_current(state, holder) if when(state, now, holder, key) else holder,
            key,
            *rest,
        )

    return record


def refused(change):
    """record that does something when it refuses: `change(state, now, key, encoded)`."""

    def record(old, state, now, holder, key, encoded, *rest):
        after, answer = old(state, now, holder, key, encoded, *rest)
        return (change(state, now, key, encoded) if answer is FENCED else after), answer

    return record


def accepts_without_a_claim(old, state, now, holder, *rest):
    if state.ledger.claim is None:
        state, _ = RULES.claim(state, now, DAY, DAY, holder.token + 1)
        holder = as_current(state, holder)
    return old(state, now, holder, *rest)


mutant(
    "CKP-RECORD-FENCED",
    "tokens compared as text",
    RULES,
    record=accepted(
        lambda state, _, holder, __: (
            state.ledger.claim and str(holder.token) >= str(state.ledger.claim.token)
        )
    ),
)
mutant(
    "CKP-RECORD-FENCED",
    "the fence stands only while a rival is live",
    RULES,
    record=accepted(lambda state, now, *_: RULES.held_until(state, now) is None),
)
mutant(
    "CKP-RECORD-FENCED",
    "refuses the current pass as well",
    RULES,
    record=lambda old, state, now, holder, *rest: (
        (state, FENCED) if holder.token > 1 else old(state, now, holder, *rest)
    ),
)
mutant(
    "CKP-RECORD-FENCED",
    "accepts the pass before the last",
    RULES,
    record=accepted(lambda state, _, holder, __: holder.token == state.ledger.issued - 1),
)
mutant(
    "CKP-RECORD-FENCED",
    "accepts a token above the last one issued",
    RULES,
    record=accepted(lambda state, _, holder, __: holder.token > state.ledger.issued),
)
mutant(
    "CKP-RECORD-FENCED",
    "accepts whoever comes when the claim is lost",
    RULES,
    record=accepts_without_a_claim,
)
mutant(
    "CKP-RECORD-FENCED",
    "the fence is asked only for new keys",
    RULES,
    record=accepted(lambda state, _, __, key: key in state.ledger.records),
)
mutant(
    "CKP-RECORD-FENCED",
    "a pass that lapsed is accepted although another has claimed since",
    RULES,
    record=accepted(lambda _, now, holder, __: now - holder.at >= timedelta(seconds=10)),
)
mutant(
    "CKP-RECORD-FENCED",
    "a fenced write raises and has written",
    RULES,
    record=refused(lambda state, now, key, encoded: RULES.supply(state, now, key, encoded)[0]),
)
mutant(
    "CKP-RECORD-FENCED",
    "a fenced write renews the rival's window",
    RULES,
    record=refused(lambda state, now, *_: claimed(state, seen=now)),
)
mutant(
    "CKP-RECORD-FENCED",
    "a fenced write moves the entries to the front",
    RULES,
    record=refused(
        lambda state, *_: records(
            state, sorted(listed(state), key=lambda one: one.key[:6] != "inbox:")
        )
    ),
)
mutant(
    "CKP-RECORD-FENCED",
    "a fenced write ends the rival's claim",
    RULES,
    record=refused(lambda state, *_: claimed(state, held=False)),
)


def lapse_fences(old, state, now, *rest):
    return (state, FENCED) if RULES.held_until(state, now) is None else old(state, now, *rest)


def losing_is_no_sign(old, state, now, holder, key, *rest):
    after, answer = old(state, now, holder, key, *rest)
    return state if key in state.ledger.records else after, answer


def no_sign(old, state, *rest):
    """A write that is no sign of life."""
    after, answer = old(state, *rest)
    return ledger(after, claim=state.ledger.claim), answer


def lifts_the_budget(old, state, now, *rest):
    after, answer = old(state, now, *rest)
    claim = after.ledger.claim
    return claimed(after, until=max(claim.until, now + claim.alive * 2)) if claim else after, answer


mutant(
    "CKP-RECORD-LAPSED",
    "lapse alone fences, though nobody has claimed since",
    RULES,
    record=lapse_fences,
)
mutant("CKP-RECORD-LIVE", "a record is no sign of life", RULES, record=no_sign)
mutant("CKP-RECORD-LIVE", "a losing record is no sign of life", RULES, record=losing_is_no_sign)
mutant("CKP-RECORD-LIVE", "a record lifts the budget", RULES, record=lifts_the_budget)


def stamps_again(old, state, now, holder, key, *rest):
    after, answer = old(state, now, holder, key, *rest)
    return records(
        after, [replace(one, at=now) if one.key == key else one for one in listed(after)]
    ), answer


def losing_supply_ends(old, state, now, key, encoded):
    after, answer = old(state, now, key, encoded)
    return moved(after, key), answer


mutant(
    "CKP-RECORD-STILL", "a losing write moves the key to the end", RULES, supply=losing_supply_ends
)
mutant("CKP-RECORD-STILL", "a losing write moves the time", RULES, record=stamps_again)


async def one_fails_the_group(old, self, *rest, **took):
    spoilt = self.data.get("spoilt", 0)
    try:
        recorded = await old(self, *rest, **took)
    except NotEncodable:
        self.data["spoilt"] = 3
        raise
    self.data["spoilt"] = max(0, spoilt - 1)
    if spoilt:
        raise RuntimeError("current transaction is aborted")
    return recorded


async def shared_flush(old, self, holder, key, value, **took):
    async def flush(group):
        await turns(3)
        del self.group
        for one in group:
            await old(self, *one)

    if "group" not in vars(self):
        self.group = []
        self.flush = asyncio.ensure_future(flush(self.group))
    self.group.append((holder, key, value))
    await self.flush
    return Recorded((await self.load(holder.workflow)).get(key), True)


async def held_by_any_transaction(old, self, *rest, **took):
    while self.memory.staged:  # noqa: ASYNC110 - nothing tells
        await asyncio.sleep(0.001)
    return await old(self, *rest, **took)


async def drops_some(old, self, holder, key, value, **took):
    self.at_work = vars(self).get("at_work", 0) + 1
    try:
        return (
            Recorded(self.roundtrip(value), True)
            if self.at_work > 20
            else await old(self, holder, key, value, **took)
        )
    finally:
        self.at_work -= 1


mutant(
    "CKP-RECORD-CONCURRENT",
    "one refused item fails the group",
    Checkpointer,
    record=one_fails_the_group,
)
mutant(
    "CKP-RECORD-CONCURRENT",
    "a cancelled caller cancels the flush that it shares",
    Checkpointer,
    record=shared_flush,
)
mutant(
    "CKP-RECORD-CONCURRENT",
    "an open transaction of the application holds every workflow",
    Checkpointer,
    record=held_by_any_transaction,
)
mutant("CKP-RECORD-CONCURRENT", "of many at once some are dropped", Checkpointer, record=drops_some)


def on_refusal(do):
    """record that does something when the codec refuses the value."""

    async def record(old, self, holder, key, value, **took):
        try:
            return await old(self, holder, key, value, **took)
        except NotEncodable as refused:
            given = await do(self, old, holder, key, value, refused)
            if given is None:
                raise
            return given

    return record


async def writes_none(self, old, holder, key, *_):
    await old(self, holder, key, None)


async def names_nothing(self, old, holder, key, value, refused):
    raise NotEncodable(refused.reason) from None


async def releases(self, old, holder, *_):
    await self.release(holder)


async def records_the_repr(self, old, holder, key, value, _):
    return await old(self, holder, key, repr(value))


mutant(
    "CKP-RECORD-REFUSED",
    "nobody asks whether a value comes back",
    Checkpointer,
    encoded=lambda _, self, workflow, key, value: self._coding.codec.encode(value),
)
mutant(
    "CKP-RECORD-REFUSED",
    "the row is written before the value is encoded",
    Checkpointer,
    record=on_refusal(writes_none),
)
mutant(
    "CKP-RECORD-REFUSED",
    "the error names neither workflow nor key",
    Checkpointer,
    record=on_refusal(names_nothing),
)
mutant(
    "CKP-RECORD-REFUSED",
    "the claim is released when a value is refused",
    Checkpointer,
    record=on_refusal(releases),
)
mutant(
    "CKP-RECORD-REFUSED",
    "what the codec refuses is its repr",
    Checkpointer,
    record=on_refusal(records_the_repr),
)

# ------------------------------------------------------------------------------------------ history


def by_the_client(old, state, now, key, encoded):
    return old(state, datetime.fromtimestamp(1_000_000_000, UTC), key, encoded)


def stamped_with_the_beginning(old, state, now, holder, key, encoded, took=None):
    after, answer = old(state, now, holder, key, encoded, took)
    return records(
        after, [replace(one, at=now - took) if one.key == key else one for one in listed(after)]
    ), answer


def written(**change):
    """history with each record changed."""

    def changed(history, *_):
        return {
            key: replace(one, **{name: do(one) for name, do in change.items()})
            for key, one in history.items()
        }

    return then(changed)


mutant(
    "CKP-HISTORY-SAME",
    "in another order",
    Checkpointer,
    history=then(lambda given, *_: dict(sorted(given.items()))),
)
mutant(
    "CKP-HISTORY-SAME",
    "what was appended is missing",
    Checkpointer,
    history=then(
        lambda given, *_: {key: one for key, one in given.items() if not key.startswith("inbox:")}
    ),
)
mutant("CKP-HISTORY-TIME", "a losing write stamps again", RULES, record=stamps_again)
mutant(
    "CKP-HISTORY-TIME",
    "stamped when it is read",
    Checkpointer,
    history=written(at=lambda one: datetime.now(UTC)),
)
mutant("CKP-HISTORY-TIME", "stamped by the client's clock", RULES, supply=by_the_client)
mutant(
    "CKP-HISTORY-TIME",
    "an effect's record is stamped with its beginning",
    RULES,
    transact=stamped_with_the_beginning,
)
mutant(
    "CKP-HISTORY-TIME",
    "times without a zone",
    Checkpointer,
    history=written(at=lambda one: one.at.replace(tzinfo=None)),
)
mutant(
    "CKP-HISTORY-TIME",
    "times in another zone than UTC",
    Checkpointer,
    history=written(at=lambda one: one.at.astimezone(timezone(timedelta(hours=2)))),
)


async def time_taken_early(old, self, workflow, key, value):
    began = self.memory.clock.now()
    await turns(hash(key) % 7)
    answer = self.memory.change(
        workflow,
        None,
        lambda state, _: RULES.supply(state, began, key, self.encoded(workflow, key, value)),
    )
    return self.recorded(workflow, key, answer)


def loser_signs(old, state, now, holder, key, encoded, took=None):
    after, answer = old(state, now, holder, key, encoded, took)
    signed = [
        replace(one, token=holder.token, took=took) if one.key == key else one
        for one in listed(after)
    ]
    return records(after, signed) if answer is not FENCED else after, answer


mutant(
    "CKP-HISTORY-RISING",
    "the time is taken before the wait for the order",
    Checkpointer,
    supply=time_taken_early,
)
mutant(
    "CKP-HISTORY-MAKER",
    "nobody signs",
    Checkpointer,
    history=written(token=lambda _: None, worker=lambda _: ""),
)
mutant("CKP-HISTORY-MAKER", "a losing write signs", RULES, record=loser_signs)
mutant(
    "CKP-HISTORY-MAKER",
    "a supply is signed by the last pass",
    Checkpointer,
    history=written(token=lambda one: one.token or 1),
)
mutant(
    "CKP-HISTORY-MAKER",
    "an effect takes no time",
    RULES,
    transact=lambda old, *rest: old(*rest[:5], timedelta(0)),
)

# ------------------------------------------------------------------------------------------ discard


def keeps_entries(old, state):
    entries = [one for one in listed(state) if one.key.startswith("inbox:")]
    after, count = old(state)
    return records(after, entries), count - len(entries)


async def keeps_history(old, self, workflow):
    self.__dict__.setdefault("old", {})[workflow] = await self.history(workflow)
    return await old(self, workflow)


async def ids_outlive(old, self, workflow, value, /, *, once=None):
    sent = self.__dict__.setdefault("sent", {})
    if once is None or (workflow, once) not in sent:
        sent[workflow, once] = await old(self, workflow, value, once=once)
    return sent[workflow, once]


async def two_steps(old, self, workflow):
    count = self.memory.change(
        workflow, None, lambda state, _: (records(state, []), len(state.ledger.records))
    )
    await asyncio.sleep(0)
    return await old(self, workflow) * 0 + count


def discarded_renews(old, state, *rest):
    return (state, True) if state.ledger.claim is None else old(state, *rest)


async def unknown_is_an_error(old, self, workflow):
    count = await old(self, workflow)
    if not count:
        raise LookupError(workflow)
    return count


def leaves_a_claim(old, state):
    if state.ledger.records:
        return old(state)
    late = datetime.max.replace(tzinfo=UTC)
    return RULES.claim(
        ledger(state, claim=None), late - 2 * DAY, DAY, DAY, state.ledger.issued + 1
    )[0], 0


mutant("CKP-DISCARD-ALL", "entries are kept", RULES, discard=keeps_entries)
mutant(
    "CKP-DISCARD-ALL",
    "history is kept",
    Checkpointer,
    discard=keeps_history,
    history=then(
        lambda given, self, workflow: {**vars(self).get("old", {}).get(workflow, {}), **given}
    ),
)
mutant(
    "CKP-DISCARD-ALL", "counts wrongly", Checkpointer, discard=then(lambda count, *_: min(count, 1))
)
mutant("CKP-DISCARD-ALL", "the senders' ids outlive the entries", Checkpointer, append=ids_outlive)
mutant(
    "CKP-DISCARD-FENCE",
    "the fence is not raised",
    RULES,
    discard=lambda _, state: (records(state, []), len(state.ledger.records)),
)
mutant(
    "CKP-DISCARD-FENCE",
    "in two steps: delete, then raise the fence",
    Checkpointer,
    discard=two_steps,
)
mutant("CKP-DISCARD-FENCE", "a discarded pass still renews", RULES, renew=discarded_renews)
mutant(
    "CKP-DISCARD-FREE",
    "the old lease stays in force",
    RULES,
    discard=lambda _, state: (claimed(records(state, []), token=-1), len(state.ledger.records)),
)
mutant(
    "CKP-DISCARD-UNKNOWN", "an unknown id is an error", Checkpointer, discard=unknown_is_an_error
)
mutant(
    "CKP-DISCARD-UNKNOWN",
    "without records nothing is fenced",
    RULES,
    discard=lambda old, state: old(state) if state.ledger.records else (state, 0),
)
mutant("CKP-DISCARD-UNKNOWN", "leaves a claim behind", RULES, discard=leaves_a_claim)

# ------------------------------------------------------------------------------------------- supply


def needs(claim):
    """A method that needs a claim of somebody's, or that there is none."""

    async def method(old, self, workflow, *rest, **options):
        if (
            RULES.held_until(self.memory.see(workflow), self.memory.clock.now()) is not None
        ) is not claim:
            raise Fenced(workflow, 0)
        return await old(self, workflow, *rest, **options)

    return method


def claim_after(**change):
    """A rule that does something to the claim."""

    def rule(old, state, now, *rest):
        after, answer = old(state, now, *rest)
        return claimed(
            after, **{name: now if value is None else value for name, value in change.items()}
        ), answer

    return rule


async def at_work(old, self, effect, hand):
    self.data["at work"] = 1
    try:
        return await old(self, effect, hand)
    finally:
        self.data["at work"] = 0


async def after_the_effect(old, self, *rest, **options):
    while self.data.get("at work"):  # noqa: ASYNC110 - nothing tells
        await asyncio.sleep(0.001)
    return await old(self, *rest, **options)


def overwrites(old, state, now, key, encoded):
    return old(
        records(
            state, [replace(one, value=encoded) if one.key == key else one for one in listed(state)]
        ),
        now,
        key,
        encoded,
    )


def overwrites_a_pass(old, state, now, key, encoded):
    held = state.ledger.claim is not None and state.ledger.claim.held
    return overwrites(old, state, now, key, encoded) if held else old(state, now, key, encoded)


async def marks_effects(old, self, holder, key, effect):
    value = await old(self, holder, key, effect)
    self.data[f"effect {holder.workflow} {key}"] = 1
    return value


async def overrules_an_effect(old, self, workflow, key, value):
    return (
        Recorded(value, True)
        if self.data.pop(f"effect {workflow} {key}", 0)
        else await old(self, workflow, key, value)
    )


mutant("CKP-SUPPLY-FREE", "refused while a pass is live", Checkpointer, supply=needs(False))
mutant("CKP-SUPPLY-FREE", "renews the claim", RULES, supply=claim_after(seen=None))
mutant("CKP-SUPPLY-FREE", "ends the claim", RULES, supply=claim_after(held=False))
mutant(
    "CKP-SUPPLY-FREE",
    "held up by a long effect",
    Checkpointer,
    apply=at_work,
    supply=after_the_effect,
)
mutant("CKP-SUPPLY-ONCE", "overwrites", RULES, supply=overwrites)
mutant("CKP-SUPPLY-ONCE", "overwrites what a pass recorded", RULES, supply=overwrites_a_pass)
mutant("CKP-SUPPLY-ONCE", "loses in silence: gives its own value", RULES, supply=answering(its_own))
mutant(
    "CKP-SUPPLY-ONCE",
    "looks, lets the loop turn, then writes",
    Checkpointer,
    supply=looks_then_writes,
)
mutant(
    "CKP-SUPPLY-ONCE",
    "overrules an effect's record",
    Checkpointer,
    transact=marks_effects,
    supply=overrules_an_effect,
)
mutant("CKP-SUPPLY-DURABLE", "answers before its commit", Checkpointer, supply=early)
mutant(
    "CKP-SUPPLY-DURABLE",
    "a restart loses what was supplied",
    LabHarness,
    restart=each(lambda state: replace(state, ledger=Ledger())),
)

# ------------------------------------------------------------------------------------------- append


def named(name):
    """append that gives its entry another key."""

    async def append(old, self, workflow, value, /, *, once=None):
        entry = await old(self, workflow, value, once=once)
        key = name(int(entry.key[6:]))
        with self.memory._lock:
            ledgers = self.memory._ledgers
            log = ledgers[workflow].records._log
            log.items[:] = [
                replace(one, key=key) if one.key == entry.key else one for one in log.items
            ]
            log.index = {one.key: place for place, one in enumerate(log.items)}
        return Entry(key, entry.value)

    return append


def numbered(number):
    """append that numbers its entry by what is there: `number(records)`."""

    async def append(old, self, workflow, value, /, *, once=None):
        encoded = self.encoded(workflow, "inbox:", value)

        def write(state, now):
            key = inbox_key(number(listed(state)))
            return RULES.supply(state, now, key, encoded)[0], key

        return Entry(self.memory.change(workflow, None, write), self.roundtrip(value))

    return append


def drawn(number, wait):
    """append that draws its number first and writes later."""

    async def append(old, self, workflow, value, /, *, once=None):
        place = number(self, workflow, await self.load(workflow))
        await turns(wait(place))
        return Entry(inbox_key(place), (await self.supply(workflow, inbox_key(place), value)).value)

    return append


def counted(self, workflow, loaded):
    last = max((int(key[6:]) for key in loaded if key.startswith("inbox:")), default=0)
    self.data[f"inbox {workflow}"] = max(last, self.data.get(f"inbox {workflow}", 0)) + 1
    return self.data[f"inbox {workflow}"]


def by_instance(self, workflow, _):
    if "mine" not in vars(self):
        self.data["instances"] = self.mine = self.data.get("instances", 0) + 1
    self.last = vars(self).get("last", 0) + 1
    return self.last * 1000 - self.mine


def is_entry(one):
    return one.key.startswith("inbox:")


async def discarded_is_gone(old, self, workflow):
    self.data[f"gone {workflow}"] = 1
    return await old(self, workflow)


async def gone_takes_none(old, self, workflow, value, **once):
    if self.data.get(f"gone {workflow}"):
        raise LookupError("no such workflow")
    return await old(self, workflow, value, **once)


def equal_neighbours(old, state, now, encoded, *rest):
    last = listed(state)[-1:]
    return (
        (state, Entry(last[0].key, encoded))
        if last and is_entry(last[0]) and last[0].value == encoded
        else old(state, now, encoded, *rest)
    )


mutant(
    "CKP-APPEND-KEY",
    "nineteen digits",
    Checkpointer,
    append=named(lambda number: f"inbox:{number:019d}"),
)
mutant(
    "CKP-APPEND-KEY",
    "numbers at and above 2^53",
    Checkpointer,
    append=named(lambda number: f"inbox:{2**53 + number:020d}"),
)
mutant("CKP-APPEND-FREE", "needs a claim", Checkpointer, append=needs(True))
mutant("CKP-APPEND-FREE", "renews the claim", RULES, append=claim_after(seen=None))
mutant(
    "CKP-APPEND-FREE",
    "held up by a long effect",
    Checkpointer,
    apply=at_work,
    append=after_the_effect,
)
mutant(
    "CKP-APPEND-FREE",
    "an id that was discarded takes no message",
    Checkpointer,
    discard=discarded_is_gone,
    append=gone_takes_none,
)
mutant(
    "CKP-APPEND-DISTINCT",
    "the key is max+1, read outside the write",
    Checkpointer,
    append=drawn(
        lambda _, __, loaded: 1 + sum(key.startswith("inbox:") for key in loaded), lambda _: 1
    ),
)
mutant(
    "CKP-APPEND-DISTINCT",
    "the key comes from the value",
    Checkpointer,
    append=lambda old, self, workflow, value, /, *, once=None: old(
        self, workflow, value, once=once or json.dumps(value)
    ),
)
mutant("CKP-APPEND-DISTINCT", "equal neighbours are one", RULES, append=equal_neighbours)
mutant(
    "CKP-APPEND-SORTED",
    "numbers without padding",
    Checkpointer,
    append=named(lambda number: f"inbox:{number}"),
)
mutant(
    "CKP-APPEND-SORTED",
    "a counter for each instance",
    Checkpointer,
    append=drawn(by_instance, lambda _: 0),
)
mutant(
    "CKP-APPEND-SORTED",
    "key and position from separate counters",
    Checkpointer,
    append=drawn(counted, lambda one: one % 3),
)
mutant(
    "CKP-APPEND-ABOVE",
    "numbers entries by counting records",
    Checkpointer,
    append=numbered(lambda kept: len(kept) + 1),
)
mutant(
    "CKP-APPEND-ABOVE",
    "goes by the entry that was written last",
    Checkpointer,
    append=numbered(
        lambda kept: (
            int([f"inbox:{0:020}", *(one.key for one in kept if is_entry(one))][-1][6:]) + 1
        )
    ),
)
mutant(
    "CKP-APPEND-CURSOR",
    "draws its number before its commit can be seen",
    Checkpointer,
    append=drawn(counted, lambda one: one * 7 % 5),
)
mutant(
    "CKP-APPEND-CURSOR",
    "entries are numbered by their place, below one that was copied",
    Checkpointer,
    append=numbered(lambda kept: 1 + sum(map(is_entry, kept))),
)


def once_by(name):
    """append that keeps a sender's id beside the write, under a name."""

    async def append(old, self, workflow, value, /, *, once=None):
        sent = self.data.get(name(workflow, once))
        if once is not None and sent is not None:
            return Entry(*sent)
        await asyncio.sleep(0)
        entry = await old(self, workflow, value)
        self.data[name(workflow, once)] = entry.key, entry.value
        return entry

    return append


async def id_is_a_record(old, self, workflow, value, /, *, once=None):
    entry = await old(self, workflow, value, once=once)
    if once is not None:
        await self.supply(workflow, once, entry.key)
    return entry


async def forgets_after_eight(old, self, *rest, **once):
    self.appended = vars(self).get("appended", 0) + 1
    self.memory.remembers = self.appended <= 8
    return await old(self, *rest, **once)


def ignores_the_nonce(old, self, *rest, **options):
    self.memory.remembers = False
    return old(self, *rest, **options)


mutant(
    "CKP-APPEND-ONCE",
    "a repeat adds an entry",
    RULES,
    append=lambda old, state, now, encoded, *_: old(state, now, encoded),
)
mutant(
    "CKP-APPEND-ONCE",
    "a repeat gives the second value",
    Checkpointer,
    append=then(lambda entry, self, _, value: replace(entry, value=self.roundtrip(value))),
)
mutant("CKP-APPEND-ONCE", "the id is kept as a record", Checkpointer, append=id_is_a_record)
mutant(
    "CKP-APPEND-ONCE",
    "the id is asked for outside the write",
    Checkpointer,
    append=once_by(lambda *names: f"sent {names}"),
)
mutant(
    "CKP-APPEND-ONCE",
    "the id is one for all workflows",
    Checkpointer,
    append=once_by(lambda _, once: f"sent {once}"),
)
mutant("CKP-APPEND-REPEAT", "the nonce is ignored", Checkpointer, append=ignores_the_nonce)
mutant(
    "CKP-APPEND-REPEAT",
    "the nonce is forgotten after eight appends",
    Checkpointer,
    append=forgets_after_eight,
)


async def load_consumes(old, self, workflow, **skip):
    loaded = await old(self, workflow, **skip)
    self.memory.change(
        workflow,
        None,
        lambda state, _: (
            records(state, [one for one in listed(state) if not is_entry(one)]),
            None,
        ),
    )
    return loaded


mutant(
    "CKP-APPEND-RECORD",
    "entries are kept outside load",
    Checkpointer,
    load=then(
        lambda loaded, *_: {
            key: value for key, value in loaded.items() if not key.startswith("inbox:")
        }
    ),
)
mutant("CKP-APPEND-RECORD", "load consumes entries", Checkpointer, load=load_consumes)
