"""Names the answers that no wait has taken, since the test then misses the path behind them."""

from collections.abc import Iterable

from durable_core.engines.records import signal_of
from durable_flow.testing._warnings import warn

# Warn after this many timeouts already: a loop that reminds until it is answered would never end.
_PATIENT_TIMEOUTS = 100
_MOST_NAMES = 5


class UnusedAnswers:
    """Compares the names of the answers with the waits on all paths of one test."""

    def __init__(self, workflow: str, names: Iterable[str]) -> None:
        self._workflow = workflow
        self._unused = dict.fromkeys(names)
        self._timed_out: dict[str, None] = {}
        self._timeouts = 0
        self._reported: list[str] = []

    def note_use(self, waits: Iterable[str]) -> None:
        """Notes that some waits take their answers, if they have any."""
        for wait in waits:
            for name in (wait, signal_of(wait)):
                self._unused.pop(name, None)

    def note_timeout(self, waits: Iterable[str]) -> None:
        """Notes that time passes in the first run, while these waits have no answer."""
        self._timed_out |= dict.fromkeys(waits)
        self._timeouts += 1
        if self._timeouts == _PATIENT_TIMEOUTS and (message := self.describe()):
            warn(message)

    def describe(self) -> str:
        """Returns a warning, or "" if there is nothing new to say."""
        if not self._unused or list(self._unused) == self._reported:
            return ""
        self._reported = list(self._unused)
        message = f"{self._workflow!r} has not waited for the answers {_listed(self._unused)}"
        if self._timed_out:
            message += f", and found none for {_listed(self._timed_out)}"
        return f"{message}: list each answer under the name of its wait, or remove it"


def _listed(names: Iterable[str]) -> str:
    shown = [repr(name) for name in names]
    more = f" and {len(shown) - _MOST_NAMES} more" if len(shown) > _MOST_NAMES else ""
    return ", ".join(shown[:_MOST_NAMES]) + more
