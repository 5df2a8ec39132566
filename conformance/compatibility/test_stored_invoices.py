"""The jobs that a key has enqueued under a release can read its state, and do their work once."""

from datetime import timedelta

import pytest

from conformance.compatibility.cases import cases_of
from conformance.compatibility.invoices import NUMBERS, WITHDRAWN, Office
from conformance.compatibility.test_stored_in_flight import ends_of, restored
from durable_core import Finished
from durable_flow.runtime import Worker, result

MINUTE = timedelta(minutes=1)

WANTED = [number for number in NUMBERS if number not in WITHDRAWN]

# The jobs of the other kinds do not name their keys, if 0.14 has enqueued them.
NAMED_BY_JOB = [number for number in WITHDRAWN if number.startswith(("bare ", "counted "))]


async def waiting_jobs(store):
    jobs = await store.workflows(prefix="pay")
    assert [one.state for one in jobs] == ["due"] * len(NUMBERS)
    return [one.workflow for one in jobs]


async def run_to_the_reports(store, office, jobs):
    async with Worker(store).running(office.functions):
        assert list((await ends_of(store, jobs)).values()) == [Finished(None)] * len(jobs)
        for number in NUMBERS:
            await result(store, office.invoice.id(number, "result"), wait=MINUTE)


@pytest.mark.slow
@cases_of("invoices")
async def test_each_job_runs_once_and_reports_to_its_key(fixture):
    office = Office()
    async with restored(fixture) as (store, _):
        await run_to_the_reports(store, office, await waiting_jobs(store))
        for number in NUMBERS:
            report = (await office.invoice.state(store, number))[-1]
            assert office.paid.count(number) == {"paid": 1, "not paid": 0}[report], number
    assert set(WANTED) <= set(office.paid)
    stopped = NAMED_BY_JOB if fixture.release.version == "0.14.0" else WITHDRAWN
    assert set(stopped).isdisjoint(office.paid)


@pytest.mark.slow
@cases_of("invoices")
async def test_no_job_pays_an_invoice_whose_withdrawal_is_handled(fixture):
    office = Office()
    async with restored(fixture) as (store, _):
        jobs = await waiting_jobs(store)
        office.is_offline = True
        await Worker(store).settle(office.functions)
        office.is_offline = False
        for job in jobs:
            await store.scheduler.make_due(job)
        await run_to_the_reports(store, office, jobs)
    assert sorted(office.paid) == sorted(WANTED)
