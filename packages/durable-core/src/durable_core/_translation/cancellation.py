"""Which calls of a cancelled workflow have raised `Cancelled`.

The earlier engine chose one call, under `cancelled:`, and then noted each further one under
`life:told:`. For the kernel that is one event, just before the first of them, and their endings.
A request for which no call was chosen is left to the kernel.
"""

from typing import NamedTuple

from durable_core import keys
from durable_core._translation.earlier import Earlier
from durable_core.history._cancellation import PASSED_OVER, cancellation_point, skipped_steps


class Cancellations(NamedTuple):
    """What the earlier engine has done about a cancellation.

    Attributes:
        raised: The calls that have raised `Cancelled`, and the positions of their records. An
            `each` counts as one call, under `keys.EACH` and its name.
        skipped: The steps that a deploy has added, and that were skipped to reach the cleanup.
    """

    raised: dict[str, int]
    skipped: frozenset[str] = frozenset()


def read_cancellations(earlier: Earlier) -> Cancellations:
    """Returns what the records say."""
    point = cancellation_point(earlier)
    if point is None:
        return Cancellations({})
    chosen_at = earlier.positions[keys.CANCELLED]
    raised = {} if PASSED_OVER + point.call in earlier else {point.call: chosen_at}
    for key in earlier.starting_with(keys.TOLD):
        raised.setdefault(key.removeprefix(keys.TOLD), max(earlier.positions[key], chosen_at))
    skipped = skipped_steps(earlier)
    return Cancellations(raised, frozenset(() if point.call in skipped else skipped))
