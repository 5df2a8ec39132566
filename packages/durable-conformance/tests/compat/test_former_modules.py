"""The module paths of the releases still import."""

import importlib
import subprocess
import sys
from datetime import timedelta

import pytest
from hypothesis.stateful import rule

from durable_conformance import Harness, Opening
from durable_conformance._runner.discovery import cases
from durable_conformance._support.context import Bench
from durable_conformance.memory import MemoryDurable

FORMER = {
    "bench": "Bench",
    "case": "cases",
    "child": "EffectOf",
    "engine": "Session",
    "expect": "Broken",
    "explained": "explained",
    "gaps": "Gaps",
    "machine": "driven",
    "processes": "Process",
    "pytest_class": "Conformance",
    "races": "raced",
    "report": "Report",
    "run": "check",
    "watchdog": "Watchdog",
}
SUITE = """
    _common append asked begin catalog claim client co_commit codec describe ends everywhere
    guest histories history joined load machines places processes queues record restart rules said
    scheduler split starts streams supply tags transact turns views wait_lists wire
"""


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(("module", "name"), FORMER.items())
def test_a_former_path_offers_what_it_did(module, name):
    """`conformance/compatibility/test_surface.py` compares every name with the releases."""
    found = getattr(importlib.import_module(f"durable_conformance.{module}"), name)
    assert found.__module__.startswith("durable_conformance._")


@pytest.mark.parametrize(("module", "name"), [("door", "Conformance"), ("linear", "explained")])
def test_a_path_that_only_the_first_release_had_warns(module, name):
    path = f"durable_conformance.{module}"
    sys.modules.pop(path, None)
    with pytest.warns(DeprecationWarning, match=f"{path} is deprecated"):
        assert callable(getattr(importlib.import_module(path), name))


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("name", SUITE.split())
def test_a_former_module_of_the_suite_is_a_current_one(name):
    module = importlib.import_module(f"durable_conformance.suite.{name}")
    assert module.__name__.startswith("durable_conformance._suite.")
    assert module is sys.modules[module.__name__]
    assert module is getattr(importlib.import_module("durable_conformance.suite"), name)


def test_the_module_that_was_divided_has_the_cases_of_its_parts():
    module = importlib.import_module("durable_conformance.suite.durable")
    homes = {case.body.__module__ for case in cases() if case.body in vars(module).values()}
    assert len(homes) == 5


@pytest.mark.slow
@pytest.mark.parametrize(
    "first",
    [
        "from durable_conformance.suite.claim import shows",
        "from durable_conformance.suite import machines, said",
        "import durable_conformance; durable_conformance.suite.record",
        "import durable_conformance._suite.append, durable_conformance.suite.append",
    ],
)
def test_each_case_is_registered_once_whichever_path_is_imported_first(first):
    program = (
        f"{first}\n"
        "from durable_conformance.case import cases\n"
        "print(*(case.name for case in cases()))"
    )
    names = subprocess.check_output([sys.executable, "-W", "error", "-c", program], text=True)
    assert names.split() == [case.name for case in cases()]


@pytest.mark.slow
def test_a_subclass_of_a_former_state_machine_adds_its_own_rule(tmp_path):
    machine = importlib.import_module("durable_conformance.machine")
    minute = timedelta(minutes=1)
    released = []

    class InMemory(Harness):
        def open(self, at):
            return MemoryDurable()

    class Mine(machine.Ledgers):
        @rule(holder=machine.Ledgers.passes)
        def release_twice(self, holder):
            self.release(holder)
            self.ask(self.bench.checkpointer.release(holder), "release")
            released.append(self.states[holder.workflow])

    async def opened(exits):
        at = Opening(tmp_path, "name", "", "default", minute)
        bench = Bench(InMemory(), at, "0", minute, exits, long=False)
        await bench.begin()
        return bench

    machine.driven(Mine, opened, "0", minute, programs=20)
    assert released
