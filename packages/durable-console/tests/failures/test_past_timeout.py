"""A thread past its timeout is shown by id, on each store, and only while it runs."""

import asyncio
import subprocess
import sys
from urllib.parse import unquote

import pytest
from click.testing import CliRunner

import durable_core
from asking import ask, console
from durable_conformance.servers._server import wait_until
from durable_console._cli import main
from durable_flow.blocking import BlockingClient

pytestmark = pytest.mark.slow

TASKS = """
import time
from datetime import timedelta
from pathlib import Path

from durable_flow import workflow
from durable_flow.blocking import BlockingClient

TIMEOUT = timedelta(seconds=1)

def hang(until: str) -> None:
    while not Path(until).exists():
        time.sleep(0.02)

@BlockingClient("sqlite:///unused.db").job(name="convert", timeout=TIMEOUT)
def convert():
    hang("never")

@workflow
def scan(run) -> None:
    run.step("<read>", hang, "go on", timeout=TIMEOUT)
    run.step("slow", hang, "never")
"""
BOTH = {"convert/1", "scan/1"}


def command(url, *arguments):
    return CliRunner().invoke(main, arguments, env={"DURABLE_URL": url}).output


def page(url, path):
    async def read():
        async with durable_core.open(url) as store:
            return (await ask(console(store), path)).text

    return asyncio.run(read())


def listed_as_overdue(url):
    lines = command(url, "list", "--stuck").splitlines()
    return {one for one in BOTH for line in lines if one in line and "past the timeout" in line}


def assert_shown(url, overdue):
    wait_until(lambda: listed_as_overdue(url) == overdue, f"{overdue} are listed", 60)
    doctor, overview = command(url, "doctor"), page(url, "/overview")
    finding = "".join(doctor.partition("past its timeout")[2:]).partition(";")[0]
    section = overview.partition('id="overdue"')[2].partition("</section>")[0]
    for one in BOTH:
        shown, on_page = command(url, "show", one), page(url, f"/workflow?id={one}")
        places = [
            one in finding,
            f"id={one}" in unquote(section),
            "past the timeout" in shown,
            "--kill-after" in shown,
            "past the timeout" in on_page,
            "<code>--kill-after</code>" in on_page,
        ]
        assert places == [one in overdue] * 6
    assert "<read>" not in overview


def test_it_is_shown_until_it_ends_or_its_process_is_gone(url, tmp_path):
    (tmp_path / "tasks.py").write_text(TASKS)
    with BlockingClient(url) as client:
        client.start_many(dict.fromkeys(BOTH))
    arguments = ["-m", "durable_flow.worker", "tasks", "--store", url, "--option=lease=5"]
    with subprocess.Popen([sys.executable, *arguments], cwd=tmp_path) as worker:
        try:
            assert_shown(url, BOTH)
            (tmp_path / "go on").touch()
            assert_shown(url, {"convert/1"})
        finally:
            worker.kill()
    assert_shown(url, set())
