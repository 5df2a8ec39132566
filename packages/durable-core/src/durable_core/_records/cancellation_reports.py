"""`CancellationReports`: the log lines and notes by which operators follow a cancellation.

Nothing here changes what a workflow does. A note keeps a later pass from repeating a warning.
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from functools import cached_property

from durable_core import keys
from durable_core._log import log
from durable_core._operations.cautions import CHECK_LOST, SUPPLY_LOST, fails_with_lost_attempt
from durable_core._records.records import Records
from durable_core.history._cancellation import (
    AFTER_YIELD,
    AWAITS_CHILD,
    IN_EXCEPT,
    HoldUp,
    give_up_command,
    given_up,
    last_hold_up,
    next_hold_up_key,
)

_GIVEN_UP = "%s: the cleanup step %r was given up, so the rest of the block in %s may not run"
_LANDED = (
    "%s: Cancelled landed in a cleanup, at %r in %s, so the rest of that block may not run: check "
    "what it leaves undone"
)
_AFTER_YIELD = (
    "%s: Cancelled landed at %r, after the `yield` in %s. If that code has to run in spite of a "
    "cancellation, put it into `finally` around the `yield`"
)
_IN_EXCEPT = "%s: is cancelled, and still runs %r in %s, because that is an `except` block"
_IF_FALLBACK = ". If it undoes nothing, give it cancellable=True, or give it up"
_LEFT_SHIELD = (
    "%s: its cancellation leaves a shielded branch unfinished at %r. In `except Cancelled`, await "
    "that branch, or end its loop"
)
_AWAITS_CHILD = "%s: its cancellation waits at %r for the end of its failed child %s"
_IN_VAIN = "%s: give_up=%r has changed nothing so far: %s"


class CancellationReports:
    """The reports of one pass. `note_later` has that pass write a note before its next record.

    Attributes:
        applied: The names whose requests to give up have reached a call in this pass.
    """

    def __init__(self, records: Records, note_later: Callable[[str, object], None]) -> None:
        self.applied: set[str] = set()
        self._records = records
        self._note_later = note_later
        self._noted: set[str] = set()

    # What the cancellation waits for

    async def pause(
        self, hold_up: HoldUp, children: Mapping[str, str], asks: Collection[str]
    ) -> None:
        """Reports a pause. `children` has the ids of running children, by the names of the calls.

        It offers to give up none of `asks`, since that would skip the undo after a `run.ask`.
        """
        if not await self._note(hold_up, children):
            return
        if asked := [step for step in hold_up.steps if step in asks]:
            names = ", ".join(map(repr, asked))
            log.info(
                "%s: its cancellation waits for the reply to %s", self._records.workflow, names
            )
        self._log(replace(hold_up, steps=tuple(one for one in hold_up.steps if one not in asks)))

    async def failure(self, hold_up: HoldUp) -> None:
        """Reports a permanent failure."""
        await self._note(hold_up, {})
        self._log(hold_up)

    def waits_for_failed_child(self, name: str, child: str) -> None:
        """Reports a wait that only a worker on the child's queue can end."""
        way_on = give_up_command(self._records.workflow, name)
        self._warn(AWAITS_CHILD, _AWAITS_CHILD, name, f"{child}. To stop waiting: {way_on}")

    async def _note(self, hold_up: HoldUp, children: Mapping[str, str]) -> bool:
        """Notes a hold-up for `durable show`, and returns whether it is news to an operator."""
        records = self._records
        last = last_hold_up(records)
        requests = given_up(records)
        hold_up = replace(hold_up if hold_up.steps else HoldUp(), requests=len(requests))
        if hold_up != last:
            await records.note(next_hold_up_key(records), hold_up.as_record())
        new = requests[last.requests :]
        in_vain = [name for name in new if name not in self.applied or name in children]
        for name in in_vain:
            why = "it does not wait for such a step"
            if name in children:
                why = f"it waits for the end of its child {children[name]}"
            log.warning(_IN_VAIN, records.workflow, name, why)
        return bool(in_vain) or not set(hold_up.steps) <= set(last.steps)

    def _log(self, hold_up: HoldUp) -> None:
        workflow = self._records.workflow
        if hold_up.steps:
            is_lost = fails_with_lost_attempt(self._records, "", hold_up.steps)
            caution = CHECK_LOST + SUPPLY_LOST if is_lost else ""
            ways_on = caution + ". ".join(hold_up.ways_on(workflow))
            log.warning("%s: its cancellation %s. %s", workflow, hold_up.summary, ways_on)

    # Work that is left undone, or that still runs

    def landed_in_cleanup(self, name: str, line: str, *, is_given_up: bool) -> None:
        """Reports a call that raises `Cancelled` in `except`, `finally` or `__aexit__`."""
        self._warn(keys.CUT_SHORT, _GIVEN_UP if is_given_up else _LANDED, name, line)

    def landed_after_yield(self, name: str, line: str) -> None:
        """Reports one that does so at the good end of a generator's `with`."""
        self._warn(AFTER_YIELD, _AFTER_YIELD, name, line)

    def landed_in_shield(self, name: str) -> None:
        """Reports one that does so in a shield that nothing has awaited, or that does not end."""
        log.warning(_LEFT_SHIELD, self._records.workflow, name)

    def began_in_except(self, name: str, line: str, *, is_ask: bool) -> None:
        """Reports a step that may be a fallback, once for each line."""
        if keys.storable(line) not in self._handlers:
            self._handlers.add(keys.storable(line))
            self._warn(IN_EXCEPT, _IN_EXCEPT if is_ask else _IN_EXCEPT + _IF_FALLBACK, name, line)

    @cached_property
    def _handlers(self) -> set[object]:
        return {self._records[key] for key in self._records if key.startswith(IN_EXCEPT)}

    def _warn(self, prefix: str, message: str, name: str, line: str) -> None:
        key = prefix + name
        if key not in self._records and key not in self._noted:
            self._noted.add(key)
            self._note_later(key, keys.storable(line))
            log.warning(message, self._records.workflow, name, line)
