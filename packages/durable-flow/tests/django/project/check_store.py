"""The store in the test database. Each test finds it empty, because `flush` has run."""

import logging

import pytest
from asgiref.sync import async_to_sync
from console_forms import delete_book
from django.core.management import call_command
from django.db import IntegrityError, connection, connections, transaction
from django.test import Client
from ledger.models import Entry
from ledger.workflows import book, write
from psycopg import sql
from psycopg.conninfo import conninfo_to_dict

from durable_core import Finished
from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow.django import atomic, client, store_url
from durable_flow.django._settings import _postgres_url
from durable_flow.runtime import start

pytestmark = pytest.mark.django_db(transaction=True, databases="__all__")


def ids():
    return [listed.workflow for listed in client.workflows()]


@pytest.fixture
def ending(settle):
    def run(function, **options):
        @workflow
        def one(run) -> object:
            return run.step("step", atomic(function), returns=object, **options)

        client.start(one, 1)
        settle(one)
        return client.result(one, 1)

    return run


def test_the_client_joins_the_transaction():
    client.start(book, "outside", "a")
    with transaction.atomic():
        client.start(book, "committed", "a")
        with transaction.atomic():
            client.start(book, "savepoint", "a")
            transaction.set_rollback(True)
        assert ids() == ["book/outside"]
    with pytest.raises(LookupError), transaction.atomic():  # noqa: PT012
        client.start(book, "rolled back", "a")
        raise LookupError
    assert ids() == ["book/committed", "book/outside"]


def test_a_transaction_in_another_database_is_refused():
    with transaction.atomic(using="other"), pytest.raises(Misconfigured, match="on_commit"):
        client.start(book, 1, "a")
    assert ids() == []


def test_a_blocking_call_in_the_event_loop_is_refused():
    async def view():
        client.start(book, 1, "a")

    with pytest.raises(Misconfigured, match="running event loop"):
        async_to_sync(view)()


def test_joined_needs_an_atomic_block():
    with pytest.raises(Misconfigured, match=r"transaction\.atomic"):
        client.joined(connection).start(book, 1, "a")


def test_a_step_may_nest_savepoints_other_steps_and_starts(ending):
    def nests():
        write("a")
        with pytest.raises(IntegrityError):
            write("a")
        client.start("other/1")
        return Entry.objects.using("other").count()

    assert ending(nests) == Finished(0)
    assert Entry.objects.count() == 1
    assert ids() == ["one/1", "other/1"]


def test_a_hook_that_raises_after_the_commit_keeps_the_result(ending):
    def with_hook():
        transaction.on_commit(lambda: 1 / 0)
        return write("a")

    assert ending(with_hook, failures=(ZeroDivisionError,)) == Finished("a")
    assert Entry.objects.count() == 1


def hides_an_error():
    with pytest.raises(IntegrityError):
        Entry.objects.create(text="a")


def writes_elsewhere_after_comments():
    with connections["other"].cursor() as cursor:
        cursor.execute(f"/* a */ -- b\nDELETE FROM {Entry._meta.db_table}")


def hides_a_write_elsewhere():
    with pytest.raises(Misconfigured):
        Entry.objects.using("other").create()


def runs_a_script_elsewhere():
    with connections["other"].cursor() as cursor:
        cursor.executescript(f"INSERT INTO {Entry._meta.db_table} (text) VALUES ('a')")


MISTAKES = {
    "commit": (transaction.commit, "tried to end its transaction"),
    "SQL commit": (lambda: connection.cursor().execute("COMMIT"), "tried to end its transaction"),
    "set_rollback": (lambda: transaction.set_rollback(True), "tried to end its transaction"),
    "hidden error": (hides_an_error, "catch errors around"),
    "other alias": (lambda: Entry.objects.using("other").create(), "the database 'other'"),
    "other alias after comments": (writes_elsewhere_after_comments, "the database 'other'"),
    "other alias, hidden": (hides_a_write_elsewhere, "the database 'other'"),
    "other alias by a script": (runs_a_script_elsewhere, "the database 'other'"),
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_wrong_use_commits_nothing(ending, mistake):
    make_mistake, advice = MISTAKES[mistake]

    def careless():
        write("a")
        make_mistake()

    assert advice in ending(careless).reason
    assert not Entry.objects.exists()
    assert not Entry.objects.using("other").exists()


def copies(cursor):
    with cursor.copy("COPY ledger_entry (text) FROM STDIN") as copy:
        copy.write_row(["copied"])


INSERT = "INSERT INTO ledger_entry (text) VALUES ('b')"
POSTGRES_WRITES = {
    "COPY": copies,
    "composed": lambda cursor: cursor.execute(sql.SQL("{}").format(sql.SQL(INSERT))),
    "bytes": lambda cursor: cursor.execute(INSERT.encode()),
    "second statement": lambda cursor: cursor.execute(f"SELECT 1; {INSERT}"),
    "block": lambda cursor: cursor.execute(f"DO $$ BEGIN {INSERT}; END $$"),
    "function": lambda cursor: cursor.execute("SELECT nextval('ledger_entry_id_seq')"),
    "callproc": lambda cursor: cursor.callproc("nextval", ["ledger_entry_id_seq"]),
}
on_postgres = pytest.mark.skipif(connection.vendor != "postgresql", reason="needs Postgres")


@on_postgres
@pytest.mark.parametrize("kind", POSTGRES_WRITES)
def test_any_write_to_another_postgres_alias_is_refused(ending, kind):
    def careless():
        with connections["mirror"].cursor() as cursor:
            POSTGRES_WRITES[kind](cursor)

    assert "the database 'mirror'" in ending(careless).reason
    assert not Entry.objects.exists()


@on_postgres
def test_reads_of_another_postgres_alias_work(ending):
    def reads():
        entries = Entry.objects.using("mirror").values_list("text", flat=True)
        with transaction.atomic(using="mirror"), transaction.atomic(using="mirror"):
            texts = [*entries.iterator()]
        texts += [*entries.iterator(), *entries]
        statement = "COPY ledger_entry (text) TO STDOUT"
        with connections["mirror"].cursor() as cursor, cursor.copy(statement) as copy:
            return texts + [text for (text,) in copy.rows()]

    write("a")
    assert ending(reads) == Finished(["a"] * 4)


def test_a_method_is_a_step(settle):
    class Ledger:
        prefix = "line"

        @atomic
        def add(self, text: str) -> str:
            return write(f"{self.prefix} {text}")

    @workflow
    def adds(run) -> str:
        return run.step("add", Ledger().add, "a")

    client.start(adds, 1)
    settle(adds)
    assert client.result(adds, 1) == Finished("line a")
    assert Ledger().add("b") == "line b"
    assert Entry.objects.count() == 2


def test_migrate_keeps_the_workflows_and_flush_asks(monkeypatch):
    client.start(book, 1, "a")
    call_command("migrate", verbosity=0)
    monkeypatch.setattr("builtins.input", lambda _: "no")
    call_command("flush", verbosity=0)
    assert ids() == ["book/1"]
    monkeypatch.setattr("builtins.input", lambda _: "yes")
    call_command("flush", verbosity=0)
    assert ids() == []


def test_wrong_settings_are_named(settings):
    settings.DURABLE = {"DATABASES": "default"}
    with pytest.raises(Misconfigured, match="has the key 'DATABASES'"):
        store_url()
    settings.DURABLE = {"DATABASE": "other"}
    with pytest.raises(Misconfigured, match="InMemoryWorker"):
        store_url()


def test_the_url_of_postgres_keeps_every_setting():
    database = {
        "NAME": "a/b?",
        "USER": "a@b",
        "PASSWORD": "p:/@%# é",
        "HOST": "/run/p g",
        "PORT": 1,
    }
    options = {"sslmode": "require", "pool": True, "assume_role": "the app"}
    assert conninfo_to_dict(_postgres_url(database | {"OPTIONS": options})) == {
        "dbname": "a/b?",
        "user": "a@b",
        "password": "p:/@%# é",
        "host": "/run/p g",
        "port": "1",
        "sslmode": "require",
        "options": "-c role=the\\ app",
    }


def test_the_console_is_for_staff(django_user_model):
    browser = Client()
    assert browser.get("/durable/overview").url.startswith("/accounts/login/?next=")
    browser.force_login(django_user_model.objects.create_user("ada"))
    assert browser.get("/durable/overview").status_code == 403
    assert browser.post("/durable/cancel").status_code == 403


def test_staff_manage_workflows_under_their_name(admin_user, caplog):
    caplog.set_level(logging.INFO, "durable_console.audit")
    client.start(book, 1, "a")
    browser = Client(enforce_csrf_checks=True)
    browser.force_login(admin_user)
    assert browser.get("/durable/", follow=True).status_code == 200
    assert browser.get("/durable/console.css")["Content-Type"].startswith("text/css")
    assert b"book/1" in browser.get("/durable/list").content

    assert delete_book(browser, "durable", "cross-site").status_code == 403
    assert delete_book(browser, "read-only", "same-origin").status_code == 403
    assert ids() == ["book/1"]
    assert delete_book(browser, "durable", "same-origin").status_code == 303
    assert ids() == []
    assert "admin" in caplog.text


def test_the_console_says_what_is_backed_up_and_why(admin_client):
    client.call(lambda store: start(store, "send/1", queue="mail"))
    for page in "overview", "names", "list?name=send&queue=mail&state=due":
        assert b"the queue mail has no worker" in admin_client.get(f"/durable/{page}").content
    for page in "workers", "schedules":
        assert admin_client.get(f"/durable/{page}").status_code == 200


def test_the_console_under_asgi(admin_user, async_client):
    client.start(book, 1, "a")
    async_client.force_login(admin_user)
    assert b"book/1" in async_to_sync(async_client.get)("/durable/list").content


def test_the_client_shows_committed_runs_also_inside_a_transaction():
    client.start(book, 1, "a", tags={"customer": 42})
    with transaction.atomic():
        client.start(book, 2, "b", tags={"customer": 42})
        assert [run.key for run in client.runs(book)] == ["1"]
        assert client.describe(book, 2) is None
        assert client.calls(book, 1) == []
    page = client.runs(book, tags={"customer": 42}, status="open", values=True)
    assert [run.input for run in page] == ["b", "a"]
    assert client.describe(book, 2) == page[0]
