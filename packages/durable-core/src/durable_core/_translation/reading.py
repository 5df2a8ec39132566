"""`Reading`: what the earlier records say, whatever the code does."""

from durable_core import keys
from durable_core._translation.cancellation import read_cancellations
from durable_core._translation.earlier import Earlier
from durable_core._translation.order import PlacedOrder
from durable_core._translation.retries import Failures
from durable_core._translation.uses import End, Use, Uses
from durable_core.history._results import RESULT_PREFIXES, progress_keys


class Reading:
    """Is shared by the replays of one pass."""

    def __init__(self, earlier: Earlier) -> None:
        self.earlier = earlier
        self.order = PlacedOrder(earlier)
        self.cancellations = read_cancellations(earlier)
        self.failures = Failures(earlier)
        self.uses = Uses(earlier, self.order, self.cancellations, self.failures)

    def record_position(self, call: str) -> int:
        """Returns the position of a call's first record, or -1."""
        records = progress_keys(call) | {prefix + call for prefix in RESULT_PREFIXES}
        positions = self.earlier.positions
        return min((positions[key] for key in records if key in positions), default=-1)

    def end_of_each(self, each: str) -> Use | None:
        """Returns how the steps without a record have ended, if an `each` was cancelled."""
        name = each.removeprefix(keys.EACH)
        chosen = [key for key in self.cancellations.raised if key.rpartition(" ")[0] == name]
        ends = (use for key in (*chosen, each) for use in self.uses.of(key))
        return next((use for use in ends if use.end in (End.CANCELLED, End.INTERRUPTED)), None)
