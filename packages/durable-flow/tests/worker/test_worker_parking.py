"""Plain workflows with `cached=True` under the worker command, beside ORMs and gevent."""

import sys
from datetime import timedelta

import pytest
from supervised import PATIENCE, supervised

from durable_conformance.servers._server import wait_until
from durable_core import Finished

pytestmark = pytest.mark.slow

APPLICATION = """
from durable_flow import workflow
from durable_flow.blocking import BlockingRun

def ask_django() -> None:
    from django.db import connection
    connection.cursor().execute("SELECT 1").close()

def ask_sqlalchemy() -> None:
    import sqlalchemy
    sqlalchemy.create_engine("sqlite://").connect().close()

@workflow(cached=True)
def review(run: BlockingRun, kind: str) -> int:
    print(f"<{kind}>", flush=True)
    if kind == "in steps":
        run.step("django", ask_django)
        run.step("sqlalchemy", ask_sqlalchemy)
    elif kind in ("django", "sqlalchemy"):
        globals()[f"ask_{kind}"]()
    for number in range(35):
        run.now(f"time {number}")
    if kind == "in with":
        with open(__file__):
            return run.awaiting("a", int) + run.awaiting("b", int)
    return run.awaiting("a", int) + run.awaiting("b", int)
"""
SETTINGS = """
INSTALLED_APPS = ["durable_flow.django"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "own.db"}}
"""
WORKER = "import sys; from durable_flow import worker; sys.exit(worker.main())"
COMMANDS = {
    "django": ["-m", "django", "durable_worker", "--takeover-after", "5s"],
    "gevent": ["-c", f"from gevent import monkey; monkey.patch_all(); {WORKER}"],
    "preload": ["-c", WORKER, "--preload"],
}
# How often the function is called. The first workflow imports its ORM.
CALLS = {"sqlalchemy": 3, "django": 3, "in with": 3, "in steps": 1}


def wait_for(client, workflow, key):
    def is_waiting():
        listed = client.status(workflow)
        return listed.state == "waiting" and listed.waiting[0].key == key

    wait_until(is_waiting, f"{workflow} waits for {key}", PATIENCE)


@pytest.mark.parametrize("name", COMMANDS)
def test_only_a_thread_without_a_connection_is_parked(project, name, monkeypatch):
    """RUN-BLOCKING-CACHED: and it does not keep the worker from stopping."""
    if name == "preload" and sys.platform != "linux":
        pytest.skip("--preload needs Linux")
    if name == "gevent":  # each greenlet sees the running event loop
        monkeypatch.setenv("DJANGO_ALLOW_ASYNC_UNSAFE", "1")
    (project.folder / "application.py").write_text(APPLICATION)
    (project.folder / "config.py").write_text(SETTINGS)
    arguments = ["application", "--settings", "config", "--store", project.url, "--grace", "600"]
    client = project.client
    with supervised(project.folder, [sys.executable, *COMMANDS[name], *arguments]) as running:
        for kind in CALLS:
            client.start(f"review/{kind}", kind)
            for key in "ab":
                wait_for(client, f"review/{kind}", key)
                client.signal(f"review/{kind}", key, 1)
            assert client.result(f"review/{kind}", wait=timedelta(seconds=PATIENCE)) == Finished(2)
        client.start("review/parked", "parked")
        wait_for(client, "review/parked", "a")
        assert running.stop() == 0
    assert {kind: running.log.count(f"<{kind}>") for kind in CALLS} == CALLS
    assert "left behind" not in running.log
