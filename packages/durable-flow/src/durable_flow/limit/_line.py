"""The steps of one pass that wait for the same limit."""

from collections import OrderedDict
from datetime import datetime, timedelta

from durable_core.contract import Wait
from durable_flow.runtime.hooks.gate import GatedCall


class Line:
    """The calls of one pass that wait for a limit. Only the first asks the store for a slot.

    The others, the *followers*, each wait until they are woken.

    A call is here only while it waits for a slot, or a wakeup would end its next wait, such as a
    backoff. Test: `test_a_step_that_has_waited_for_a_slot_keeps_its_backoff`.

    A woken call either asks the store or leaves, and each of these moves the line on.
    """

    def __init__(self, now: datetime, *, patience: timedelta) -> None:
        self.first: GatedCall | None = None
        self._patience = patience  # how long after the first call a follower wakes by itself
        self._first_due = now
        self._followers: OrderedDict[GatedCall, None] = OrderedDict()

    def follow(self, call: GatedCall, now: datetime) -> Wait | None:
        """Returns a call's wait behind the first call, or `None` if the call has to ask itself."""
        if self.first is None or not self.first.is_waiting or self.first.is_woken:
            return None
        self._followers[call] = None
        call.poll = None
        # With a deadline in the past, the call would come back without yielding to the event loop.
        wait = slot_wait(call, max(self._first_due, now) + self._patience)
        call.follow(wait)
        return wait

    def lead(self, call: GatedCall, due: datetime) -> Wait:
        """Makes a call that was refused the first, and returns its wait."""
        self._followers.pop(call, None)
        self._replace_first(call)
        self._first_due = due
        return slot_wait(call, due)

    def advance(self, granted: GatedCall) -> None:
        """Lets the next call ask, because a slot was granted."""
        self._followers.pop(granted, None)
        self._replace_first(None)
        self.wake()

    def leave(self, call: GatedCall) -> None:
        """Removes a call that will not ask. If it was its turn, the next call asks instead."""
        self._followers.pop(call, None)
        # Without a first call, this one may just have been woken to ask the store.
        if self.first is call or self.first is None:
            self.first = None
            self.wake()

    def wake(self) -> None:
        """Ends the wait of the call at the front."""
        if self.first is not None:
            return self.first.go_on()
        while self._followers:
            call, _ = self._followers.popitem(last=False)
            if call.is_waiting:
                return call.go_on()

    def _replace_first(self, call: GatedCall | None) -> None:
        """Keeps the former first call next in line, or a freed slot would not wake it.

        Test: `test_short_steps_that_were_refused_together_do_not_stall`.
        """
        if self.first is not None and self.first.is_waiting:
            self._followers[self.first] = None
            self._followers.move_to_end(self.first, last=False)
        self.first = call


def slot_wait(call: GatedCall, due: datetime) -> Wait:
    """Returns the wait of a call that asks for a slot again at `due`."""
    return Wait("time", call.key, due, "limit")
