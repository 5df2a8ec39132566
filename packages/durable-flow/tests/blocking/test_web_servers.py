"""Django, Flask and FastAPI under real servers, with a start in a request."""

import json
import os
import shlex
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import timedelta
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pytest
from sqlalchemy import NullPool, create_engine, text

from durable_conformance.servers._server import wait_until
from durable_core import Finished
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Worker

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.name != "posix", reason="these servers fork")]

SITES = Path(__file__).parent / "sites"
UWSGI_PROGRAM = Path(sys.executable).with_name("uwsgi")  # a system's is for another Python
GUNICORN = "{python} -m gunicorn --no-control-socket -b fd://{fd} -t 100 {site}:wsgi"
UWSGI = "{uwsgi} --http-socket fd://{fd} --module {site}:wsgi --need-app --die-on-term -p 2"
SERVERS = {
    "gunicorn-threads": f"{GUNICORN} --threads 4",
    "gunicorn-gevent": f"{GUNICORN} -k gevent",
    "gunicorn-preload": f"{GUNICORN} -w 2 --preload",
    "gunicorn-gevent-preload": f"{GUNICORN} -k gevent --preload",
    "uwsgi": UWSGI,
    "uwsgi-master": f"{UWSGI} --master",
    "uwsgi-threads": f"{UWSGI} --master --threads 4",
    "uvicorn": "{python} -m uvicorn --fd {fd} {site}:asgi",
}
CASES = [
    ("django", "gunicorn-threads"),
    ("django", "gunicorn-gevent"),
    ("django", "gunicorn-preload"),
    ("django", "uwsgi-master"),
    ("django", "uvicorn"),
    ("flask", "gunicorn-gevent-preload"),
    ("flask", "uwsgi"),
    ("flask", "uwsgi-threads"),
    ("fastapi", "uvicorn"),
]


async def order(run):
    return 2 * await run.input(int)


@pytest.fixture
def url(tmp_path):
    return f"sqlite:///{tmp_path / 'shop.db'}"


@contextmanager
def serving(server, site, url, log):
    """Gives a function that gets a path. The server has to end at SIGTERM, without a traceback."""
    # uWSGI has a Python of its own, which takes everything but the standard library from this one
    standard = Path(os.__file__).parent
    paths = [p for p in sys.path if "-packages" in p or not Path(p).is_relative_to(standard)]
    environment = {**os.environ, "DATABASE_URL": url, "PYTHONPATH": os.pathsep.join(paths)}
    with socket.create_server(("127.0.0.1", 0)) as listener, log.open("w") as output:
        address = f"http://127.0.0.1:{listener.getsockname()[1]}"
        command = SERVERS[server].format(
            python=shlex.quote(sys.executable),
            uwsgi=shlex.quote(str(UWSGI_PROGRAM)),
            fd=listener.fileno(),
            site=f"{site}_site",
        )
        process = subprocess.Popen(
            shlex.split(command),
            cwd=SITES,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            pass_fds=[listener.fileno()],
            start_new_session=True,
        )

    def get(path):
        with build_opener(ProxyHandler({})).open(address + path, timeout=90) as response:
            return json.load(response)

    try:
        yield get
        process.terminate()
        process.wait(60)
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        print(log.read_text())
    assert "Traceback" not in log.read_text()
    assert "has not closed its store" not in log.read_text()


@pytest.mark.parametrize(("site", "server"), CASES)
def test_requests_start_workflows(site, server, url, tmp_path):
    """RUN-CLIENT-SERVER: also while another request waits for a result."""
    if server.startswith("uwsgi") and not UWSGI_PROGRAM.exists():
        pytest.skip("needs `uv pip install uwsgi`, which takes a C compiler and libpython")
    engine = create_engine(url, poolclass=NullPool)
    with engine.begin() as connection:
        connection.execute(text("CREATE TABLE orders (id integer)"))
    paths = [f"/{'join' if number % 2 else 'start'}/{number}" for number in range(1, 25)]
    with BlockingClient(url) as client, ThreadPoolExecutor(7) as pool:
        client.connect()
        with serving(server, site, url, tmp_path / "log") as get:
            waiting = pool.submit(get, "/wait/25")
            wait_until(lambda: waiting.done() or client.status("order/25"), "it waits", 90)
            assert list(pool.map(get, paths)) == [True] * 24
            client.call(lambda store: Worker(store).settle(order))
            assert waiting.result() == 50
        for number in range(25):
            ended = client.result(f"order/{number}", wait=timedelta(seconds=60))
            assert ended == Finished(2 * number)
    with engine.connect() as connection:
        assert connection.scalar(text("SELECT count(*) FROM orders")) == 12
