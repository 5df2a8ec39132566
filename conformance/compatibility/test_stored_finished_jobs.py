"""A job that a release has ended in one commit keeps its result, and does not run again."""

from conformance.compatibility.cases import cases_of
from conformance.compatibility.finished_jobs import TEXTS, Labels
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished
from durable_flow.runtime import result, workflows


@cases_of("finished_jobs")
async def test_a_repeated_job_gets_the_stored_result(fixture):
    labels = Labels()
    async with restored(fixture) as (store, _):
        await labels.run_all(store)
        for key, text in TEXTS.items():
            assert await result(store, labels.workflow.id(key)) == Finished(list(text))
        assert len(await workflows(store, state="finished")) == len(TEXTS)
    assert labels.printed == []
