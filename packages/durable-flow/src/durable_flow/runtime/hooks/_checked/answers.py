"""Checks what the code of a library returns to the engine."""

from datetime import datetime

from durable_core import keys
from durable_core.contract import Wait
from durable_core.errors import Misconfigured, shortened

# A few retries without a wait are normal, since a due time may pass during a call to the store.
_MOST_WITHOUT_WAIT = 10


class Answers:
    """Checks the values that a library's hooks return for one call, in one pass."""

    def __init__(self, workflow: str, key: str) -> None:
        self._key = key
        self._call = f"{key!r} of workflow {workflow!r}"
        self._without_wait = 0  # how often in a row the call was put off without a wait

    def typed[T](self, value: object, expected: type[T], what: str) -> T:
        """Returns a value, or raises `TypeError` if it has another type."""
        if not isinstance(value, expected):
            raise self.wrong_type(value, f"a {expected.__name__}", what)
        return value

    def wrong_type(self, value: object, expected: str, what: str) -> TypeError:
        """Returns the error for a value of the wrong type."""
        return TypeError(f"{what} for {self._call} must be {expected}, not {shortened(value, 80)}")

    def check_moment(self, moment: datetime, what: str) -> None:
        """Refuses anything but a `datetime` with a time zone."""
        keys.check_moment(moment, f"for {self._call}, {what}")

    def check_wait(self, answer: object, what: str, record: str | None = None) -> Wait:
        """Returns `answer` if it is a `Wait` of this call that can end, and raises otherwise."""
        wait = self.typed(answer, Wait, what)
        if wait.key != self._key or wait.kind not in ("time", "value"):
            raise Misconfigured(
                f"{what} for {self._call} must be Wait('time', {self._key!r}, due), not "
                f"Wait({wait.kind!r}, {wait.key!r}, ...)"
            )
        if wait.due is not None:
            self.check_moment(wait.due, "the due time")
        elif wait.kind == "time" and record is None:
            raise Misconfigured(f"{what} for {self._call} would never end: give it a due time")
        return wait

    def count_anew(self) -> None:
        """Resets the count of `count_round`, because the call has made progress."""
        self._without_wait = 0

    def count_round(self, wait: Wait | None, asked_at: datetime) -> None:
        """Refuses a call that begins again and again without a wait, and so blocks its worker."""
        is_waiting = wait is not None and (wait.due is None or wait.due > asked_at)
        self._without_wait = 0 if is_waiting else self._without_wait + 1
        if self._without_wait >= _MOST_WITHOUT_WAIT:
            raise Misconfigured(
                f"{self._call} was put off {_MOST_WITHOUT_WAIT} times in a row without waiting: "
                "wait for a time in the future, or for a record that has yet to arrive"
            )
