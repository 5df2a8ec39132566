"""The page of queues."""

from collections.abc import Sequence

from durable_console._service.fleet.queues import QueueReport
from durable_console._service.reading.estimates import about
from durable_console._service.text.formatting import grouped


class QueuesPage:
    """All queues, and how many of them have work and no worker."""

    def __init__(self, queues: Sequence[QueueReport]) -> None:
        self.queues = queues
        self.stalled = sum(one.is_stalled for one in queues)

    @staticmethod
    def due_in(queue: QueueReport) -> str:
        """Returns the size of a backlog."""
        return about(queue.is_estimate and queue.due > 0) + grouped(queue.due)
