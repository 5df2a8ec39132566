"""`--queues`, and the warnings of `--queue`."""

import argparse
import os
import re
import sys
from datetime import timedelta

import pytest
from supervised import PATIENCE, supervised

from durable_core import Finished
from durable_core.errors import Misconfigured
from durable_flow import BlockingClient, worker
from durable_flow.worker._queue_flags import choose_queues

WAIT = timedelta(seconds=PATIENCE)
on_posix = pytest.mark.skipif(os.name != "posix", reason="the supervisor needs Linux or macOS")
on_linux = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has this feature")

PLAIN = """
import durable_core
from durable_flow import BlockingClient

job = BlockingClient("sqlite:///shop.db").job

def store():
    return durable_core.open("sqlite:///shop.db")
"""
JOBS = """
import logging
from datetime import timedelta
from durable_flow import current_store

@job(name="where", queue="mail")
async def where() -> str:
    return current_store().scheduler.queue

@job(name="tick", queue="clock", every=timedelta(seconds=1))
async def tick() -> None:
    logging.warning("tick in %s", current_store().scheduler.queue)
"""
SETTINGS = """
from datetime import timedelta
INSTALLED_APPS = ["durable_flow.django"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "site.db"}}
DURABLE = {
    "URL": "sqlite:///shop.db",
    "SCHEDULES": {"where": {"every": timedelta(days=1), "input": {}, "queue": "nightly"}},
}
"""


def parse(line):
    parser = argparse.ArgumentParser()
    worker.add_arguments(parser)
    worker.add_extra_arguments(parser)
    return parser.parse_args(["shop", *line.split()])


def command_in(folder, flags):
    (folder / "shop_jobs.py").write_text(PLAIN + JOBS)
    command = [sys.executable, "-m", "durable_flow.worker", "shop_jobs", *flags.split()]
    return supervised(folder, command, DURABLE_URL="sqlite:///shop.db")


@pytest.fixture
def client(tmp_path):
    with BlockingClient(f"sqlite:///{tmp_path}/shop.db") as client:
        yield client


def runs_in(client, queue):
    client.start(f"where/{queue}", {}, queue=queue)
    return client.result(f"where/{queue}", wait=WAIT) == Finished(queue)


@pytest.mark.parametrize("line", ["-Q a", "--queue a", "-Q a -Q a"])
def test_twin_one_queue_keeps_its_flags(line):
    assert parse(line).queue == "a"


def test_a_second_queue_is_refused_with_the_flag_for_both(capsys):
    with pytest.raises(SystemExit):
        parse("-Q a -Q b")
    advice = capsys.readouterr().err.rpartition("write ")[2]
    assert parse(advice).queues == ["a", "b"]


def test_a_list_as_one_queue_is_refused():
    with pytest.raises(Misconfigured, match="write --queues mail,clock"):
        worker.run(["missing"], queue="mail,clock")


@pytest.mark.parametrize("name", ["mail reports", "mail,reports", "*", "mail:3"])
def test_a_name_like_a_list_a_pattern_or_a_weight_is_refused(name):
    with pytest.raises(Misconfigured, match="has no patterns or weights"):
        choose_queues(None, ["shard-1", name])


@pytest.mark.parametrize("name", ['"mail', "mail'", '["mail"]', "$QUEUES", "%QUEUES%", "{{q}}"])
def test_what_no_shell_has_read_is_refused_unless_it_is_accepted(name, monkeypatch):
    for queue, queues in (name, None), (None, [name]), (name, ["mail"]):
        with pytest.raises(Misconfigured, match=r"variables are not expanded.*odd-names"):
            choose_queues(queue, queues)
    monkeypatch.setenv("DURABLE_ACCEPT", "odd-names")
    assert choose_queues(None, [name]) == [name]


@pytest.mark.parametrize(
    "names",
    [
        ["büro", "gpu+large", "eu/mail@2.1", "shard-1", "shop:mail"],
        ["default", "shard:1", "shard:2"],
        ["tenant:42"],
    ],
)
def test_twin_other_names_are_served(names):
    assert choose_queues(None, names) == names


def test_lists_add_up():
    assert parse("--queues a,b --queues=c").queues == ["a", "b", "c"]


@pytest.mark.parametrize("queues", ["a,,b", "", [], ["a", 1]])
def test_wrong_names_are_refused_before_the_import(queues):
    with pytest.raises(Misconfigured, match="--queues takes names such as mail,reports"):
        worker.run(["missing"], queues=queues)


@pytest.mark.slow
@on_posix
@pytest.mark.parametrize(
    "flags", ["--app shop_jobs:store", pytest.param("--preload", marks=on_linux)]
)
def test_each_queue_has_its_jobs_and_schedules(tmp_path, client, flags):
    with command_in(tmp_path, f"-Q x --queues mail,clock {flags}") as running:
        assert runs_in(client, "mail")
        assert runs_in(client, "x")
        running.wait_for("tick in clock")
        assert running.stop() == 0
    assert "--queue" not in running.log


@pytest.mark.slow
@on_posix
def test_django_logs_the_flag_that_serves_everything(tmp_path, client):
    (tmp_path / "shop_jobs.py").write_text(f"from durable_flow.django import job\n{JOBS}")
    (tmp_path / "site_settings.py").write_text(SETTINGS)
    command = [
        sys.executable,
        "-m",
        "django",
        "durable_worker",
        "shop_jobs",
        "--settings=site_settings",
    ]
    with supervised(tmp_path, [*command, "-Q", "mail"]) as running:
        running.wait_for(" runs ")
    advice = re.search(r"all declared jobs, write (.*)", running.log)[1]
    assert advice == "--queues mail,clock,default,nightly"
    with supervised(tmp_path, [*command, *advice.split()]) as running:
        running.wait_for("tick in clock")
        assert runs_in(client, "mail")
        assert client.status("schedule:where").other_queue == ""
        assert running.stop() == 0
    assert "--queue" not in running.log
    assert "left to the workers" not in running.log
