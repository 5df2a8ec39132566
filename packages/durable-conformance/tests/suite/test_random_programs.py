"""A random program repeats, fails in a few lines, and leaves a right store its freedoms."""

import json
import sys
from dataclasses import replace

import pytest

from durable_conformance import check
from durable_conformance.__main__ import main
from durable_conformance._models.programs import table
from durable_conformance._models.programs.calls import Call, Ref
from durable_conformance._models.programs.program import Program
from durable_conformance._runner import search
from durable_conformance._runner.report import terminal
from durable_conformance._store_clauses import clause
from durable_conformance._suite import _lost_replies
from durable_conformance._support.context import Bench
from durable_core.errors import Fenced
from mutants.edges import changing
from mutants.harness import Codec, LabHarness
from mutants.registry import Mutant, claimed, then
from mutants.store import Checkpointer, Durable, Link
from mutants.tables import MUTANTS
from mutants.together import change

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def only_the_first_programs(monkeypatch):
    monkeypatch.setenv("DURABLE_CONFORMANCE_QUICK", "1")
    monkeypatch.setattr(search, "_SEARCH", 0)
    monkeypatch.setattr(search, "_SHRINK", 600)


def changed(owner, **methods):
    return Mutant(clause("ANY-TOGETHER"), "a twin", LabHarness).also(owner, **methods)


def result_of(mutant, only="ANY-TOGETHER"):
    with mutant.applied() as harness:
        (result,) = check(harness, only=only, seed="0", long=False).results
    return result


def test_a_failure_is_a_short_program_that_names_a_clause_and_repeats():
    (mutant,) = [one for one in MUTANTS if one.text == "a batch stops at an existing id"]
    first, second = result_of(mutant), result_of(mutant)
    program = first.seen.splitlines()[2:]
    assert 2 <= len(program) <= 4
    assert "# STA-ATOMIC" in first.seen
    assert program[-1].endswith(clause(first.promised.partition(":")[0]).id)
    assert second.seen.splitlines()[2:] == program


@pytest.mark.parametrize(
    ("only", "left_out"),
    [
        ("ANY-TOGETHER", "46 of 50 random programs"),
        ("a_history_of_11000", "45 of 45 MB"),
        ("when_a_removal_is_cancelled", "6 large removals"),
        ("races_a_sweep", "writes against sweep"),
        ("a_lost_reply_changes", "the lost replies of"),
    ],
)
def test_the_summary_says_what_a_quick_run_has_left_out(only, left_out, monkeypatch):
    monkeypatch.setattr(Bench, "allow", lambda *_: lambda: True)
    report = check(LabHarness, only=only, long=False)
    assert report.exit_code == 0
    untested = terminal(report).partition("NOT TESTED")[2]
    assert left_out in untested
    assert "a power cut and a failover" in untested
    assert "replica" in untested
    assert "100,000 workflows" in untested


@pytest.mark.parametrize("only", ["ANY-TOGETHER", "a_lost_reply_changes"])
@pytest.mark.parametrize("flags", [[], ["--quick"]])
def test_only_a_quick_run_has_time_limits(only, flags, capsys, monkeypatch):
    monkeypatch.setattr("sys.path", list(sys.path))
    monkeypatch.delenv("DURABLE_CONFORMANCE_QUICK")
    monkeypatch.setattr(search, "_OF_EVERYTHING", 5)
    monkeypatch.setattr(_lost_replies, "_SECONDS", 0)
    assert main([LabHarness.importable(), "--only", only, *flags]) == 0
    assert ("for lack of time (--quick)" in capsys.readouterr().out) == bool(flags)


def test_the_command_takes_a_duration_in_seconds(capsys, monkeypatch):
    monkeypatch.setattr("sys.path", list(sys.path))
    command = [LabHarness.importable(), "--only", "ANY-TOGETHER", "--seed", "7", "--duration"]
    assert main([*command, "0.001"]) == 0
    assert "ANY-TOGETHER, seed 7: 4 programs" in capsys.readouterr().out
    with pytest.raises(SystemExit):
        main([*command, "30m"])
    assert "'30m' is not a positive number of seconds" in capsys.readouterr().err


async def fences_after_the_release(old, self, holder, key, *rest, **options):
    claim = self.memory.see(holder.workflow).ledger.claim
    if claim and not claim.held:
        raise Fenced(holder.workflow, holder.token, key)
    return await old(self, holder, key, *rest, **options)


async def skips_recent_heartbeats(old, self, holder, *rest, **took):
    before = self.memory.see(holder.workflow).ledger.claim
    recorded = await old(self, holder, *rest, **took)
    if self.memory.clock.now() - before.seen < before.alive / 3:
        change(self, holder.workflow, lambda state: claimed(state, seen=before.seen))
    return recorded


def sorts_keys(old, self, value):
    return json.dumps(json.loads(old(self, value)), sort_keys=True)


TWINS = {
    "its codec sorts keys": changed(Codec, encode=sorts_keys),
    "one turn at a time": changed(Durable, begin=changing("limit", lambda _: 1)),
    "no history in a turn": changed(
        Durable, begin=then(lambda turns, *_: [replace(one, records=None) for one in turns])
    ),
    "no write after a release": changed(Checkpointer, record=fences_after_the_release),
    "fewer heartbeats": changed(Checkpointer, record=skips_recent_heartbeats),
    "late trimming": changed(Checkpointer, publish=changing("keep", lambda keep: keep + 2)),
}


@pytest.mark.parametrize("twin", TWINS)
def test_twin_a_store_may_use_its_freedoms(twin):
    result = result_of(TWINS[twin])
    assert result.verdict == "held", str(result)


def test_no_scheduler_of_another_queue_wakes_a_finished_workflow(monkeypatch):
    rows = {row.method: row for row in table.EVERYTHING.writes}
    calls = [
        Call("away", table.START, ("a/1", "input", 1)),
        Call("away", table.BEGIN, (table.ZERO, table.LEASE)),
        Call("away", rows["finish"], (Ref("turn", "a/1"), 1)),
        Call("away", rows["scheduler.make_due"], ("a/1",)),
        Call("one", rows["scheduler.make_due"], ("a/1",)),
    ]
    program = Program(table.EVERYTHING, "0", is_ordered=False, given=calls)
    monkeypatch.setattr(search, "Program", lambda *_: program)
    assert check(LabHarness, only="ANY-TOGETHER", long=False).exit_code == 0
    assert program.made == calls[:-1]


@pytest.mark.parametrize(("reruns", "verdict"), [(True, "broken"), (False, "held")])
def test_a_wire_with_nth_loses_a_reply_that_no_wait_precedes(reruns, verdict, monkeypatch):
    def lose_reply(self, nth=1):
        self.losing = nth

    def again(self):
        self.losing -= 1
        self.lost += self.losing == 0
        return False

    def transaction(self, *arguments):
        again(self)  # BEGIN
        answer = self.store.change(*arguments)
        again(self)  # COMMIT
        return self.store.change(*arguments) if reruns and self.losing == 0 else answer

    for name, method in {"lose_reply": lose_reply, "again": again, "change": transaction}.items():
        monkeypatch.setattr(Link, name, method)
    (result,) = check(LabHarness, only="a_lost_reply_changes").results
    assert result.verdict == verdict, str(result)


async def raises_after_a_lost_reply(old, self, *rest, **options):
    lost = self.memory.lost
    answer = await old(self, *rest, **options)
    if self.memory.lost > lost:
        raise ConnectionError("the outcome of the commit is unknown")
    return answer


def test_twin_a_store_may_raise_after_a_lost_reply():
    raising = changed(Durable, deliver=raises_after_a_lost_reply)
    assert result_of(raising, "a_lost_reply_changes").verdict == "held"


@pytest.mark.parametrize(
    ("absent", "verdict"), [({}, "broken"), ({"repeat": "it raises"}, "not applicable")]
)
def test_a_harness_says_that_its_store_does_not_repeat(absent, verdict, monkeypatch):
    monkeypatch.setattr(LabHarness, "absent", absent)
    raising = changed(Durable, begin=raises_after_a_lost_reply)
    assert result_of(raising, "DUR-BEGIN-REPEAT").verdict == verdict


def test_a_store_that_claims_not_to_repeat_still_has_to_count_a_removal_right(monkeypatch):
    async def reruns(old, self, *rest):
        lost = self.memory.lost
        count = await old(self, *rest)
        return await old(self, *rest) if self.memory.lost > lost else count

    monkeypatch.setattr(LabHarness, "absent", {"repeat": "it raises"})
    result = result_of(changed(Durable, delete=reruns), "a_lost_reply_changes")
    assert result.verdict == "broken"
    assert "the count of a discard or a delete" in result.promised


def test_a_store_that_does_not_repeat_still_loses_its_later_replies(monkeypatch):
    def lose_reply(self, nth=1):
        self.nth = nth

    async def reruns_after_its_commit(old, self, *rest, **options):
        nth = vars(self.memory).pop("nth", None)
        self.memory.lost += nth in (1, 2)
        if nth == 1:
            raise ConnectionError("no reply to BEGIN")
        if nth == 2:
            await old(self, *rest, **options)
        return await old(self, *rest, **options)

    monkeypatch.setattr(Link, "lose_reply", lose_reply)
    monkeypatch.setattr(LabHarness, "absent", {"repeat": "it raises"})
    result = result_of(changed(Durable, begin=reruns_after_its_commit), "DUR-BEGIN-REPEAT")
    assert result.verdict == "broken"
    assert "this turn and the next" in result.promised


def test_twin_an_absent_write_has_no_reply_to_lose(monkeypatch):
    monkeypatch.setattr(LabHarness, "absent", {"deliver_or_start": "it has no inbox"})
    (result,) = check(LabHarness, only="STA_REPEAT_after_a_lost_reply").results
    assert result.verdict == "not applicable", str(result)


def test_twin_a_helper_may_have_a_name_from_a_protocol_that_the_store_lacks(monkeypatch):
    async def acquire(self):
        return "a connection"

    monkeypatch.setattr(Durable, "acquire", acquire)
    for method in ("vacate", "limits", "withdraw"):
        monkeypatch.setattr(Durable, method, None)
    (result,) = check(LabHarness, only="a_lost_reply_changes", long=True).results
    assert result.verdict == "held", str(result)


def test_twin_a_store_may_refuse_a_long_history():
    def refuses(old, self, holder, key, *rest):
        if key == "small100":
            raise RuntimeError("the document is too large")
        return old(self, holder, key, *rest)

    result = result_of(changed(Checkpointer, record=refuses), "a_history_of_11000")
    assert result.verdict == "held"
    assert "because the store raised RuntimeError" in result.left_out
