"""A large record of a release counts as intact, and its stream goes on behind the last number."""

from conformance.compatibility.cases import cases_of
from conformance.compatibility.test_stored_in_flight import restored
from conformance.compatibility.transcripts import PAGES, READER, WORKFLOW, Typist, text_of
from durable_core import Finished
from durable_flow.runtime import Worker, result, signal, told
from durable_flow.runtime.events import ClaimLost, WritesLost


def entries_of(part):
    return [*(f"{part} {page}" for page in range(PAGES)), f"{part} typed"]


@cases_of("transcripts")
async def test_a_large_record_and_a_stream_continue(fixture):
    typist = Typist()
    events = []
    async with restored(fixture, rerun=WORKFLOW) as (store, _):
        await signal(store, WORKFLOW, "approved", True)
        await Worker(store, observer=events.append).settle({"transcript": typist.transcript})
        assert await result(store, WORKFLOW) == Finished(text_of("final"))
        assert typist.typed == ["final"]
        assert [one for one in events if isinstance(one, ClaimLost | WritesLost)] == []

        last_seen = (await store.checkpointer.load(READER))["input"]
        later = [len(text_of("draft")), *entries_of("final")]
        assert [one.value async for one in told(store, WORKFLOW, after=last_seen)] == later
        assert [one.value async for one in told(store, WORKFLOW)] == [*entries_of("draft"), *later]
