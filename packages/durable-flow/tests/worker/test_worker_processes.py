"""`durable worker --processes`, with real processes, signals and kills."""

import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from datetime import timedelta
from pathlib import Path

import pytest
from supervised import PATIENCE, is_alive, supervised, wait_for_end

from durable_conformance.servers._server import wait_until
from durable_core import Finished
from durable_core.errors import Misconfigured
from durable_flow.blocking import BlockingClient
from durable_flow.runtime.worker._processes import command
from durable_flow.worker import main, run

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="--processes needs POSIX")

SOON = timedelta(seconds=PATIENCE)
NEW_REQUEST = 1.0  # seconds after which another signal counts
FLOWS = """
import asyncio, contextlib, ctypes, os, pathlib, signal, subprocess, sys
from durable_flow.runtime import Run
from durable_core.errors import Misconfigured
from durable_flow.runtime.events import PassEnded
from durable_flow import workflow

NUMBER = os.environ["DURABLE_PROCESS"]

def say(text):
    os.write(2, f"{text}\\n".encode())

signal.signal(signal.SIGUSR1, lambda *_: say(f"USR1 in {NUMBER}"))
if pathlib.Path("at import").exists():
    exec(pathlib.Path("at import").read_text())

async def wait() -> int:
    say(f"waits in {os.getpid()}.")
    while not pathlib.Path("go").exists():
        await asyncio.sleep(0.01)
    return os.getpid()

async def freeze() -> None:
    helper = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(600)"])
    say(f"frozen beside {helper.pid}.")
    while True:
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        ctypes.PyDLL(None).sleep(600)  # with the GIL

@workflow
async def waits(run: Run) -> int:
    return await run.step("wait", wait)

@workflow
async def freezes(run: Run) -> None:
    await run.step("freeze", freeze)

@contextlib.asynccontextmanager
async def observe(store):
    yield lambda event: isinstance(event, PassEnded) and say(f"observed in {NUMBER}")
    say(f"observer {NUMBER} is closed")

@contextlib.asynccontextmanager
async def refusing():
    import durable_core
    async with durable_core.open("shop.db") as store:
        async def begin(*arguments, **options):
            raise Misconfigured("the role may not read the queue")
        type(store).begin = lambda self, *arguments, **options: begin()
        yield store
"""
# The command, with short delays. It hears SIGHUP even if the tests run under `nohup`.
HASTY = """
import signal, sys
from datetime import timedelta
from durable_core import Retry
from durable_flow import worker
from durable_flow.runtime.worker._processes import supervisor

signal.signal(signal.SIGHUP, signal.SIG_DFL)
supervisor._BACKOFF = Retry(first=timedelta(seconds=0.01))
supervisor._TIME_TO_EXIT = 0.5
sys.exit(worker.main())
"""
PLAIN = (sys.executable, "-m", "durable_flow.worker")


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "flows.py").write_text(FLOWS)
    (tmp_path / "hasty.py").write_text(HASTY)
    return tmp_path


@pytest.fixture
def client(folder):
    with BlockingClient(folder / "shop.db") as client:
        yield client


def start(folder, *options, program=PLAIN, count=2):
    """Each process takes one workflow at a time, and has all the time to finish it."""
    fixed = ["flows", "--store", "shop.db", "-c", "1", "--grace", "600", f"--processes={count}"]
    return supervised(folder, [*program, *fixed, *options])


def start_hasty(folder, *options, count=2):
    return start(folder, *options, program=(sys.executable, "hasty.py"), count=count)


def occupy(running, client, count=2):
    """Has each process run a step that waits for the file `go`, and returns their pids."""
    workers = running.workers(count)
    for number in range(count):
        client.start(f"waits/{number}")
    running.wait_for("waits in", count)
    return workers


def freeze(running, client):
    """Has one process block with the GIL, and returns the pid of its step's subprocess."""
    client.start("freezes/1")
    running.wait_for("frozen beside")
    return int(re.findall(r"frozen beside (\d+)\.", running.log)[0])


def has_recorded(client, workflow):
    return "wait" in client.call(lambda store: store.checkpointer.load(workflow))


# Running and restarting


@pytest.mark.slow
def test_each_process_runs_workflows_under_its_own_name(folder, client):
    program = (sys.executable, "-m", "durable_console", "worker")
    with start(folder, "--name", "shop", "--observer", "flows:observe", program=program) as running:
        occupy(running, client)
        assert {one.worker for one in client.workflows()} == {"shop-1", "shop-2"}
        running.process.send_signal(signal.SIGUSR1)
        running.wait_for("USR1 in", 2)
        (folder / "go").touch()
        pids = {client.result(f"waits/{number}", wait=SOON).value for number in range(2)}
        assert len(pids - {running.process.pid}) == 2
        assert running.stop() == 0
        assert not any(map(is_alive, pids))
    for number in 1, 2:
        assert re.search(rf"\[worker-{number}\] waits/\d: finished", running.log)
        assert f"observed in {number}" in running.log
        assert f"observer {number} is closed" in running.log


@pytest.mark.slow
def test_a_dead_process_is_replaced_and_its_workflow_resumes(folder, client):
    with start(folder, "--option", "lease=2", count=1) as running:
        before = occupy(running, client, 1)
        os.kill(before[1], signal.SIGKILL)
        after = running.workers(2)
        (folder / "go").touch()
        assert client.result("waits/0", wait=SOON) == Finished(after[1])
        assert f"worker-1 (pid {before[1]}) was killed by SIGKILL" in running.log


@pytest.mark.slow
def test_a_replacement_that_cannot_start_is_retried_with_backoff_while_another_runs(folder):
    with start_hasty(folder) as running:
        before = running.workers(2)
        (folder / "at import").write_text("raise OSError('it is away')")
        os.kill(before[2], signal.SIGKILL)
        running.wait_for("OSError: it is away", 5)
        (folder / "at import").rename(folder / "no longer")
        after = running.workers(3)
        assert (after[1], is_alive(after[1]), is_alive(after[2])) == (before[1], True, True)
    delays = [float(one) for one in re.findall(r"restarting worker-2 in (\S+) s", running.log)]
    assert delays[5] > delays[0]


@pytest.mark.slow
def test_the_command_ends_when_no_process_can_start_again(folder):
    with start_hasty(folder, count=1) as running:
        workers = running.workers(1)
        (folder / "at import").write_text("raise OSError('it is away')")
        os.kill(workers[1], signal.SIGKILL)
        assert running.wait() == 1
    assert running.log.count("OSError: it is away") == 3


@pytest.mark.slow
def test_a_process_that_is_killed_while_it_starts_is_replaced(folder):
    once = "os.remove('at import'); os.kill(os.getpid(), signal.SIGKILL)"
    (folder / "at import").write_text(once)
    with start_hasty(folder, count=1) as running:
        running.workers(1)
    assert "was killed by SIGKILL before its worker began" in running.log


@pytest.mark.slow
def test_a_program_that_calls_run_is_not_repeated(folder, client):
    (folder / "elsewhere").mkdir()
    (folder / "flows.py").rename(folder / "elsewhere" / "flows.py")
    program = (
        "import sys; from durable_flow.worker import run; sys.path.append('elsewhere'); "
        "print('before'); run(['flows'], store='shop.db', concurrency=1, processes=1); "
        "print('after')"
    )
    with supervised(folder, [sys.executable, "-u", "-c", program]) as running:
        occupy(running, client, 1)
        (folder / "go").touch()
        assert running.stop() == 0
    assert re.findall("^(?:before|after)", running.log, re.MULTILINE) == ["before", "after"]


# Stopping


@pytest.mark.slow
@pytest.mark.parametrize(("sender", "count"), [("terminal", 1), ("systemd", 2), ("hangup", 1)])
def test_one_signal_lets_running_steps_end_however_many_processes_it_reaches(
    folder, client, sender, count
):
    with start_hasty(folder, count=count) as running:
        workers = occupy(running, client, count)
        number = {"terminal": signal.SIGINT, "systemd": signal.SIGTERM, "hangup": signal.SIGHUP}
        os.killpg(running.process.pid, number[sender])
        running.wait_for("stopping after")
        if sender == "systemd":
            for pid in workers.values():
                os.killpg(pid, signal.SIGTERM)
        running.process.send_signal(signal.SIGUSR1)  # the workers have had all signals before it
        running.wait_for("USR1 in", count)
        (folder / "go").touch()
        assert running.wait() == 0
    for index in range(count):
        assert has_recorded(client, f"waits/{index}")


@pytest.mark.slow
def test_a_second_signal_requeues_at_once(folder, client):
    with start(folder, count=1) as running:
        occupy(running, client, 1)
        os.killpg(running.process.pid, signal.SIGINT)
        running.wait_for("stopping after SIGINT")
        time.sleep(NEW_REQUEST)
        os.killpg(running.process.pid, signal.SIGINT)
        assert running.wait() == 0
    assert not client.workflows(state="running")
    assert not has_recorded(client, "waits/0")


@pytest.mark.slow
@pytest.mark.parametrize("cause", ["the grace period", "a third signal", "SIGQUIT"])
def test_a_blocked_process_is_killed(folder, client, cause):
    grace = "0" if cause == "the grace period" else "600"
    with start_hasty(folder, "--grace", grace, count=1) as running:
        workers = running.workers(1)
        helper = freeze(running, client)
        running.process.send_signal(signal.SIGQUIT if cause == "SIGQUIT" else signal.SIGTERM)
        if cause == "a third signal":
            for logged in "stopping after", "signal 2":
                running.wait_for(logged)
                time.sleep(NEW_REQUEST)
                running.process.terminate()
        assert running.wait() == 1
        assert not is_alive(workers[1])
        wait_for_end([helper])
    assert "did not stop in time, and was killed" in running.log


@pytest.mark.slow
def test_nothing_outlives_a_supervisor_that_is_killed(folder, client):
    """Not a process that holds the GIL, the subprocess of its step, or one that is stopped."""
    with start(folder) as running:
        workers = running.workers(2)
        helper = freeze(running, client)
        for pid in workers.values():
            os.kill(pid, signal.SIGSTOP)
        running.process.kill()
        wait_for_end([*workers.values(), helper])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("number", "status"),
    [(signal.SIGKILL, -signal.SIGKILL), (signal.SIGINT, 130), (signal.SIGTERM, 0)],
)
def test_a_process_that_is_still_importing_ends_with_the_supervisor(folder, number, status):
    (folder / "at import").write_text("say(f'imports in {os.getpid()}.'); signal.pause()")
    with start(folder) as running:
        running.wait_for("imports in")
        running.process.send_signal(number)
        assert running.wait() == status
        wait_for_end([int(pid) for pid in re.findall(r"imports in (\d+)\.", running.log)])
    assert "Traceback" not in running.log


def children_of(pid):
    return [int(one) for one in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


@pytest.fixture
def unshare():
    unshare = ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child"]
    if not shutil.which("unshare") or subprocess.run([*unshare, "true"]).returncode:
        pytest.skip("this machine allows no PID namespace")
    if not Path("/proc/thread-self/children").exists():
        pytest.skip("this kernel does not list the children of a process")
    return unshare


@pytest.mark.slow
def test_as_a_containers_first_process_it_reaps_orphans_and_stops(folder, unshare):
    with start(folder, program=(*unshare, sys.executable, "hasty.py"), count=1) as running:
        running.workers(1)
        assert "pid 1 supervises" in running.log
        [supervisor] = children_of(running.process.pid)
        [worker] = children_of(supervisor)
        [guard] = children_of(worker)
        os.kill(worker, signal.SIGKILL)
        wait_until(lambda: not Path(f"/proc/{guard}").exists(), "the orphan is reaped", PATIENCE)
        running.workers(2)
        os.kill(supervisor, signal.SIGTERM)
        running.wait_for("stopping after SIGTERM")
        assert running.wait() == 0


# A first process that reaps only its own child, as `uv run` does.
UV = "import subprocess, sys; sys.exit(subprocess.call([sys.executable, *sys.argv[1:]]))"
WITH_HELPER = """
import subprocess, sys
from durable_flow.worker import run

helper = subprocess.Popen([sys.executable, "-c", "raise SystemExit(7)"])
run(["flows"], store="sqlite:///shop.db", processes=1)
sys.exit(helper.wait())
"""


@pytest.mark.slow
def test_below_another_first_process_it_reaps_orphans_but_no_child_of_its_program(folder, unshare):
    (folder / "program.py").write_text(WITH_HELPER)
    with supervised(folder, [*unshare, sys.executable, "-c", UV, "program.py"]) as running:
        running.workers(1)
        [first] = children_of(running.process.pid)
        [supervisor] = children_of(first)
        [worker] = [one for one in children_of(supervisor) if os.getsid(one) == one]
        [guard] = children_of(worker)
        os.kill(worker, signal.SIGKILL)
        wait_until(lambda: not Path(f"/proc/{guard}").exists(), "the orphan is reaped", PATIENCE)
        os.kill(supervisor, signal.SIGTERM)
        assert running.wait() == 7


SLOW_IMPORT = """
import atexit, os, time

atexit.register(os.write, 2, b"exit handler")
while True:
    try:
        os.write(2, b"importing")
        time.sleep(600)
    except BaseException:
        pass
"""
MANAGE = """
from django.conf import settings
from django.core.management import execute_from_command_line

settings.configure(INSTALLED_APPS=["durable_flow.django", "slow_import"])
execute_from_command_line()
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "name"),
    [("hasty.py", "SIGHUP"), ("manage.py durable_worker", "SIGTERM")],
)
def test_as_a_containers_first_process_it_ends_during_the_import(folder, unshare, command, name):
    if "manage.py" in command:
        pytest.importorskip("django")
    (folder / "slow_import.py").write_text(SLOW_IMPORT)
    (folder / "manage.py").write_text(MANAGE)
    with supervised(folder, [*unshare, sys.executable, *command.split(), "slow_import"]) as running:
        running.wait_for("importing")
        os.kill(*children_of(running.process.pid), signal.Signals[name])
        assert running.wait() == 128 + signal.Signals[name]
    if "manage.py" in command:  # the other imports in a child, which ends as any process does
        assert "exit handler" in running.log


CONVERTS = """
import os, signal, subprocess, sys, threading, time
from contextlib import suppress

def convert() -> int:
    own = subprocess.Popen(["sh", "-c", "exit 7"])
    os.waitid(os.P_PID, own.pid, os.WEXITED | os.WNOWAIT)
    orphan = int(subprocess.check_output(["sh", "-c", "sleep 0.1 > /dev/null & echo $!"]))
    with suppress(ProcessLookupError):
        while True:
            os.kill(orphan, 0)  # which finds a zombie too
            time.sleep(0.01)
    assert os.environ.get("THREADS", "") in str(threading.enumerate())
    return own.wait()

async def converts(run):
    return await run.step("convert", convert)

async def dies(run):
    os.kill(os.getpid(), signal.SIGKILL)
"""
THREAD = """
import threading
threading.Thread(target=threading.Event().wait, name="reporter", daemon=True).start()
"""
COMMAND = "import sys; from durable_flow.worker import main; sys.exit(main())"
DJANGO = MANAGE.replace(', "slow_import"]', '], DURABLE={"URL": "sqlite:///shop.db"}')


def as_first_process(folder, unshare, program, *arguments, **environment):
    (folder / "converting.py").write_text(CONVERTS)
    (folder / "program.py").write_text(program)
    line = [*unshare, sys.executable, "program.py", *arguments, "--store", "sqlite:///shop.db"]
    return supervised(folder, line, **environment)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "arguments", "threads"),
    [
        pytest.param(COMMAND, ["--processes", "1"], "", id="supervisor"),
        pytest.param(COMMAND, [], "", id="command"),
        pytest.param(THREAD + DJANGO, ["durable_worker"], "reporter", id="django with a thread"),
    ],
)
def test_as_a_containers_first_process_it_reaps_orphans_but_no_subprocess_of_a_step(
    folder, unshare, program, arguments, threads
):
    if "django" in program:
        pytest.importorskip("django")
    arguments = [*arguments, "converting:converts"]
    with (
        BlockingClient(f"sqlite:///{folder / 'shop.db'}") as client,
        as_first_process(folder, unshare, program, *arguments, THREADS=threads) as running,
    ):
        client.start("converts/1")
        running.wait_for("converts/1: finished")
        assert client.result("converts/1") == Finished(7)
        os.kill(*children_of(running.process.pid), signal.SIGTERM)
        assert running.wait() == 0


@pytest.mark.slow
@pytest.mark.parametrize(("target", "status"), [("dies", 137), ("missing", 1)])
def test_a_containers_first_process_has_the_status_of_the_worker(folder, unshare, target, status):
    with BlockingClient(f"sqlite:///{folder / 'shop.db'}") as client:
        client.start("dies/1")
    with as_first_process(folder, unshare, COMMAND, f"converting:{target}") as running:
        assert running.wait() == status


@pytest.mark.slow
def test_a_first_process_with_threads_of_its_own_is_not_run_twice_and_warns(folder, unshare):
    program = f"{THREAD}print('seeding', flush=True)\n{COMMAND}"
    with as_first_process(folder, unshare, program, "converting:converts", "--burst") as running:
        assert running.wait() == 0
    assert running.log.count("seeding") == 1
    assert "run it under an init" in running.log


# Mistakes


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "at_import", "message"),
    [
        ("absent --store shop.db", "", "there is no module 'absent'"),
        ("flows --store shop.db", "os._exit(3)", "exited with status 3 before its worker began"),
        ("flows --store shop.db", "if NUMBER != '1': 1 / 0", "ZeroDivisionError"),
        ("flows --app durable_conformance.memory:MemoryDurable", "", "cannot share an in-memory"),
        ("flows --app flows:refusing", "", "worker: the role may not read the queue"),
    ],
)
def test_a_mistake_ends_the_command_with_one_message(folder, arguments, at_import, message):
    (folder / "at import").write_text(at_import)
    with supervised(folder, [*PLAIN, *arguments.split(), "--processes", "3"]) as running:
        assert running.wait() == 1
    assert len([line for line in running.log.splitlines() if is_about(line, message)]) == 1
    assert "restarting" not in running.log


def is_about(line, message):
    return message in line and " INFO " not in line


@pytest.mark.parametrize("count", ["0", "-1", "100000"])
def test_a_count_out_of_range_is_refused(capsys, count):
    assert main(["flows", "--processes", count]) == 1
    assert f"--processes must be between 1 and 256, or auto, got {count}" in capsys.readouterr().err


@pytest.mark.parametrize("count", ["abc", "1.5", ""])
def test_a_count_that_is_no_number_is_wrong_usage(capsys, count):
    with pytest.raises(SystemExit, match="2"):
        main(["flows", "--processes", count])
    assert "is neither a whole number nor auto" in capsys.readouterr().err


@pytest.mark.parametrize("count", [True, 2.0, "2"])
def test_run_takes_only_an_integer(count):
    with pytest.raises(Misconfigured, match="--processes must be"):
        run(["flows"], processes=count)


def test_another_thread_cannot_supervise(monkeypatch):
    monkeypatch.setattr("logging.basicConfig", lambda **_: None)
    statuses = []
    thread = threading.Thread(target=lambda: statuses.append(main(["flows", "--processes=2"])))
    thread.start()
    thread.join(PATIENCE)
    assert statuses == [1]


@pytest.mark.parametrize(
    ("quota", "expected"),
    [(None, 8), ("max 100000", 8), ("250000 100000", 3), ("5000 100000", 1), ("6400000 100000", 8)],
)
def test_auto_counts_the_cpus_that_a_container_may_use(tmp_path, monkeypatch, quota, expected):
    monkeypatch.setattr(os, "cpu_count", lambda: 8)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: range(8), raising=False)
    monkeypatch.setattr(command, "_CPU_QUOTA", tmp_path / "cpu.max")
    if quota:
        (tmp_path / "cpu.max").write_text(f"{quota}\n")
    assert command.count_processes("auto") == expected
