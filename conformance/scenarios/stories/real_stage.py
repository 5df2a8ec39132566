"""`RealStage`: workers in real time, on SQLite, Postgres or Redis."""

from contextlib import AsyncExitStack
from dataclasses import replace
from datetime import timedelta

from conformance.scenarios.place import Place
from conformance.scenarios.stories.stage import Stage
from conformance.scenarios.stories.story import Setup, Story

PATIENCE = 120  # seconds, for a busy machine
LEASE = timedelta(minutes=10)  # too long to rescue a story


class RealStage(Stage):
    """Opens the store separately for the client and for each worker."""

    def __init__(self, place: Place, exits: AsyncExitStack) -> None:
        super().__init__(Setup.PLAIN, PATIENCE)
        self._place = place
        self._exits = exits

    async def connect(self, caller, queue, codec=None):
        opening = replace(
            self._place.at, queue=queue, lease=LEASE, codec=codec or self._place.at.codec
        )
        return await self._exits.enter_async_context(replace(self._place, at=opening).open())

    def is_prompt(self, duration):
        return True  # real time says nothing on a busy machine


async def perform_on(place: Place, story: Story) -> None:
    """Performs a story on a real stage, and ends what it has started."""
    async with AsyncExitStack() as exits:
        await RealStage(place, exits).perform(story)
