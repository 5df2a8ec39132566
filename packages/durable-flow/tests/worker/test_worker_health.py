"""`--health`, on real processes."""

import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, closing
from datetime import timedelta
from http.client import HTTPConnection
from pathlib import Path

import pytest
from supervised import PATIENCE, Supervised, supervised

from durable_conformance import servers
from durable_conformance.servers._server import wait_until
from durable_conformance.servers.fixtures import or_say_so
from durable_core import Finished
from durable_core.errors import Misconfigured
from durable_flow import BlockingClient, worker
from durable_flow.runtime.worker._health import server as health_server
from durable_flow.runtime.worker._health.address import Address

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="they use --preload and /proc")
slow = pytest.mark.slow

HOST = "127.0.0.1"
APPLICATION = """
import os, subprocess, time
from concurrent.futures import Future
from datetime import timedelta
from pathlib import Path
import durable_core
from durable_flow import Retry, workflow

def wait_for_file(name: str) -> None:
    Path(f"waits for {name}").touch()
    while not Path(name).exists():
        time.sleep(0.02)

later = Future()  # `--preload` would wait for it if the probe's thread counted as the import's

if os.environ.get("SLOW_IMPORT"):
    wait_for_file("import")

@workflow
async def quick(run):
    return "done"

@workflow
async def slow(run):
    await run.step("wait", wait_for_file, "go")

@workflow
async def hangs(run):
    limit = timedelta(seconds=0.1)
    await run.step("wait", wait_for_file, "go", timeout=limit, retry=Retry(attempts=1))

@workflow
async def blocks(run):
    async def block() -> None:
        wait_for_file("go")
    await run.step("block", block)

def list_inherited() -> str:
    listing = "ls -l /proc/self/fd/"
    if (pid := os.fork()) == 0:
        links = [os.path.realpath(one) for one in Path("/proc/self/fd").iterdir()]
        Path("of fork").write_text(" ".join(links))
        os._exit(0)
    os.waitpid(pid, 0)
    of_program = subprocess.check_output(listing.split(), close_fds=False, text=True)
    return of_program + Path("of fork").read_text()

@workflow
async def inherits(run):
    return await run.step("list", list_inherited)

def open_store():
    return durable_core.open(os.environ["SHOP_URL"])
"""
HASTY = """
import os, sys
from durable_flow import worker
from durable_flow.runtime.worker._health import pulse, state

if os.environ.get("IMPATIENT"):
    pulse.INTERVAL, state._MAX_SILENCE = 0.1, 2
sys.exit(worker.main())
"""
# The store refuses work of the queue `mail`, as a read replica does of all. After a few refusals,
# by when the process has reported its phase, it leaves a file.
READ_ONLY = """
import os
from pathlib import Path
from durable_sqlite import SqliteDurable

begin, refusals = SqliteDurable.begin, []

async def begin_if_promoted(store, *args, **options):
    if store.scheduler.queue == "mail" and not Path("promoted").exists():
        refusals.append(None)
        if len(refusals) == 4:
            Path(f"refused {os.getpid()}").touch()
        raise OSError("the server is read-only")
    return await begin(store, *args, **options)

SqliteDurable.begin = begin_if_promoted
"""
SETTINGS = """
INSTALLED_APPS = ["durable_flow.django"]
DATABASES = {"default": %r}
"""


class Probed:
    """A folder with the application, and the port for its command."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.url = f"sqlite:///{folder / 'shop.db'}"
        with socket.create_server((HOST, 0)) as free:
            self.port: int = free.getsockname()[1]
        (folder / "shop.py").write_text(APPLICATION)
        (folder / "hasty.py").write_text(HASTY)

    def command(
        self, flags: str = "", *, program: str = "hasty.py", under: str = "", **environment: str
    ) -> AbstractContextManager[Supervised]:
        line = [*under.split(), sys.executable, *program.split(), "shop", *flags.split()]
        line += ["--health", str(self.port)]
        return supervised(self.folder, line, DURABLE_URL=self.url, **environment)

    def status(self, path: str) -> int | None:
        with closing(HTTPConnection(HOST, self.port, timeout=PATIENCE)) as connection:
            try:
                connection.request("GET", path)
                response = connection.getresponse()
            except ConnectionError:
                return None
            assert response.read() == b""
            return response.status

    def wait_for(self, *, live: int, ready: int) -> None:
        def has_come() -> bool:
            return (self.status("/live"), self.status("/ready")) == (live, ready)

        wait_until(has_come, f"/live is {live}, and /ready is {ready}", PATIENCE)

    def start(self, workflow: str) -> None:
        with BlockingClient(self.url) as client:
            client.start(workflow)

    def outcome(self, workflow: str) -> object:
        with BlockingClient(self.url) as client:
            client.start(workflow)
            return client.result(workflow, wait=timedelta(seconds=PATIENCE))

    def wait_for_file(self, name: str) -> None:
        wait_until((self.folder / name).exists, f"{name!r} exists", PATIENCE)

    def connect(self) -> socket.socket:
        return socket.create_connection((HOST, self.port), PATIENCE)

    def send(self, request: bytes) -> bytes:
        with self.connect() as client, client.makefile("rb") as response:
            client.sendall(request)
            return response.read()


@pytest.fixture
def probed(tmp_path: Path) -> Probed:
    return Probed(tmp_path)


@pytest.fixture
def answering(probed: Probed) -> Iterator[Probed]:
    with health_server.answering_probes(Address.parse(probed.port)):
        yield probed


@slow
@pytest.mark.parametrize("flags", ["", "--processes 2 --preload"])
def test_it_is_alive_throughout_and_ready_only_while_it_serves(probed: Probed, flags: str) -> None:
    with probed.command(f"{flags} --grace 600", SLOW_IMPORT="yes") as running:
        probed.wait_for_file("waits for import")
        assert (probed.status("/live"), probed.status("/ready")) == (200, 503)
        with probed.connect():  # `--preload` refuses the connections of an import, but not this
            (probed.folder / "import").touch()
            probed.wait_for(live=200, ready=200)
        assert running.log.count("runs blocks") == (2 if flags else 1)
        probed.start("slow/1")
        probed.wait_for_file("waits for go")
        running.process.terminate()
        probed.wait_for(live=200, ready=503)
        (probed.folder / "go").touch()
        assert running.wait() == 0
    assert "WARNING" not in running.log
    assert probed.status("/live") is None


@slow
@pytest.mark.parametrize("flags", ["", "--processes 2 --preload"])
def test_it_is_not_alive_while_one_event_loop_is_blocked(probed: Probed, flags: str) -> None:
    with probed.command(flags, IMPATIENT="yes"):
        probed.wait_for(live=200, ready=200)
        probed.start("blocks/1")
        probed.wait_for_file("waits for go")
        probed.wait_for(live=503, ready=503)
        (probed.folder / "go").touch()
        probed.wait_for(live=200, ready=200)


@slow
def test_a_stalled_worker_is_alive_and_not_ready(probed: Probed) -> None:
    with probed.command("--concurrency 1"):
        probed.wait_for(live=200, ready=200)
        probed.start("hangs/1")
        probed.wait_for(live=200, ready=503)
        (probed.folder / "go").touch()
        probed.wait_for(live=200, ready=200)


@slow
def test_it_is_not_ready_until_a_dead_process_is_replaced(probed: Probed) -> None:
    (probed.folder / "import").touch()
    with probed.command("--processes 2", SLOW_IMPORT="yes") as running:
        probed.wait_for(live=200, ready=200)
        (probed.folder / "import").unlink()
        os.kill(running.workers(2)[2], signal.SIGKILL)
        probed.wait_for(live=200, ready=503)
        (probed.folder / "import").touch()
        probed.wait_for(live=200, ready=200)


@slow
def test_it_stays_ready_while_processes_are_recycled(probed: Probed) -> None:
    with probed.command("--preload --max-runs 1") as running:
        probed.wait_for(live=200, ready=200)
        for number in range(3):
            probed.start(f"quick/{number}")

        def has_recycled() -> bool:
            assert probed.status("/ready") == 200
            return running.log.count(") is ready") > 3

        wait_until(has_recycled, "three processes are replaced", PATIENCE)


@slow
@pytest.mark.parametrize("flags", ["", "--preload"])
def test_no_subprocess_of_a_step_has_the_socket(probed: Probed, flags: str) -> None:
    with probed.command(flags):
        probed.wait_for(live=200, ready=200)
        sockets = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()]
        [inode] = [
            one[9] for one in sockets if one[1].endswith(f":{probed.port:04X}") and one[3] == "0A"
        ]
        outcome = probed.outcome("inherits/1")
        assert isinstance(outcome, Finished)
        assert f"socket:[{inode}]" not in str(outcome.value)
        assert probed.status("/ready") == 200


@slow
@pytest.mark.parametrize("way", ["url", "app", "django"])
def test_it_is_alive_in_an_outage_and_at_a_start_during_one(probed: Probed, way: str) -> None:
    with or_say_so(servers.postgres()) as server:
        probed.url = server.url
        command = probed.command()
        if way == "app":
            command = probed.command("--app shop:open_store --processes 1", SHOP_URL=server.url)
        elif way == "django":
            with BlockingClient(server.url) as client:
                client.connect()  # creates the store's tables
            command = in_django(probed, database_at(server.url))
        server.stop()
        with command as running:
            running.wait_for("the worker keeps trying")
            assert (probed.status("/live"), probed.status("/ready")) == (200, 503)
            server.start()
            probed.wait_for(live=200, ready=200)
            logged = running.log.count("WARNING")
            server.stop()
            running.wait_for("WARNING", logged + 1)
            assert (probed.status("/live"), probed.status("/ready")) == (200, 200)
            server.start()
            assert probed.outcome("quick/1") == Finished("done")
            assert running.stop() == 0


@slow
def test_it_is_not_ready_until_the_store_has_given_out_work(probed: Probed) -> None:
    (probed.folder / "hasty.py").write_text(READ_ONLY + HASTY)
    with probed.command("--processes 2 --preload --queues default,mail") as running:
        running.workers(2)
        wait_until(lambda: len(list(probed.folder.glob("refused *"))) == 2, "both ask", PATIENCE)
        assert (probed.status("/live"), probed.status("/ready")) == (200, 503)
        (probed.folder / "promoted").touch()
        probed.wait_for(live=200, ready=200)


@slow
def test_it_is_ready_if_one_queue_has_taken_all_its_room(probed: Probed) -> None:
    probed.start("slow/1")
    with probed.command("--concurrency 1 --queues default,mail"):
        probed.wait_for_file("waits for go")
        probed.wait_for(live=200, ready=200)


def database_at(url: str) -> dict[str, object]:
    from psycopg.conninfo import conninfo_to_dict

    parts = conninfo_to_dict(url)
    names = {
        "NAME": "dbname",
        "USER": "user",
        "PASSWORD": "password",
        "HOST": "host",
        "PORT": "port",
    }
    given = {name: parts.get(part, "") for name, part in names.items()}
    return {"ENGINE": "django.db.backends.postgresql", **given}


def in_django(probed: Probed, database: dict[str, object]) -> AbstractContextManager[Supervised]:
    pytest.importorskip("django")
    (probed.folder / "settings.py").write_text(SETTINGS % database)
    return probed.command(program="-m django durable_worker", DJANGO_SETTINGS_MODULE="settings")


@slow
def test_django_without_its_tables_is_no_outage(probed: Probed) -> None:
    database: dict[str, object] = {"ENGINE": "django.db.backends.sqlite3", "NAME": "own.db"}
    with in_django(probed, database) as running:
        assert running.wait() == 1
    assert "migrate" in running.log


@slow
def test_as_a_containers_first_process_it_answers_and_leaves_process_1(probed: Probed) -> None:
    unshare = "unshare --user --map-root-user --pid --fork --kill-child"
    if not shutil.which("unshare") or subprocess.run([*unshare.split(), "true"]).returncode:
        pytest.skip("this machine allows no PID namespace")
    with probed.command(under=unshare) as running:
        probed.wait_for(live=200, ready=200)
    assert "zombies" not in running.log


@pytest.mark.parametrize("processes", [None, 2])
def test_a_port_in_use_is_refused_before_the_import(processes: int | None) -> None:
    with socket.create_server((HOST, 0)) as taken:
        port = taken.getsockname()[1]
        with pytest.raises(
            Misconfigured, match=rf"listen on {HOST}:{port} \(Address already in use\)"
        ):
            worker.run(["no_such_module"], health=port, processes=processes)


@pytest.mark.parametrize(
    "typed",
    [
        "0",
        "65536",
        "-1",
        "80a",
        ":80",
        "127.0.0.1",
        "80:127.0.0.1",
        "127.0.0:80",
        "::1:80",
        "[1]:80",
        "http://127.0.0.1:80",
        "127.0.0.1:80/live",
        "locahost:80",
        " 80",
    ],
)
def test_a_mistyped_address_is_refused(typed: str) -> None:
    with pytest.raises(Misconfigured, match="--health takes a port from 1 to 65535"):
        worker.run(["no_such_module"], health=typed)


@pytest.mark.parametrize(
    ("typed", "address"),
    [
        ("8080", "127.0.0.1:8080"),
        ("localhost:8080", "127.0.0.1:8080"),
        ("0.0.0.0:8080", "0.0.0.0:8080"),
        ("[::]:8080", "[::]:8080"),
    ],
)
def test_the_host_is_this_machine_unless_it_is_given(typed: str, address: str) -> None:
    assert str(Address.parse(typed)) == address


@pytest.mark.parametrize(
    ("sent", "status"),
    [
        (b"GET /live?verbose HTTP/1.1\r\nHost: a\r\n\r\n", b"200"),
        (b"HEAD /live HTTP/1.0\n\n", b"200"),
        (b"GET /ready HTTP/1.1\r\n\r\n", b"503"),
        (b"GET / HTTP/1.1\r\n\r\n", b"404"),
        (b"POST /live HTTP/1.1\r\n\r\n", b"405"),
        (b"\x16\x03\xff\x00\r\n\r\n", b"400"),
    ],
)
def test_an_answer_is_only_a_status(answering: Probed, sent: bytes, status: bytes) -> None:
    response = answering.send(sent)
    assert response.startswith(b"HTTP/1.1 " + status)
    assert response.endswith(b"Content-Length: 0\r\n\r\n")


def test_silent_and_slow_clients_hold_up_no_other(
    answering: Probed, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(health_server, "_PATIENCE", 600)
    with ExitStack() as stack:
        first, *_, last = [stack.enter_context(answering.connect()) for _ in range(100)]
        last.sendall(b"GET /live HT")
        assert answering.status("/live") == 200
        assert first.recv(1) == b""  # it has made room
        last.sendall(b"TP/1.1\r\n\r\n")
        assert last.recv(100).startswith(b"HTTP/1.1 200")


@pytest.mark.parametrize(
    ("sent", "patience"), [(b"GET /li", 0.1), (b"x" * 8192, 600)], ids=["late", "long"]
)
def test_a_request_that_does_not_end_is_dropped(
    answering: Probed, monkeypatch: pytest.MonkeyPatch, sent: bytes, patience: float
) -> None:
    monkeypatch.setattr(health_server, "_PATIENCE", patience)
    assert answering.send(sent) == b""
    assert answering.status("/live") == 200
