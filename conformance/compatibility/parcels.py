"""Run with the code of a release: leaves keys amid their work with jobs, workflows and callers.

    python -m conformance.compatibility.parcels COMMAND LAYOUT URL

work      runs them into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls and the messages as they are.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Never, cast
from unittest import mock

from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import SOON
from conformance.compatibility.writing import Bug, die, run_command
from durable_core import JsonCodec, Retry, Store
from durable_core.contract import Start, Starter
from durable_flow import (
    BlockingClient,
    CurrentRequest,
    current_request,
    current_store,
    entity,
    workflow,
)
from durable_flow.context import carrying, current_step
from durable_flow.runtime import Run, Worker, revive, status
from durable_flow.runtime.events import Event, PassEnded

# The keys of `parcel`. The `once` of a message is its text.
SENT = "sent"  # the `courier` with this key has recorded its `run.send`
UNRECORDED = "unrecorded"  # its courier, in `COURIERS`, was killed between message and record
BEHIND = "behind"  # its job waits for "recalled", which has failed
OWED = "owed"  # has handled "paid", and has yet to enqueue the job and to tell `customs`
ERASED = "erased"  # keeps only the request of an `ask` whose caller has gone
HIDDEN = "hidden"  # has handled "scanned" under `HidingCodec`

MOVED = "moved"  # the key of `customs`. Its request has failed without steps, and then in a step

COURIERS = "couriers"  # a queue
CONTEXT = {"tenant": 7}  # of each job
PATIENCE = timedelta(days=1)  # of the `ask`

_LONG_AGO = datetime(1999, 12, 31, tzinfo=UTC)


class HidingCodec:
    """Is treated as encryption, although any client can read what it stores."""

    hides_values = True

    def encode(self, value: object) -> str:
        """Returns JSON."""
        return JsonCodec().encode(value)

    def decode(self, encoded: str) -> object:
        """Reads JSON."""
        return JsonCodec().decode(encoded)


@dataclass
class Track:
    """The state."""

    events: list[str] = field(default_factory=list[str])

    def timers(self) -> Iterator[tuple[datetime, str]]:
        """Lists the erasure."""
        if "delivered" in self.events:
            yield _LONG_AGO, "erase"


class Depot:
    """The entities, their job, and a workflow that sends.

    Attributes:
        shipped: For each job that has run, by key: the events that it has read, and its context.
        is_broken: Whether "recalled" fails, and each request of `customs`.
    """

    def __init__(self) -> None:
        self.shipped: dict[str, object] = {}
        self.is_broken = False

        @BlockingClient("memory://").job(name="ship", retry=Retry.forever())
        async def ship(key: str) -> None:
            track = await self.parcel.state(current_store(), key)
            self.shipped[key] = track.events, dict(current_step().context)

        @entity(queue="default", timers=Track.timers)
        async def parcel(run: Run[Never], event: str, track: Track) -> list[str]:
            request = current_request(run)
            track.events.append(event)
            if event == "recalled":
                await self._fail_if_broken()
            elif event == "paid":
                with carrying(lambda: CONTEXT):
                    request.then(ship.options(key=request.key), request.key)
                if request.key == OWED:
                    request.then(with_steps, request.key, event)
            elif event == "erase":
                request.end_entity(erase=True)
            return track.events

        @entity(name="customs")
        async def with_steps(run: Run[Never], event: str, events: list[str]) -> None:
            await run.step("declare", self._fail_if_broken)
            events.append(event)

        @entity(name="customs", steps=False)
        def without_steps(request: CurrentRequest, event: str, events: list[str]) -> None:
            if self.is_broken:
                raise Bug
            request.then(ship, request.key)

        @workflow
        async def courier(run: Run, key: str) -> None:
            await run.send("scan", parcel, key, "scanned")
            await run.awaiting("go", str)

        self.parcel = parcel
        self.courier = courier
        self.customs = with_steps
        self.functions = (parcel, courier, ship.workflow, with_steps)
        self.functions_without_steps = (parcel, courier, ship.workflow, without_steps)

    async def _fail_if_broken(self) -> None:
        if self.is_broken:
            raise Bug

    async def settle(self, store: Store, *, has_steps: bool = True) -> None:
        """Runs everything as far as it goes, with one of the forms of `customs`."""
        functions = self.functions if has_steps else self.functions_without_steps
        await Worker(store, name="worker").settle(functions)


def with_hiding_codec(layout: Layout) -> Layout:
    """Returns the layout of a client with `HidingCodec`."""
    return Layout(layout.name, layout.store, {**layout.options, "codec": HidingCodec()})


async def _fail_in_both_forms(store: Store, depot: Depot) -> None:
    await depot.customs.send(store, MOVED, "arrived", once="arrived")
    await depot.settle(store, has_steps=False)
    await revive(store, depot.customs.id(MOVED, "arrived"))
    await depot.settle(store)


async def _abandon_ask(store: Store, depot: Depot) -> None:
    parcel = depot.parcel
    asking = asyncio.create_task(
        parcel.ask(store, ERASED, "delivered", once="delivered", timeout=PATIENCE)
    )
    while await status(store, parcel.id(ERASED)) is None:  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    asking.cancel()
    await asyncio.wait([asking])


async def _die_after_send(store: Store, depot: Depot) -> None:
    """Kills this process between the message of a `run.send` and its record."""
    deliver = cast("Starter", store).deliver_or_start

    async def deliver_and_die(
        _store: Store, start: Start, message: object, once: str | None = None
    ) -> None:
        await deliver(start, message, once=once)
        die()

    await depot.courier.start(store, UNRECORDED, UNRECORDED)
    with mock.patch.object(type(store), "deliver_or_start", deliver_and_die):
        await depot.settle(store)


async def _stop_owing_the_calls(store: Store, depot: Depot) -> None:
    def drain_after_request(event: Event) -> None:
        if isinstance(event, PassEnded) and event.workflow == depot.parcel.id(OWED, "paid"):
            worker.drain()

    await depot.parcel.send(store, OWED, "paid", once="paid")
    worker = Worker(store, limit=1, name="worker", observer=drain_after_request)
    await worker.settle(depot.functions)


async def work(layout: Layout, url: str) -> None:
    """Runs the keys into their states. The last one kills this process."""
    depot = Depot()
    depot.is_broken = True
    async with with_hiding_codec(layout).open(url) as hiding:
        await depot.parcel.send(cast("Store", hiding), HIDDEN, "scanned", once="scanned")
    async with layout.open(url) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        await depot.courier.start(store, SENT, SENT)
        for event in "paid", "recalled":
            await depot.parcel.send(store, BEHIND, event, once=event)
        await _abandon_ask(store, depot)
        await _fail_in_both_forms(store, depot)
        await _stop_owing_the_calls(store, depot)
    async with layout.open(url, COURIERS, SOON) as couriers:
        await _die_after_send(cast("Store", couriers), depot)


if __name__ == "__main__":
    run_command(work, None)
