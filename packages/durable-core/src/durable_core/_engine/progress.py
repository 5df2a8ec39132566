"""How far a replay has got in its history, so that changed code stops before it acts.

    await run.step("charge card", charge)  # was called "charge", which is recorded

A step's result *lies ahead* until the replay has made that call, or one that was recorded later. So
a step that a deploy has removed holds nothing up once the replay is past it. A call is *new* if no
record and no pause shows that an earlier pass has begun it.

Clauses: [RUN-HISTORY] [RUN-PATCHED] [RUN-RETRY-HANDLER]
"""

from collections.abc import Mapping, Sequence
from functools import partial

from durable_core import keys
from durable_core._engine.calls import Method, Request
from durable_core._engine.records import Halted, Records
from durable_core._failure_report import may_be_bug, origins_of
from durable_core.backend._lookups import listed_in
from durable_core.contract import Catalog, Written
from durable_core.errors import HistoryLeft
from durable_core.history._formats import FORCED, IN_HANDLER
from durable_core.history._later_waits import signal_of
from durable_core.history._retries import attempt_key

_FIRST_ATTEMPT = attempt_key("", 1)
_OF_STEP = ("", keys.FAILED, _FIRST_ATTEMPT, IN_HANDLER)
# What comes before a call's name in the keys of its records
_PREFIXES: Mapping[Method, tuple[str, ...]] = {
    "step": _OF_STEP,
    "transact": _OF_STEP,
    "awaiting": ("", keys.UNTIL, keys.ANSWERED, _FIRST_ATTEMPT),
    "sleep": (keys.SLEEP,),
    "now": (keys.CLOCK,),
    "receive": (keys.READ, keys.UNTIL),
    "pending": (keys.READ,),
}
_RESERVED_PREFIXES = tuple({prefix for each in _PREFIXES.values() for prefix in each if prefix})


class Progress[E]:
    """Compares the calls of one pass with the records that it began with.

    Args:
        records: The loaded history.
        catalog: The store, if it lists the waits of the last pause.
    """

    def __init__(self, records: Records[E], catalog: Catalog | None) -> None:
        self._records = records
        self._catalog = catalog
        self._unreached: dict[str, int] = {}  # the position of each record, by its key
        self._markers: list[str] = []  # of the steps in the handlers of bugs
        self._begun: set[str] = set()
        self._passed = -1  # no record up to this position lies ahead
        self._passing = -1  # what the current calls pass, once they have ended
        self._is_handling_bug = False
        self._is_past_results = False
        self._writers: Mapping[str, Written] | None = None
        for position, key in enumerate(records.values):
            self._add_record(key, position)

    def _add_record(self, key: str, position: int) -> None:
        if key.startswith(FORCED):
            self._passed = position
            self._markers.clear()
        elif key.startswith(_RESERVED_PREFIXES) or not (key == keys.INPUT or keys.is_reserved(key)):
            self._unreached[key] = position
            if key.startswith(IN_HANDLER):
                self._markers.append(key)

    def reach(self, requests: Sequence[Request]) -> None:
        """Notes the next call, or the calls of a gather, which do not pass each other."""
        self._passed = max(self._passed, self._passing)
        self._is_handling_bug = any(_may_be_bug(request.handled) for request in requests)
        if not self._unreached:
            return
        for request in requests:
            own = (prefix + request.key for prefix in _PREFIXES.get(request.method, ()))
            positions = [self._unreached.pop(key) for key in own if key in self._unreached]
            if positions:
                self._begun.add(request.key)
            # The clock and a cleanup say nothing about the calls that were recorded before them.
            if positions and request.method != "now" and not self._is_handling_bug:
                self._passing = max(self._passing, min(positions))

    async def admit(self, key: str) -> None:
        """Ends the pass if a call is new, and a recorded one has to come first."""
        if not self._unreached or key in self._begun:
            return
        handler_step = None if self._is_handling_bug else self._find_handler_step()
        if (required := handler_step or await self.find_result()) is not None:
            raise Halted(HistoryLeft(self._records.workflow, required, f"begin {key!r}"))

    async def admit_step(self, key: str) -> None:
        """Is `admit`, and marks a step that may compensate for an exception of the function.

        That exception has no record. The marker keeps code without the bug from going on.
        """
        await self.admit(key)
        if self._is_handling_bug and IN_HANDLER + key not in self._records.values:
            await self._records.record_own(IN_HANDLER + key, False)

    async def admit_endless_wait(self, key: str) -> None:
        """Is `admit` for a wait without a timeout, which has no record while it is open."""
        if key in self._begun or not (self._find_handler_step() or await self.find_result()):
            return
        if await self._may_have_paused_at(key):
            self._passing = len(self._records.values)  # that pause came after all records
        else:
            await self.admit(key)

    async def check_return(self) -> None:
        """Raises `HistoryLeft` if the function has returned before the end of its history."""
        self.reach([])
        if (required := self._find_handler_step() or await self.find_result()) is not None:
            raise HistoryLeft(self._records.workflow, required, "return")

    async def find_result(self) -> str | None:
        """Returns the first step whose result or declared failure lies ahead."""
        if self._is_past_results:
            return None
        for key, position in list(self._unreached.items()):
            if position > self._passed and await self._is_result(key):
                return keys.call_of(key)
        self._is_past_results = True  # so that no later call searches again
        return None

    async def has_unreached_calls(self) -> bool:
        """Returns whether an earlier pass has got to a call that this one has not made."""
        for key in list(self._unreached):
            if keys.is_reserved(key) or await self._is_written_by_pass(key):
                return True
        return False

    def _find_handler_step(self) -> str | None:
        unreached = (marker for marker in self._markers if marker in self._unreached)
        return next((marker.removeprefix(IN_HANDLER) for marker in unreached), None)

    async def _is_result(self, key: str) -> bool:
        """An answer is recorded under a plain name too, perhaps long before its wait."""
        records = self._records
        if keys.is_reserved(key):
            return key.startswith(keys.FAILED)
        is_answer = keys.UNTIL + key in records.values or records.signals[signal_of(key)]
        return not is_answer and await self._is_written_by_pass(key)

    async def _is_written_by_pass(self, key: str) -> bool:
        if self._writers is None:
            self._writers = await self._records.ask_store(
                partial(self._records.checkpointer.history, self._records.workflow)
            )
        return key not in self._writers or self._writers[key].token is not None

    async def _may_have_paused_at(self, key: str) -> bool:
        if self._catalog is None:
            return True
        look_up = partial(listed_in, self._catalog, self._records.workflow)
        listed = await self._records.ask_store(look_up)
        return listed is not None and any(wait.key == key for wait in listed.waiting)


def _may_be_bug(handled: BaseException | None) -> bool:
    return handled is not None and any(map(may_be_bug, origins_of(handled, set())))
