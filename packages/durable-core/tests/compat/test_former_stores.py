"""A store with the first release's contract, under the current worker and client functions."""

from dataclasses import replace
from datetime import timedelta

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import (
    Again,
    Completed,
    Failed,
    Finished,
    GiveUp,
    NotAsked,
    Retry,
    Run,
    Worker,
    answer,
    cancel,
    delete,
    result,
    resume,
    revive,
    send,
    start,
    status,
)
from durable_core.backend.deprecation import current_store
from durable_core.errors import Misconfigured, ReservedKey
from durable_core.execution import ALIVE, BUDGET
from durable_flow.fork import fork
from durable_split import SplitDurable

pytestmark = pytest.mark.filterwarnings("ignore:the first release's contract:DeprecationWarning")

DAY = timedelta(days=1)


class Former:
    """Has the methods of `unchanged`, and no others of the store in memory."""

    unchanged = ""

    def __init__(self, inner):
        self.inner = inner
        vars(self).update({name: getattr(inner, name) for name in self.unchanged.split()})


class FormerCheckpointer(Former):
    unchanged = (
        "roundtrip load transact supply append extend renew release history discard describe"
    )

    async def record(self, holder, key, value, /):
        return await self.inner.record(holder, key, value)

    async def claim(self, workflow, budget, alive, /):
        return await self.inner.claim(workflow, budget, alive)


class FormerScheduler(Former):
    unchanged = "lease now renew wake_at done cancel describe"

    def __init__(self, inner):
        super().__init__(inner)
        self.next_ready, self.bury, self.buried = inner.next_delivery, inner.give_up, inner.given_up

    async def make_ready(self, workflow, /, *, revive=False):
        await self.inner.make_due(workflow, revive=revive)


class FormerDurable(Former):
    unchanged = "delete hand_back result watch describe sweep monotonic"

    def __init__(self, inner):
        super().__init__(inner)
        self.checkpointer, self.scheduler = (
            FormerCheckpointer(inner.checkpointer),
            FormerScheduler(inner.scheduler),
        )

    async def arrive(self, workflow, key, value, /):
        return await self.inner.arrive(workflow, key, value)

    async def deliver(self, workflow, value, /, *, once=None):
        return await self.inner.deliver(workflow, value, once=once)

    async def begin(self, wait, budget, /, *, limit=1):
        return await self.inner.begin(wait, budget, limit=limit)

    async def renew(self, turn, /):
        return await self.inner.renew(turn)

    async def finish(self, turn, value, /):
        return await self.inner.finish(turn, value)

    async def pause(self, turn, due, /):
        await self.inner.pause(turn, due)

    async def fail(self, turn, reason, again_in, /):
        await self.inner.fail(turn, reason, again_in)

    async def workflows(self, /, *, prefix="", state=None, after=None, limit=100):
        former = {"due": "ready", "waiting": "blocked", "failed": "buried", "retrying": "sleeping"}
        page = await self.inner.workflows(prefix=prefix, after=after, limit=limit)
        listed = [replace(one, state=former.get(one.state, one.state)) for one in page]
        return [one for one in listed if state in (None, one.state)]


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture(params=["whole", "halves"])
def store(request, clock):
    former = FormerDurable(MemoryDurable(clock=clock))
    return (
        former
        if request.param == "whole"
        else SplitDurable(former.checkpointer, former.scheduler, monotonic=clock.monotonic)
    )


async def double(number: int) -> int:
    return 2 * number


async def child(run: Run):
    return await run.step("double", double, await run.input(int))


async def parent(run: Run):
    await run.sleep("nap", DAY)
    [message] = await run.receive("number", int, after=None)
    return await run.child("child", f"child/{run.workflow}", message.value, returns=int)


BODIES = {"parent": parent, "child": child}


async def test_workflows_sleep_receive_and_have_children(store, clock):
    await start(store, "parent/1")
    await send(store, "parent/1", 2)
    await Worker(store).settle(BODIES)
    assert await result(store, "parent/1") is None
    clock.advance(DAY)
    await Worker(store).settle(BODIES)
    assert await result(store, "parent/1") == Finished(4)
    with pytest.raises(NotAsked, match="finished"):
        await send(store, "parent/1", 3)
    await fork(store, "child/parent/1", "child/2", before="double")
    await Worker(store).settle(BODIES)
    assert await result(store, "child/2") == Finished(4)
    assert await delete(store, "child/parent/1") > 0


async def test_a_workflow_is_cancelled(store):
    await start(store, "parent/1")
    await Worker(store).settle(BODIES)
    await cancel(store, "parent/1", "why")
    await Worker(store).settle(BODIES)
    assert await result(store, "parent/1") == Failed("why", cancelled=True)


async def test_failures_are_counted_from_the_last_progress(store, clock):
    passes = []

    async def body(run: Run):
        passes.append(None)
        if len(passes) == 3:
            await run.now("progress")
        raise GiveUp("again") if len(passes) > 5 else ConnectionError("down")

    await start(store, "w")
    for _ in range(9):
        await Worker(store, retry=Retry(attempts=3)).settle(body)
        clock.advance(DAY)
    assert (len(passes), await result(store, "w")) == (5, Failed("ConnectionError: down"))
    assert await revive(store, "w")
    await Worker(store).settle(body)
    assert await result(store, "w") == Failed("again")


async def test_what_the_store_lacks_is_a_clear_error(store):
    async def body(run: Run):
        return Again(1)

    with pytest.raises(Misconfigured, match="first release, which has no priorities"):
        await start(store, "early", ahead=DAY)
    await start(store, "w")
    with pytest.raises(Misconfigured, match="waits for"):
        await answer(store, "w", "key", 1)
    await Worker(store).settle(body)
    assert (
        "has no restart, so workflow 'w' cannot return `Again`" in (await result(store, "w")).reason
    )


async def test_sleeps_clocks_and_reads_are_found_under_their_plain_names(store, clock):
    began = clock.now()
    first = await store.checkpointer.append("w", "read")
    for key, value in {
        "began": began.isoformat(),
        "nap": (began + DAY).isoformat(),
        "look": first.key,
    }.items():
        await store.checkpointer.supply("w", key, value)
    await store.checkpointer.append("w", "unread")
    clock.advance(DAY)

    async def body(run: Run):
        now = await run.now("began")
        await run.sleep("nap", DAY)
        return [
            now == began,
            *(entry.value for entry in await run.receive("look", str, after=None)),
        ]

    holder = await store.checkpointer.claim("w", BUDGET, ALIVE)
    assert await resume(store.checkpointer, holder, body) == Completed([True, "read"])


async def test_status_has_the_current_name_of_the_state():
    store = FormerDurable(MemoryDurable())
    await store.arrive("w", "input", None)
    with pytest.warns(DeprecationWarning, match="contract, which FormerDurable has, is deprecated"):
        assert (await status(store, "w")).state == "due"


async def test_names_that_are_reserved_since_go_on(store):
    await start(store, "w")
    await store.checkpointer.supply("w", "read:1", 0)

    async def body(run: Run):
        steps = [await run.step(name, double, 1) for name in ("read:1", "sleep:1", "child:1")]
        return [*steps, await run.awaiting("parent:consent", int)]

    await Worker(store).settle(body)
    await current_store(store).arrive("w", "parent:consent", 3)
    await Worker(store).settle(body)
    assert await result(store, "w") == Finished([0, 2, 2, 3])


async def test_an_old_result_is_no_cancellation(store):
    await store.checkpointer.supply("w", "outcome:", {"cancelled:": "three orders"})
    assert await result(store, "w") == Finished({"cancelled:": "three orders"})


@pytest.fixture
def adapted(clock):
    return current_store(FormerDurable(MemoryDurable(clock=clock)))


async def test_only_a_message_that_nobody_asked_for_gets_to_a_failed_workflow(adapted):
    await start(adapted, "w")
    [turn] = await adapted.begin(timedelta(0), BUDGET)
    await adapted.fail(turn, "why", None)
    with pytest.raises(NotAsked, match="failed"):
        await send(adapted, "w", "refused")
    entry = await adapted.deliver("w", "kept")
    assert await adapted.checkpointer.load("w") == {"input": None, entry.key: "kept"}


async def test_a_key_of_the_engine_is_still_refused(adapted):
    with pytest.raises(ReservedKey):
        await adapted.arrive("w", "outcome:", 1)


@pytest.mark.parametrize(("attempt", "following"), [(None, 2), (1, 1), (5, 5)])
async def test_a_failure_sets_the_number_of_the_next_attempt(adapted, clock, attempt, following):
    await start(adapted, "w")
    [turn] = await adapted.begin(timedelta(0), BUDGET)
    await adapted.fail(turn, "why", DAY, attempt=attempt)
    clock.advance(DAY)
    [turn] = await adapted.begin(timedelta(0), BUDGET)
    assert turn.delivery.attempt == following


async def test_the_store_is_not_asked_for_a_state_that_it_does_not_know(adapted, monkeypatch):
    monkeypatch.setattr(FormerDurable, "workflows", None)
    assert await adapted.workflows(state="retrying") == []


async def test_a_store_without_a_catalog_says_so(adapted, monkeypatch):
    monkeypatch.delattr(FormerDurable, "workflows")
    with pytest.raises(Misconfigured, match="FormerDurable does not list its workflows"):
        await adapted.workflows()
