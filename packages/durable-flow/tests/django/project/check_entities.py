"""Entities in Django's transactions, and under its test helpers."""

from contextlib import suppress
from datetime import datetime, timedelta

import pytest
from asgiref.sync import sync_to_async
from django.db import transaction
from ledger.models import Entry

from durable_core.errors import Misconfigured
from durable_flow import GiveUp, Refused, Retry, current_request, entity, workflow
from durable_flow.django import atomic, client, job
from durable_flow.django.testing import InMemoryWorker, crash_everywhere, simulate

HOUR = timedelta(hours=1)
on_real_store = pytest.mark.django_db(transaction=True)


@atomic
def write(text: str) -> None:
    Entry.objects.create(text=text)


@job(name="archive", retry=Retry.forever())
@atomic
def archive(text: str) -> None:
    Entry.objects.create(text=f"archived {text}")


def reminders(notes):
    return [(datetime.fromisoformat(at), "reminder") for text, at in notes if text == "remind"]


@entity(timers=reminders)
def diary(run, text: str, notes: list[tuple[str, str]]) -> int:
    request = current_request(run)
    if text == "secret":
        raise GiveUp("not here")
    if text == "slow":
        run.sleep("think", HOUR)
    if text == "row":
        run.step("write", write, text)
        request.then(archive, text)
    notes.append((text, (request.arrived_at + HOUR).isoformat()))
    return len(notes)


def notes():
    return [text for text, _ in client.state(diary, 1)]


def rows():
    return sorted(Entry.objects.values_list("text", flat=True))


def send_and_roll_back(text, once):
    with suppress(ZeroDivisionError), transaction.atomic():
        client.send(diary, 1, text, once=once)
        raise ZeroDivisionError


def in_atomic_step(function, settle):
    @workflow
    def one(run) -> None:
        run.step("step", atomic(function), returns=object, retry=Retry(attempts=1))

    client.start(one, key := function.__name__)
    settle(one, diary)
    client.delete(one, key)


@on_real_store
def test_a_message_commits_and_rolls_back_with_the_transaction(settle):
    for once in 1, 2:
        send_and_roll_back("lost", once)
        with transaction.atomic():
            client.send(diary, 1, "kept", once=once)
            send_and_roll_back("nested", 3)
        settle(diary)
    assert notes() == ["kept", "kept"]


@on_real_store
def test_a_workflow_asks_and_the_client_lists_the_keys(settle):
    @workflow
    def note(run, key: str) -> int:
        return run.ask("note", diary, key, "asked")

    client.start(note, 1, "a/b")
    settle(note, diary)
    assert client.result(note, 1).value == 1
    assert "a/b" in client.keys(diary)
    client.delete(diary, "a/b")
    assert "a/b" not in client.keys(diary)


@on_real_store
def test_a_request_commits_an_atomic_step_and_its_job(settle):
    client.send(diary, 1, "row", once=1)
    settle(diary, archive)
    assert rows() == ["archived row", "row"]


@on_real_store
def test_a_deletion_commits_and_rolls_back_with_an_atomic_step(settle):
    def give_up():
        client.delete(diary, 1)
        raise GiveUp("no")

    def erase():
        client.delete(diary, 1)

    client.send(diary, 1, "kept", once=1)
    client.send(diary, 1, "slow", once=2)
    settle(diary)
    in_atomic_step(give_up, settle)
    assert notes() == ["kept"]
    assert client.status(diary.id(1, 2)).state == "sleeping"
    in_atomic_step(erase, settle)
    assert not client.workflows()


@on_real_store
def test_a_deletion_spares_the_requests_of_a_key_that_begins_anew(settle):
    def reset():
        # A worker is quicker than the deletion's own hook.
        transaction.on_commit(lambda: settle(diary))
        client.delete(diary, 1)
        client.send(diary, 1, "slow", once=2)

    client.send(diary, 1, "old", once=1)
    settle(diary)
    in_atomic_step(reset, settle)
    assert {one.workflow for one in client.workflows()} == {"diary/1", "diary/1/2"}


def test_the_worker_in_memory_runs_steps_jobs_and_timers(db):
    with InMemoryWorker(diary, archive) as worker:
        send_and_roll_back("lost", 1)
        client.send(diary, 1, "row", once=1)
        client.send(diary, 1, "remind", once=2)
        worker.settle()
        worker.advance(HOUR)
        assert notes() == ["row", "remind", "reminder"]
        client.delete(diary, 1)
        assert notes() == []
    assert rows() == ["archived row", "row"]


def test_the_worker_in_memory_answers_an_ask(db):
    with InMemoryWorker(diary, archive) as worker:
        assert client.ask(diary, 1, "row", once=1) == 1
        assert rows() == ["archived row", "row"]
        with pytest.raises(Refused):
            client.ask(diary, 1, "secret", once=2)
        with pytest.raises(TimeoutError, match=r"call advance\(\)"):
            client.ask(diary, 1, "slow", once=3)
        worker.advance(HOUR)
        assert client.ask(diary, 1, "slow", once=3) == 2


def test_simulate_runs_a_view_that_asks(db):
    def view():
        send_and_roll_back("lost", 1)
        return client.ask(diary, 1, "row", once=1, timeout=HOUR)

    async def scenario(sim):
        assert await sync_to_async(view)() == 1
        await sim.run(until=HOUR)
        assert await sync_to_async(rows)() == ["archived row", "row"] or sim.cancelled

    simulate(scenario, [diary, archive], fail_on_io=True)


@on_real_store
def test_simulate_names_a_query_outside_a_step():
    @entity
    def careless(run, text: str) -> None:
        Entry.objects.count()

    async def scenario(sim):
        await careless.send(sim.store, 1, "row", once="a")
        await sim.run(until=HOUR)

    with pytest.raises(AssertionError, match=r"careless/1/a queries a database outside a step"):
        simulate(scenario, [careless], fail_on_io=True)


def test_crash_everywhere_refuses_an_entity(db):
    with pytest.raises(Misconfigured, match="use simulate"):
        crash_everywhere(diary)
