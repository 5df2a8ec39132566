"""An erasure that a release has begun is completed, and spares the messages that wait."""

from datetime import timedelta

from conformance.compatibility import erasures
from conformance.compatibility.cases import cases_of
from conformance.compatibility.erasures import SECRETS, Club
from conformance.compatibility.test_stored_in_flight import ends_of, restored
from durable_core import Finished
from durable_flow.runtime import Worker, result

MINUTE = timedelta(minutes=1)

UNFINISHED = [erasures.OWED, erasures.HALF_DONE]
ERASED_REQUESTS = tuple(
    f"{name}/{key}/" for name in ("member", "guest") for key in (*UNFINISHED, erasures.KILLED)
)


async def requests_of(store, entity, key):
    return [one.workflow for one in await store.workflows(prefix=f"{entity.id(key)}/")]


async def check_stages(store, club):
    with_timer = len(SECRETS) + 1
    for entity in club.entities:
        assert await requests_of(store, entity, erasures.ERASED) == []
        assert len(await requests_of(store, entity, erasures.OWED)) == with_timer
        assert len(await requests_of(store, entity, erasures.HALF_DONE)) == with_timer - 1
    assert len(await requests_of(store, club.guest, erasures.KILLED)) == with_timer


async def check_only_the_later_message_is_left(store, entity, key):
    """Sends nothing, so the key needs the wakeups that the release has stored."""
    hello = entity.id(key, "hello")
    assert await result(store, hello, wait=MINUTE) == Finished(["hello"]), hello
    assert await requests_of(store, entity, key) == [hello]
    assert "secret" not in repr(await store.checkpointer.load(entity.id(key)))


async def check_only_the_owed_farewell_is_sent(store, club):
    await ends_of(store, [one.workflow for one in await store.workflows(prefix="farewell/")])
    assert club.farewells == [club.guest.id(erasures.KILLED)]


async def check_a_repeated_ask_runs_again(store, entity):
    text = SECRETS[0]
    assert await entity.ask(store, erasures.ERASED, text, once=text) == [text]
    assert await entity.ask(store, erasures.RETURNED, text, once=text) == ["hello", text]


@cases_of("erasures")
async def test_each_erasure_is_completed_and_takes_no_later_message(fixture):
    club = Club()
    async with restored(fixture, rerun=ERASED_REQUESTS) as (store, _):
        await check_stages(store, club)
        async with Worker(store).running(club.functions):
            for entity in club.entities:
                for key in erasures.RETURNED, *UNFINISHED:
                    await check_only_the_later_message_is_left(store, entity, key)
                await check_a_repeated_ask_runs_again(store, entity)
            await check_only_the_later_message_is_left(store, club.guest, erasures.KILLED)
            await check_only_the_owed_farewell_is_sent(store, club)
