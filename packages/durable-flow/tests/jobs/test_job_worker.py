"""The worker command finds the jobs of a module, and applies their `cron`."""

import logging
import sys

import pytest

from durable_core import Finished
from durable_flow.blocking import BlockingClient
from durable_flow.worker import main

CLIENT = """
from durable_flow.blocking import BlockingClient
client = BlockingClient("sqlite:///jobs.db")
import job_shop.mail
"""
MAIL = """
import functools, signal
from job_shop import client

def traced(function):
    return functools.wraps(function)(lambda: function())

@client.job
async def stop():
    signal.raise_signal(signal.SIGTERM)
    return "stopped"

@traced
@client.job(cron="@yearly")
def hidden(): ...

@client.job(cron="@yearly", queue="other")
def elsewhere(): ...
"""


@pytest.mark.parametrize(
    ("target", "schedules"),
    [("job_shop", ["job_shop.mail.hidden"]), ("job_shop.mail:stop", [])],
)
def test_the_command_runs_jobs(tmp_path, monkeypatch, request, target, schedules):
    (tmp_path / "job_shop").mkdir()
    (tmp_path / "job_shop/__init__.py").write_text(CLIENT)
    (tmp_path / "job_shop/mail.py").write_text(MAIL)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(logging, "basicConfig", lambda **_: None)
    for name in "DURABLE_APP", "DJANGO_SETTINGS_MODULE":
        monkeypatch.delenv(name, raising=False)
    for module in ("job_shop", "job_shop.mail"):
        request.addfinalizer(lambda module=module: sys.modules.pop(module, None))
    with BlockingClient("sqlite:///jobs.db") as client:
        client.start("job_shop.mail.stop/1")
        assert main([target, "--store", "sqlite:///jobs.db"]) == 0
        assert client.result("job_shop.mail.stop/1") == Finished("stopped")
        assert [one.name for one in client.schedules()] == schedules
