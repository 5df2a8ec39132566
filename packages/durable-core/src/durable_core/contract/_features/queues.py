"""Several queues in one datastore."""

from collections.abc import Sequence
from typing import (
    Protocol,
    Self,
    runtime_checkable,
)

from durable_core.contract._values import QueueSeen, Turn


@runtime_checkable
class Queues(Protocol):
    """Shows and pauses all queues of a datastore. Optional.

    [QUE-LAPSES] Such a store MUST show in `Listed.lapses` the `lapses` of the delivery that is
        taken, or else of the next delivery.
    """

    async def queues(self, /) -> Sequence[QueueSeen]:
        """Returns the queues sorted by name.

        [QUE-LIST] The result MUST include each queue that is paused, has a due workflow, or was
            polled by a named worker within five minutes, also while paused. `asked` may be a minute
            old, and is `None` if no such worker polled.
        """
        ...

    async def pause_queue(self, queue: str, /) -> None:
        """Stops delivering the workflows of a queue. Running passes continue.

        [QUE-PAUSE] Once `pause_queue` has returned, `begin` and `next_delivery` MUST take nothing
            from that queue, in any process. Both calls wait as on an empty queue, and every wakeup
            is kept.
        """
        ...

    async def resume_queue(self, queue: str, /) -> None:
        """Resumes delivering the workflows of a queue.

        [QUE-RESUME] A `begin` that is waiting MUST notice the resumption like a wakeup.
        """
        ...


class NamedQueue(Protocol):
    """A scheduler that says which queue is served. Optional.

    Without this protocol, the CLI and the console cannot tell which of the `Queues` is the store's
    own.
    """

    @property
    def queue(self) -> str:
        """The name of the queue.

        [SCH-NAMED] `queue` MUST be the queue that the scheduler or its view was opened for.
        """
        ...


@runtime_checkable
class QueueViews(Protocol):
    """A store with which one worker can serve several queues. Optional.

    Without this protocol, a worker refuses `queues=`. Only methods of the store's class count,
    because a view of the inner store would bypass a wrapper.
    """

    def in_queue(self, queue: str, /) -> Self:
        """Returns a view of this open store for a queue. The call does no I/O.

        The caller neither opens nor closes a view: it ends with the store.

        [QUE-VIEW] A view MUST behave as the store would if it were opened for that queue, with the
            same options and optional protocols. The store stays in its own queue.
        [QUE-VIEW-WAIT] The `begin` calls of many views MUST be able to wait concurrently, each
            waking for its own queue, and MUST NOT hold up other calls. Views SHOULD share the
            store's connections, also those on which they wait.
        """
        ...

    async def put_back(self, turn: Turn, /) -> None:
        """Gives up a turn that has not run, because other queues have filled the worker.

        [QUE-PUT-BACK] `put_back` MUST act as `hand_back` without a delay, except that the wakeup
            keeps its position in the queue. Its priority counts once, however often it is put back.
        """
        ...
