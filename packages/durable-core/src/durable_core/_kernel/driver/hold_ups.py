"""`HoldUps`: tells operators what a cancellation waits for, and takes their answer.

    finally:
        await run.awaiting("returned", bool)  # the customer has moved away

Only a person knows whether to wait or to retry. So the log and `durable show` name the call, and
`cancel(give_up=NAME)` lifts its protection. Both also tell of a cleanup that is cut short.
"""

import logging
from collections.abc import Collection, Iterable
from dataclasses import replace

from durable_core import keys
from durable_core._kernel.calls import Call, Child, Step, is_step
from durable_core._kernel.driver.writer import Writer
from durable_core._kernel.journal import Journal
from durable_core._kernel.loop.scopes import is_past_finish
from durable_core._kernel.loop.sites import Protection
from durable_core._kernel.machine.machine import Machine
from durable_core._log import log
from durable_core.history._cancellation import (
    AFTER_YIELD,
    BEGUN,
    IN_EXCEPT,
    SPARED,
    STOPPING,
    HoldUp,
    given_up,
    last_hold_up,
    next_hold_up_key,
)
from durable_core.history._engine_events import Stop, WasCancelled, key_of, repeat_name
from durable_core.history._later_waits import signal_of
from durable_core.history._retries import attempt_count

_MOST_RAISES = 1000  # for a workflow that catches `Cancelled`, and repeats a call that is given up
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
    "%s: ends as cancelled, and leaves a shielded branch unfinished at %r. In `except Cancelled`, "
    "await that branch"
)


class HoldUps:
    """Serves the passes of a cancelled workflow. A record keeps each warning from repeating."""

    def __init__(self, journal: Journal, writer: Writer) -> None:
        self._journal = journal
        self._records = journal.records
        self._writer = writer
        self._requests: list[str] = []
        self._read_at = -1  # the number of records that `_requests` is for
        self._handlers: set[object] | None = None
        self._markers: set[str] = set()

    # Giving up

    def apply_requests(self, calls: Iterable[Call]) -> None:
        """Marks the open calls that an operator has given up."""
        for call in calls:
            call.is_given_up = self._is_given_up(call.key, _name_of(call))

    def given_up_among(self, failed: Collection[str]) -> tuple[str, ...]:
        """Returns the endings to withdraw, so that failed steps that are given up raise anew."""
        steps = [key for key in failed if self._is_given_up(key, key.rpartition(" ")[0])]
        latest = {key_of(name): name for name in self._journal.standing.endings}
        return tuple(latest.get(key, key) for key in steps)

    def _is_given_up(self, key: str, name: str) -> bool:
        if self._read_at != len(self._records.refreshed):
            self._read_at = len(self._records.refreshed)
            self._requests = given_up(self._records)
        if key not in self._requests and name not in self._requests:
            return False
        return repeat_name(key, _MOST_RAISES) not in self._journal.standing.endings

    # Reporting

    async def note_pause(self, machine: Machine) -> None:
        """Reports the protected calls for which a suspending pass waits."""
        cancellation = machine.cancellation
        calls = [
            call
            for call in machine.calls
            if not call.is_timer and not call.key.startswith(STOPPING)
        ]
        spared = [call for call in calls if not cancellation.is_exposed(call)]
        steps = [call for call in spared if is_step(call.work)]
        retried = [call for call in steps if self._has_failed(call)]
        is_unheard = not cancellation.is_told or machine.main.task.done()
        waits = [call for call in spared if is_unheard and not call.is_interrupted]
        awaited = retried or steps or waits
        cause = "retried" if retried else "limit" if steps else "wait"
        shielded = [call for call in awaited if not call.site.protection and _is_shielded(call)]
        hold_up = HoldUp(
            _names_of(awaited),
            cause,
            shielded=_names_of(shielded),
            at_pivot=_names_of(call for call in awaited if BEGUN + call.key in self._records),
            past_pivot=_names_of(call for call in awaited if is_past_finish(call.scope)),
        )
        is_usual = awaited == shielded and all(isinstance(one.work, Child) for one in awaited)
        await self._report(hold_up, calls, logging.INFO if is_usual else logging.WARNING)

    def _has_failed(self, step: Call) -> bool:
        has_attempt = attempt_count(self._records, step.key) > 0
        return has_attempt or self._journal.backoff_of(step) is not None

    async def note_failure(self, failed: Iterable[str], stop: Stop) -> None:
        """Reports the steps at which a cancelled workflow has failed permanently."""
        cause = "acted" if stop.refusal else "retried" if stop.calls else "final"
        await self._report(HoldUp(tuple(failed), cause), (), logging.WARNING, is_repeated=True)

    async def _report(
        self, hold_up: HoldUp, calls: Collection[Call], level: int, *, is_repeated: bool = False
    ) -> None:
        records = self._records
        last = last_hold_up(records)
        requests = given_up(records)
        hold_up = replace(hold_up if hold_up.steps else HoldUp(), requests=len(requests))
        if hold_up != last:
            await records.note(next_hold_up_key(records), hold_up.as_record())
        missed = [name for name in requests[last.requests :] if not self._was_raised_at(name)]
        children = {_name_of(call): call.work for call in calls if isinstance(call.work, Child)}
        for name in missed:
            why = "it does not wait for such a step"
            if (child := children.get(name)) is not None:
                why = f"it waits for the end of its child {child.start.workflow}"
            log.warning(
                "%s: give_up=%r has changed nothing so far: %s", records.workflow, name, why
            )
        if is_repeated or missed or not set(hold_up.steps) <= set(last.steps):
            self._log(hold_up, _names_of(filter(_awaits_reply, calls)), level)

    def _log(self, hold_up: HoldUp, asking: Collection[str], level: int) -> None:
        """Offers to give up no `run.ask`, since that would skip the undo that follows it."""
        workflow = self._records.workflow
        if asks := [step for step in hold_up.steps if step in asking]:
            names = ", ".join(map(repr, asks))
            log.info("%s: its cancellation waits for the reply to %s", workflow, names)
        if others := tuple(step for step in hold_up.steps if step not in asking):
            hold_up = replace(hold_up, steps=others)
            ways_on = ". ".join(hold_up.ways_on(workflow))
            log.log(level, "%s: its cancellation %s. %s", workflow, hold_up.summary, ways_on)

    def _was_raised_at(self, name: str) -> bool:
        endings = self._journal.standing.endings.values()
        cancelled = (key_of(one.ending.call) for one in endings if type(one.ending) is WasCancelled)
        return any(name in (signal_of(key), key.rpartition(" ")[0]) for key in cancelled)

    async def note_spared_children(self, machine: Machine, idle: Iterable[Call]) -> None:
        """Tells protected children that they need not wait for the cancellation."""
        records = self._records
        for call in idle if keys.CANCELLED not in records else ():
            child = records.get(keys.CHILD + call.key)
            is_new = isinstance(child, str) and f"{SPARED}{child}" not in records
            if is_new and not machine.cancellation.is_exposed(call):
                await records.note(f"{SPARED}{child}", None)

    def note_landing(self, machine: Machine, call: Call) -> None:
        """Reports a call that raises `Cancelled` in a place that looks protected."""
        name, site = _name_of(call), call.site
        if call.is_insisted:  # its saga goes on
            return
        if site.protection and call.protection:
            self._warn(keys.CUT_SHORT, _GIVEN_UP if call.is_given_up else _LANDED, name, site.line)
        elif site.line:
            self._warn(AFTER_YIELD, _AFTER_YIELD, name, site.line)
        elif machine.main.task.done() and _is_shielded(call):
            log.warning(_LEFT_SHIELD, self._records.workflow, name)

    def note_begin(self, call: Call) -> None:
        """Reports a step in `except` that begins before `Cancelled`. It may be a fallback."""
        site = call.site
        if call.protection is not Protection.EXCEPT or call.branch.awareness.is_told:
            return
        if self._handlers is None:
            records = self._records
            self._handlers = {records[key] for key in records if key.startswith(IN_EXCEPT)}
        if (line := keys.storable(site.line)) not in self._handlers:
            self._handlers.add(line)
            advice = "" if _awaits_reply(call) else _IF_FALLBACK
            self._warn(IN_EXCEPT, _IN_EXCEPT + advice, _name_of(call), line)

    def _warn(self, prefix: str, message: str, name: str, line: str) -> None:
        if prefix + name not in self._records and prefix + name not in self._markers:
            self._markers.add(prefix + name)
            self._writer.note_later(prefix + name, keys.storable(line))
            log.warning(message, self._records.workflow, name, line)


def _name_of(call: Call) -> str:
    """Returns the name that the workflow has given to a call, or to its `each` or `children`."""
    return (call.batch and call.key.rpartition(" ")[0]) or signal_of(call.key)


def _names_of(calls: Iterable[Call]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(map(_name_of, calls)))


def _awaits_reply(call: Call) -> bool:
    return isinstance(call.work, Step) and call.work.policy.awaits_reply


def _is_shielded(call: Call) -> bool:
    return call.branch.is_shielded(only_if_awaited=False)
