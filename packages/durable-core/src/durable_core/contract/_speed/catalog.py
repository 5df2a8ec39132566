"""Shortcuts past the lists and the counts of a catalog."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import (
    Protocol,
    runtime_checkable,
)

from durable_core.contract._values import Listed, QueueSeen, State


@runtime_checkable
class Lookup(Protocol):
    """A catalog that finds one workflow by its id, for a store with shards. Optional.

    Without this protocol, `status`, `signal` and the engine list the id as a prefix, which asks
    every shard. They also do so if a subclass, a wrapper or a patch replaces only `workflows`.
    """

    async def look_up(self, workflow: str, /) -> Listed | None:
        """Returns one workflow, or `None` for an unknown one.

        [CAT-LOOKUP] `look_up` MUST return the entry that `Catalog.workflows` has for exactly this
            id, and SHOULD ask only the workflow's shard.
        """
        ...


class ExistenceCheck(Protocol):
    """A store that says cheaply whether a workflow exists. Optional.

    The reader of a stream asks regularly, to notice a deletion. Without this protocol the reader
    reads a row of the `Catalog`, or else the whole history.
    """

    async def is_listed(self, workflow: str, /) -> bool:
        """Returns whether the catalog has the workflow."""
        ...


@runtime_checkable
class StartOrder(Protocol):
    """A store that finds the newest workflows of a name without showing the others. Optional.

    Without this protocol, `Workflow.runs` reads each workflow of the name from the `Catalog`. For a
    store without a catalog, such as a split store, the checkpointer may have the protocol. Only a
    method of the class counts, so a wrapper still gets the calls of `workflows`.
    """

    async def newest(
        self,
        prefix: str,
        tags: Mapping[str, str],
        before: tuple[datetime, str] | None,
        limit: int,
        /,
    ) -> Sequence[tuple[datetime, str]]:
        """Returns a page of pairs: the time of a workflow's first record, and the workflow's id.

        `prefix` begins with a name and a slash.

        [CAT-NEWEST] The pairs MUST be those of the workflows that have a record, in any state and
            any queue, the latest first. The time MUST be `Listed.first`, also after a restart.
        [CAT-NEWEST-FILTER] Only workflows whose id begins with `prefix`, and that have each tag
            with exactly the given value, MUST be returned. No character is special.
        [CAT-NEWEST-PAGE] The page MUST be the `limit` greatest pairs below `before`, whose workflow
            may have been deleted. Pairs of the same time are ordered by the code points of the ids.
        """
        ...


@runtime_checkable
class TakenCatalog(Protocol):
    """A catalog that lists the workflows that workers have taken. Optional.

    Without this protocol, a worker that starts asks `Catalog.workflows` for the running ones. That
    also finds a claim without a delivery, for which a store may have to read every claim. Only a
    method of the store's class counts.
    """

    async def taken_workflows(self, /, *, limit: int = 100) -> Sequence[Listed]:
        """Returns up to `limit` running workflows, in any order.

        [CAT-TAKEN] Each entry MUST be one that `Catalog.workflows` lists as running. Unless the
            page is full, it MUST have each of those that `begin` has taken from the store's queue.
        """
        ...


@runtime_checkable
class QueueCatalog(Protocol):
    """A catalog that lists the workflows of its own queue. Optional."""

    async def queue_workflows(
        self, /, *, prefix: str = "", after: str | None = None, limit: int = 100
    ) -> Sequence[Listed]:
        """Returns a page of the unfinished workflows of the queue that the store was opened for.

        [QUE-WORKFLOWS] The result MUST be the workflows in this queue or in none, in the order of
            `Catalog.workflows`. The store may leave out a workflow that has nothing but a claim. Of
            other unfinished workflows the store may read the id and the queue, and no more.
        """
        ...


class CountEstimator(Protocol):
    """A catalog whose exact `counts` get slow when large. Optional.

    Without this protocol, pages and gauges call `counts`.
    """

    async def estimate_counts(self, /) -> Mapping[State, int] | None:
        """Returns about how many workflows are in each state, or `None` if `counts` is cheap.

        [CAT-ESTIMATE] Each key MUST be a `State`, and each count an `int` that is not negative.
        """
        ...


class QueueEstimator(Protocol):
    """A store whose exact `queues` get slow with a large backlog. Optional.

    Without this protocol, pages and gauges call `queues`.
    """

    async def estimate_queues(self, /) -> Sequence[QueueSeen] | None:
        """Returns `queues` with estimates of `due` and `oldest`, or `None` if that is cheap.

        [QUE-ESTIMATE] The queues, and whether each is paused, MUST be as in `queues`.
        """
        ...
