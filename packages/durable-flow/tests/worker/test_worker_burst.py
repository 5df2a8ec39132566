"""`--burst`, with real processes."""

import os
import sys
import time
from datetime import timedelta

import pytest
from supervised import FORK, supervised

from durable_conformance import servers
from durable_conformance.servers._server import wait_until
from durable_conformance.servers.fixtures import or_say_so
from durable_core import Finished
from durable_flow import BlockingClient

on_posix = pytest.mark.skipif(os.name != "posix", reason="the supervisor needs Linux or macOS")
on_linux = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has this feature")
slow = pytest.mark.slow

JOBS = """
import os, signal, time
from datetime import timedelta
from pathlib import Path
from durable_flow import BlockingClient, Retry

client = BlockingClient(os.environ["DURABLE_URL"])

@client.job(name="mail")
def mail(number: int) -> None:
    Path(f"mail {number}").touch()

@client.job(name="newsletter")
def newsletter() -> None:
    for number in range(6):
        mail.delay(number)

@client.job(name="flaky", retry=Retry(first=timedelta(hours=1), most=timedelta(hours=1)))
def flaky() -> None:
    raise ConnectionError

@client.job(name="meet")
def meet() -> None:
    Path(f"met {os.getpid()}").touch()
    while len(list(Path().glob("met *"))) < 2:
        time.sleep(0.01)

@client.job(name="invite")
def invite() -> None:
    while not Path("go").exists():
        time.sleep(0.01)
    time.sleep(1)  # for which the other process has nothing to do
    meet.delay()
    meet.delay()

@client.job(name="crash")
def crash() -> None:
    if not Path("crashed").exists():
        Path("crashed").touch()
        os.kill(os.getpid(), signal.SIGKILL)

@client.job(name="hang", timeout=timedelta(seconds=1))
def hang() -> None:
    time.sleep(600)

@client.job(name="neighbour")
def neighbour() -> None:
    if not Path("interrupted").exists():
        Path("interrupted").touch()
        time.sleep(600)

@client.job(name="hold")
def hold() -> None:
    Path("held").touch()
    while not Path("go").exists():
        time.sleep(0.01)
"""
TICK = """
@client.job(name="tick", every=timedelta(seconds=3))
def tick() -> None:
    Path("ticked").touch()
"""
SETTINGS = """
INSTALLED_APPS = ["durable_flow.django"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "site.db"}}
DURABLE = {"URL": "sqlite:///shop.db"}
"""


@pytest.fixture
def url(tmp_path):
    return f"sqlite:///{tmp_path}/shop.db"


def enqueue(url, *names, **options):
    with BlockingClient(url) as client:
        for name in names:
            client.start(f"{name}/1", {}, **options)


def burst(folder, url, flags="", source=JOBS, command=("durable_flow.worker",)):
    (folder / "shop_jobs.py").write_text(source)
    line = [sys.executable, "-m", *command, "shop_jobs", "--burst", *flags.split()]
    return supervised(folder, line, DURABLE_URL=url, PYTHONPATH=str(folder))


def mails(folder):
    return len(list(folder.glob("mail *")))


@pytest.mark.parametrize(
    "flags",
    [
        "",
        pytest.param("--queues default,other", marks=slow),
        pytest.param("--processes 2 --preload --max-runs 1", marks=[slow, on_linux]),
    ],
)
def test_it_runs_what_is_due_and_waits_for_no_retry(tmp_path, url, flags):
    enqueue(url, "newsletter", "flaky")
    enqueue(url, "hold", delay=timedelta(hours=1))
    with burst(tmp_path, url, flags) as command:
        assert command.wait() == 0
    assert mails(tmp_path) == 6


@slow
@pytest.mark.parametrize("server", ["postgres", "redis"])
def test_it_empties_a_server(tmp_path, request, server):
    if server == "postgres":
        url = request.getfixturevalue("postgres_database")
    else:
        url = request.getfixturevalue("own_redis").url
    enqueue(url, "newsletter", "flaky")
    with burst(tmp_path, url) as command:
        assert command.wait() == 0
    assert mails(tmp_path) == 6


@slow
def test_a_schedule_that_is_due_runs(tmp_path, url):
    def has_ticked():
        with burst(tmp_path, url, source=JOBS + TICK) as command:
            assert command.wait() == 0
        if (tmp_path / "ticked").exists():
            return True
        time.sleep(3)  # until its next time
        return False

    wait_until(has_ticked, "a burst has run the schedule", 60)


@slow
@on_posix
def test_it_works_in_django(tmp_path, url):
    (tmp_path / "shop_settings.py").write_text(SETTINGS)
    enqueue(url, "newsletter")
    django = ("django", "durable_worker", "--settings", "shop_settings")
    with burst(tmp_path, url, "--processes 1", command=django) as command:
        assert command.wait() == 0
    assert mails(tmp_path) == 6


@slow
@on_posix
def test_an_idle_process_stays_while_another_works(tmp_path, url):
    enqueue(url, "invite")
    with burst(tmp_path, url, f"{FORK} --processes 2 -c 1") as command:
        command.workers(2)
        (tmp_path / "go").touch()
        assert command.wait() == 0
    assert len(list(tmp_path.glob("met *"))) == 2


@slow
@on_posix
def test_after_a_crash_it_runs_the_rest_and_exits_with_an_error(tmp_path, url):
    enqueue(url, "crash", "newsletter")
    with burst(tmp_path, url, "--processes 1 -c 1") as command:
        assert command.wait() == 1
        assert command.log.endswith("during the burst\n")
    assert mails(tmp_path) == 6


@slow
@on_posix
def test_it_waits_for_a_job_that_a_hard_time_limit_has_interrupted(tmp_path, url):
    enqueue(url, "hang", "neighbour")
    with burst(tmp_path, url, f"{FORK} --kill-after 1 --grace 1") as command:
        assert command.wait() == 0
    with BlockingClient(url) as client:
        assert client.result("neighbour/1") == Finished(None)


@slow
@on_linux
def test_it_waits_for_a_takeover(tmp_path):
    with or_say_so(servers.redis()) as server:
        enqueue(server.url, "crash")
        with burst(tmp_path, server.url, "--processes 2 --preload --takeover-after 3") as command:
            assert command.wait() == 1
        with BlockingClient(server.url) as client:
            assert client.result("crash/1") == Finished(None)


@slow
def test_a_signal_ends_it_gracefully(tmp_path, url):
    enqueue(url, "hold")
    with burst(tmp_path, url) as command:
        wait_until((tmp_path / "held").exists, "the job runs", 60)
        command.process.terminate()
        (tmp_path / "go").touch()
        assert command.wait() == 0
    with BlockingClient(url) as client:
        assert client.result("hold/1") == Finished(None)


@slow
@pytest.mark.parametrize("flags", ["", pytest.param(f"{FORK} --processes 1", marks=on_posix)])
def test_a_store_that_goes_away_is_an_error(tmp_path, flags):
    with or_say_so(servers.redis()) as server:
        enqueue(server.url, "hold")
        with burst(tmp_path, server.url, f"{flags} --option lease=3s --grace 1") as command:
            wait_until((tmp_path / "held").exists, "the job runs", 60)
            server.kill()
            (tmp_path / "go").touch()
            assert command.wait() == 1
            assert "the store does not answer" in command.log.splitlines()[-1]
