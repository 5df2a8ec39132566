"""What only flow and the console ask about a cancellation."""

from durable_flow.runtime.history._cancellation import has_ended_as_cancelled
from durable_flow.runtime.history._deadlines import is_cancelled_by_deadline
from durable_flow.runtime.history.reader._cancellation import Cancellation


class InspectedCancellation(Cancellation):
    """A cancellation with its cause and its outcome."""

    __slots__ = ()

    @property
    def is_by_deadline(self) -> bool:
        """Whether the workflow's own deadline has requested it."""
        return is_cancelled_by_deadline(self._records)

    @property
    def has_ended_workflow(self) -> bool:
        """Whether it is the workflow's outcome. A workflow may also catch one, and finish."""
        return has_ended_as_cancelled(self._records)
