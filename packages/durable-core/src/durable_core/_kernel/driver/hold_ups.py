"""`HoldUps`: finds what a cancellation waits for, and takes an operator's answer.

    finally:
        await run.awaiting("returned", bool)  # the customer has moved away

Only a person knows whether to wait or to retry. So the log and `durable show` name the call, and
`cancel(give_up=NAME)` lifts its protection.
"""

from collections.abc import Iterable

from durable_core import keys
from durable_core._kernel.calls import Call, Child, Step, is_step
from durable_core._kernel.driver.writer import Writer
from durable_core._kernel.loop.scopes import is_past_finish
from durable_core._kernel.loop.sites import Protection
from durable_core._kernel.machine.machine import Machine
from durable_core._records.cancellation_reports import CancellationReports
from durable_core.history._cancellation import BEGUN, SPARED, STOPPING, HoldUp, given_up
from durable_core.history._children import child_of
from durable_core.history._engine_events import Stop, key_of, repeat_name
from durable_core.history._later_waits import signal_of
from durable_core.history._retries import attempt_count

_MOST_RAISES = 1000  # for a workflow that catches `Cancelled`, and repeats a call that is given up


class HoldUps:
    """Serves the passes of a cancelled workflow."""

    def __init__(self, writer: Writer) -> None:
        self._journal = writer.journal
        self._records = writer.records
        self._reports = CancellationReports(writer.records, writer.note_later)
        self._requests: set[str] = set()
        self._read_at = -1  # how many records the refreshes had found then

    def apply_requests(self, calls: Iterable[Call]) -> None:
        """Marks the open calls that an operator has given up."""
        for call in calls:
            call.is_given_up = self._is_given_up(call.key, _name_of(call))

    def given_up_among(self, failed: Iterable[str]) -> tuple[str, ...]:
        """Returns the endings to withdraw, so that failed steps that are given up raise anew."""
        steps = [key for key in failed if self._is_given_up(key, key.rpartition(" ")[0])]
        latest = {key_of(name): name for name in self._journal.standing.endings}
        return tuple(latest.get(key, key) for key in steps)

    def _is_given_up(self, key: str, name: str) -> bool:
        if self._read_at != len(self._records.refreshed):
            self._read_at = len(self._records.refreshed)
            self._requests = set(given_up(self._records))
        requests = self._requests & {key, name}
        self._reports.applied |= requests
        is_insistent = repeat_name(key, _MOST_RAISES) in self._journal.standing.endings
        return bool(requests) and not is_insistent

    async def note_spared_children(self, machine: Machine, idle: Iterable[Call]) -> None:
        """Tells protected children that they need not wait for the cancellation."""
        records = self._records
        for call in idle if keys.CANCELLED not in records else ():
            child = records.get(keys.CHILD + call.key)
            is_new = isinstance(child, str) and f"{SPARED}{child}" not in records
            if is_new and not machine.cancellation.is_exposed(call):
                await records.note(f"{SPARED}{child}", None)

    async def note_pause(self, machine: Machine) -> None:
        """Reports the protected calls for which a pass suspends. A saga reports its own wait."""
        cancellation = machine.cancellation
        calls = [one for one in machine.calls if not (one.is_timer or one.key.startswith(STOPPING))]
        spared = [call for call in calls if not cancellation.is_exposed(call)]
        steps = [call for call in spared if is_step(call.work)]
        retried = [call for call in steps if self._has_failed(call)]
        is_handling = cancellation.is_told and not machine.main.task.done()
        awaited = retried or steps or ([] if is_handling else spared)
        hold_up = HoldUp(
            _names_of(awaited),
            "retried" if retried else "limit" if steps else "wait",
            shielded=_names_of(one for one in awaited if _is_only_shielded(one)),
            at_pivot=_names_of(one for one in awaited if BEGUN + one.key in self._records),
            past_pivot=_names_of(one for one in awaited if is_past_finish(one.scope)),
        )
        children = {one.key: one.work.start.workflow for one in calls if type(one.work) is Child}
        await self._reports.pause(hold_up, children, _names_of(filter(_is_ask, calls)))

    def _has_failed(self, step: Call) -> bool:
        has_attempt = attempt_count(self._records, step.key) > 0
        return has_attempt or self._journal.backoff_of(step) is not None

    async def note_failure(self, failed: Iterable[str], stop: Stop) -> None:
        """Reports the steps at which a cancelled workflow has failed permanently."""
        cause = "acted" if stop.refusal else "retried" if stop.calls else "final"
        await self._reports.failure(HoldUp(tuple(failed), cause))

    def note_failed_child(self, call: Call) -> None:
        """Reports that the cancellation waits for a child which had failed."""
        self._reports.waits_for_failed_child(_name_of(call), child_of(self._records, call.key))

    def note_landing(self, call: Call) -> None:
        """Reports a call that raises `Cancelled` in a place that looks protected."""
        name, site = _name_of(call), call.site
        if call.is_insisted:  # its saga goes on
            return
        if site.protection and call.protection:
            self._reports.landed_in_cleanup(name, site.line, is_given_up=call.is_given_up)
        elif site.line and not site.protection:
            self._reports.landed_after_yield(name, site.line)
        elif (
            _is_only_shielded(call)
            and call.work.needs <= Protection.SHIELD
            and not call.is_given_up
        ):
            self._reports.landed_in_shield(name)

    def note_begin(self, call: Call) -> None:
        """Reports a step in `except` that begins before `Cancelled`."""
        if call.protection is Protection.EXCEPT and not call.branch.awareness.is_told:
            self._reports.began_in_except(_name_of(call), call.site.line, is_ask=_is_ask(call))


def _name_of(call: Call) -> str:
    """Returns the name that the workflow has given to a call, or to its `each` or `children`."""
    return (call.batch and call.key.rpartition(" ")[0]) or signal_of(call.key)


def _names_of(calls: Iterable[Call]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(map(_name_of, calls)))


def _is_ask(call: Call) -> bool:
    return isinstance(call.work, Step) and call.work.policy.awaits_reply


def _is_only_shielded(call: Call) -> bool:
    return not call.site.protection and call.branch.is_shielded(only_if_awaited=False)
