"""Lists and searches of workflows and workers."""

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import (
    Protocol,
    runtime_checkable,
)

from durable_core.contract._values import (
    Failure,
    Listed,
    Minute,
    NameSeen,
    Pass,
    State,
    WorkerProfile,
    WorkerSeen,
)


@runtime_checkable
class Catalog(Protocol):
    """Lists and inspects workflows, for operators. Optional."""

    async def workflows(
        self,
        /,
        *,
        prefix: str = "",
        state: State | None = None,
        after: str | None = None,
        limit: int = 100,
    ) -> Sequence[Listed]:
        """Returns a page of workflows, in the order that the store declares.

        The next page comes `after` the last id of this page.

        The rest is for authors of stores.

        [CAT-LIST] `workflows` MUST be read-only, and show for each workflow the first of these
            states that applies: finished, failed, running, due, retrying (waiting for the next
            attempt after a failure), sleeping, waiting. With a whole id as the prefix that workflow
            MUST come first.
        [CAT-QUEUE] `other_queue` MUST name the queue of a workflow that has paused or failed in
            another queue than the caller's: only there can the workflow be made due and, without
            DUR-REVIVE, revived or deleted. `other_queue` is empty for a workflow of the caller's
            own queue.
        """
        ...

    async def counts(self, /) -> Mapping[State, int]:
        """Returns how many workflows are in each state.

        The rest is for authors of stores.

        [CAT-COUNTS] `counts` MUST agree with `workflows`, name every state, and not scan all
            records.
        """
        ...

    async def recent(
        self, /, *, before: tuple[datetime, str] | None = None, limit: int = 100
    ) -> Sequence[Listed]:
        """Returns the workflows whose last pass began or ended latest, newest first.

        The next page comes `before` the last row of this page: the row's `moved` and `workflow`.

        The rest is for authors of stores.

        [CAT-RECENT] The workflows MUST come in the order of `moved`, and of the ids where `moved`
            is the same, both descending. A workflow that no pass has begun is not listed.
        """
        ...

    async def due(self, before: datetime, /, *, limit: int = 100) -> Sequence[Listed]:
        """Returns the workflows that wait for a worker and were due at an instant or earlier.

        The workflow that has been due longest comes first.

        The rest is for authors of stores.

        [CAT-DUE] The result MUST be the workflows that `workflows` shows as due, in the order of
            `due`.
        """
        ...

    async def ended(self, since: datetime, /) -> Sequence[Minute]:
        """Returns how many workflows ended, minute by minute, oldest first.

        The rest is for authors of stores.

        [CAT-ENDED] `ended` MUST count the workflows that finished, and those whose state is
            "failed", each in the minute of the store's clock (UTC) in which the workflow ended,
            from `since` on. Minutes without an end are omitted, and so are workflows that were
            deleted or restarted.
        """
        ...

    async def workers(self, /) -> Sequence[WorkerSeen]:
        """Returns the workers that the store has recently heard from, sorted by name.

        The rest is for authors of stores.

        [CAT-WORKERS] The result MUST be the workers that hold a workflow, or polled for a workflow
            within the last five minutes; a worker without a name is omitted. `at` may be a minute
            old.
        """
        ...

    async def failure(self, workflow: str, /) -> Failure | None:
        """Returns the last failure of a workflow that is retrying or failed, or `None`.

        The failure stays while the next attempt is due or running, until that pass ends.

        The rest is for authors of stores.

        Clauses: [DUR-PAUSE-SAID] [DUR-FAIL-SAID]
        """
        ...

    async def sweep(self, finished_before: datetime, /) -> int:
        """Purges workflows that finished before an instant of the store's clock.

        Returns the number of deleted workflows.

        The rest is for authors of stores.

        [CAT-SWEEP] `sweep` MUST work in batches and never delete a workflow that is claimed, due,
            sleeping, waiting or failed. That includes a finished workflow that was claimed again,
            or has a wakeup of `make_due`. A workflow that is not finished never expires.
        """
        ...


@runtime_checkable
class Tags(Protocol):
    """A catalog that finds workflows by tags, and by any part of an id. Optional."""

    async def tag(self, holder: Pass, tags: Mapping[str, str | None], /) -> None:
        """Sets tags of a workflow, and removes the tags whose value is `None`.

        [TAG-SET] `tag` MUST change these tags in one commit, and no others. CKP-RECORD-FENCED and
            CKP-RECORD-LAPSED hold for this method.

        Raises: `Fenced`.
        """
        ...

    async def tags_of(self, workflow: str, /) -> Mapping[str, str]:
        """Returns the tags of a workflow.

        [TAG-KEPT] Tags MUST stay across a restart and after the end, and be removed by `discard`,
            `delete`, `sweep` and DUR-RETENTION. Tags are not records, and do not pass through the
            codec.
        """
        ...

    async def workflows(
        self,
        /,
        *,
        prefix: str = "",
        state: State | None = None,
        after: str | None = None,
        limit: int = 100,
        tags: Mapping[str, str] | None = None,
        contains: str = "",
    ) -> Sequence[Listed]:
        """Returns a page of the workflows that match every filter, as `Catalog.workflows` does.

        [TAG-FIND] With `tags` the result MUST be the workflows that have each tag with exactly the
            given value, in any queue. The search reads an index: workflows that have none of these
            tags cost nothing.
        [TAG-CONTAINS] With `contains` the result MUST be the workflows whose id contains exactly
            the given text. No character is special. The search may read every id.
        """
        ...


@runtime_checkable
class Locator(Protocol):
    """For a catalog whose lists know only the wakeups of the caller's queue. Optional."""

    async def locate(self, workflow: str, /) -> Listed | None:
        """Returns one workflow as shown by its own queue, or `None` for an unknown workflow.

        `other_queue` is as in CAT-QUEUE.
        """
        ...


@runtime_checkable
class NameCatalog(Protocol):
    """A catalog that counts and lists the workflows of all queues by name. Optional.

    Both methods cover the unfinished workflows that have a wakeup, so none that is "waiting".
    """

    async def counts_by_name(self, /) -> Sequence[NameSeen]:
        """Returns a row for each name and queue that has such a workflow, ordered by both.

        [CAT-NAMES] Each workflow MUST count in the queue of its wakeup and in the state of
            CAT-LIST, whatever queue the caller has. A workflow with wakeups in several queues may
            count in each. A row may be an estimate only if the row says so, and only in a store
            with more than a thousand unfinished workflows.
        [CAT-FAILURES] Such a catalog MUST also show a workflow that has failed in another queue as
            failed in `workflows`, `counts` and `ended`.
        """
        ...

    async def workflows_by_name(
        self,
        /,
        *,
        name: str | None = None,
        queue: str | None = None,
        state: State | None = None,
        after: str | None = None,
        limit: int = 100,
    ) -> Sequence[Listed]:
        """Returns a page of the workflows that match every filter, sorted by id.

        [CAT-NAMED] The result MUST be the workflows that CAT-NAMES counts under that name, queue
            and state, each as shown by its own queue. `None` matches all. `other_queue` is as in
            CAT-QUEUE.
        """
        ...


@runtime_checkable
class Roster(Protocol):
    """A store that keeps the profiles that workers announce. Optional.

    A worker announces itself only to a store whose class has these methods.
    """

    async def announce(
        self, worker: str, concurrency: int, names: Sequence[str] | None, keep: timedelta, /
    ) -> None:
        """Stores the profile of a worker of the store's queue, which is active for `keep`.

        [CAT-ANNOUNCE] `announce` MUST replace the profile of that worker in that queue, and no
            other. The profile is active until `keep` has passed, so not at all with zero.
        """
        ...

    async def roster(self, /) -> Sequence[WorkerProfile]:
        """Returns the profiles of all queues, ordered by worker and queue.

        [CAT-ROSTER] The result MUST be the profiles announced within the last ten minutes, active
            or not. So a stopped worker is known for as long as CAT-WORKERS shows the worker.
        """
        ...


@runtime_checkable
class RecordSearch(Protocol):
    """A checkpointer that looks for a record in many workflows at once. Optional.

    A worker asks twice a second which of the running workflows are cancelled, or have news. Without
    this protocol the worker calls `load` for each workflow in turn, and the CLI and the console do
    not name the undos that a saga has left out. Only a method of the checkpointer's class counts.
    """

    async def having(self, key: str, workflows: Sequence[str], /) -> Sequence[str]:
        """Returns the given workflows that have a record under a key, in any order.

        [CKP-HAVING] `having` MUST return exactly the workflows for which `load` would have the key,
            whatever the value is and whoever wrote the record. An unknown workflow has no record.
        """
        ...
