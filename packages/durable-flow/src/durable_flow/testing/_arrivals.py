"""Sends an answer while a step runs, for `crash_everywhere(..., during_steps=True)`."""

import math
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Mapping

from durable_flow.testing._driver import Messages, answer_for, answers_with_values
from durable_flow.testing._effects import KnownEffects, RealEffects

_TURNS = 150  # of the event loop, in which the other branches get as far as they can


class ArrivalEffects(KnownEffects):
    """An answer arrives during the first attempt of one step, which lasts until it has been heard.

    Attributes:
        send: Sends the answer with a key, and returns whether it could.
        sent_at: How many records there were with the answer, once it has been sent.
    """

    def __init__(self, before: RealEffects, step: str, key: str) -> None:
        super().__init__(before)
        self.step = step
        self.key = key
        self.send: Callable[[str], Awaitable[bool]] | None = None
        self.sent_at: int | None = None

    async def _result(self, key: str, effect: Callable[[], Awaitable[object]]) -> object:
        if key == self.step and self.send is not None:
            send = self.send
            self.send = None
            await _let_others_run()
            if await send(self.key):
                self.sent_at = self.count()
                await _let_others_run()
        return await super()._result(key, effect)


async def _let_others_run() -> None:
    for _ in range(_TURNS):
        await sleep(0)


def answers_to_come(
    answers: Mapping[str, object],
    records: Mapping[str, object],
    delivered: Mapping[str, int],
    count: int,
) -> list[str]:
    """Returns the keys of the answers that a run had yet to receive at `count` records.

    Messages keep their order, so only the next ones are among them. `delivered` says at how many
    records each came.
    """
    recorded = list(records.items())[:count]
    found = [
        key
        for key, value in answers_with_values(answers, records).items()
        if answer_for(key, value, records) not in recorded  # the key may have a wait's default
    ]
    arrivals = {
        key: delivered.get(key, math.inf)
        for key, value in answers.items()
        if isinstance(value, Messages)
    }
    if later := [key for key, at in arrivals.items() if at > count]:
        found.append(min(later, key=arrivals.__getitem__))
    return found
