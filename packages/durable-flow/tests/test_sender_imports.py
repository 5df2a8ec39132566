"""A process that only sends loads no engine, and one that runs passes loads it before the first."""

import shutil
import subprocess
import sys
from functools import partial

import pytest

ENGINES = (
    "durable_core._engine.active_pass",
    "durable_core.worker",
    "durable_flow.runtime._engine",
    "durable_flow.runtime.execution",
    "durable_flow.runtime.worker",
    "durable_flow.worker",
)
FEATURES = (
    "durable_flow._timeline",
    "durable_flow.entities",
    "durable_flow.fork",
    "durable_flow.runs",
    "durable_flow.runtime.history.reader",
    "durable_flow.schedule",
)

DECLARATIONS = """
from dataclasses import dataclass
from datetime import timedelta
from durable_flow import BlockingRun, CurrentRequest, Limit, Retry, Run, Saga, entity, workflow

@dataclass
class Cart:
    cents: int

@workflow(retry=Retry())
async def order(run: Run, cart: Cart) -> bool:
    async with Saga(run):
        return await run.awaiting("approved", bool)

@workflow
def refund(run: BlockingRun, cart: Cart) -> int:
    return run.step("pay", int, cart.cents)

@entity(steps=False)
def basket(request: CurrentRequest, item: str, items: list[str]) -> int:
    items.append(item)
    return len(items)

@job(limit=Limit("mail", at_once=2))
def mail(cart: Cart) -> None: ...

@job(cron="@daily", missed="last")
async def report() -> None: ...
"""

SENDS = """
client.start(order, 1, Cart(5))
client.start(refund, 1, Cart(5))
client.start_many(order, {2: Cart(5)})
client.signal(order, 1, "approved", True)
client.send(order, 1, "hurry")
client.send(basket, "ada", "tea", once="click")
assert client.state(basket, "ada") == []
assert client.result(order, 1) is None
assert client.status(order, 1) is not None
assert client.describe(order, 1).status == "open"
assert mail.delay(Cart(5)).status() is not None
client.cancel(order, 2)
"""

CLIENT = """
from durable_flow import BlockingClient

client = BlockingClient("sqlite:///store.db")
job = client.job
"""

DJANGO = """
import django
from django.conf import settings
from django.core.management import call_command

settings.configure(
    INSTALLED_APPS=["durable_flow.django"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "store.db"}},
    TASKS={"default": {"BACKEND": "durable_flow.django.tasks.DurableBackend"}},
)
django.setup()
call_command("migrate", verbosity=0, skip_checks=True)

from django.tasks import task
from durable_flow.django import atomic, client, job

@task
def resize(): ...

@atomic
def book(): ...

resize.enqueue()
"""


def run_in(folder, program):
    """Runs a program in a fresh interpreter, and returns the words that it prints."""
    (folder / "shop.py").write_text(program)
    command = [sys.executable, "-c", "import shop"]
    return subprocess.check_output(command, cwd=folder, text=True, timeout=120).split()


@pytest.fixture
def run_program(tmp_path):
    return partial(run_in, tmp_path)


@pytest.fixture(scope="module")
def folder_of_sender(tmp_path_factory):
    folder = tmp_path_factory.mktemp("sender")
    run_in(folder, CLIENT + DECLARATIONS + SENDS)
    return folder


@pytest.fixture
def _after_sends(folder_of_sender, tmp_path):
    for file in folder_of_sender.glob("store.db*"):
        shutil.copy(file, tmp_path)


@pytest.fixture
def loaded_among(run_program):
    def loaded(modules, program):
        return set(modules) & set(run_program(f"{program}\nimport sys\nprint(*sys.modules)"))

    return loaded


@pytest.mark.slow
@pytest.mark.parametrize("client", [CLIENT, DJANGO], ids=["blocking", "django"])
def test_a_module_that_declares_and_sends_loads_no_engine(loaded_among, client):
    assert not loaded_among(ENGINES, client + DECLARATIONS + SENDS)


@pytest.mark.slow
def test_of_the_names_for_applications_only_a_worker_loads_an_engine(loaded_among):
    program = """
import durable_flow.sqlalchemy
for name in set(dir(durable_flow)) - {"Worker", "serve"}:
    getattr(durable_flow, name)
"""
    assert not loaded_among(ENGINES, program)


@pytest.mark.slow
@pytest.mark.parametrize("client", [CLIENT, DJANGO], ids=["blocking", "django"])
def test_a_program_with_only_jobs_loads_no_other_feature(loaded_among, client):
    program = client + "@job\ndef mail(to: str) -> None: ...\nmail.delay('ada')"
    assert not loaded_among(ENGINES + FEATURES, program)


@pytest.mark.slow
@pytest.mark.usefixtures("_after_sends")
def test_a_client_deletes_a_key_of_an_entity_that_its_program_does_not_import(run_program):
    program = CLIENT + "client.delete('basket/ada')\nprint(client.status('basket/ada'))"
    assert run_program(program) == ["None"]


@pytest.mark.slow
@pytest.mark.usefixtures("_after_sends")
def test_the_runtime_deletes_a_key_of_an_entity_that_its_program_does_not_import(run_program):
    program = """
import asyncio
import durable_flow.runtime as runtime

async def main():
    async with runtime.open("sqlite:///store.db") as store:
        await runtime.delete(store, "basket/ada")
        print(await runtime.status(store, "basket/ada"))

asyncio.run(main())
"""
    assert run_program(program) == ["None"]


@pytest.mark.slow
def test_a_patch_during_the_first_use_of_a_feature_does_not_stay(run_program):
    program = """
from unittest import mock
with mock.patch("durable_flow.schedule.schedules"):
    client.schedules()
print(client.schedules())
"""
    assert run_program(CLIENT + program) == ["[]"]


PRINT_POSTPONED = """
import sys, types

def print_postponed():
    print("looked")
    for name, module in sys.modules.copy().items():
        if name.startswith("durable_flow.") and name != "durable_flow.runtime":
            for attribute, value in vars(module).items():
                if type(value) is types.LazyImportType:
                    print(f"{name}.{attribute}")
"""

PASSES = """
import asyncio
import durable_flow.runtime as runtime

async def look(run):
    print_postponed()

async def by_worker(store):
    await runtime.Worker(store).settle([look])

async def by_resume(store):
    minute = timedelta(minutes=1)
    holder = await store.checkpointer.claim("look/1", minute, minute)
    await runtime.resume(store.checkpointer, holder, look)

async def main(run_pass):
    async with runtime.open("sqlite:///store.db") as store:
        await runtime.start(store, "look/1")
        await run_pass(store)
"""


@pytest.mark.slow
def test_a_worker_loads_no_decorator_of_a_feature_that_its_program_does_not_use(loaded_among):
    program = PRINT_POSTPONED + PASSES
    decorators = "durable_flow.entities._entity", "durable_flow.jobs._decorator"
    assert not loaded_among(decorators, program + "asyncio.run(main(by_worker))")


@pytest.mark.slow
@pytest.mark.parametrize("run_pass", ["by_worker", "by_resume"])
def test_a_pass_finds_no_import_postponed(run_program, run_pass):
    program = CLIENT + DECLARATIONS + PRINT_POSTPONED + PASSES + f"asyncio.run(main({run_pass}))"
    assert run_program(program) == ["looked"]


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="--preload is for Linux")
def test_preload_leaves_no_import_for_after_the_fork(tmp_path):
    at_fork = """
import os
os.register_at_fork(before=lambda: (print_postponed(), sys.stdout.flush()))
"""
    (tmp_path / "shop.py").write_text(CLIENT + PRINT_POSTPONED + at_fork + "@job\ndef mail(): ...")
    options = ["--store", "sqlite:///store.db", "--preload", "--processes", "2", "--burst"]
    command = [sys.executable, "-m", "durable_flow.worker", "shop", *options]
    printed = subprocess.check_output(command, cwd=tmp_path, text=True, timeout=120)
    assert set(printed.split()) == {"looked"}


@pytest.mark.slow
def test_threads_may_make_the_first_use_of_features_concurrently(run_program):
    program = """
import sys, threading
from concurrent.futures import ThreadPoolExecutor
from importlib import import_module

uses = [
    client.schedules,
    lambda: client.calls("order/1"),
    lambda: client.describe("order/1"),
    lambda: client.delete("basket/ada"),
    lambda: import_module("durable_flow.entities"),
    lambda: import_module("durable_flow.runs"),
    lambda: import_module("durable_flow.runtime.worker"),
    lambda: import_module("durable_flow.schedule"),
]
together = threading.Barrier(len(uses))
sys.setswitchinterval(1e-5)
with ThreadPoolExecutor(len(uses)) as threads:
    print(len(list(threads.map(lambda use: (together.wait(), use()), uses))))
"""
    assert run_program(CLIENT + program) == ["8"]


@pytest.mark.slow
@pytest.mark.usefixtures("_after_sends")
def test_a_worker_handles_the_key_of_an_entity_that_its_program_does_not_import(run_program):
    program = """
import asyncio
import durable_flow.runtime as runtime

async def basket(run):
    print("called")

async def main():
    async with runtime.open("sqlite:///store.db") as store:
        await runtime.Worker(store).settle([basket])
        print((await runtime.status(store, "basket/ada")).state)

asyncio.run(main())
"""
    assert run_program(program) == ["retrying"]  # left to a worker that has the entity


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["normal", "all"])
def test_a_worker_in_code_checks_the_step_context_without_the_command(run_program, mode):
    """RUN-CONTEXT-COVERED: in the other tests, the command's modules are loaded."""
    program = f"""
import sys
sys.set_lazy_imports({mode!r})
import asyncio, contextlib, durable_flow

client = durable_flow.BlockingClient(
    "sqlite:///store.db", carry=dict, step_context=contextlib.nullcontext
)

@client.job
def mail(): ...

async def order(run): ...

async def main():
    async with durable_flow.open("sqlite:///store.db") as store:
        try:
            await durable_flow.Worker(store).settle([mail, order])
        except durable_flow.DurableError as error:
            print(error)

asyncio.run(main())
"""
    assert "steps of order would run without their context" in " ".join(run_program(program))
