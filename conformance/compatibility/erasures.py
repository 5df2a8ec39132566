"""Run with the code of a release: leaves keys at each stage of `end_entity(erase=True)`.

    python -m conformance.compatibility.erasures COMMAND LAYOUT URL

work      runs the keys into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls and the messages as they are.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Never, cast
from unittest import mock

from conformance.compatibility.layouts import Layout
from conformance.compatibility.workflows import SOON
from conformance.compatibility.writing import die, run_command
from durable_core import Retry, Store
from durable_flow import BlockingClient, CurrentRequest, current_request, entity
from durable_flow.runtime import Run, Worker
from durable_flow.runtime.events import Event, PassEnded

# Each key has handled these, and then the timer that "leave" has set. That has enqueued a farewell.
SECRETS = ["secret name", "secret address", "leave"]

# Both entities have these keys.
ERASED = "erased"
RETURNED = "returned"  # has been erased, and has then handled "hello"
OWED = "owed"  # the store has refused each deletion, and "hello" waits
HALF_DONE = "half-done"  # the same after the first deletion

KILLED = "killed"  # only of `guest`. It has made none of the timer's calls, and "hello" waits

_LONG_AGO = datetime(1999, 12, 31, tzinfo=UTC)


@dataclass
class Profile:
    """The state."""

    texts: list[str] = field(default_factory=list[str])

    def timers(self) -> Iterator[tuple[datetime, str]]:
        """Lists the erasure."""
        if "leave" in self.texts:
            yield _LONG_AGO, "erase"


class Club:
    """Two entities that differ only in `steps=`. The `once` of a message is its text.

    Attributes:
        farewells: The line of each farewell that was sent.
    """

    def __init__(self) -> None:
        self.farewells: list[str] = []

        @BlockingClient("memory://").job(name="farewell", retry=Retry.forever())
        async def farewell(line: str) -> None:
            self.farewells.append(line)

        def handle(name: str, request: CurrentRequest, text: str, state: Profile) -> list[str]:
            if text == "erase":
                request.then(farewell, f"{name}/{request.key}")
                request.end_entity(erase=True)
            else:
                state.texts.append(text)
            return state.texts

        @entity(timers=Profile.timers)
        async def member(run: Run[Never], text: str, state: Profile) -> list[str]:
            return handle("member", current_request(run), text, state)

        @entity(steps=False, timers=Profile.timers)
        def guest(request: CurrentRequest, text: str, state: Profile) -> list[str]:
            return handle("guest", request, text, state)

        self.guest = guest
        self.entities = (member, guest)
        self.functions = (member, guest, farewell.workflow)


async def _send_to_both(store: Store, club: Club, key: str, *texts: str) -> None:
    for one in club.entities:
        for text in texts:
            await one.send(store, key, text, once=text)


async def _settle(store: Store, club: Club) -> None:
    await Worker(store, name="worker").settle(club.functions)


async def _die_owing_the_erasure(store: Store, club: Club) -> None:
    timer = f"{club.guest.id(KILLED)}/timer@"

    def die_after_timer(event: Event) -> None:
        if isinstance(event, PassEnded) and event.workflow.startswith(timer):
            die()

    for text in *SECRETS, "hello":
        await club.guest.send(store, KILLED, text, once=text)
    await Worker(store, name="worker", observer=die_after_timer).settle(club.functions)


async def work(layout: Layout, url: str) -> None:
    """Runs the keys into their states. The last one kills this process."""
    club = Club()
    async with layout.open(url, lease=SOON) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        await _send_to_both(store, club, ERASED, *SECRETS)
        await _send_to_both(store, club, RETURNED, *SECRETS, "hello")
        await _settle(store, club)

        delete = store.delete
        deletable = {one.id(HALF_DONE, "leave") for one in club.entities}  # the first in the list

        async def delete_or_fail(_store: Store, workflow: str) -> int:
            if workflow not in deletable:
                raise ConnectionError("the store is unavailable")
            return await delete(workflow)

        with mock.patch.object(type(store), "delete", delete_or_fail):
            for key in OWED, HALF_DONE:
                await _send_to_both(store, club, key, *SECRETS, "hello")
            await _settle(store, club)
            await _die_owing_the_erasure(store, club)


if __name__ == "__main__":
    run_command(work, None)
