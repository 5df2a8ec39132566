"""The backup job of the SQLite guide, in a real worker beside two processes that keep writing."""

import os
import re
import shutil
import sqlite3
import subprocess
import sys
from contextlib import ExitStack, closing, suppress
from datetime import timedelta

import pytest
from supervised import PATIENCE, supervised

from durable_conformance.servers._server import wait_until
from durable_core import Finished
from durable_flow import BlockingClient
from examples.tests.pages import GUIDE, Page, blocks_of

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.name != "posix", reason="Windows has no SIGTERM to stop a worker"),
]

PAGE = GUIDE / "sqlite.md"
WAIT = timedelta(seconds=PATIENCE)

# It opens and closes its store again and again, which deletes the log of a worker without locks.
WRITER = """
import itertools, os, sys
from datetime import timedelta
from durable_flow import BlockingClient

client = BlockingClient("shop.db", queue="orders", busy_timeout=timedelta(minutes=1))
for number in itertools.count():
    client.start(f"order/{sys.argv[1]}-{number}", None)
    print(f"order/{sys.argv[1]}-{number}", flush=True)
    if number % 5 == 0:
        client.close()
    if os.path.exists("stop"):
        break
"""


def acknowledged(folder):
    """Returns the workflows whose starts have returned. The last line may be incomplete."""
    texts = [(folder / name).read_text() for name in ("one", "two")]
    return [text.split("\n")[:-1] for text in texts]


def missing_in(file, workflows):
    with closing(sqlite3.connect(file)) as connection:
        assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
    with BlockingClient(file) as client:
        return [one for each in workflows for one in each if client.status(one) is None]


def check_ends_well(process):
    assert process.wait(PATIENCE) == 0


def back_up(folder, key):
    with BlockingClient(folder / "shop.db", busy_timeout=WAIT) as client:
        client.start(f"back_up/{key}", {})
        assert client.result(f"back_up/{key}", wait=WAIT) == Finished(None)


def test_the_backup_job_runs_beside_two_busy_writers(tmp_path):
    (job,) = blocks_of(PAGE)
    (tmp_path / "shop.py").write_text(job)
    command = [sys.executable, "-m", "durable_flow.worker", "shop", "--store", "shop.db"]
    with supervised(tmp_path, command) as worker:
        with ExitStack() as writers:
            for name in "one", "two":
                output = writers.enter_context((tmp_path / name).open("w"))
                program = [sys.executable, "-c", WRITER, name]
                writer = subprocess.Popen(program, cwd=tmp_path, stdout=output)
                writers.callback(check_ends_well, writer)
                writers.callback((tmp_path / "stop").touch)
            wait_until(lambda: all(acknowledged(tmp_path)), "both are writing", PATIENCE)
            for key in range(5):
                before_backup = acknowledged(tmp_path)
                back_up(tmp_path, key)
        assert worker.stop() == 0
    assert missing_in(tmp_path / "shop.db", acknowledged(tmp_path)) == []
    assert [one.name for one in (tmp_path / "backups").iterdir()] == ["shop.db"]

    # The restore, as the guide has it
    (tmp_path / "old").mkdir()
    for name in "shop.db", "shop.db-wal", "shop.db-shm":
        with suppress(FileNotFoundError):
            (tmp_path / name).rename(tmp_path / "old" / name)
    shutil.copy(tmp_path / "backups" / "shop.db", tmp_path / "shop.db")
    assert missing_in(tmp_path / "shop.db", before_backup) == []
    with supervised(tmp_path, command) as worker:
        back_up(tmp_path, "after the restore")
        assert worker.stop() == 0


def test_a_missing_database_replaces_no_backup(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    backup = tmp_path / "backups" / "shop.db"
    backup.parent.mkdir()
    backup.write_text("the last backup")
    with pytest.raises(subprocess.CalledProcessError):
        Page("sqlite")["back_up"]()
    assert (list(backup.parent.iterdir()), backup.read_text()) == ([backup], "the last backup")


def check_of_the_guide(folder):
    (program,) = re.findall(r'^python -c "(.*)"$', PAGE.read_text(), re.MULTILINE)
    command = [sys.executable, "-c", program]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True).stdout


def test_the_backup_and_the_check_keep_the_log_of_a_process_without_locks(tmp_path, monkeypatch):
    """As the page shows them, beside a process that has archived its folder."""
    monkeypatch.chdir(tmp_path)
    with BlockingClient(tmp_path / "shop.db") as client:
        client.start("order/before", None)
        for file in tmp_path.glob("shop.db*"):
            file.read_bytes()
        Page("sqlite")["back_up"]()
        assert check_of_the_guide(tmp_path) == "[('ok',)]\n"
        client.start("order/after", None)
    assert missing_in(tmp_path / "backups" / "shop.db", [["order/before"]]) == []
    assert missing_in(tmp_path / "shop.db", [["order/before", "order/after"]]) == []


def test_the_check_tells_an_intact_file_from_a_corrupt_one(tmp_path):
    assert check_of_the_guide(tmp_path) == ""  # there is no file, and it makes none
    with BlockingClient(tmp_path / "shop.db") as client:
        client.start("order/1", None)
        assert check_of_the_guide(tmp_path) == "[('ok',)]\n"
    with (tmp_path / "shop.db").open("r+b") as file:
        file.seek(3 * 4096)
        file.write(b"\xff" * 4096)
    assert check_of_the_guide(tmp_path) != "[('ok',)]\n"
