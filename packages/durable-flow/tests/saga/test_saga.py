"""A block of steps in sequence completes, or is undone."""

import asyncio
from contextlib import suppress
from functools import partial

import pytest
from combining import in_turn
from saga_shop import Shop, each_cache, is_undone
from timed_family import ONCE, ORDER
from timed_world import in_virtual_time, seconds

from durable_core import Cancelled, Failed, Finished, GiveUp, Retry, StepFailed
from durable_flow import BlockingRun, Limit, workflow
from durable_flow.runtime import Again, start, status
from durable_flow.saga import Saga, Undone


@in_virtual_time
async def test_a_block_that_completes_undoes_nothing_and_writes_one_marker():
    shop = Shop()
    assert await shop.run_order() == Finished(None)
    assert list(await shop.store.checkpointer.load(ORDER)) == [
        "input",
        "life:saga-entered:1",
        "charge",
        "ship",
        "outcome:",
    ]


@each_cache
@in_virtual_time
async def test_the_undos_run_in_reverse_and_each_until_it_succeeds(cache, caplog):
    """RUN-SAGA-UNDO"""
    shop = Shop(down={"ship", "release"})

    @shop.define
    async def order(run):
        async with shop.paid(run) as saga:
            shop.undo(saga, "release", retry=Retry(attempts=1, on=KeyError))
            await shop.step(run, "ship")
            shop.undo(saga, "recall")

    async with shop.worker(cache=cache):
        assert await shop.start() is None
        assert "'undo: release': ConnectionError" in (await status(shop.store, ORDER)).reason
        assert "attempt 2 of step 'undo: release' failed" in caplog.text
        assert await shop.repair() == Failed("undone: 'ship' failed: ConnectionError: cannot ship")
    assert shop.done == ["charge", "release", "refund"]


@pytest.mark.parametrize("trouble", ["down", "hopeless"])
@in_virtual_time
async def test_no_retry_and_no_cancel_runs_anything_of_an_undone_block(trouble, caplog):
    shop = Shop()
    getattr(shop, trouble).add("ship")
    async with shop.worker():
        ended = await shop.start()
        await shop.repair()
        await shop.revive()
        assert await shop.after(1) == ended
        assert (await shop.cancel()).cancelled
    assert shop.tried == {"charge": 1, "ship": 1, "refund": 1}
    assert "without further cleanup" not in caplog.text


@each_cache
@pytest.mark.parametrize("by_deadline", [False, True])
@in_virtual_time
async def test_a_cancellation_undoes_the_block_quietly(by_deadline, cache, caplog):
    shop = Shop(lambda run: run.awaiting("packed", bool))
    async with shop.worker(cache=cache):
        ended = await shop.start(deadline=seconds(5) if by_deadline else None)
        assert (ended or await shop.cancel()).cancelled
    assert shop.done == ["charge", "refund"]
    assert not caplog.text


@pytest.mark.parametrize("where", ["code", "step", "at most once"])
@in_virtual_time
async def test_a_bug_undoes_nothing_until_a_cancel(where):
    """RUN-SAGA-OPEN"""

    async def body(run):
        if where == "code":
            raise KeyError("address")
        await run.step("ship", shop.do, "ship", at_most_once=where == "at most once")

    shop = Shop(body, down={"ship", "refund"})
    async with shop.worker():
        assert not is_undone(await shop.start())
        assert not shop.tried["refund"]
        assert await shop.cancel() is None
        assert (await shop.repair()).cancelled
    assert shop.done == ["charge", "refund"]


@in_virtual_time
async def test_a_retry_after_a_bug_completes_the_block():
    shop = Shop(lambda run: shop.step(run, "ship", None), down={"ship"})
    async with shop.worker():
        await shop.start()
        await shop.repair()
        await shop.revive()
    assert shop.done == ["charge", "ship"]


@in_turn(
    pytest.mark.parametrize("cached", [False, True]),
    pytest.mark.parametrize("ending", ["failure", "cancel", "bug"]),
)
@in_virtual_time
async def test_a_def_workflow_is_undone_alike(ending, cached):
    shop = Shop(down={"ship", "refund"})

    @shop.define
    @workflow(cached=cached)
    def order(run: BlockingRun) -> None:
        with Saga(run) as saga:
            shop.undo(saga, "refund")
            shop.step(run, "charge")
            if ending == "cancel":
                run.awaiting("packed", bool)
            if ending == "bug":
                raise KeyError("address")
            shop.step(run, "ship")

    async with shop.worker():
        await shop.start()
        if ending != "failure":
            await shop.cancel()
        ended = await shop.repair()
    assert is_undone(ended) if ending == "failure" else ended.cancelled
    assert shop.done == ["charge", "refund"]


@in_virtual_time
async def test_undone_has_the_reason_and_the_details_and_an_undo_cannot_give_up():
    shop = Shop()
    shop.hopeless = {"ship", "refund"}

    @shop.define
    async def order(run):
        try:
            await shop.order(run)
        except Undone as undone:
            return [undone.reason, undone.details_as(int)]

    async with shop.worker():
        assert await shop.start() is None
        assert await shop.repair() == Finished(["undone: cannot ship", 51])
    assert shop.done == ["charge", "refund"]


@pytest.mark.parametrize("is_cancelled_first", [False, True])
@in_virtual_time
async def test_the_other_undos_run_after_one_is_given_up(is_cancelled_first):
    shop = Shop(down={"ship", "release"})

    @shop.define
    async def order(run):
        async with shop.paid(run) as saga:
            shop.undo(saga, "release")
            await (run.awaiting("packed", bool) if is_cancelled_first else shop.step(run, "ship"))

    async with shop.worker():
        await shop.start()
        assert await shop.cancel() is None
        assert (await shop.cancel(give_up="undo: release")).cancelled
    assert shop.done == ["charge", "refund"]


@in_virtual_time
async def test_a_cancel_during_the_undos_drops_none_however_many_there_are(tune):
    tune(cleanup_steps=2)
    shop = Shop(down={"e"})

    @shop.define
    async def order(run):
        async with Saga(run) as saga:
            for action in "abcde":
                shop.undo(saga, action)
            raise GiveUp("sold out")

    async with shop.worker():
        await shop.start()
        await shop.cancel()
        assert (await shop.repair()).cancelled
    assert shop.done == list("edcba")


@in_virtual_time
async def test_a_failure_that_the_block_catches_undoes_nothing():
    async def body(run):
        try:
            await shop.step(run, "ship")
        except StepFailed:
            await shop.step(run, "post")

    shop = Shop(body, down={"ship"})
    assert await shop.run_order() == Finished(None)
    assert shop.done == ["charge", "post"]


@in_virtual_time
async def test_a_block_cannot_swallow_a_cancellation():
    shop = Shop(lambda run: asyncio.gather(run.awaiting("packed", bool), return_exceptions=True))
    async with shop.worker():
        await shop.start()
        assert (await shop.cancel()).cancelled
    assert shop.done == ["charge", "refund"]


@in_virtual_time
async def test_a_cleanup_around_the_block_follows_the_undos():
    shop = Shop(lambda run: run.awaiting("packed", bool))

    @shop.define
    async def order(run):
        try:
            await shop.order(run)
        except Cancelled:
            await run.sleep("pause", seconds(5))
            await shop.step(run, "mail")
            raise

    async with shop.worker():
        await shop.start()
        assert (await shop.cancel()).cancelled
    assert shop.done == ["charge", "refund", "mail"]


@each_cache
@pytest.mark.parametrize("uses_again", [False, True])
@in_virtual_time
async def test_each_round_of_a_loop_is_a_saga_of_its_own(uses_again, cache):
    shop = Shop(down={"ship a", "ship c"})

    @shop.define
    async def order(run):
        items = await run.input(object) or "abc"
        for item in items:
            with suppress(Undone):
                async with shop.paid(run, item):
                    await run.sleep(f"pack {item}", seconds(1))
                    await shop.step(run, f"ship {item}")
            if uses_again and item != "c":
                return Again(items[1:])
        return None

    assert await shop.run_order(cache=cache) == Finished(None)
    assert shop.done == ["charge a", "refund a", "charge b", "ship b", "charge c", "refund c"]


@in_virtual_time
async def test_a_hold_around_the_block_lasts_until_it_is_undone():
    shop = Shop(down={"ship", "refund"})
    stock = Limit("stock", at_once=1)

    @shop.define
    async def order(run):
        async with run.hold("stock", stock):
            await (shop.order(run) if run.workflow == ORDER else shop.step(run, "count"))

    async with shop.worker():
        await shop.start(wait=1)
        await start(shop.store, "order/2")
        await shop.after(10)
        await shop.repair()
        await shop.after(5)
    assert shop.done == ["charge", "refund", "count"]


@in_virtual_time
async def test_an_undo_needs_no_annotation_and_may_return_anything():
    shop = Shop()

    def refund(*, cents):
        shop.done.append(cents)
        return object()

    @shop.define
    async def order(run):
        async with Saga(run) as saga:
            saga.undo(
                "refund",
                partial(refund, cents=5),
                timeout=seconds(9),
                limit=Limit("bank", at_once=1),
            )
            raise GiveUp("sold out")

    assert await shop.run_order() == Failed("undone: sold out")
    assert shop.done == [5]


async def refund() -> None: ...


def restock(cursor, count: int) -> None: ...


MISTAKES = {
    "twice": lambda saga: [saga.undo("refund", refund) for _ in range(2)],
    "a lambda": lambda saga: saga.undo("refund", lambda: None),
    "already called": lambda saga: saga.undo("refund", refund()),
    "must not be empty": lambda saga: saga.undo("", refund),
    "the limit is": lambda saga: saga.undo("r" * 999, refund),
    "with its arguments": lambda saga: saga.undo("refund", refund, 5),
    "no cursor": lambda saga: saga.undo("refund", partial(restock, count=1)),
    "no option": lambda saga: saga.undo("refund", refund, cents=5),
    "failures=": lambda saga: saga.undo("refund", refund, failures=(KeyError,)),
    "at_most_once=": lambda saga: saga.undo("refund", refund, at_most_once=True),
    "cancellable=": lambda saga: saga.undo("refund", refund, cancellable=True),
    "count_lost=": lambda saga: saga.undo("refund", refund, retry=Retry(count_lost=True)),
    "write `async with": lambda saga: saga.__enter__(),
    "write Saga(run)": Saga,
}


@pytest.mark.parametrize("words", MISTAKES)
@in_virtual_time
async def test_a_mistake_is_refused_before_the_first_effect(words):
    shop = Shop()

    @shop.define
    async def order(run):
        async with Saga(run) as saga:
            MISTAKES[words](saga)
            await shop.step(run, "charge")

    assert words in (await shop.run_order()).reason
    assert not shop.tried


@pytest.mark.parametrize("place", ["before", "after", "step", "block in a step", "second block"])
@in_virtual_time
async def test_a_saga_in_the_wrong_place_is_refused(place):
    shop = Shop()

    @shop.define
    async def order(run):
        saga = Saga(run)

        async def declare() -> None:
            saga.undo("refund", refund)

        async def enter() -> None:
            async with saga:
                if place == "step":
                    await run.step("declare", declare, retry=ONCE)

        if place != "before":
            await (run.step("enter", enter) if place == "block in a step" else enter())
        await (declare() if place in ("before", "after") else enter())

    words = {"block in a step": "around the step", "second block": "twice"}
    assert words.get(place, "outside its saga's block") in (await shop.run_order()).reason


@in_virtual_time
async def test_an_undo_that_would_wait_for_its_own_hold_is_refused():
    shop = Shop()
    stock = Limit("stock", at_once=1)

    @shop.define
    async def order(run):
        async with run.hold("stock", stock), Saga(run) as saga:
            shop.undo(saga, "release", limit=stock)
            await shop.step(run, "reserve")

    assert "could wait for itself" in (await shop.run_order()).reason
    assert not shop.tried


@pytest.mark.parametrize("is_first", [True, False])
@in_virtual_time
async def test_sagas_in_a_loop_may_share_a_name_that_is_free_again(is_first):
    shop = Shop(down={"ship b", "refund b"})

    async def allow_veto(run):
        with suppress(TimeoutError):
            await asyncio.wait_for(run.awaiting("veto", bool), 2)

    @shop.define
    async def order(run):
        for item in "ab":
            async with Saga(run) as saga:
                if is_first:
                    await allow_veto(run)
                shop.undo(saga, f"refund {item}")
                await allow_veto(run)
                await shop.step(run, f"ship {item}")

    async with shop.worker():
        await shop.start()
        assert is_undone(await shop.repair())
    assert shop.done == ["ship a", "refund b"]


@in_virtual_time
async def test_a_workflow_is_refused_as_an_undo():
    shop = Shop()

    @workflow
    async def repayment(run) -> None: ...

    @shop.define
    async def order(run):
        async with Saga(run) as saga:
            saga.undo("refund", repayment)

    assert "is a workflow, but an undo is a step" in (await shop.run_order()).reason


@pytest.mark.parametrize("form", ["method", "argument", "keyword", "closure", "nested", "twin"])
@in_virtual_time
async def test_an_undo_that_uses_the_run_is_refused(form):
    shop = Shop(down={"charge"})

    @shop.define
    async def order(run):
        async def closure() -> None:
            await run.sleep("grace", seconds(5))

        async def nested() -> None:
            await asyncio.gather(*(run.sleep(name, seconds(5)) for name in "ab"))

        async def twin() -> None:
            assert all(run.idempotency_key(name) != run.child_id("send", name) for name in "ab")
            await shop.do(run.workflow)

        forms = {
            "method": (run.transact, "put", restock, int),
            "argument": (shop.order, run),
            "keyword": (partial(shop.order, run=run),),
            "closure": (closure,),
            "nested": (nested,),
            "twin": (twin,),
        }
        async with Saga(run) as saga:
            saga.undo("refund", *forms[form])
            await shop.step(run, "charge")

    assert ("uses the run" in (await shop.run_order()).reason) == (form != "twin")
    assert list(shop.tried) == (["charge", ORDER] if form == "twin" else [])
