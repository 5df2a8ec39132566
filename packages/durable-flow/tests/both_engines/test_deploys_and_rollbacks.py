"""A run does its work once through a deploy, a rollback, a forced retry and a second deploy."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest

import durable_core as core
import durable_flow.runtime as flow
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import replay
from durable_core import Failed, Finished, Retry

ORDER = "order/1"
HOUR = timedelta(hours=1)
FOREVER = Retry.forever()
DONE = Finished(None)


class Shop:
    """Runs one order. An action that is `down` raises, and the one that `hangs` never returns."""

    def __init__(self, engine):
        self.engine = engine
        self.clock = ManualClock()
        self.store = MemoryDurable(clock=self.clock)
        self.done = []
        self.down = set()
        self.hangs = None
        self.is_hanging = asyncio.Event()

    async def do(self, action: str) -> None:
        if action in self.down:
            raise ConnectionError(action)
        if action == self.hangs:
            self.is_hanging.set()
            await asyncio.Event().wait()
        self.done.append(action)

    def step(self, run, name, **options):
        return run.step(name, self.do, name, **options)

    def code(self, lines):
        """Returns a workflow of steps. "?" marks a wait, "~" a sleep, and "!" a step's `retry=`."""

        async def order(run):
            for line in lines.split():
                name = line.strip("?~!")
                if line.endswith("?"):
                    await run.awaiting(name, bool)
                elif line.endswith("~"):
                    await run.sleep(name, 2 * HOUR)
                else:
                    await self.step(run, name, retry=FOREVER if line.endswith("!") else None)

        return order

    def patched(self, new, old, patch="bank"):
        async def order(run):
            await self.code(new if await run.patched(patch) else old)(run)

        return order

    async def work(self, order, retry=FOREVER):
        """Lets an hour pass, runs the order as far as it goes, and returns its end."""
        function = self.code(order) if isinstance(order, str) else order
        self.clock.advance(HOUR)
        await self.store.scheduler.make_due(ORDER)
        await self.engine.Worker(self.store, retry=retry).settle({"order": function})
        return await core.result(self.store, ORDER)

    async def cut_off(self, order, action):
        """Cancels the worker while the order is in a step."""
        self.hangs = action
        working = asyncio.create_task(self.work(order))
        await self.is_hanging.wait()
        working.cancel()
        with suppress(asyncio.CancelledError):
            await working
        self.hangs = None

    async def pack(self):
        await core.signal(self.store, ORDER, "packed", True)

    async def force(self):
        assert await flow.revive(self.store, ORDER, force=True)

    async def reason(self):
        return (await flow.status(self.store, ORDER)).reason or ""

    async def notes(self, kind):
        records = await self.store.checkpointer.load(ORDER)
        return [records[key] for key in records if key.startswith(f"life:backoff:{kind}:")]


@pytest.fixture(params=[core, flow], ids=["core", "flow"])
async def shop(request):
    shop = Shop(request.param)
    await core.start(shop.store, ORDER)
    return shop


only_flow = pytest.mark.parametrize("shop", [flow], ids=["flow"], indirect=True)


# A patch counts a step that has begun


@pytest.mark.parametrize("retry", [FOREVER, Retry(attempts=1)], ids=["retrying", "failed"])
async def test_a_patch_does_not_rename_a_step_that_has_raised(shop, retry):
    """RUN-PATCHED-BEGUN"""
    shop.down = {"charge"}
    await shop.work("charge", retry)
    shop.down = set()
    await flow.revive(shop.store, ORDER)
    assert (await shop.work(shop.patched("pay", "charge")), shop.done) == (DONE, ["charge"])


@pytest.fixture
def without_notes(monkeypatch):
    """Hides the notes of begun steps, which a stored history may lack."""
    monkeypatch.setattr("durable_core.history._traces._steps_tried_in", lambda *_: iter(()))


@pytest.mark.parametrize("retry", [FOREVER, Retry(attempts=1)], ids=["retrying", "failed"])
@pytest.mark.usefixtures("without_notes")
async def test_a_patch_counts_a_step_that_only_the_failure_names(shop, retry):
    """RUN-PATCHED-BEGUN"""
    shop.down = {"charge"}
    await shop.work("charge ship", retry)
    shop.down = set()
    await flow.revive(shop.store, ORDER)

    async def new(run):
        await shop.patched("pay", "charge")(run)
        await shop.patched("send", "ship", patch="carrier")(run)

    assert await replay(shop.store, ORDER, new)
    assert (await shop.work(new), shop.done) == (DONE, ["charge", "send"])


@pytest.mark.usefixtures("without_notes")
async def test_the_check_counts_that_step_also_once_its_retry_is_due(shop):
    """RUN-REPLAY-WHOLE"""
    shop.down = {"charge"}
    await shop.work("charge")
    shop.clock.advance(HOUR)
    assert (await flow.status(shop.store, ORDER)).state == "due"
    assert (await replay(shop.store, ORDER, shop.code("pay"))).left_out == ("charge",)


async def test_a_patch_does_not_rename_a_step_that_a_shutdown_has_cut_off(shop):
    """RUN-PATCHED-BEGUN"""
    await shop.cut_off("charge", "charge")
    assert (await shop.work(shop.patched("pay", "charge")), shop.done) == (DONE, ["charge"])


async def test_a_patch_does_not_rename_a_step_whose_result_was_not_stored(shop):
    """RUN-PATCHED-BEGUN"""

    async def charge():
        return object()

    async def old(run):
        await run.step("charge", charge, returns=object)

    await shop.work(old, Retry(attempts=1))
    await flow.revive(shop.store, ORDER)
    await shop.work(shop.patched("pay", "charge"))
    assert "pay" not in shop.done


async def test_a_patch_does_not_rename_a_transaction_that_has_raised(shop):
    """RUN-PATCHED-BEGUN"""

    def charge(_data):
        raise ValueError("the account is locked")

    async def old(run):
        await run.transact("charge", charge, str)

    await shop.work(old)
    assert (await shop.work(shop.patched("pay", "charge")), shop.done) == (DONE, ["charge"])


async def loses_a_race(shop, run, name):
    charging = asyncio.create_task(shop.step(run, name))
    await shop.is_hanging.wait()
    charging.cancel()
    await asyncio.wait([charging])


async def fails_in_the_background(shop, run, name):
    shop.down = {name}
    shop.task = asyncio.create_task(shop.step(run, name))


async def fails_in_an_each(shop, run, name):
    shop.down = {name}
    await run.each(name, shop.do, [name])


@only_flow
@pytest.mark.parametrize("begin", [loses_a_race, fails_in_the_background, fails_in_an_each])
async def test_a_patch_counts_a_step_however_it_has_ended(shop, begin):
    """RUN-PATCHED-BEGUN"""

    async def old(run):
        await begin(shop, run, "charge")
        await run.awaiting("packed", bool)

    async def new(run):
        answers.append(await run.patched("bank"))
        await run.awaiting("packed", bool)

    answers = []
    shop.hangs = "charge"
    await shop.work(old)
    await shop.work(new)
    assert answers == [False]


async def test_a_step_that_keeps_raising_is_noted_once(shop):
    """RUN-PATCHED-BEGUN"""
    shop.down = {"charge"}
    for _ in range(3):
        await shop.work("reserve charge")
    assert await shop.notes("tried") == [["charge"]]


async def test_twin_the_note_gives_a_workflow_no_further_attempts(shop):
    shop.down = {"charge"}
    assert await shop.work("charge", Retry(attempts=2)) is None
    assert isinstance(await shop.work("charge", Retry(attempts=2)), Failed)


async def test_twin_a_step_with_a_record_needs_no_note(shop):
    shop.down = {"ship"}
    await shop.work("charge ship!")
    assert await shop.notes("tried") == await shop.notes("reached") == []


async def test_twin_a_patch_below_a_step_that_has_raised_applies(shop):
    async def new(run):
        await shop.step(run, "charge")
        await shop.patched("send", "ship")(run)

    shop.down = {"charge"}
    await shop.work("charge ship")
    shop.down = set()
    assert (await shop.work(new), shop.done) == (DONE, ["charge", "send"])


async def test_twin_a_step_that_has_only_raised_can_be_rolled_back(shop):
    shop.down = {"survey"}
    await shop.work("charge survey")
    assert (await shop.work("charge"), shop.done) == (DONE, ["charge"])


async def test_a_fix_inside_a_failing_step_frees_the_run(shop):
    shop.down = {"ship"}
    await shop.work("charge ship")

    async def nothing() -> None: ...

    async def fixed(run):
        await shop.step(run, "charge")
        await run.step("ship", nothing)

    assert (await shop.work(fixed), shop.done) == (DONE, ["charge"])


# An attempt passes no later record


async def roll_back(shop, pay):
    """Lets the patched `pay` fail and the old `charge` run. Returns the patched workflow."""
    new = shop.patched(f"{pay} packed? ship", "charge packed? ship")
    shop.down = {"pay"}
    await shop.work(new)
    await shop.work("charge packed? ship")
    shop.down = set()
    await shop.pack()
    return new


@pytest.mark.parametrize("pay", ["pay", "pay!"])
async def test_a_second_deploy_after_a_rollback_is_held(shop, pay):
    """RUN-HISTORY-OVERTAKEN"""
    new = await roll_back(shop, pay)
    assert (await shop.work(new), shop.done) == (None, ["charge"])
    reason = await shop.reason()
    assert "is held at 'charge'" in reason
    assert "Give that patch a new name" in reason
    assert "behind `run.patched`" not in reason


@pytest.mark.parametrize("pay", ["pay", "pay!"])
async def test_a_new_name_of_the_patch_ends_that_hold(shop, pay):
    await shop.work(await roll_back(shop, pay))
    renamed = shop.patched(f"{pay} packed? ship", "charge packed? ship", "bank 2")
    assert (await shop.work(renamed), shop.done) == (DONE, ["charge", "ship"])


@pytest.mark.parametrize("pay", ["pay", "pay!"])
async def test_exempting_the_run_from_the_patch_ends_that_hold(shop, pay):
    async def exempting(run):
        is_new = run.workflow not in charged and await run.patched("bank")
        await shop.code(f"{pay if is_new else 'charge'} packed? ship")(run)

    charged = {ORDER}
    await shop.work(await roll_back(shop, pay))
    assert (await shop.work(exempting), shop.done) == (DONE, ["charge", "ship"])


async def test_a_hold_outlasts_the_replay_of_an_answer_above_it(shop):
    """RUN-HISTORY-AHEAD"""
    await shop.work("approved? charge packed?")
    await shop.store.checkpointer.supply(ORDER, "approved", True)
    await shop.work("approved? charge packed?")
    await shop.work("approved? pay packed?")
    # Stored histories may have this marker from a held pass.
    await shop.store.checkpointer.supply(ORDER, "life:answered:approved", None)
    await shop.work("approved? pay packed?")
    assert shop.done == ["charge"]


@only_flow
async def test_a_held_pass_that_reads_an_answer_lets_no_cancellation_skip_a_step(shop):
    await shop.work("approved? charge packed?")
    await shop.store.checkpointer.supply(ORDER, "approved", True)
    await shop.work("approved? charge packed?")
    await shop.work("approved? check charge packed?")
    await flow.cancel(shop.store, ORDER)
    assert "CancellationRefused" in (await shop.work("approved? check charge packed?")).reason


async def test_a_revival_is_no_attempt(shop):
    """RUN-HISTORY-OVERTAKEN"""

    async def new(run):
        name = "pay" if await run.patched("bank") else "charge"
        await shop.step(run, name, retry=Retry(attempts=1))

    shop.down = {"pay"}
    assert isinstance(await shop.work(new), Failed)
    await flow.revive(shop.store, ORDER)
    await shop.work("charge packed?")
    shop.down = set()
    assert (await shop.work(new), shop.done) == (None, ["charge"])


@only_flow
async def test_a_revival_in_the_turn_of_the_old_step_is_no_attempt(shop):
    """RUN-HISTORY-OVERTAKEN"""

    async def new(run):
        name = "pay" if await run.patched("bank") else "charge"
        try:
            await shop.step(run, name, retry=Retry(attempts=1))
        except core.StepFailed:
            await shop.step(run, "alert")
            raise

    shop.down = {"pay"}
    assert isinstance(await shop.work(new), Failed)
    await shop.force()
    await shop.work("charge packed?")
    shop.down = set()
    assert (await shop.work(new), shop.done) == (None, ["alert", "charge"])


@only_flow
async def test_a_checkpoint_passes_no_later_record(shop):
    """RUN-HISTORY-OVERTAKEN"""

    async def pay() -> None:
        await flow.checkpoint(1)
        await shop.do("pay")

    async def new(run):
        await (run.step("pay", pay) if await run.patched("bank") else shop.step(run, "charge"))

    shop.down = {"pay"}
    await shop.work(new)
    await shop.work("charge packed?")
    shop.down = set()
    assert (await shop.work(new), shop.done) == (None, ["charge"])


async def test_twin_an_attempt_passes_a_step_that_was_removed_above_it(shop):
    shop.down = {"charge"}
    await shop.work("log charge!")
    shop.down = set()
    assert (await shop.work("charge!"), shop.done) == (DONE, ["log", "charge"])


@only_flow
async def test_twin_an_unknown_outcome_passes_the_later_steps_of_its_handler(shop):
    """RUN-HISTORY-OVERTAKEN"""

    async def order(run):
        with suppress(core.OutcomeUnknown, ConnectionError):
            await shop.step(run, "charge", at_most_once=True)
        await shop.code("settle~ ask packed? ship")(run)

    shop.down = {"charge"}
    for _ in range(4):
        await shop.work(order)
    await shop.pack()
    assert (await shop.work(order), shop.done) == (DONE, ["ask", "ship"])


async def test_twin_an_attempt_passes_a_removed_neighbour_of_its_own_turn(shop):
    async def old(run):
        await asyncio.gather(shop.step(run, "charge", retry=FOREVER), shop.step(run, "audit"))

    shop.down = {"charge"}
    await shop.work(old)
    shop.down = set()
    assert await shop.work("charge! packed?") is None
    await shop.pack()
    assert await shop.work("charge! mail packed?") == DONE
    assert shop.done == ["audit", "charge", "mail"]


async def test_the_retried_steps_of_a_gather_share_one_search(shop, monkeypatch):
    async def new(run):
        await asyncio.gather(*(shop.step(run, page, retry=FOREVER) for page in pages))

    async def old(run):
        await shop.step(run, "log")
        await new(run)

    async def history(workflow):
        loads.append(workflow)
        await asyncio.sleep(0)
        return await load_history(workflow)

    pages, loads = [f"page {number}" for number in range(5)], []
    shop.down = set(pages)
    await shop.work(old)
    shop.down = set()
    load_history = shop.store.checkpointer.history
    monkeypatch.setattr(shop.store.checkpointer, "history", history)
    assert (await shop.work(new), loads) == (DONE, [ORDER])


async def test_twin_a_rename_below_a_patch_is_told_to_use_a_patch(shop):
    await shop.work(shop.patched("charge packed?", ""))
    await shop.work(shop.patched("pay packed?", ""))
    assert "put the change behind `run.patched`" in await shop.reason()


@only_flow
@pytest.mark.parametrize("pay", ["pay", "pay!"])
async def test_the_check_refuses_the_same_patch_and_passes_its_new_name(shop, pay):
    new = await roll_back(shop, pay)
    renamed = shop.patched(f"{pay} packed? ship", "charge packed? ship", "bank 2")
    refused = await replay(shop.store, ORDER, new, removed=["pay"])
    assert not refused
    assert "behind `run.patched`" not in str(refused)
    assert await replay(shop.store, ORDER, renamed, removed=["pay"])


async def test_only_the_old_name_of_the_patch_suits_a_run_whose_new_step_has_succeeded(shop):
    new = shop.patched("pay packed?", "charge packed?")
    await shop.work(new)
    await shop.pack()
    for code in "charge packed?", shop.patched("pay packed?", "charge packed?", "bank 2"):
        assert await shop.work(code) is None
    assert (await shop.work(new), shop.done) == (DONE, ["pay"])


@only_flow
async def test_a_held_workflow_fails_at_its_deadline_and_a_rollback_cancels_it(shop):
    await flow.delete(shop.store, ORDER)
    await flow.start(shop.store, ORDER, deadline=2.5 * HOUR)
    await shop.work("charge packed?")
    assert await shop.work("pay packed?") is None
    assert "CancellationRefused" in (await shop.work("pay packed?")).reason
    await flow.revive(shop.store, ORDER)
    assert (await shop.work("charge packed?")).cancelled


# A forced retry excuses one change


async def force(shop, old, new):
    await shop.work(old)
    await shop.work(new)
    assert "HistoryLeft" in await shop.reason()
    await shop.force()
    await shop.work(new)


@pytest.mark.parametrize(
    ("old", "forced", "later"),
    [
        ("charge packed?", "log charge packed?", "log pay packed?"),
        ("charge packed?", "log charge packed?", "log check charge packed?"),
        ("charge packed?", "log charge packed?", "log"),
        ("charge packed?", "log charge mail packed?", "log charge send packed?"),
        ("charge packed?", "log charge ship", "log pay ship"),
        ("charge packed?", "nap~ charge packed?", "nap~ pay packed?"),
        ("charge log packed?", "charge ship", "pay ship"),
    ],
)
async def test_a_forced_run_is_held_for_a_later_change(shop, old, forced, later):
    """RUN-HISTORY-FORCED"""
    shop.down = {"ship"}
    await force(shop, old, forced)
    for _ in range(2):
        await shop.work(forced)
    shop.done.clear()
    assert (await shop.work(later), shop.done) == (None, [])
    assert "HistoryLeft" in await shop.reason()
    await shop.force()
    await shop.work(later)
    assert "HistoryLeft" not in await shop.reason()


async def test_a_forced_run_is_guarded_in_a_gather(shop):
    """RUN-HISTORY-FORCED"""

    def order_with(charge):
        async def order(run):
            await shop.step(run, "log")
            await asyncio.gather(run.awaiting("packed", bool), shop.step(run, charge))

        return order

    await force(shop, "charge packed?", order_with("charge"))
    assert (await shop.work(order_with("pay")), shop.done) == (None, ["charge", "log"])


async def test_a_patch_counts_a_step_that_a_forced_run_has_not_reached_again(shop):
    """RUN-PATCHED-BEGUN"""
    shop.down = {"ship"}
    await force(shop, "charge ship", "packed? charge ship")
    shop.down = set()
    await shop.pack()

    async def new(run):
        await shop.code("packed? charge")(run)
        await shop.patched("send", "ship")(run)

    assert (await shop.work(new), shop.done) == (DONE, ["charge", "ship"])


async def test_a_patch_counts_a_saved_step_below_the_wait_of_a_forced_run(shop):
    await force(shop, "charge ship paid?", "charge packed? ship")
    await shop.pack()

    async def new(run):
        await shop.code("charge packed?")(run)
        await shop.patched("send", "ship")(run)

    assert (await shop.work(new), shop.done) == (DONE, ["charge", "ship"])


async def test_a_patch_counts_a_step_that_has_raised_before_and_after_a_force(shop):
    """RUN-HISTORY-FORCED"""
    shop.down = {"ship"}
    await force(shop, "charge log ship", "charge ship")
    shop.down = set()

    async def new(run):
        await shop.step(run, "charge")
        await shop.patched("send", "ship")(run)

    assert (await shop.work(new), shop.done) == (DONE, ["charge", "log", "ship"])


@pytest.mark.parametrize(
    ("old", "forced"),
    [
        ("charge packed?", "pay ship packed?"),
        ("charge log packed?", "charge ship packed?"),
        ("charge packed?", "log nap~ ship charge packed?"),
        ("reserve charge packed?", "log reserve ship charge packed?"),
    ],
)
async def test_twin_a_forced_run_goes_on_through_failures_pauses_and_shutdowns(shop, old, forced):
    shop.down = {"ship"}
    await force(shop, old, forced)
    for _ in range(2):
        await shop.work(forced)
    shop.down = set()
    shop.clock.advance(HOUR)
    await shop.cut_off(forced, "ship")
    await shop.work(forced)
    await shop.pack()
    assert await shop.work(forced) == DONE
    assert len(shop.done) == len(set(shop.done))


async def test_twin_a_rollback_does_not_take_an_excuse_back(shop):
    shop.down = {"ship"}
    await force(shop, "charge log ship", "charge ship")
    await shop.work("charge log ship")
    shop.down = set()
    assert (await shop.work("charge ship"), shop.done) == (DONE, ["charge", "log", "ship"])


async def test_twin_a_forced_step_can_be_rolled_back(shop):
    await force(shop, "charge packed?", "log charge packed?")
    await shop.pack()
    assert await shop.work("charge packed? ship") == DONE


@pytest.mark.parametrize(
    ("shop", "first"), [(core, "nap~"), (flow, "nap~"), (flow, "ship")], indirect=["shop"]
)
async def test_twin_a_cleanup_on_the_way_out_stays_excused(shop, first):
    async def new(run):
        try:
            await shop.code(f"{first} mail")(run)
        finally:
            await shop.step(run, "unlock")

    shop.down = {"ship"}
    await force(shop, "unlock packed?", new)
    shop.down = set()
    shop.clock.advance(HOUR)
    assert await shop.work(new) == DONE


async def test_twin_a_call_that_a_failing_pass_has_made_last_stays_excused(shop):
    """RUN-HISTORY-FORCED"""

    async def new(run):
        if has_bug:
            await shop.step(run, "alert")
            raise KeyError("address")
        await shop.step(run, "ship")

    has_bug = False
    await shop.work("alert packed?")
    await shop.work(new)
    await shop.force()
    has_bug = True
    await shop.work(new)
    has_bug = False
    assert (await shop.work(new), shop.done) == (DONE, ["alert", "ship"])


async def test_a_force_that_no_worker_has_noted_excuses_all_until_the_next_pause(shop):
    """RUN-HISTORY-FORCED"""
    await shop.work("charge audit packed?")
    await shop.work("log charge packed?")
    await shop.force()
    await shop.store.checkpointer.supply(ORDER, "log", None)  # as if that worker was killed
    await shop.work("log charge packed?")
    assert await shop.notes("reached") == [["log", "charge", "packed"]]
    assert (await shop.work("log pay packed?"), shop.done) == (None, ["charge", "audit"])


@only_flow
async def test_a_forced_step_is_not_turned_into_a_child_later(shop):
    """RUN-HISTORY-FORCED"""

    async def later(run):
        await shop.step(run, "log")
        await run.child("charge", "payment/1", returns=str)

    await force(shop, "charge packed?", "log charge packed?")
    await shop.work(later)
    assert "is held at 'charge'" in await shop.reason()


@only_flow
async def test_twin_a_step_that_was_forced_to_replace_a_child_is_retried(shop):
    async def old(run):
        if run.workflow == ORDER:
            await run.child("charge", "order/child", returns=object)
            await run.awaiting("packed", bool)

    shop.down = {"charge"}
    await force(shop, old, "charge!")
    shop.down = set()
    assert (await shop.work("charge!"), shop.done) == (DONE, ["charge"])


async def test_a_note_that_the_store_never_answers_does_not_hide_the_failure(shop, monkeypatch):
    """RUN-PATCHED-BEGUN"""

    async def never(*arguments, **options):
        await asyncio.Event().wait()

    shop.store = MemoryDurable(clock=shop.clock, lease=timedelta(seconds=0.4))
    await flow.start(shop.store, ORDER)
    monkeypatch.setattr(type(shop.store.checkpointer), "record", never)
    shop.down = {"charge"}

    await shop.work("charge")

    assert "ConnectionError" in (await shop.store.failure(ORDER)).reason


@pytest.mark.parametrize(("has_begun", "done"), [(True, ["pay"]), (False, ["charge"])])
async def test_a_second_patch_closes_the_path_of_the_first(shop, has_begun, done):
    """The guide's way back, where a rollback would leave out a step that has begun."""

    async def closed(run):
        is_new = not await run.patched("no bank") and await run.patched("bank")
        await shop.code("pay packed?" if is_new else "charge packed?")(run)

    opened = shop.patched("pay packed?", "charge packed?")
    if has_begun:
        shop.down = {"pay"}
        await shop.work(opened)
        shop.down = set()
        assert await replay(shop.store, ORDER, closed)

    await shop.work(closed)
    assert await replay(shop.store, ORDER, opened)
    await shop.pack()

    assert await shop.work(opened) == DONE
    assert shop.done == done
