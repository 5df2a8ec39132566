"""A store with a harmless limit passes, and one gap excuses each of three unusual designs."""

import asyncio
import time
from contextlib import ExitStack
from dataclasses import replace
from datetime import timedelta

import pytest

from durable_conformance import check
from durable_conformance._runner import search
from durable_conformance._store_clauses import clause
from durable_conformance._support.context import Bench
from durable_conformance.memory import _starts
from durable_core.contract import Entry
from durable_core.keys import inbox_key, inbox_number
from mutants.edges import changing, first
from mutants.harness import LabHarness
from mutants.registry import Mutant
from mutants.store import Checkpointer, Durable, Says, Scheduler
from mutants.tables import MUTANTS

pytestmark = pytest.mark.slow


def assert_green(harness, *clauses, gaps=None):
    results = [one for name in clauses for one in check(harness, only=name, gaps=gaps).results]
    assert [str(one) for one in results if one.verdict in ("broken", "error", "closed")] == []
    assert any(one.verdict == "held" for one in results)
    return results


async def sweeps_a_batch(_old, self, before):
    finished = await self.workflows(state="finished", limit=100)
    return len([await self.delete(one.workflow) for one in finished if one.last < before])


def refusing(is_too_much):
    def check(argument):
        if is_too_much(argument):
            raise RuntimeError("the request is too large")
        return argument

    return check


LIMITS = {
    "pages of 1,000": (
        "ANY-MANY",
        Durable,
        dict.fromkeys(("workflows", "recent", "due"), first(1_000)),
    ),
    "stream pages of 1,000": ("in_streams", Checkpointer, {"published": first(1_000)}),
    "sweeps of 100": ("in_the_catalog", Durable, {"sweep": sweeps_a_batch}),
    "ten turns at a time": (
        "as_starts",
        Durable,
        {"begin": changing("limit", lambda most: min(most, 10))},
    ),
    "batches of 25": (
        "as_starts STA- LIM-POSITION",
        Durable,
        {"start_many": changing(0, refusing(lambda all: len(all) > 25))},
    ),
    "items of 400 kB": (
        "sizes",
        Checkpointer,
        {"encoded": changing(2, refusing(lambda value: len(str(value)) > 400_000))},
    ),
    "inboxes of 500": (
        "when_a_removal_is_cancelled",
        Checkpointer,
        {"append": changing("once", refusing(lambda once: once == "n500"))},
    ),
    "attempts in 16 bits": (
        "counts_are",
        Scheduler,
        {"wake_at": changing("attempt", refusing(lambda count: count >= 2**15))},
    ),
}


@pytest.mark.parametrize("limit", LIMITS)
def test_twin_a_harmless_limit_passes(limit):
    only, owner, methods = LIMITS[limit]
    with Mutant(clause("ANY-MANY"), limit, LabHarness).also(owner, **methods).applied() as harness:
        assert_green(harness, *only.split())


def test_twin_claims_may_end_with_the_server():
    class LosingClaims(LabHarness):
        async def kill(self, at, /):
            await super().kill(at)
            for workflow in list(self.store(at)._ledgers):
                await self.lose_claim(at, workflow)

    assert_green(LosingClaims, "writes_during_a_kill")


def test_twin_a_store_with_a_catalog_need_not_co_commit(monkeypatch):
    said = replace(Says().build_description(), co_commits=False, joins=False)
    monkeypatch.delattr(Durable, "joined")
    monkeypatch.setattr(Says, "build_description", lambda _: said)
    assert_green(LabHarness, "DUR-", "CAT-")
    assert check(LabHarness, only="ARRIVE-ASKED").by_clause["DUR-ARRIVE-ASKED"] == "held"


def test_twin_inbox_numbers_may_have_gaps(monkeypatch):
    async def append(self, workflow, value):
        key = inbox_key(max(map(inbox_number, await self.load(workflow))) + 1_009)
        return Entry(key, (await self.supply(workflow, key, value)).value)

    monkeypatch.setattr(Checkpointer, "append", append)
    assert_green(LabHarness, "it_sorts_above_what_was_copied")


def test_twin_a_start_need_not_wake_a_supplied_input(monkeypatch):
    (result,) = check(LabHarness, only="a_supplied_input").results
    assert result.verdict == "held"
    monkeypatch.setattr(_starts, "_was_only_supplied", lambda *_: False)
    (result,) = check(LabHarness, only="a_supplied_input").results
    assert result.verdict == "not applicable"


async def never_suspends(old, *arguments, **options):
    call = old(*arguments, **options)
    if options.get("wait"):
        return await call
    try:
        while True:
            call.send(None)
    except StopIteration as returned:
        return returned.value


def test_twin_reads_need_not_suspend():
    twin = Mutant(clause("CKP-RESTART"), "an embedded store", LabHarness)
    twin.also(Checkpointer, load=never_suspends, published=never_suspends)
    with twin.applied() as harness:
        assert_green(harness, "CKP-RESTART", "STR-PUBLISH-RISING", "hammer")


def test_twin_a_method_may_be_an_attribute_of_the_instance(monkeypatch):
    class Delegating(LabHarness):
        def given(self, durable):
            durable.describe = durable.checkpointer.describe
            return durable

    monkeypatch.setattr(Durable, "describe", None)
    assert_green(Delegating, "ANY-POSITIONAL")


def blocks_for_a_large_batch(starts):
    time.sleep(LabHarness.patience.total_seconds() + 2 if len(starts) > 100 else 0)
    return starts


def test_twin_a_large_batch_may_outlast_the_patience():
    twin = Mutant(clause("QUE-PUT-BACK"), "a slow disk", LabHarness)
    with twin.also(Durable, start_many=changing(0, blocks_for_a_large_batch)).applied() as harness:
        assert_green(harness, "a_priority_counts_once")


async def polls_through_a_small_pool(_old, self, workflow, _wait):
    while True:
        async with vars(self).setdefault("pool", asyncio.Semaphore(4)):
            if await self.result(workflow):
                return
        await asyncio.sleep(0.05)


async def takes_turns_at_waiting(old, self, *arguments, **options):
    async with vars(self).setdefault("listener", asyncio.Lock()):
        return await old(self, *arguments, **options)


def test_twin_waiters_may_share_a_few_connections():
    twin = Mutant(clause("ANY-WAITERS"), "few connections", LabHarness)
    twin.also(Durable, watch=polls_through_a_small_pool, begin=takes_turns_at_waiting)
    with twin.applied() as harness:
        assert_green(harness, "ANY-WAITERS")


async def takes_many_turns(old, *arguments, **options):
    try:
        for _ in range(8):
            await asyncio.sleep(0)
        return await old(*arguments, **options)
    finally:
        await asyncio.sleep(0)


def test_twin_a_call_may_take_many_turns(monkeypatch):
    """Its trials use more limits than one page lists."""
    monkeypatch.setattr(Bench, "allow", lambda *_: lambda: False)
    monkeypatch.setattr(LabHarness, "patience", timedelta(seconds=30))
    methods = dict.fromkeys(("acquire", "vacate", "withdraw", "drop"), takes_many_turns)
    twin = Mutant(clause("ANY-WHOLE"), "many turns", LabHarness).also(Durable, **methods)
    with twin.also(Durable, limits=first(100)).applied() as harness:
        assert_green(harness, "a_cancelled_write")


def test_twin_a_slow_store_passes_with_fewer_cancellations(monkeypatch):
    monkeypatch.setattr(Bench, "allow", lambda *_: iter([False, True]).__next__)
    results = assert_green(LabHarness, "ANY_WHOLE_a_cancelled")
    assert all("the later cancellations" in one.left_out for one in results)


def test_one_gap_excuses_each_design(tmp_path, monkeypatch):
    """One store has all three designs, and fails one test for each."""
    monkeypatch.setattr(search, "_SEARCH", 0)  # only the first random programs
    names = ["ANY-DICT", "ANY-RECOVER", "ANY-UTC"]
    gaps = tmp_path / "gaps.toml"
    gaps.write_text("\n".join(["[lab]", *(f'{name} = "by design"' for name in names)]))
    with ExitStack() as designs:
        for name in names:
            designs.enter_context(next(one for one in MUTANTS if one.clause.id == name).applied())
        results = assert_green(LabHarness, "ANY-", gaps=gaps)
    assert sorted(one.case.clause.id for one in results if one.verdict == "gap") == names


def test_twin_a_delivery_may_keep_the_lease_of_its_taker(monkeypatch):
    next_delivery, renew, takers = Scheduler.next_delivery, Scheduler.renew, {}

    async def note_the_taker(self, wait):
        if delivery := await next_delivery(self, wait):
            takers[delivery.workflow] = self
        return delivery

    async def renew_as_the_taker(self, delivery):
        return await renew(takers.get(delivery.workflow, self), delivery)

    monkeypatch.setattr(Scheduler, "next_delivery", note_the_taker)
    monkeypatch.setattr(Scheduler, "renew", renew_as_the_taker)
    assert_green(LabHarness, "a_cancelled_renewal")
