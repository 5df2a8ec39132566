"""`--preload`: the logs, exit handlers, futures, subprocesses and native threads of the import."""

import socket
import sys

import pytest
from preloaded import results_of, write_application
from supervised import PATIENCE, wait_for_end

from durable_conformance.servers._server import wait_until
from durable_core.errors import Misconfigured
from durable_flow import worker

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="--preload needs Linux"),
]


def run_in_turn(project, job, names, flags=""):
    """Runs each job after the process of the last has ended. Returns the results and the log."""
    results = []
    with project.worker(f"--preload --max-runs 1 -c 1 {flags}") as running:
        for name in names:
            results += results_of(project, job, name)
            wait_for_end(project.pids(name))
        assert running.stop() == 0
    assert "Traceback" not in running.log
    return results, running.log


@pytest.fixture
def silent_server():
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()


WITH_LOGS = """
import multiprocessing, time
from logging.handlers import *

for name in ("size", "late-size", "time", "late-time", "own"):
    Path(name).write_text("old".ljust(999) + "\\n")
    os.utime(name, (time.time() - 7200,) * 2)

class OwnRotation(logging.StreamHandler):
    def emit(self, record):
        if self.stream.seek(0, 2) >= 1000:
            os.rename("own", "own.1")
            self.stream = open("own", "a")
        super().emit(record)

logging.getLogger("shop.jobs").addHandler(OwnRotation(open("own", "a")))
records = multiprocessing.Queue()
listener = QueueListener(records, logging.FileHandler("shared"))
listener.start()
atexit.register(lambda: listener.stop())
logging.getLogger("shop.jobs").addHandler(QueueHandler(records))

log = logging.getLogger("shop")
for prefix, delay in [("", False), ("late-", True)]:
    log.addHandler(RotatingFileHandler(prefix + "size", maxBytes=1000, backupCount=1, delay=delay))
    log.addHandler(TimedRotatingFileHandler(prefix + "time", "H", backupCount=1, delay=delay))
atexit.register(lambda: "DURABLE_PROCESS" in os.environ or log.info("supervisor"))

@client.job(name="logs")
def logs(name: str):
    note(name)
    logging.getLogger("shop.jobs").info(name)
"""


def test_no_process_rotates_a_log_again_or_stops_the_listener_of_all(project):
    write_application(project, WITH_LOGS)
    _, log = run_in_turn(project, "logs", "abc")

    def lines_of(name):
        return [path.read_text().split() for path in sorted(project.folder.glob(f"{name}*"))]

    for name in ("size", "late-size", "time", "late-time"):
        assert lines_of(name) == [["a", "b", "c", "supervisor"], ["old"]], name
    assert lines_of("own") == [["a", "b", "c"], ["old"]]
    assert lines_of("shared") == [["a", "b", "c"]]
    (warning,) = [line for line in log.splitlines() if "WARNING" in line]
    assert "/own', which the import holds open" in warning


WITH_OTHER_LOGS = """
daily, untouched = open("daily", "a"), open("untouched", "a")
watched = logging.handlers.WatchedFileHandler("watched")

@client.job(name="rotates")
def rotates(name: str):
    note(name)
    for path in map(Path, ["daily", "watched"]):
        path.rename(f"{path}.1")
        path.touch()
"""


def test_the_rotation_of_a_file_that_logging_does_not_own_gets_one_warning(project):
    write_application(project, WITH_OTHER_LOGS)
    _, log = run_in_turn(project, "rotates", "abc")
    (warning,) = [line for line in log.splitlines() if "WARNING" in line]
    assert "/daily', which the import holds open, has been rotated" in warning
    assert "--observer" in warning


WITH_CERTIFICATE = """
Path("certificate").touch()

@atexit.register
def clean_up():
    Path("certificate").unlink(missing_ok=True)

@client.job(name="calls")
def calls(name: str) -> bool:
    note(name)
    atexit.register(Path(f"ended-{name}").touch)
    return Path("certificate").exists()
"""


def test_an_unknown_exit_handler_runs_in_each_process_and_is_named_once(project):
    write_application(project, WITH_CERTIFICATE)
    results, log = run_in_turn(project, "calls", "ab")
    assert results == [True, False]
    (line,) = [line for line in log.splitlines() if "--atexit-in-supervisor" in line]
    assert "whenever a process ends: application.clean_up. " in line


# The arguments of a handler remove their files too, when they are finalized.
WITH_TEMPORARY_FILES = """
import tempfile

def remove(file):
    file.close()

def write_certificates():
    first, second = tempfile.NamedTemporaryFile(), tempfile.NamedTemporaryFile()
    atexit.register(remove, first)
    atexit.register(remove, file=second)
    return first.name, second.name

certificates = write_certificates()

@client.job(name="finds")
def finds(name: str) -> list[bool]:
    return [calls(name), *map(os.path.exists, certificates)]
"""


def test_the_flag_leaves_the_exit_handlers_and_their_arguments_to_the_supervisor(project):
    write_application(project, WITH_CERTIFICATE + WITH_TEMPORARY_FILES)
    results, log = run_in_turn(project, "finds", "ab", "--atexit-in-supervisor")
    assert results == [[True, True, True]] * 2
    assert not (project.folder / "certificate").exists()
    assert (project.folder / "ended-a").exists()
    assert "exit handlers" not in log


def test_the_flag_needs_preload():
    with pytest.raises(Misconfigured, match="--atexit-in-supervisor needs --preload"):
        worker.run(["application"], atexit_in_supervisor=True)


WITH_FUTURES = """
import concurrent.futures, faulthandler, time

faulthandler.dump_traceback_later(3600, repeat=True)
pool = concurrent.futures.ThreadPoolExecutor(1)

def load():
    global link
    while not Path("go").exists():
        time.sleep(0.01)
    link = socket.create_connection(ADDRESS)
    return pool.submit(lambda: time.sleep(0.2) or "model")

failed = pool.submit(lambda: 1 / 0)
model = pool.submit(load)

@client.job(name="classifies")
def classifies(name: str) -> str:
    faulthandler.cancel_dump_traceback_later()
    return model.result(0).result(0)
"""


def test_the_first_fork_waits_for_futures_and_has_no_watchdog(project, silent_server):
    write_application(project, WITH_FUTURES, ADDRESS=silent_server)
    with project.worker("--preload --kill-after 30") as running:
        wait_until(lambda: "for the futures" in running.log, "the command waits", PATIENCE)
        project.release()
        assert results_of(project, "classifies", "a") == ["model"]
        assert running.stop() == 0
    (warning,) = [line for line in running.log.splitlines() if "WARNING" in line]
    assert "a thread of the import leaves open a connection" in warning
    assert "Held by application.link" in warning


WITH_LATE_OPENINGS = """
import concurrent.futures, sqlalchemy, sqlite3, time

engine = sqlalchemy.create_engine("sqlite:///prices.db")
with engine.begin() as connection:
    connection.exec_driver_sql("CREATE TABLE prices (price)")

def load():
    global prices
    while not Path("go").exists():
        time.sleep(0.01)
    prices = sqlite3.connect("prices.db")

loading = concurrent.futures.ThreadPoolExecutor(1).submit(load)

# As a pool of that future would, which connects a moment after the wait.
@sqlalchemy.event.listens_for(engine, "engine_disposed", once=True)
def connect(_):
    global link
    if loading.done():
        link = socket.create_connection(ADDRESS)
"""


def test_the_wait_for_a_future_causes_no_refusal(project, silent_server):
    write_application(project, WITH_LATE_OPENINGS, ADDRESS=silent_server)
    with project.worker("--preload") as running:
        wait_until(lambda: "for the futures" in running.log, "the command waits", PATIENCE)
        project.release()
        assert results_of(project, "quick", "a") == ["a"]
        assert running.stop() == 0
    assert "prices.db and a connection to 127.0.0.1" in running.log


WITH_CALLBACK = """
import concurrent.futures, gc, time

def load():
    global last_error
    try:
        1 / 0
    except ZeroDivisionError as error:
        last_error = error
    time.sleep(0.2)

loaded = []
pool = concurrent.futures.ThreadPoolExecutor(1)
pool.submit(load).add_done_callback(lambda _: time.sleep(0.5) or loaded.append("model"))

gc.disable()
garbage = [concurrent.futures.Future()]
garbage.append(garbage)
del garbage

@client.job(name="classifies")
def classifies(name: str) -> list[str]:
    note(name)
    return loaded
"""


def test_the_first_fork_waits_for_a_callback_and_not_for_an_ended_or_a_dropped_future(project):
    write_application(project, WITH_CALLBACK)
    results, log = run_in_turn(project, "classifies", "a")
    assert results == [["model"]]
    assert "WARNING" not in log


WITH_ENDLESS_WORK = """
import concurrent.futures, sentry_sdk, time
from durable_flow.runtime.worker._preload import background, descriptors

background.FUTURES_PATIENCE = background.SENTRY_PATIENCE = 0.1
never = concurrent.futures.Future()
sentry_sdk.init("http://a@%s:%d/1" % ADDRESS, default_integrations=False)
sentry_sdk.capture_message("import")
while not descriptors.list_connections():
    time.sleep(0.01)
"""


def test_the_waits_for_futures_and_for_sentry_have_a_limit(project, silent_server):
    write_application(project, WITH_ENDLESS_WORK, ADDRESS=silent_server)
    results, log = run_in_turn(project, "quick", "a")
    assert results == ["a"]
    assert log.count("1 of the import's futures had not ended after 0.1 s") == 1


WITH_SUBPROCESSES = """
import ctypes, multiprocessing.resource_tracker, subprocess

answers = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
without_pipes = subprocess.Popen(["sleep", "600"])
atexit.register(without_pipes.kill)
passed = subprocess.Popen(["tail", "-f", "/dev/null"], pass_fds=[os.pipe()[1]])
atexit.register(passed.kill)
multiprocessing.resource_tracker.ensure_running()
ours, theirs = multiprocessing.Pipe()
multiprocessing.get_context("fork").Process(target=theirs.recv, name="model", daemon=True).start()

libc = ctypes.CDLL(None)
for name in (b"query-0", b"jemalloc_bg_thd"):
    thread = ctypes.c_ulong()
    libc.pthread_create(ctypes.byref(thread), None, libc.pause, None)
    libc.pthread_setname_np(thread, name)

class Monitor:
    def __init__(self):
        self.connected = threading.Event()
        threading.Thread(target=self.watch, daemon=True).start()
        self.connected.wait()

    def watch(self):
        link = socket.create_connection(ADDRESS)
        self.connected.set()
        link.recv(1)

class Servers:
    def __init__(self):
        self.pid = os.getpid()

class AwareClient:
    def __init__(self):
        self.monitor, self.servers = Monitor(), Servers()

aware = AwareClient()
"""


def test_shared_pipes_and_native_threads_get_one_warning_each(project, silent_server):
    write_application(project, WITH_SUBPROCESSES, ADDRESS=silent_server)
    _, log = run_in_turn(project, "quick", "a", "--processes 2 --atexit-in-supervisor")
    native, pipes = [line for line in log.splitlines() if "WARNING" in line]
    assert "only in the supervisor: query-0. A job that uses their library may hang" in native
    assert "cat (pid" in pipes
    assert "model (pid" in pipes
    assert "tail (pid" in pipes
    assert pipes.count("(pid") == 3
    assert "each other's answers" in pipes


WITH_TOUCHY_OBJECTS = """
class CleanUp:
    path = "certificate"

    def __call__(self):
        pass

    def __eq__(self, other):
        return self.path == other.path

class CurrentTenant:
    @property
    def __dict__(self):
        raise LookupError("outside of a request")

def watch():
    tenant = CurrentTenant()
    threading.Event().wait()

atexit.register(CleanUp())
threading.Thread(target=watch, daemon=True).start()
"""


def test_an_object_that_raises_when_it_is_inspected_does_not_stop_the_start(project):
    write_application(project, WITH_TOUCHY_OBJECTS)
    results, _ = run_in_turn(project, "quick", "a", "--atexit-in-supervisor")
    assert results == ["a"]


WITH_CONSUMER = """
connected = threading.Event()

def consume():
    link = socket.create_connection(ADDRESS)
    connected.set()
    link.recv(1)

threading.Thread(target=consume, name="consumer", daemon=True).start()
connected.wait()
"""


def test_a_refusal_names_the_thread_that_holds_a_connection(project, silent_server):
    write_application(project, WITH_CONSUMER, ADDRESS=silent_server)
    with project.worker("--preload") as running:
        assert running.wait() == 1
    assert "Held by the thread consumer" in running.log
