"""Sends a signal while a step runs, for `crash_everywhere(..., during_steps=True)`."""

import math
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Mapping

from durable_flow.testing._driver import Messages, answer_for, answers_with_values
from durable_flow.testing._effects import KnownEffects, RealEffects

_TURNS = 150  # event loop iterations, in which the other branches get as far as they can


class ArrivalEffects(KnownEffects):
    """Sends a signal during one step's first attempt, and delays the step until the signal is seen.

    Attributes:
        send: Sends the signal with a key, and returns whether it could.
        sent_at: The number of records just after the signal was sent.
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
        # Compare the value too, because the key may hold the default of a wait that timed out.
        if answer_for(key, value, records) not in recorded
    ]
    arrivals = {
        key: delivered.get(key, math.inf)
        for key, value in answers.items()
        if isinstance(value, Messages)
    }
    if later := [key for key, at in arrivals.items() if at > count]:
        found.append(min(later, key=arrivals.__getitem__))
    return found
