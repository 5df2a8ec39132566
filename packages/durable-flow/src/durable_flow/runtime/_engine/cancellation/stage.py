"""`Stage`: how far the cancellation of a workflow has got in one pass."""

from collections.abc import Collection
from datetime import datetime

from durable_core import keys
from durable_core.errors import Cancelled, NotParsed
from durable_flow.runtime import history
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history._cancellation import cancel_reason
from durable_flow.runtime.history._deadlines import is_cancelled_by_deadline

# The version of the rules for raising `Cancelled`. It is stored as `CancellationPoint.rules`.
RULES = 2


class Stage:
    """Knows which call is chosen to raise `Cancelled`, and whether this pass has raised it.

    | stage | `cancelled:` | `chosen_call` | `is_delivered` | after |
    | --- | --- | --- | --- | --- |
    | choosing | no | no | no | `Cancellation.notice` |
    | chosen, as the pass ends | yes | no | no | `Chooser.record_choice` |
    | replaying up to the choice | yes | yes | no | `read_choice`, in a later pass |
    | delivered | yes | yes | yes | `Delivery.release` |

    `deliver_at_input` and `deliver_at_restart` set `is_delivered` without a choice.

    Attributes:
        is_known_from_start: Whether the records had the cancellation when the pass began.
        chosen_call: The call that raises `Cancelled` first, if an earlier pass has chosen it.
        chosen_at: When that call was chosen, or else when this pass noticed the cancellation.
        has_former_rules: Whether the record of the choice has lower `rules` than `RULES`.
        is_delivered: Whether this pass has raised `Cancelled` in the workflow.
    """

    def __init__(self, records: Records, *, is_known_from_start: bool) -> None:
        self._records = records
        self.is_known_from_start = is_known_from_start
        self.chosen_call: str | None = None
        self.chosen_at: datetime = records.claim.holder.at
        self.has_former_rules: bool = False
        self.is_delivered: bool = False
        self._after_choice: set[str] = set()  # the keys of the records newer than `cancelled:`

    def read_choice(self) -> None:
        """Reads which call an earlier pass has chosen to raise `Cancelled`, if any."""
        point = history.cancellation_point(self._records)
        if point is None:
            self.chosen_at = self._records.claim.now()
        else:
            self.chosen_call = point.call
            self.chosen_at = point.at
            self._after_choice = self._records.after(keys.CANCELLED)
            self.has_former_rules = point.rules < RULES

    def precedes_choice(self, record: str | None) -> bool:
        """Returns whether a record exists, and predates the choice of the call that raises."""
        return record is not None and record in self._records and record not in self._after_choice

    @property
    def reason(self) -> str:
        """The reason that was given to `cancel`."""
        return cancel_reason(self._records)

    def error_at(self, key: str) -> Cancelled:
        """Returns the `Cancelled` for a call to raise."""
        return Cancelled(self._records.workflow, key, self.reason)

    def mark_delivered(self) -> None:
        """Sets `is_delivered`, because the chosen call is about to raise `Cancelled`."""
        self.is_delivered = True

    def deliver_at_input(self, refused: NotParsed) -> None:
        """Raises `Cancelled` for an input that cannot be parsed: there is nothing to undo yet.

            await run.input(int)  # it was started with "five"

        Test: `test_an_input_that_cannot_be_parsed_raises_cancelled`.
        """
        if not self.is_delivered:
            self.is_delivered = True
            raise self.error_at(keys.INPUT) from refused

    def deliver_at_restart(self, called: Collection[str]) -> None:
        """Raises `Cancelled` for a workflow that returns `Again`, if no call could have raised it.

            return Again(await run.input(int) + 1)

        After any other iteration the cancellation stays for the next iteration, which may clean up.
        Test: `test_a_loop_that_only_reads_its_input_ends`.

        It also raises once the workflow has caught the `Cancelled` of its deadline, which would
        cancel each further iteration. Test: `test_again_after_the_deadline_ends_the_workflow`.
        """
        is_pending = keys.CANCEL in self._records.loaded and keys.CANCELLED not in self._records
        had_no_call = is_pending and all(key == keys.INPUT for key in called)
        has_caught_deadline = self.is_delivered and is_cancelled_by_deadline(self._records)
        if had_no_call or has_caught_deadline:
            self.is_delivered = True
            raise self.error_at(keys.INPUT)
