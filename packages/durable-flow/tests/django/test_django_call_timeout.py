"""`DURABLE["CALL_TIMEOUT"]`: a request does not wait for an unavailable store."""

import django
import pytest
from django_project import Project

from durable_conformance import servers
from durable_flow.blocking import BlockingClient

pytestmark = pytest.mark.slow

TESTS = """
from datetime import timedelta
from django.test import SimpleTestCase, override_settings
from durable_core.errors import Misconfigured
from durable_flow.django import job

@job(name="fill")
def fill(): ...

class Test(SimpleTestCase):
    def test_delay_gives_up(self):
        with override_settings(DURABLE={"URL": URL, "CALL_TIMEOUT": timedelta(seconds=0.2)}):
            self.assertRaisesRegex(TimeoutError, "call timeout of 0.2 s", fill.delay)

    def test_a_number_is_refused(self):
        with override_settings(DURABLE={"URL": URL, "CALL_TIMEOUT": 2}):
            self.assertRaisesRegex(Misconfigured, "timedelta", fill.delay)
"""


def test_delay_gives_up_on_a_server_that_is_frozen(url_for, tmp_path):
    project = Project(tmp_path, url_for("pysqlite"))
    with servers.redis() as server, server.paused():
        project.write({"shop/tests.py": f"URL = {server.url!r}\n{TESTS}"})
        project.manage("test")
    assert "Ran 2 tests" in project.log


TESTS_OF_TASKS = """
import uuid
from datetime import timedelta
from django.test import SimpleTestCase, override_settings
from durable_flow.django.tasks import DurableBackend

class Test(SimpleTestCase):
    def test_get_result_gives_up(self):
        backend = DurableBackend("default", {})
        with override_settings(DURABLE={"URL": URL, "CALL_TIMEOUT": timedelta(seconds=0.2)}):
            with self.assertRaisesRegex(TimeoutError, "call timeout of 0.2 s"):
                backend.get_result(str(uuid.uuid4()))
"""


@pytest.mark.skipif(django.VERSION < (6,), reason="django.tasks needs Django 6")
def test_get_result_of_a_task_gives_up_on_a_server_that_is_frozen(url_for, tmp_path):
    project = Project(tmp_path, url_for("pysqlite"))
    with servers.redis() as server, server.paused():
        project.write({"shop/tests.py": f"URL = {server.url!r}\n{TESTS_OF_TASKS}"})
        project.manage("test")
    assert "Ran 1 test" in project.log


START_WORKER = """
from datetime import timedelta
from unittest import mock
from django.core.management import call_command
from django.test import override_settings

with override_settings(DURABLE={"CALL_TIMEOUT": timedelta(microseconds=1)}):
    with mock.patch("durable_flow.worker.run", autospec=True) as run:
        call_command("durable_worker", "shop.tasks")
run.assert_called_once()
print("the worker", "has started")
"""


def test_a_worker_may_take_longer_to_connect(url_for, tmp_path):
    project = Project(tmp_path, url_for("pysqlite"))
    with BlockingClient(project.url) as client:
        client.connect()  # creates the store's tables
    project.manage("shell", "-c", START_WORKER)
    assert "the worker has started" in project.log
