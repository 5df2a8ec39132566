"""Jobs in migrations, in parallel tests and in notebooks, and what `durable_worker` finds."""

from datetime import timedelta

import pytest
from django_project import PATIENCE, Project

from durable_core import Finished
from durable_flow.blocking import BlockingClient

pytestmark = pytest.mark.slow

JOB = """
from durable_flow.django import job

@job(name="fill")
def fill(): ...
"""
ENQUEUES_IN_MIGRATE = {
    "shop/tasks.py": JOB,
    "shop/models.py": """
        from django.db.models.signals import post_migrate
        from shop.tasks import fill

        def enqueue(sender, **_):
            if sender.label in ("shop", "durable"):  # before the store's receiver, and after it
                fill.options(key=sender.label).delay()

        post_migrate.connect(enqueue)
    """,
    "shop/migrations/__init__.py": "",
    "shop/migrations/0001_fill.py": """
        from django.db import migrations
        from shop.tasks import fill

        class Migration(migrations.Migration):
            operations = [
                migrations.RunSQL("CREATE TABLE note (id integer)"),
                migrations.RunPython(lambda apps, editor: fill.options(key="migration").delay()),
            ]
    """,
}


@pytest.fixture
def project(request, url_for, tmp_path):
    return Project(tmp_path, url_for(getattr(request, "param", "pysqlite")))


def enqueued(project):
    with BlockingClient(project.url, create=False) as client:
        return {one.workflow for one in client.workflows()}


@pytest.mark.parametrize("project", ["psycopg"], indirect=True)
def test_migrate_can_enqueue_on_an_empty_database(project):
    project.write(ENQUEUES_IN_MIGRATE)
    project.manage("migrate")
    assert enqueued(project) == {"fill/migration", "fill/shop", "fill/durable"}


def test_a_migration_that_enqueues_does_not_stop_tests_in_memory(project):
    tests = """
        from django.test import TransactionTestCase
        from durable_core.errors import Misconfigured
        from shop.tasks import fill

        class Test(TransactionTestCase):
            def test_a_job_of_the_test_is_still_refused(self):
                self.assertRaises(Misconfigured, fill.delay)
    """
    project.write(ENQUEUES_IN_MIGRATE | {"shop/tests.py": tests})
    project.manage("test")
    assert "Ran 1 test" in project.log
    assert "what a migration enqueues is discarded" in project.log


PARALLEL = {
    "manage.py": """
        import multiprocessing, sys
        from django.core.management import execute_from_command_line

        if __name__ == "__main__":
            multiprocessing.set_start_method(sys.argv[1])
            execute_from_command_line(["manage.py", "test", "--parallel", "2", "--noinput"])
    """,
    "shop/tests.py": """
        from django.db import connection
        from django.test import TransactionTestCase
        from shop.tasks import fill

        class First(TransactionTestCase):
            def test_it_has_the_migrated_tables_and_a_store(self):
                connection.cursor().execute("SELECT * FROM note")
                self.assertEqual(fill.delay().status().state, "due")

        class Second(First): ...
    """,
}


@pytest.mark.parametrize(
    ("project", "start_method"),
    [("pysqlite", "spawn"), ("psycopg", "fork")],
    indirect=["project"],
)
def test_each_process_of_parallel_tests_has_a_store(project, start_method):
    if "sqlite" in project.url:
        project.configure(TEST={"NAME": "test.sqlite3"})
    project.write(ENQUEUES_IN_MIGRATE | PARALLEL)
    project.run("manage.py", start_method)
    assert "Ran 2 tests" in project.log


NOTEBOOK = """
import asyncio, os, django
django.setup()
from django.core.management import call_command
from django.db import transaction
from durable_core.errors import Misconfigured
from durable_flow.django import client
from shop.tasks import fill

call_command("migrate")

async def enqueue(key):
    try:
        fill.options(key=key).delay()
    except Misconfigured:
        print(key, "is refused")

async def cell():
    await enqueue("without the switch")
    os.environ["DJANGO_ALLOW_ASYNC_UNSAFE"] = "true"
    await enqueue("alone")
    with transaction.atomic():
        await enqueue("joined")
    client.call(lambda store: enqueue("in the loop of the store"))

asyncio.run(cell())
"""


def test_djangos_switch_for_notebooks_allows_delay_in_an_event_loop(project):
    project.write({"shop/tasks.py": JOB})
    project.run("-c", NOTEBOOK)
    assert enqueued(project) == {"fill/alone", "fill/joined"}
    assert project.log.count("is refused") == 2


BROKEN = "import no_such_dependency\n"


@pytest.mark.parametrize(
    ("files", "arguments"),
    [
        (
            {"billing/jobs/__init__.py": "from . import a", "billing/jobs/a.py": BROKEN},
            ["--processes", "2"],
        ),
        (
            {
                "site-packages/billing/tasks/__init__.py": "from . import a",
                "site-packages/billing/tasks/a.py": BROKEN + JOB,
            },
            [],
        ),
        (
            {
                "site-packages/billing/tasks.py": BROKEN,
                "site-packages/mysite-1.dist-info/METADATA": "Name: mysite\nVersion: 1\n",
                "site-packages/mysite-1.dist-info/top_level.txt": "billing\nsettings\n",
            },
            [],
        ),
    ],
    ids=["package, with processes", "installed, with jobs", "installed with the settings"],
)
def test_an_import_error_of_the_project_stops_the_worker(project, files, arguments):
    project.configure(["shop", "billing"])
    project.write({"shop/tasks.py": JOB} | files)
    project.manage("durable_worker", *arguments, status=1)
    assert "ModuleNotFoundError: No module named 'no_such_dependency'" in project.log
    assert "is not searched" not in project.log


def declare(name, result):
    return (
        f"from durable_flow import workflow\n@workflow\ndef {name}(run) -> str: return {result!r}\n"
    )


def test_the_worker_runs_the_workflows_beside_jobs_and_warns_of_the_rest(project):
    """Pip has put `vendor` into `site-packages`, and `bundled` into the project's folder."""
    project.configure(["shop", "blog", "vendor", "bundled"])
    project.write(
        {
            "shop/workflows.py": declare("order", "workflows.py") + declare("refund", "imported"),
            "shop/tasks.py": "import shop.mail\nfrom shop.workflows import refund\n"
            + declare("album", "beside"),
            "shop/mail.py": JOB + declare("digest", "with a job"),
            "blog/jobs/__init__.py": "from . import feed\n",
            "blog/jobs/feed.py": declare("feed", "in a submodule"),
            "site-packages/vendor/tasks.py": BROKEN,
            "site-packages/vendor/workflows.py": BROKEN,
            "bundled/tasks.py": BROKEN,
            "bundled-1.dist-info/METADATA": "Name: bundled\nVersion: 1\n",
            "bundled-1.dist-info/RECORD": "bundled/tasks.py,,\n",
        }
    )
    with BlockingClient(project.url) as client:
        client.start("order/1")
        with project.worker():
            result = client.result("order/1", wait=timedelta(seconds=PATIENCE))
    assert result == Finished("workflows.py")
    assert " runs album, digest, feed, fill, order, refund on " in project.log
    assert project.log.count("is not searched for jobs") == 3
    assert "bundled.tasks is not searched for jobs" in project.log


@pytest.mark.parametrize("other", ["shop/workflows.py", "blog/jobs.py"])
def test_two_workflows_with_one_name_stop_the_worker(project, other):
    project.configure(["shop", "blog"])
    files = {"shop/tasks.py": JOB + declare("order", "one"), "blog/jobs.py": ""}
    project.write(files | {other: declare("order", "other")})
    project.manage("durable_worker", status=1)
    assert "CommandError: several workflows are called 'order'" in project.log


def test_the_worker_finds_a_later_version_beside_jobs(project):
    project.configure(["shop"])
    later = declare("order", "v2").replace("@workflow", "@workflow(version=2)")
    project.write({"shop/workflows.py": declare("order", "v1"), "shop/tasks.py": JOB + later})
    with BlockingClient(project.url) as client:
        client.start("order/1")
        with project.worker():
            assert client.result("order/1", wait=timedelta(seconds=PATIENCE)) == Finished("v2")


@pytest.mark.parametrize(
    ("imported", "message"),
    [
        (
            declare("order", "v2").replace("@workflow", "@workflow(version=2)"),
            "CommandError: version 2 of the workflow 'order' is imported, at shop.other:order",
        ),
        ("raise SystemExit", "CommandError: an import exits with 0, in line 1 of"),
    ],
    ids=["version", "exit"],
)
def test_the_worker_refuses_what_an_import_would_hide(project, imported, message):
    project.configure(["shop"])
    tasks = "import shop.other\n" + declare("order", "v1")
    project.write({"shop/tasks.py": tasks, "shop/other.py": imported})
    project.manage("durable_worker", "--burst", "--store", "own.db", status=1)
    assert message in project.log


FAILS_ONCE = """
import os
from django.db import migrations
from shop.tasks import fill

def enqueue(apps, editor):
    fill.options(key=1).delay()
    fill.options(waiting_key=1).delay()

def check(apps, editor):
    assert "MENDED" in os.environ

class Migration(migrations.Migration):
    operations = [migrations.RunPython(enqueue), migrations.RunPython(check)]
"""


@pytest.mark.parametrize("project", ["psycopg"], indirect=True)
def test_a_migration_that_fails_leaves_no_job_behind(project):
    project.write(
        {
            "shop/tasks.py": JOB,
            "shop/migrations/__init__.py": "",
            "shop/migrations/0001_fill.py": FAILS_ONCE,
        }
    )
    project.manage("migrate", "shop", status=1)
    assert enqueued(project) == set()
    project.manage("migrate", "shop", MENDED="1")
    assert len(enqueued(project)) == 2
