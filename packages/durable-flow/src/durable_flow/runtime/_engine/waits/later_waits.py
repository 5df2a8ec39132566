"""Names the waits of a workflow that waits for one signal again.

    for number in range(3):
        if await run.awaiting("approved", bool, timeout=DAY, default=False):
            break
        await run.step(f"remind {number}", remind)

Test: `test_a_workflow_waits_again`.

[RUN-AWAIT-AGAIN] After a wait has returned a value equal to the default, the workflow may wait
    under the same key again. The later wait has a separate deadline and record. `signal` and
    `answer` find the later wait under the plain key. The later wait gets the oldest signal that no
    earlier wait has taken, also a signal sent between the two waits. All this holds
    whatever has failed or was cancelled meanwhile, so a wait in a retry loop waits once more too.

Example of RUN-AWAIT-AGAIN: in the code above, the first wait times out and returns `False`. A
signal with `True` arrives while "remind 0" runs. The second wait gets it, and the loop ends.

[RUN-AWAIT-REPEATED] A stored history may have *repeated* such a wait after a failed or cancelled
    call: it returned the default immediately, and recorded nothing. A replay repeats the wait
    wherever the history shows that an earlier pass went on from there. Before the first wait that
    is not repeated, the order records how many were. A repetition for a recorded call that lies
    ahead is logged once.

Example of RUN-AWAIT-REPEATED: a loop tries "charge" three times, and waits for "card" after each
failure. In its history the first wait timed out, the other two were repeated, and the step
"suspend" ran. A replay repeats both waits too, even if "card" has come since, and so reaches
"suspend" again.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from functools import cached_property
from itertools import takewhile

from durable_core import keys
from durable_core.backend import sizes
from durable_core.codec import is_same_value
from durable_core.engines.records import signal_of, wait_name
from durable_core.parsing import Parser
from durable_flow.runtime._engine.added.ahead import calls_in
from durable_flow.runtime._engine.replay import Replay


@dataclass(slots=True)
class _Latest:
    """The latest wait for one signal: its number, and its default once it has returned."""

    number: int
    default: Callable[[], object] | None = None


class LaterWaits:
    """Counts the waits of one pass for each signal."""

    def __init__(self, replay: Replay) -> None:
        self._replay = replay
        self._records = replay.records
        self._latest: dict[str, _Latest] = {}
        # How often the wait for each signal was repeated, by the signal's key.
        self._repeats: Counter[str] = Counter()

    def name_for(self, key: str, returns: Parser[object], timeout: timedelta | None) -> str:
        """Returns the latest wait's name, or the next name if that wait returned its default."""
        # A key that is no string is refused later.
        latest = self._latest.get(key) if type(key) is str else None
        if latest is None:
            return key
        name = wait_name(key, latest.number)
        later = wait_name(key, latest.number + 1)
        if latest.default is None:
            return name
        if not self._has_begun(later) and not self._has_value(name, latest.default()):
            return name
        if self._replay.names.may_reuse(name, (returns, timeout)) and self._is_repeated(key, name):
            self._repeats[key] += 1
            self._replay.names.allow_repeated_wait(name)
            return name
        self._latest[key] = _Latest(latest.number + 1)
        return later

    def remember_default(self, name: str, default: Callable[[], object]) -> None:
        """Remembers the default of a wait that has returned, as a function: few need its value."""
        self._latest.setdefault(signal_of(name), _Latest(1)).default = default

    def timed_out(self) -> set[str]:
        """Returns the names of the waits that have returned their defaults."""
        names: set[str] = set()
        for key, latest in self._latest.items():
            has_default = latest.default is not None and self._has_value(
                wait_name(key, latest.number), latest.default()
            )
            names.update(wait_name(key, n) for n in range(1, latest.number + has_default))
        return names

    def _has_begun(self, name: str) -> bool:
        """Returns whether an earlier pass has made this wait, perhaps after another default."""
        return name in self._records or keys.UNTIL + name in self._records

    def _has_value(self, name: str, value: object) -> bool:
        return is_same_value(self._records[name], self._records.snapshot(name, value))

    def _is_repeated(self, key: str, name: str) -> bool:
        """Returns whether an earlier pass repeated the wait `name` here. [RUN-AWAIT-REPEATED]

            for number in range(3):
                with suppress(Declined):
                    return await run.step(f"charge {number}", charge)
                if await run.awaiting("card", bool, timeout=DAY, default=False):
                    return await run.step("activate", activate)
            await run.step("suspend", suspend)  # the worker was killed in this step

        No record shows the last repetition. So a wait that was repeated before is repeated once
        more, unless this pass has got there by work of its own.
        Test: `test_a_customer_whom_0_5_suspends_is_not_activated`.
        """
        order = self._replay.order.log
        if order.repeats is None:
            if order.is_replaying or self._has_records_ahead(name):
                return True
            has_worked = self._records.is_new or bool(self._replay.failures.errors)
            unseen = 0 if has_worked else 1
            order.end_repeats({one: seen + unseen for one, seen in self._repeats.items()})
        assert order.repeats is not None
        return self._repeats[key] < order.repeats.get(key, 0)

    def _has_records_ahead(self, name: str) -> bool:
        """Returns whether a call that the replay has yet to make was recorded after a wait.

        That includes the next attempt of a step whose exception the workflow has caught.
        Test: `test_what_a_history_has_repeated_is_repeated`.

        A step that a deploy has removed, or an early answer from `arrive`, looks like such a call.
        Test: `test_a_wait_that_is_repeated_for_a_removed_step_is_logged`.
        """
        if name not in self._loaded_calls:
            return False
        replay = self._replay
        reached = replay.names.reached
        later = takewhile(name.__ne__, reversed(self._loaded_calls))
        if ahead := [call for one in later if (call := self._loaded_calls[one]) not in reached]:
            # A later wait for the same signal is no repetition: the engine of `durable-core` has
            # waited again there.
            if signal_of(ahead[-1]) == signal_of(name):
                return False
            sizes.warn_once(
                replay.workflow,
                f"repeated wait for {signal_of(name)}",
                f"the wait {name!r} returns its default again without waiting, because the history "
                f"goes on with {ahead[-1]!r}, as if an earlier pass had not waited there",
                "If the workflow will not make that call next, give each wait another timeout, as "
                "in timedelta(days=1, seconds=number)",
            )
            return True
        caught = filter(replay.names.is_free, replay.failures.unrecorded.recorded)
        return any(map(self._records.result_of, caught))

    @cached_property
    def _loaded_calls(self) -> dict[str, str]:
        return calls_in(self._records.loaded)
