"""Jobs in a Django project: under a worker, and in eager mode."""

from contextlib import nullcontext, suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from decimal import Decimal

import pytest
from asgiref.sync import async_to_sync
from django.db import IntegrityError, transaction
from django.test import TestCase, override_settings
from django.utils import translation
from django.utils.functional import SimpleLazyObject
from django.utils.safestring import mark_safe
from django.utils.translation import gettext_lazy
from ledger.jobs import write, write_and_give_up, write_form, write_later, write_once
from ledger.models import Entry

from durable_core import Finished, Retry
from durable_core.errors import Misconfigured, NotEncodable
from durable_flow import OtherInput, workflow
from durable_flow.blocking import BlockingRun
from durable_flow.django import atomic, client, job
from durable_flow.django.testing import InMemoryWorker
from durable_flow.jobs import eager
from durable_flow.limit import Limit
from durable_flow.runtime import start
from durable_flow.store import current_store

JOBS = (write, write_later, write_once, write_form, write_and_give_up)


def texts():
    return sorted(Entry.objects.values_list("text", flat=True))


@pytest.fixture(params=["worker", "eager", "eager in the transaction of a test"])
def work(request, settle, transactional_db):
    """Runs what is enqueued."""
    if request.param == "worker":
        yield lambda: settle(*JOBS)
    elif request.param == "eager":
        with eager():
            yield lambda: None
    else:
        with eager(), transaction.atomic():
            transaction.get_connection().atomic_blocks[-1]._from_testcase = True
            yield lambda: None


def test_a_job_is_part_of_the_open_transaction(work):
    with transaction.atomic():
        write.delay("kept")
        with suppress(KeyError), transaction.atomic():
            write.delay("savepoint")
            raise KeyError
        assert texts() == []
    with suppress(KeyError), transaction.atomic():
        undone = write.options(key=1).delay("rolled back")
        raise KeyError
    assert undone.status() is None
    write.options(key=1).delay("same key")
    work()
    assert texts() == ["kept", "same key"]


def test_other_arguments_leave_the_transaction_usable(work):
    write.options(key=1).delay("first")
    with transaction.atomic():
        Entry.objects.create(text="before")
        with pytest.raises(OtherInput):
            write.options(key=1).delay("second")
        write.delay("later")
    work()
    assert texts() == ["before", "first", "later"]


def test_other_arguments_are_refused_within_one_transaction(work):
    with transaction.atomic():
        with transaction.atomic():
            write.options(key=1).delay("undone")
            transaction.set_rollback(True)
        write.options(key=1).delay("first")
        with pytest.raises(OtherInput):
            write.options(key=1).delay("second")
    work()
    assert texts() == ["first"]


def test_other_arguments_in_a_hook_are_raised_after_the_later_hooks(settle, transactional_db):
    def view():
        with transaction.atomic():
            Entry.objects.create(text="row")
            for key in 1, 2:
                transaction.on_commit(lambda key=key: write.options(key=key).delay("second"))
                transaction.on_commit(lambda key=key: write.delay(f"hook {key}"))

    for key in 1, 2:
        write.options(key=key).delay(f"first {key}")
    with pytest.raises(OtherInput, match="/1'"):
        view()
    settle(*JOBS)
    assert texts() == ["first 1", "first 2", "hook 1", "hook 2", "row"]


def test_free_form_arguments_keep_their_types(work):
    line = {"price": Decimal("9.90"), 7: datetime(2027, 1, 1)}
    lazy = {gettext_lazy("unit"): [gettext_lazy("cup"), mark_safe("<b>")]}
    with transaction.atomic():
        write_form.delay(line)
        async_to_sync(write_form.adelay)(lazy)
    work()
    assert texts() == [repr(line), repr({"unit": ["cup", "<b>"]})]


def test_free_form_arguments_take_no_model_and_evaluate_no_lazy_object(work):
    with pytest.raises(NotEncodable, match="pass its primary key"):
        write_form.delay({"entry": Entry.objects.create(text="a")})
    with pytest.raises(NotEncodable, match="SimpleLazyObject"):
        write_form.delay({"user": SimpleLazyObject(pytest.fail)})


def test_giving_up_inside_a_group_rolls_back_and_is_the_failure_of_the_handle(work):
    with suppress(ExceptionGroup):
        write_and_give_up.options(key=1).delay()
    work()
    assert (write_and_give_up.handle(1).failure().message, texts()) == ("closed", [])


def test_an_async_job_uses_the_orm_and_enqueues(work):
    handle = async_to_sync(write_later.adelay)("a")
    work()
    assert texts() == ["a", "after a"]
    assert handle.result() == Finished(Entry.objects.get(text="a").pk)


def test_adelay_joins_the_transaction_around_async_code(work):
    with suppress(KeyError), transaction.atomic():
        async_to_sync(write.adelay)("rolled back")
        raise KeyError
    work()
    assert texts() == []


def test_an_atomic_job_commits_with_what_it_enqueues_whatever_it_returns(work):
    handle = write_once.delay("a")
    with suppress(LookupError):
        write_once.delay("b", fail=True)
    work()
    assert texts() == ["a", "after a"]
    assert handle.status().state == "finished"


def test_a_model_instance_or_a_queryset_is_refused_at_any_depth(work):
    entry = Entry.objects.create(text="a")
    with pytest.raises(NotEncodable, match=r"'text'\[0\]\['a'\] .* Entry.*its primary key"):
        write.delay([{"a": entry}])
    with pytest.raises(NotEncodable, match="queryset: pass a list of primary keys"):
        write.delay((1, Entry.objects.values_list("pk", flat=True)))
    with pytest.raises(NotEncodable, match="SimpleLazyObject"):
        write.delay(SimpleLazyObject(lambda: entry))
    assert client.workflows() == []


def test_a_lazy_string_is_translated_for_the_caller(work):
    with translation.override("de"):
        write.delay(gettext_lazy("Monday"))
    write.delay(mark_safe("<b>"))
    work()
    assert texts() == ["<b>", "Montag"]


def test_a_limit_function_that_no_worker_could_call_is_refused_in_the_caller(work):
    def limit():
        return Limit("entries", at_once=Entry.objects.count() + 1)

    with pytest.raises(Misconfigured, match="limit function of job limited queries the database"):
        job(write.func, name="limited", limit=limit).delay("a")
    assert (client.workflows(), texts()) == ([], [])


def test_job_has_to_be_above_atomic():
    with pytest.raises(Misconfigured, match="put @job above @atomic"):
        atomic(write)
    with pytest.raises(Misconfigured, match="would not be exactly-once"):
        job(name="wrapped")(transaction.atomic(write_once.func))


def test_an_atomic_job_is_an_atomic_step(settle, transactional_db):
    @job(name="count")
    @atomic
    def count(text):
        return Entry.objects.create(text=text).text

    @workflow
    def caller(run: BlockingRun):
        return run.step("count", count, "a")

    client.start(caller, 1)
    settle(caller)
    assert client.result(caller, 1) == Finished("a")


@pytest.mark.parametrize("_repeat", range(2))
def test_a_flush_frees_the_keys_of_the_setting(_repeat, monkeypatch, transactional_db):
    monkeypatch.setattr("django.conf.settings.DURABLE", {"EAGER": True}, raising=False)
    write.options(key=1).delay("a")
    assert texts() == ["a"]


@override_settings(DURABLE={"EAGER": True})
class EagerSetting(TestCase):
    def test_a_key_runs_once(self):
        for text in "aa":
            write.options(key=1).delay(text)
        assert texts() == ["a"]

    test_and_again_in_the_next_test = test_a_key_runs_once

    def test_an_exception_fails_the_test(self):
        with pytest.raises(LookupError), transaction.atomic():
            write_once.delay("a", fail=True)

    def test_a_retry_does_not_hide_an_error_that_broke_the_transaction_of_the_test(self):
        @job(name="duplicate", retry=Retry(attempts=3))
        def duplicate(pk: int):
            Entry.objects.create(pk=pk, text="b")

        with pytest.raises(IntegrityError):
            duplicate.delay(Entry.objects.create(text="a").pk)

    def test_the_list_of_a_block_has_only_committed_jobs(self):
        jobs = self.enterContext(eager())
        with transaction.atomic():
            kept = write.delay("kept")
            with suppress(KeyError), transaction.atomic():
                write.delay("rolled back")
                raise KeyError
            assert jobs == []
        assert jobs == [kept]

    def test_on_commit(self):
        with self.captureOnCommitCallbacks(execute=True) as hooks, transaction.atomic():
            transaction.on_commit(lambda: write.delay("hook"))
            write.delay("direct")
        assert (texts(), len(hooks)) == (["direct", "hook"], 1)

    async def test_async(self):
        await write_later.adelay("a")
        assert await Entry.objects.acount() == 2

    def test_the_worker_in_memory_comes_first(self):
        with InMemoryWorker(write) as worker:
            write.options(delay=timedelta(hours=1)).delay("a")
            worker.settle()
            assert texts() == []
            worker.advance(timedelta(hours=1))
        assert texts() == ["a"]


def test_the_calls_of_one_transaction_share_a_waiting_key(work):
    with transaction.atomic():
        with suppress(KeyError), transaction.atomic():
            write.options(waiting_key=1).delay("rolled back")
            raise KeyError
        write.options(waiting_key=1).delay("first")
        write.options(waiting_key=1).delay("joined")
    work()
    with transaction.atomic():
        write.options(waiting_key=1).delay("next")
    work()
    assert texts() == ["first", "next"]


@dataclass
class Existing:
    text: str

    def __post_init__(self):
        Entry.objects.get(text=self.text)


def copy_entry(entry: Existing) -> None:
    Entry.objects.create(text=f"copy of {entry.text}")


@pytest.mark.parametrize("function", [copy_entry, atomic(copy_entry)])
def test_the_constructor_of_an_argument_may_query(function, settle, transactional_db):
    copy = job(name="copy")(function)
    Entry.objects.create(text="a")
    handle = copy.delay(Existing("a"))
    settle(copy)
    assert (handle.result(), texts()) == (Finished(None), ["a", "copy of a"])


def start_blocking() -> None:
    current_store().start("independent/1")


async def start_async() -> None:
    await start(current_store(), "independent/1")


@pytest.mark.parametrize("mode", [nullcontext, eager, InMemoryWorker])
@pytest.mark.parametrize("function", [start_blocking, start_async])
def test_a_job_has_the_projects_store(function, mode, settle, transactional_db):
    starter = job(name="starter")(function)
    with mode(starter) if mode is InMemoryWorker else mode() as entered:
        starter.delay()
        entered.settle() if mode is InMemoryWorker else settle(starter)
        assert client.status("independent/1") is not None


@override_settings(DURABLE={"EAGER": True})
class TestListedCalls(TestCase):
    def test_the_list_follows_transactions_and_hooks(self):
        with eager(run=[]) as calls, self.captureOnCommitCallbacks(execute=True):
            with transaction.atomic():
                write.delay("kept")
                client.start_many(write, {1: {"text": "in bulk"}})
                transaction.on_commit(lambda: write.delay("by a hook"))
                with suppress(KeyError), transaction.atomic():
                    client.start(write, 2, {"text": "rolled back"})
                    raise KeyError
                assert calls == []
        assert [call.arguments["text"] for call in calls] == ["kept", "in bulk", "by a hook"]
        assert texts() == []

    def test_an_inner_worker_takes_the_starts(self):
        with eager(run=[]) as calls, InMemoryWorker(write) as worker:
            client.start(write, 1, {"text": "real"})
            worker.settle()
        assert (calls, texts()) == ([], ["real"])
