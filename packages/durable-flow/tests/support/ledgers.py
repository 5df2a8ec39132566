"""Fake services for the tests of `simulate`, and ways to run a workflow against them."""

from datetime import timedelta

import pytest

from durable_conformance.testing import simulate

HOUR = timedelta(hours=1)
FAULTS = {"crash", "lost reply", "outage", "cancel"}

ledger = []


async def write(entry: str) -> None:
    ledger.append(entry)


def write_blocking(entry: str) -> None:
    ledger.append(entry)


async def write_once(entry: str) -> None:
    if entry not in ledger:
        ledger.append(entry)


def judged(first, rule=lambda sim, ended: True):
    """Returns a scenario that runs a workflow to its end."""

    async def scenario(sim):
        ledger.clear()
        await first.start(sim.store, 1)
        assert rule(sim, await sim.run(until=first.id(1))), ledger

    return scenario


async def ledgers_under(fault, first, *others):
    """Returns the ledger of each run with one kind of fault."""
    found = []

    def keep(sim, ended):
        found.append(ledger.copy())
        return True

    await simulate(judged(first, keep), [first, *others], skip=FAULTS - {fault})
    return found[2:]


async def failure_of(scenario, functions, **options):
    with pytest.raises(AssertionError) as raised:
        await simulate(scenario, functions, **options)
    return str(raised.value)
