"""Special case: the workflow has read an answer, and no other record shows the read. [RUN-PATCHED]

    await run.patched("review")  # added, and must be `False` once "approved" was read
    await run.awaiting("approved", bool)
    await run.awaiting("shipped", bool)

A client writes the record of an answer, perhaps long before the workflow asks. So that record does
not show how far the workflow has got, and the pass adds a record that does.
Test: `test_an_answer_that_was_read_counts`.
"""

from collections.abc import Collection, Container

from durable_core import keys
from durable_flow.runtime import history
from durable_flow.runtime._engine.records.records import Records

# prefixes of the records that only a pass writes for a call
_OF_PASS = (keys.UNTIL, keys.ANSWERED, keys.SLEEP, keys.CLOCK, keys.READ, keys.CHILD, keys.START)


class ReadAnswers:
    """The answers that one pass has read. `questions` are the names of the waits for answers."""

    def __init__(self, records: Records, questions: Container[str]) -> None:
        self._records = records
        self._questions = questions
        # For each answer whose read has no record: how many calls the workflow had made by then.
        self._unrecorded: dict[str, int] = {}

    def add(self, key: str, calls: int) -> None:
        """Notes that the workflow has read an answer, after making `calls` calls."""
        if not self._has_record_of_pass(key):
            self._unrecorded[key] = calls

    @property
    def has_unrecorded(self) -> bool:
        """Whether `record` may have something to write."""
        return bool(self._unrecorded)

    async def record(self, calls: Collection[str]) -> None:
        """Records that answers were read, unless the record of a later call already shows it.

        `calls` are the names of the workflow's calls, in order.
        """
        records = self._records
        earliest = min(self._unrecorded.values(), default=0)
        count = len(calls)  # becomes the number of calls up to the last one with a record
        for name in reversed(list(calls)):
            if count <= earliest or self._has_record_of_pass(name):
                break
            count -= 1
        answers = [key for key, made in self._unrecorded.items() if made >= count]
        for key in answers:
            # An answer that came as a signal needs no marker: a pass has written its record.
            if keys.ANSWERED + key not in records and not records.signals.of(key):
                await records.note(keys.ANSWERED + key, None)
        self._unrecorded.clear()

    def _has_record_of_pass(self, name: str) -> bool:
        records = self._records
        if any(prefix + name in records for prefix in _OF_PASS):
            return True
        if name in self._questions or name == keys.INPUT:
            return name in records.written
        failures = (keys.FAILED + name, history.attempt_key(name, 1))
        return any(key in records for key in (name, *failures))
