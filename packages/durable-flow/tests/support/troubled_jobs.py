"""Jobs that hang, leak and crash, for the tests of a worker's limits. Each notes its runs."""

import asyncio
import atexit
import ctypes
import os
import signal
import subprocess
import sys
import time
from datetime import timedelta
from multiprocessing.shared_memory import SharedMemory
from pathlib import Path

from durable_core import Retry
from durable_flow import Run, workflow
from durable_flow.blocking import BlockingClient

SHORT = timedelta(seconds=0.2)

client = BlockingClient(os.environ["DURABLE_URL"])
_leaked = []


def note(name):
    with Path("runs").open("a") as runs:
        runs.write(f"{name} {os.getpid()} {os.environ.get('DURABLE_PROCESS')}\n")


def wait_for(file):
    while not Path(file).exists():
        time.sleep(0.02)


@client.job(name="quick")
def quick(name: str) -> str:
    note(name)
    return name


@client.job(name="slow")
def slow(name: str) -> str:
    note(name)
    wait_for("go")
    return name


@client.job(name="stuck")
def stuck(name: str) -> None:
    note(name)
    wait_for("nothing")


@client.job(name="overlong", within=timedelta(seconds=1))
def overlong(name: str) -> str:
    note(name)
    wait_for("go")
    return name


@client.job(name="hangs", timeout=SHORT)
def hangs(name: str) -> str:
    note(name)
    wait_for("go")
    return name


@client.job(name="hangs_twice", timeout=SHORT, retry=Retry(attempts=2, first=SHORT))
def hangs_twice(name: str) -> None:
    note(name)
    wait_for("go")


@client.job(name="freezes", timeout=SHORT)
def freezes(name: str) -> None:
    note(name)
    while True:
        ctypes.PyDLL(None).sleep(600)  # with the GIL


@workflow
async def freezes_in_step(run: Run, given: dict[str, str]) -> None:
    def freeze() -> None:
        freezes(given["name"])

    await run.step("run", freeze, timeout=SHORT, retry=Retry(attempts=1))


@client.job(name="freezes_once", timeout=SHORT, retry=Retry(attempts=1, count_lost=True))
def freezes_once(name: str) -> None:
    freezes(name)


@client.job(name="leaks")
def leaks(name: str) -> str:
    note(name)
    _leaked.append(b"x" * 150_000_000)
    return name


@client.job(name="grows")
def grows(name: str) -> str:
    _leaked.append(b"x" * 150_000_000)
    note(name)
    wait_for("go")
    return name


@client.job(name="leaves_thread", timeout=SHORT)
async def leaves_thread(name: str) -> None:
    note(name)
    atexit.register(note, "exit")
    await asyncio.to_thread(wait_for, "go on")


@client.job(name="hangs_at_exit", timeout=SHORT)
def hangs_at_exit(name: str) -> None:
    atexit.register(wait_for, "nothing")
    atexit.register(note, "exit")  # called first
    note(name)
    wait_for("nothing")


@client.job(name="converts")
def converts(name: str) -> None:
    seconds = 0 if Path("runs").exists() else 600
    with subprocess.Popen([sys.executable, "-c", f"import time; time.sleep({seconds})"]) as program:
        note(name)
    if program.returncode:
        raise subprocess.CalledProcessError(program.returncode, program.args)


@client.job(name="shares")
def shares(name: str) -> None:
    if not Path("runs").exists():
        _leaked.append(SharedMemory(name, create=True, size=10))
        note(name)
        os.kill(os.getpid(), signal.SIGKILL)
