"""A task of `django.tasks` that fails because its worker is being stopped."""

from datetime import timedelta

import django
import pytest
from django_project import PATIENCE, Project

from durable_conformance.servers._server import wait_until
from durable_core import Finished
from durable_flow.blocking import BlockingClient

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(django.VERSION < (6,), reason="django.tasks needs Django 6"),
]

TASKS = """
import time
from pathlib import Path
from django.tasks import task

@task
def convert():
    if Path("began").exists():
        return "converted"
    Path("began").touch()
    while "the shutdown waits" not in Path("log").read_text():
        time.sleep(0.01)
    raise OSError("its program was stopped")
"""


def test_it_runs_again(url_for, tmp_path):
    project = Project(tmp_path, url_for("pysqlite"))
    project.write({"shop/tasks.py": TASKS})
    with (tmp_path / "settings.py").open("a") as settings:
        settings.write(
            "TASKS = {'default': {'BACKEND': 'durable_flow.django.tasks.DurableBackend'}}"
        )
    with BlockingClient(project.url) as client:
        client.connect()  # creates the store's tables
    project.manage("shell", "-c", "from shop.tasks import convert; convert.enqueue()")
    with project.worker():
        wait_until((tmp_path / "began").exists, "the task has begun", PATIENCE)
    with project.worker(), BlockingClient(project.url) as client:
        (task,) = client.workflows(prefix="django-task/")
        ended = client.result(task.workflow, wait=timedelta(seconds=PATIENCE))
    assert ended == Finished("converted")
    assert "does not count, and runs again" in project.log
