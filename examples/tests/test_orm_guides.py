"""Follows the guides for Django, SQLAlchemy, FastAPI and jobs in an empty folder.

Each runs in an environment that has only what its install line names.
"""

import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest
from psycopg.conninfo import conninfo_to_dict

from durable_conformance.servers._server import wait_until
from examples.tests.chapters import chapter, files_up_to
from examples.tests.installing import install, requirements

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("curl"), reason="needs curl"),
    pytest.mark.skipif(not shutil.which("uv"), reason="installs with uv"),
]


def write(folder, code):
    """A block that begins with a file's name is that file, or its end."""
    if named := re.match(r"# (\S+\.py)(, at the end)?\n", code):
        with (folder / named[1]).open("a" if named[2] else "w") as file:
            file.write(code)


def curl(arguments, expected):
    """Repeats it until the server listens, and shows what the comment says."""

    def succeeds():
        command = [*arguments, "--fail", "--noproxy", "*"]
        ended = subprocess.run(command, capture_output=True, text=True)
        return ended.returncode == 0 and expected in ended.stdout

    wait_until(succeeds, f"{arguments} shows {expected}", 60)


@dataclass
class Project:
    """An empty folder and a Python."""

    folder: Path
    python: Path
    stack: ExitStack

    def execute(self, line):
        command, _, expected = line.partition("  # ")
        program, *arguments = shlex.split(command.removesuffix(" &"))
        installed = [self.python.with_name(program), *arguments]
        if program == "curl":
            curl([program, *arguments], expected)
        elif command.endswith(" &"):
            process = subprocess.Popen(installed, cwd=self.folder, start_new_session=True)
            self.stack.enter_context(process)
            self.stack.callback(os.killpg, process.pid, signal.SIGKILL)
        else:
            subprocess.run(installed, cwd=self.folder, check=True)

    def follow(self, guide, postgres=None):
        """`postgres` is the URL of a database that takes the place of Django's SQLite."""
        page = Path(f"docs/how-to/{guide}.md").read_text()
        with socket.create_server(("127.0.0.1", 0)) as free:
            page = page.replace("8000", str(free.getsockname()[1]))
        if postgres:
            page = on_postgres(page, postgres)
        for language, code in re.findall(r"```(\w+)\n(.*?)```", page, re.DOTALL):
            if language == "python":
                write(self.folder, code)
            elif language == "sh":
                for line in code.splitlines():
                    self.execute(line)


def on_postgres(page, url):
    """Changes the line whose comment says so."""
    options = conninfo_to_dict(url)
    database = {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": options.pop("dbname"),
        **{name.upper(): value for name, value in options.items()},
    }
    return re.sub(r".*# SQLite only", f"DATABASES['default'] = {database}", page)


@pytest.fixture
def project_for(tmp_path, tmp_path_factory):
    def make(framework, *tools, store="sqlite"):
        python = install(tmp_path_factory.mktemp("env"), [*requirements(framework, store), *tools])
        return Project(tmp_path, python, stack)

    with ExitStack() as stack:
        yield make


JOB_RECIPES = """# shop/tests.py, at the end
from datetime import timedelta
from unittest import mock

from asgiref.sync import sync_to_async

from durable_flow.django.testing import InMemoryWorker, simulate
from shop.tasks import collect, deliver, follow_rates
from shop.tasks import collect_all, on_change, on_invoice_due, reindex, remind, set_reminder, verify

DAY = timedelta(days=1)


class RecipeTest(TestCase):
    def check_move(self, first, second):
        user = User.objects.create(username="ada", email="ada@example.com")

        async def scenario(sim):
            began = sim.clock.now()
            for days in first, second:
                await sync_to_async(set_reminder)(user.pk, began + days * DAY)
                await sim.run(until=DAY)
            await sim.run(until=(second - 2.1) * DAY)
            assert not mail.outbox
            await sim.run(until=0.2 * DAY)
            assert mail.outbox or sim.cancelled
            mail.outbox.clear()
            await sim.run(until=9 * DAY)
            assert not mail.outbox
            await sync_to_async(set_reminder)(user.pk, sim.clock.now() + DAY)
            await sim.run(until=2 * DAY)
            assert mail.outbox or sim.cancelled

        simulate(scenario, [remind])

    def test_a_reminder_is_put_off(self):
        self.check_move(3, 5)

    def test_a_reminder_is_brought_forward(self):
        self.check_move(5, 3)

    def test_a_repeated_batch_collects_each_invoice_once(self):
        async def scenario(sim):
            charged = {}
            bank = sim.service(lambda one, key: charged.update({key: one}), raises=TimeoutError)
            with mock.patch("shop.tasks.charge", bank):
                for invoices in [1], [1, 2], [1], [1, 2]:
                    for _ in range(2):
                        await sync_to_async(collect_all)(invoices)
                    await sim.run(until=3 * DAY)
            assert sorted(charged.values()) == [1, 2] or (sim.cancelled and len(charged) == 1)

        simulate(scenario, [collect])

    def test_repeated_events_collect_once_and_index_once_for_each_burst(self):
        user = User.objects.create(username="ada")

        async def scenario(sim):
            with mock.patch("shop.tasks.charge") as charge:
                for invoices in [1, 1], [2, 1], [2, 1]:
                    for invoice in invoices:
                        await sync_to_async(on_invoice_due)(invoice)
                        await sync_to_async(on_change)(user)
                    assert len(await reindex.workflow.runs(sim.store, status="open")) == 1
                    await sim.run(until=3 * DAY)
            assert [call.args[0] for call in charge.call_args_list] == [1, 2]

        simulate(scenario, [collect, reindex], skip=["crash", "lost reply", "outage", "cancel"])

    def check_review(self, without_workers):
        async def scenario(sim):
            documents, review = {}, mock.Mock()
            with mock.patch.multiple(
                "shop.tasks",
                submit=sim.service(lambda user, one: documents.update({user: one}), raises=OSError),
                is_submitted=lambda user: user in documents,
                mail_admins=review,
            ):
                await verify.options(deadline=DAY).adelay(7, "passport")
                sim.clock.advance(without_workers)
                await sim.run(until=DAY)
            assert review.called != bool(documents)

        simulate(scenario, [verify])

    def test_a_document_is_submitted_or_reviewed(self):
        self.check_review(without_workers=DAY / 2)

    def test_a_missed_deadline_is_reviewed(self):
        self.check_review(without_workers=2 * DAY)

    def test_a_rate_changes_for_waiting_jobs_and_spares_other_tenants(self):
        def delivered_after(seconds, **loading):
            with mock.patch("shop.tasks.load_rates", **loading), follow_rates(None):
                worker.settle()
                for _ in range(seconds // 10):
                    worker.advance(timedelta(seconds=10))
            return sum(handle.result() is not None for handle in handles)

        with InMemoryWorker(deliver) as worker:
            handles = [deliver.delay("acme", event) for event in range(30)]
            other = deliver.delay("other", 1)
            assert delivered_after(30, return_value={"acme": 5}) == 5
            assert other.result() is not None
            assert delivered_after(60, return_value={"acme": 2}) == 7
            assert delivered_after(60, side_effect=OSError) == 9
            assert delivered_after(70, return_value={}) == 30
"""
MOVE_IN_THE_DATABASE = """# move.py
from datetime import timedelta

from django.contrib.auth.models import User
from django.utils.timezone import now

from durable_flow import Finished
from shop.tasks import remind, set_reminder

user = User.objects.create(username="ada")  # without an address, so no mail is sent
for days in 3, 5, 0:
    set_reminder(user.pk, now() + timedelta(days=days))
ended = remind.handle(f"waiting:{user.pk}").result(wait=timedelta(minutes=1))
assert ended == Finished(None), ended
"""
CLICKS_IN_A_TRANSACTION = """# clicks.py
from django.db import transaction

from durable_flow.django import client
from shop.workflows import Plan, subscription

client.start(subscription, "offer", Plan(1, cents=900))
for buyer in "ada", "bob", None:  # the calls of the recipe for an exact deadline
    with transaction.atomic():
        assert client.call(lambda store: store.scheduler.now()).tzinfo
        assert client.signal(subscription, "offer", "buyer", buyer, once="buyer").value == "ada"
"""
RETURNING_SUBSCRIBER = """# shop/tests.py, at the end
from mysite.urls import unsubscribe


class RecipeTest(TestCase):
    def test_each_subscription_is_billed_once(self):
        async def scenario(sim):
            for _subscription in range(2):
                for _click in range(2):
                    await self.async_client.post("/signup", {"email": "ada@example.com"})
                await sim.run(until=timedelta(days=1))
                await sync_to_async(unsubscribe)("ada@example.com")
            await sim.run(until=timedelta(days=40))
            invoices = await Invoice.objects.acount()
            assert invoices == 2 or (sim.cancelled and invoices == 1)

        simulate(scenario, [subscription])
"""


def test_the_guide_to_jobs_works_in_an_existing_project(project_for):
    project = project_for("Django")
    project.execute("python -m django startproject mysite .")
    project.execute("python manage.py startapp shop")
    write(project.folder, "# mysite/settings.py, at the end\nINSTALLED_APPS += ['shop']\n")
    project.follow("jobs")
    project.follow("rate-limits")
    write(project.folder, JOB_RECIPES)
    project.execute("python manage.py test shop.tests.RecipeTest")
    write(project.folder, MOVE_IN_THE_DATABASE)
    project.execute("python manage.py durable_worker &")
    project.execute("python manage.py shell -c 'import move'")


def test_the_guide_to_django_works_as_it_stands(project_for, postgres_database):
    """The guide to jobs has Django on SQLite."""
    project = project_for("Django", store="postgres")
    project.follow("django", postgres_database)
    project.execute("python manage.py check")  # the console was added last
    write(project.folder, CLICKS_IN_A_TRANSACTION)
    project.execute("python manage.py shell -c 'import clicks'")
    write(project.folder, RETURNING_SUBSCRIBER)
    project.execute("python manage.py test shop.tests.RecipeTest")


def test_the_chapter_on_production_works_as_it_stands(project_for, postgres_database, monkeypatch):
    project = project_for("FastAPI", store="postgres")
    monkeypatch.setenv("DURABLE_URL", postgres_database.replace(":", "+psycopg:", 1))
    for name, code in files_up_to(11).items():
        (project.folder / name).write_text(code)
    with socket.create_server(("127.0.0.1", 0)) as free:
        text = chapter(11).read_text().replace("8000", str(free.getsockname()[1]))
    script = re.findall(r"```sh\n(.*?)```", text, re.DOTALL)[1]
    server, worker, address, *requests = script.splitlines()
    container = shlex.join(json.loads(re.search(r"^CMD (.*)", text, re.MULTILINE)[1]))
    for line in server, worker, f"{container} &", *requests:
        project.execute(line.replace("$PURCHASE", address.removeprefix("PURCHASE=")))


AUTOGENERATE = """# autogenerate.py
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from shop import Base, engine

with engine.connect() as connection:
    context = MigrationContext.configure(connection)
    assert compare_metadata(context, Base.metadata) == []
"""


def test_the_guide_to_sqlalchemy_works_as_it_stands(project_for):
    project = project_for("Flask", "alembic")
    project.follow("sqlalchemy")
    # The processes of a preforking server would share a connection.
    project.execute("python -c 'import shop; assert shop.engine.pool.checkedin() == 0'")
    write(project.folder, AUTOGENERATE)
    project.execute("python autogenerate.py")
