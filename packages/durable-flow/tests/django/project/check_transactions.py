"""Django's transaction is never lost or split in silence, and no call waits for it."""

import threading
from dataclasses import dataclass
from datetime import timedelta

import psycopg
import pytest
from django.db import DatabaseError, IntegrityError, connection, connections, transaction
from ledger.models import Entry

from durable_core import Finished, GiveUp, Retry
from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow.django import atomic, client, store_url
from durable_flow.runtime import Worker, checkpoint, last_checkpoint
from durable_flow.runtime.history.messages import replies_of
from durable_flow.saga import Saga

pytestmark = pytest.mark.django_db(transaction=True, databases="__all__")
on_postgres = pytest.mark.skipif(connection.vendor != "postgresql", reason="needs Postgres")
on_sqlite = pytest.mark.skipif(connection.vendor != "sqlite", reason="needs SQLite")

TWICE = Retry(attempts=2, first=timedelta(microseconds=1))


def ids():
    return [listed.workflow for listed in client.workflows()]


def texts():
    return sorted(Entry.objects.values_list("text", flat=True))


@pytest.fixture
def ending(settle):
    def run(function, **options):
        @workflow
        def one(run) -> object:
            return run.step("step", function, returns=object, **options)

        client.start(one, 1)
        while (ended := client.result(one, 1)) is None:
            settle(one)
        return ended

    return run


@pytest.fixture
def failed(settle):
    @workflow
    def upload(run) -> None:
        raise GiveUp("the disk was full")

    client.start(upload, 1)
    settle(upload)
    return upload.id(1)


@on_postgres
def test_a_caught_error_keeps_the_rows():
    client.start("w")
    with psycopg.connect(store_url()) as other, transaction.atomic():
        client.joined(other).signal("w", "packed", True)
        connection.cursor().execute("SET LOCAL lock_timeout = '20ms'")
        Entry.objects.create(text="a")
        with pytest.raises(psycopg.errors.LockNotAvailable):
            client.signal("w", "paid", True)
    assert texts() == ["a"]


@on_sqlite
def test_when_sqlite_rolls_everything_back_the_block_raises():
    hooks = []
    with pytest.raises(DatabaseError), transaction.atomic():  # noqa: PT012
        Entry.objects.create(text="a")
        transaction.on_commit(lambda: hooks.append("sent"))
        connection.cursor().execute(
            "CREATE TEMP TRIGGER fails BEFORE INSERT ON workflow_checkpoint "
            "BEGIN SELECT RAISE(ROLLBACK, 'no room'); END"
        )
        with pytest.raises(Exception, match="no room"):
            client.start("w")
    assert (hooks, texts()) == ([], [])


@pytest.mark.parametrize("decorate", [atomic, transaction.atomic])
def test_a_checkpoint_is_rolled_back_with_the_rows(ending, decorate):
    failures = [ConnectionError()]

    def rows():
        for number in range(last_checkpoint(int, 0), 4):
            if number == 2 and failures:
                raise failures.pop()
            Entry.objects.create(text=str(number))
            checkpoint(number + 1)

    assert ending(decorate(rows), retry=TWICE) == Finished(None)
    assert texts() == ["0", "1", "2", "3"]


def test_a_checkpoint_in_a_block_is_saved_with_its_commit(ending):
    failures = [ConnectionError()]

    def rows():
        for number in range(last_checkpoint(int, 0), 4):
            with transaction.atomic():
                Entry.objects.create(text=str(number))  # which is unique
                checkpoint(number + 1)
                if number == 2 and failures:
                    raise failures.pop()

    assert ending(rows, retry=TWICE) == Finished(None)
    assert texts() == ["0", "1", "2", "3"]


def test_a_step_may_check_its_constraints(ending):
    @atomic
    def checks():
        Entry.objects.create(text="a")
        connection.check_constraints()
        with pytest.raises(IntegrityError), transaction.atomic():  # noqa: PT012
            connection.cursor().execute(
                "INSERT INTO auth_group_permissions (group_id, permission_id) VALUES (-1, -1)"
            )
            connection.check_constraints()

    assert ending(checks) == Finished(None)
    assert texts() == ["a"]


def test_a_commit_after_that_check_is_still_refused(ending):
    @atomic
    def commits():
        Entry.objects.create(text="a")
        connection.check_constraints()
        connection.cursor().execute("COMMIT")

    assert "tried to end its transaction" in ending(commits).reason
    assert texts() == []


def manage(failed):
    assert client.revive(failed)
    assert client.delete("old") == 1
    client.schedule("report", "@daily")
    client.pause_schedule("report")
    client.trigger("report")


def assert_is_managed(failed, expected):
    assert (client.status(failed).state != "failed") == expected
    assert ("old" not in ids()) == expected
    assert (replies_of("old") + "1" not in ids()) == expected
    assert [one.paused for one in client.schedules()] == [True] * expected


@pytest.fixture
def old():
    client.start("old")
    client.start(replies_of("old") + "1")


@pytest.mark.usefixtures("old")
@pytest.mark.parametrize("commits", [False, True])
def test_a_request_manages_workflows(failed, commits):
    """They join under SQLite's write lock. On Postgres they wait for nothing, and commit alone."""
    with transaction.atomic():
        manage(failed)
        transaction.set_rollback(not commits)
    assert_is_managed(failed, commits or connection.vendor == "postgresql")


@pytest.mark.usefixtures("old")
@pytest.mark.parametrize("commits", [False, True])
def test_a_step_manages_workflows_in_its_transaction(ending, failed, commits):
    @atomic
    def manages():
        manage(failed)
        if not commits:
            raise GiveUp("undone")

    assert (ending(manages) == Finished(None)) == commits
    assert_is_managed(failed, commits)


def test_a_request_drops_an_undo_only_with_force():
    async def nothing() -> None:
        pass

    async def checkout(run):
        async with Saga(run) as saga:
            saga.undo("refund", nothing)
            await run.awaiting("in stock", bool)

    client.start("checkout/1")
    client.call(lambda store: Worker(store).settle({"checkout": checkout}))
    with transaction.atomic():
        with pytest.raises(ValueError, match="owes 'undo: refund'"):
            client.delete("checkout/1")
        assert client.delete("checkout/1", force=True)
    assert client.status("checkout/1") is None


@pytest.mark.parametrize("commits", [False, True])
def test_a_step_replaces_a_run_by_a_schedule_in_another_queue(ending, commits):
    @workflow
    def health(run, site: str) -> None: ...

    @atomic
    def watches():
        client.delete(health, 7)
        client.schedule(health, "@daily", input="shop", queue="checks", tags={"site": 7})
        if not commits:
            raise GiveUp("undone")

    client.start(health, 7, "shop", queue="checks")
    assert (ending(watches) == Finished(None)) == commits
    assert (client.status(health, 7) is None) == commits
    assert [one.tags for one in client.schedules()] == [{"site": "7"}] * commits
    assert [one.other_queue for one in client.workflows(prefix="schedule:")] == ["checks"] * commits


@pytest.mark.parametrize("commits", [False, True])
def test_a_step_moves_a_paused_schedule_to_another_queue(ending, commits):
    @atomic
    def moves():
        client.schedule("report", "@daily", queue="gpu")
        if not commits:
            raise GiveUp("undone")

    client.schedule("report", "@daily", queue="checks")
    client.pause_schedule("report")
    assert (ending(moves) == Finished(None)) == commits
    assert client.status("schedule:report").other_queue == ("gpu" if commits else "checks")
    assert client.schedules()[0].paused


def test_a_step_deletes_a_workflow_with_a_parent_and_a_child(settle):
    @workflow
    def nested(run, depth: int) -> int:
        if depth == 2:
            return run.awaiting("never", int)
        return run.child("child", f"nested/{depth + 1}", depth + 1, returns=int)

    @atomic
    def deletes() -> None:
        client.delete("nested/1")

    @workflow
    def tidy(run) -> None:
        run.step("delete", deletes)

    client.start(nested, 0, 0)
    settle(nested)
    client.start(tidy, 1)
    settle(tidy, nested)
    assert client.result(tidy, 1) == Finished(None)
    assert "deleted" in client.result(nested, 0).reason
    assert client.result(nested, 2).cancelled


def test_ask_says_why_it_cannot_wait():
    client.start("w")
    with transaction.atomic():
        client.send("w", "hello")
        with pytest.raises(Misconfigured, match=r"transaction\.on_commit"):
            client.ask("w", "well?")
        Entry.objects.create(text="a")
    assert texts() == ["a"]


@on_sqlite
def test_a_transaction_without_the_lock_is_left_alone(monkeypatch, failed):
    connection.ensure_connection()
    monkeypatch.setattr(connections["default"], "transaction_mode", None)
    with transaction.atomic():
        assert texts() == []
        assert client.revive(failed)
        assert client.status(failed).state == "due"


def test_a_parent_and_its_child_are_revived_in_one_transaction(settle):
    payments = []

    def pay() -> None:
        payments.append("begun")
        raise TimeoutError("the bank has not replied")

    @workflow
    def payout(run) -> None:
        run.step("pay", pay, retry=Retry(attempts=1, count_lost=True))

    @workflow
    def payroll(run) -> None:
        run.child("pay out", payout, 1)

    client.start(payroll, 1)
    settle(payroll, payout)
    with transaction.atomic():
        assert client.revive(payout, 1, force=True)
        assert client.revive(payroll, 1)
    settle(payroll, payout)
    assert client.status(payroll, 1).state == "failed"
    assert len(payments) == 2


def test_a_hook_starts_beside_a_second_database():
    def earlier_hook():
        with transaction.atomic():
            Entry.objects.create(text="a")

    with transaction.atomic(using="other"):
        with transaction.atomic():
            transaction.on_commit(earlier_hook)
            transaction.on_commit(lambda: client.start("w"))
        with pytest.raises(Misconfigured, match="on_commit"):
            client.start("outside the hook")
    assert ids() == ["w"]


@pytest.mark.parametrize("committed", ["default", "other"])
def test_a_hook_is_refused_in_a_transaction_of_its_own(committed):
    def hook():
        with transaction.atomic(using="other"), pytest.raises(Misconfigured, match="on_commit"):
            client.start("inside")
        client.start("after")

    with transaction.atomic(using=committed):
        transaction.on_commit(hook, using=committed)
    assert ids() == ["after"]


def test_a_hook_does_not_keep_the_next_step_waiting(settle):
    both_committed = threading.Barrier(2, timeout=60)

    @atomic
    def writes(text: str) -> None:
        Entry.objects.create(text=text)
        transaction.on_commit(both_committed.wait)

    @workflow
    def two(run) -> None:
        run.each("write", writes, ["a", "b"])

    client.start(two, 1)
    settle(two)
    assert not both_committed.broken
    assert texts() == ["a", "b"]


def test_an_atomic_step_is_retried_only_for_the_named_exceptions(ending):
    errors = [ConnectionError(), ValueError("bad file"), OSError()]

    @atomic
    def write():
        Entry.objects.create(text="a")
        raise errors.pop(0)

    retry = Retry(attempts=5, first=timedelta(microseconds=1), on=(OSError,))
    assert "ValueError: bad file" in ending(write, retry=retry).reason
    assert (len(errors), texts()) == (1, [])


def test_an_atomic_undo_commits_once_and_may_return_a_model(settle):
    outages = [GiveUp("the ledger is closed")]

    @atomic
    def refund():
        entry = Entry.objects.create(text="refund")
        if outages:
            raise outages.pop()
        return entry

    @workflow
    def order(run) -> None:
        with Saga(run) as saga:
            saga.undo("refund", refund, retry=TWICE)
            raise GiveUp("sold out")

    client.start(order, 1)
    while (ended := client.result(order, 1)) is None:
        settle(order)
    assert ended.reason == "undone: sold out"
    assert texts() == ["refund"]


@dataclass(frozen=True)
class Declined(Exception):
    code: str


@pytest.mark.parametrize("decorate", [atomic, lambda function: function])
def test_a_frozen_exception_fails_the_step_as_itself(ending, decorate):
    def decline() -> None:
        raise Declined("no funds")

    assert "Declined" in ending(decorate(decline), retry=TWICE).reason
