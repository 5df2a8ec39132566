"""`RepeatedWaits`: the waits that 0.5 has ended at once, without a record. [RUN-AWAIT-REPEATED]

    for number in range(3):
        with suppress(Declined):
            return await run.step(f"charge {number}", charge)
        if await run.awaiting("card", bool, timeout=DAY, default=False):
            return await run.step("activate", activate)
    await run.step("suspend", suspend)

After a failure, 0.5 gave each later wait for "card" the default of the first one. A replay has to
do so too wherever the history goes on, or a late card would activate a suspended customer.
"""

from collections import Counter

from durable_core._kernel.machine.machine import Machine
from durable_core._translation.reading import Reading


class RepeatedWaits:
    """Decides for one replay. `taken` counts the uses of each name so far."""

    def __init__(self, machine: Machine, reading: Reading, taken: Counter[str]) -> None:
        self._machine = machine
        self._reading = reading
        self._taken = taken
        self._counts: Counter[str] = Counter()
        self._limits = reading.order.stored.repeats  # a later release may have settled them

    def is_repeated(self, key: str, previous: str) -> bool:
        """Returns whether the next wait for a signal repeats the one with this name."""
        if self._limits is None and not self._has_records_ahead(previous):
            # the worker may have died in the step after the last one, which no record shows
            has_worked = self._machine.deploys.reached >= self._reading.earlier.boundary
            self._limits = {one: seen + (not has_worked) for one, seen in self._counts.items()}
        is_repeated = self._limits is None or self._counts[key] < self._limits.get(key, 0)
        self._counts[key] += is_repeated
        return is_repeated

    def _has_records_ahead(self, previous: str) -> bool:
        earlier = self._reading.earlier
        if previous not in earlier:
            return False
        made = self._machine.calls.made
        since = earlier.positions[previous]
        if any(at > since and call not in made for call, at in earlier.progress.items()):
            return True
        return any(taken < len(self._reading.uses.of(key)) for key, taken in self._taken.items())
