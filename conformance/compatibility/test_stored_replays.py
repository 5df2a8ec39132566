"""`replay` passes what the writers in `replays.COUNTING` have stored. `conftest` has the others."""

import pytest

from conformance.compatibility import baskets, batches, notes, reminders
from conformance.compatibility.cases import cases_of
from conformance.compatibility.replays import Replays, is_replayed
from conformance.compatibility.test_stored_in_flight import restored


def replayed_cases_of(writer):
    _, cases = cases_of(writer).args
    taken = [case for case in cases if is_replayed(*case.values)]
    return pytest.mark.parametrize("fixture", taken)


async def check_replays(fixture, functions):
    replays = Replays(fixture)
    async with restored(fixture) as (store, _):
        await replays.check(store, functions)
    assert replays.checked
    assert replays.refusals == []


@replayed_cases_of("baskets")
async def test_the_keys_and_requests_of_an_entity_pass_replay(fixture):
    await check_replays(fixture, [baskets.Shop().basket])


@replayed_cases_of("batches")
async def test_keys_without_steps_pass_replay(fixture):
    await check_replays(fixture, batches.Till().functions)


@replayed_cases_of("notes")
async def test_workflows_with_notes_pass_replay(fixture):
    await check_replays(fixture, notes.Notes(old=False).bodies)


@replayed_cases_of("reminders")
async def test_the_timers_of_an_entity_pass_replay(fixture):
    await check_replays(fixture, [reminders.Clocks().reminder])
