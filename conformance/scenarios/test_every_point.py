"""At every await of a worker: its process is killed, or its workflow is deleted."""

import os
import subprocess
import sys
from datetime import timedelta

import pytest

from conformance.scenarios.every_point import Order
from conformance.scenarios.place import MINUTE, Place
from conformance.scenarios.rotation import on_store
from durable_core import Finished
from durable_core.contract import Catalog
from durable_flow.runtime import Worker, result

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(600),
    pytest.mark.skipif(os.name != "posix", reason="needs fork and SIGKILL"),
]


def struck(place: Place, fault: str, lease: timedelta) -> list[Order]:
    """Lets the fault happen at every point, and returns the workflows that met it."""
    command = [
        sys.executable,
        "-m",
        "conformance.scenarios.every_point",
        place.leased(lease).words,
        fault,
    ]
    orders = [Order(place, point) for point in range(int(subprocess.check_output(command)))]
    return [order for order in orders if order.struck.exists()]


@on_store("postgres")
async def test_a_killed_worker_loses_no_record_and_applies_no_effect_twice(
    shared_place: Place,
) -> None:
    """[RUN-STEP] [CKP-TRANSACT-ONCE] Another worker goes on.

    Every record stays in place, and no recorded step runs again.
    """
    lengths = set[int]()
    for order in struck(shared_place, "kill", timedelta(seconds=2)):
        async with order.place.open() as durable:
            before = await durable.checkpointer.load(order.workflow)
            async with Worker(durable).running(order.body):
                ended = await result(durable, order.workflow, list[str], wait=MINUTE)
            assert ended == Finished(["piano", "quoted", "left", "right", "yes", "hello"])
            after = await durable.checkpointer.load(order.workflow)
            assert await order.place.effects.applied(order.workflow) == 2
        assert list(after.items())[: len(before)] == list(before.items())
        assert not before.keys() & order.ran
        assert {*order.struck.read_text().split(), *order.ran} == {
            "quoted",
            "left",
            "right",
            "sent",
        }
        lengths.add(len(before))
    assert len(lengths) > 8  # the kills fell between all records


@on_store("redis")
async def test_a_deleted_workflow_stays_deleted(shared_place: Place) -> None:
    """[DUR-DELETE] [CKP-DISCARD-FENCE] After the delete its worker applies no effect, and leaves no
    record and no wakeup.
    """
    lengths = set[int]()
    for order in struck(shared_place, "delete", MINUTE):
        records, applied = map(int, order.struck.read_text().split())
        async with order.place.open() as durable:
            assert isinstance(durable, Catalog)
            assert await order.place.effects.applied(order.workflow) == applied
            assert await durable.checkpointer.load(order.workflow) == {}
            assert await durable.result(order.workflow) is None
            assert order.workflow not in [
                listed.workflow for listed in await durable.workflows(prefix=order.workflow)
            ]
            assert not await durable.begin(timedelta(0), MINUTE)
        lengths.add(records)
    assert len(lengths) > 8  # the deletes fell between all records
