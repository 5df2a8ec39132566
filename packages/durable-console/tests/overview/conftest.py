"""An office in memory, and the CLI on its store."""

import sys
from types import SimpleNamespace

import pytest
from office_views import run_command
from troubles import HOUR, Office

from durable_conformance.memory import MemoryDurable


@pytest.fixture
async def office():
    office = Office.in_memory()
    yield office
    await office.close()


@pytest.fixture
def cli(office, monkeypatch):
    """Runs a command on the office's store, and returns its lines of JSON or its text."""

    def opened():
        return MemoryDurable(lease=HOUR, memory=office.store.memory)

    monkeypatch.setitem(sys.modules, "office_store", SimpleNamespace(opened=opened))
    monkeypatch.setattr(sys, "path", list(sys.path))  # --app adds the working directory
    monkeypatch.delenv("DURABLE_URL", raising=False)
    return lambda line: run_command(line, "--app", "office_store:opened")
