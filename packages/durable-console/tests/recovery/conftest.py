"""A shop in memory, and one on each store with an encrypting codec."""

import sys
from types import SimpleNamespace

import pytest
import vault
from outage import Outage

import durable_core
from durable_conformance.memory import MemoryDurable


@pytest.fixture(autouse=True)
def own_environment(monkeypatch):
    monkeypatch.setattr(sys, "path", list(sys.path))  # --app adds the working directory
    monkeypatch.delenv("DURABLE_URL", raising=False)
    monkeypatch.delenv("DURABLE_APP", raising=False)


@pytest.fixture
def outage(monkeypatch):
    store = MemoryDurable()
    application = SimpleNamespace(store=lambda: MemoryDurable(memory=store.memory))
    monkeypatch.setitem(sys.modules, "outage_store", application)
    return Outage(store, "--app", "outage_store:store")


@pytest.fixture
def is_plain():
    """A test may parametrize this, to have `stored` without the codec."""
    return False


@pytest.fixture
async def stored(url, is_plain):
    async with durable_core.open(url, **({} if is_plain else {"codec": vault.codec})) as store:
        yield Outage(store, "--store", url, *([] if is_plain else ["--app", "vault:codec"]))
