"""Handles a cancellation that a call happens to load, as a read of the inbox does.

A pass normally finds a cancellation by polling the store. But each load of the records postpones
the next poll, so a loop of reads never polls.
Tests: `test_cancel_loaded.py`.

[RUN-CANCEL-LOADED] A cancellation or a `give_up` that a pass has loaded counts immediately, also
    for the read that has loaded it. Until the pass polls or suspends, that cancellation spares the
    waits, reads and children of a cleanup, up to 1,000 calls.

Example of RUN-CANCEL-LOADED: `cancel` comes while "letter 0" runs. "edits 1" raises `Cancelled`,
and no other letter is sent.

    for number in range(60):
        edits = await run.pending(f"edits {number}", str, after=None)
        await run.step(f"letter {number}", send, number)

[RUN-CANCEL-INBOX] Until `Cancelled` is raised, a read takes no message that came after the
    `cancel`. Only a cleanup that depends on such a message gets it: a shielded read takes any, and
    a `run.receive` that would have to wait takes those before the first with `start=`. A read below
    a saga's point of no return takes any too.
"""

from itertools import takewhile

from durable_core import keys
from durable_flow.runtime._engine.cancellation.cleanups import Cleanups
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history._calls import start_of
from durable_flow.runtime.history.messages import NO_START

_MOST_CALLS = 1_000  # the most calls that one `Reprieve` lets run


class Reprieve:
    """Lets all calls of a cleanup run after a call has loaded a cancellation, until the next poll.

        except StepFailed:  # `cancel` came during the step
            wants_voucher = await run.awaiting("voucher", bool, timeout=ZERO, default=False)
            await run.step("refund", refund)

    If "voucher" raised the `Cancelled` that it has loaded, nothing would be refunded.
    Test: `test_twin_a_cleanup_runs_to_its_end_after_a_read`.
    """

    def __init__(self, cleanups: Cleanups) -> None:
        self._cleanups = cleanups
        self._spared: set[str] = set()

    def spares(self, key: str) -> bool:
        """Returns whether the running task's call may run, because it is inside a cleanup."""
        cleanups = self._cleanups
        if key in cleanups.protected or cleanups.is_exempt(key):
            return False
        has_room = cleanups.has_steps_left and len(self._spared) < _MOST_CALLS
        if has_room and cleanups.around_call(key) is not None:
            self._spared.add(key)
        return key in self._spared


def messages_of_this_run(records: Records, entries: list[str], *, is_needed: bool) -> list[str]:
    """Returns the inbox entries that a cancelled workflow may read before it gets `Cancelled`.

        except StepFailed:
            payments = await run.pending("more", int, after=last)  # one has come for the next run
        await run.step("book", book, payments)  # raises `Cancelled`

    If this run read the payment, no run would book it.
    Test: `test_twin_a_later_message_is_handled_once`. `is_needed` says that a cleanup cannot
    continue without a message.
    """
    later = records.after(keys.CANCEL)
    earlier = list(takewhile(lambda entry: entry not in later, entries))
    if earlier or not is_needed:
        return earlier
    return list(takewhile(lambda entry: start_of(records, entry) is NO_START, entries))
