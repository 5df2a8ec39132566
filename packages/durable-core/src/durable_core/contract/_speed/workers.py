"""Fewer commits, replays and waits for a worker."""

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import (
    ClassVar,
    Protocol,
    runtime_checkable,
)

from durable_core.contract._values import Pass, Turn, Wait


@runtime_checkable
class Finisher(Protocol):
    """A store that records a workflow's last step in the commit of its outcome. Optional.

    Without this protocol, a job takes one commit for its result and one for its end. Only methods
    of the store's class count. `finish_with` bypasses `finish` and `record`, so a worker uses it
    only if all three are defined in the same top-level package, decorators included.
    """

    async def finish_with(
        self, turn: Turn, key: str, value: object, outcome: object, /, *, took: timedelta
    ) -> bool:
        """Records the result of the step `key`, and finishes the workflow, or does neither.

        After false, the worker calls `record` and `finish`, which find out what has happened.

        [DUR-WITH] If the call returns true, it MUST have done in one commit what `record` does with
            `key`, `value` and `took`, and then what `finish` does with `outcome`.
        [DUR-WITH-DECLINED] The call MUST return false if the workflow has `key`, an outcome or a
            message, or if the pass is superseded, released, or fenced by CKP-FOOTING. It MAY return
            false for any other reason. If it returns false or raises `NotEncodable`, it MUST change
            nothing.

        Reason for DUR-WITH-DECLINED: The outcome follows from `value`, so it would be wrong beside
        a result that somebody has supplied.

        [DUR-WITH-REPEAT] Despite DUR-WITH-DECLINED, if the holder has written both `key` and the
            outcome, as before a lost reply, the call MUST return true and change nothing.

        Raises: `NotEncodable`; `ReservedKey` if no step may have that key.
        """
        ...


@runtime_checkable
class Filer(Protocol):
    """A store in which a pass can add other workflows that have finished already. Optional.

    Without this protocol, each request of an entity runs as a workflow, with commits of its own.
    Only methods of the store's class count. Filing bypasses `arrive`, `start_many`, `finish`,
    `restart`, `pause` and `record`, so a worker files only if those are defined in the same
    top-level package as `file`, decorators included.
    """

    def can_file(self, /) -> bool:
        """Returns whether the open store can write for several workflows in one commit.

        [FIL-ABLE] `can_file` MUST do no I/O. While it returns false, as where workflows lie in
            different shards, the other two methods MUST return false and change nothing. They may
            also do so for records of more than 10 MB in all.
        """
        ...

    async def file(
        self,
        holder: Pass,
        records: Mapping[str, object],
        finished: Mapping[str, Mapping[str, object]],
        /,
    ) -> bool:
        """Adds records to the holder's workflow, and the whole histories of other workflows.

        `finished` has the records of each other workflow by its id, and may be empty. The call
        returns whether the store has them all.

        [FIL-ATOMIC] All records MUST be added in one commit, in the given order, with the holder as
            their writer. The pass keeps its claim. CKP-RECORD-DURABLE, CKP-RECORD-LAPSED and
            CKP-RECORD-REFUSED hold, and the pass has seen its new records as in CKP-FOOTING.
        [FIL-FINISHED] Each of `finished` MUST then be as if a pass of the holder's worker had just
            finished it: for `result`, a waiting `watch`, the catalog, retention, and later starts.
            A wakeup or a claim that such an id had before stays as it is.
        [FIL-TAKEN] If one of `finished` has any record, or the holder's workflow has a key of
            `records`, the call MUST return false and change nothing, in every interleaving.

        Reason for FIL-TAKEN: The id of a request is what drops a repeated message.

        [FIL-REPEAT] Despite FIL-TAKEN, if the holder has written the last key of `records`, the
            call MUST return true and change nothing.
        [FIL-FENCED] By a pass that is superseded or released, or that CKP-FOOTING fences, the call
            MUST raise `Fenced` and change nothing.
        [FIL-VALID] The call MUST raise `ValueError` if `records` is empty or has a key that a start
            or an end writes (`input`, `life:`, `life:start`, `parent:`, `cancel:`, `outcome:`), if
            any key is that of a message, if a history does not end in `outcome:`, or if `finished`
            names the holder's workflow. `durable_core.backend.filing` checks this.

        Raises: `Fenced`, `NotEncodable`.
        """
        ...

    async def file_and_restart(
        self,
        turn: Turn,
        value: object,
        records: Mapping[str, object],
        finished: Mapping[str, Mapping[str, object]],
        due: datetime | None,
        /,
        *,
        after: str | None = None,
        waiting: Sequence[Wait] = (),
    ) -> bool:
        """Ends the pass: restarts the workflow, files, and lets the new iteration wait.

        [FIL-RESTART] In one commit the call MUST change the records as `restart` does with `value`
            and `after`, then add `records` and `finished` as `file` does, and end the turn as
            `pause` does with `due` and `waiting`. `records` may be empty. If it returns false or
            raises `NotEncodable`, the turn goes on.
        [FIL-RESTART-REPEAT] DUR-RESTART-FENCED holds, and so does DUR-RESTART-ONCE with the day of
            an entity. A repeat returns true.

        Reason for FIL-RESTART: A restart that kept the claim would remove records that a heartbeat
        in flight still names, and the pass would take that for a loss.

        Raises: `Fenced`, `NotEncodable`.
        """
        ...


@runtime_checkable
class Affinity(Protocol):
    """A store that gives a cached workflow to the worker that has it in memory. Optional.

    Without this protocol, workers that take turns replay the workflow at each wakeup. Only a method
    of the store's class counts.
    """

    def prefer(self, turn: Turn, period: timedelta, /) -> None:
        """Asks for the workflow's next wakeup, if that comes within `period`.

        The call does no I/O. If the turn then ends in `pause`, this store object is the workflow's
        keeper, until `period` is over or the workflow is claimed again. A keeper is full after a
        `begin` that waits has returned `limit` turns, until its next such `begin` or preferred
        `pause`. It has stopped when such a `begin` is cancelled, until its next `prefer`.

        The half second below may begin anew after each `begin` of the keeper. A store that polls
        may notice each of these events later by `Description.poll`.

        [AFF-FIRST] Despite DUR-BEGIN-ALL, a `begin` of another store object that waits SHOULD leave
            the wakeup to the keeper, whose own `begin` then wakes for it.
        [AFF-GRACE] The wakeup MUST be left for half a second at most. Then a `begin` that has left
            it MUST wake by itself, and take it.
        [AFF-ABSENT] The wakeup MUST NOT be left to a keeper that is full or has stopped, also if
            that happens within the half second.
        [AFF-ROOM] A `begin` MUST NOT take a wakeup from behind more left ones than their keeper has
            room for. The room is `limit` less the turns of the keeper's last `begin` that waited.
        [AFF-ONLY] A `begin` that does not wait MUST leave nothing. No `begin` may leave a wakeup
            whose workflow has no keeper, or that is in another queue than the keeper's.
        [AFF-SAME] A wakeup that is left MUST keep its position and its counts, and MUST NOT hide
            those behind it. Priorities and paused queues apply to the keeper as to any other.

        Reason for AFF-ROOM: Later work would fill the other workers, and an urgent wakeup would
        wait for a whole turn. After a preferred `pause`, a keeper has room for one at least. A
        store with partitions may count in each by itself, as it orders each by itself.
        """
        ...


class Pipelined(Protocol):
    """A store that is faster with several calls of one worker in flight. Optional.

    Turns that are taken together record and finish together, so the worker and the store wait for
    each other. Without this protocol, a busy worker asks for all turns in one `begin`.

    [DUR-PIPELINE] `pipeline_depth` MUST be at least one.

    Attributes:
        pipeline_depth: Into how many groups a worker divides the turns. Only an attribute of the
            store's class counts.
    """

    pipeline_depth: ClassVar[int]


class JoinedAge(Protocol):
    """A joined client that knows how old a workflow is. Optional.

    Without this protocol, a job that the client cancels in a backoff ends only after the backlog.
    """

    async def age_of(self, workflow: str, /) -> timedelta:
        """Returns how old a workflow is.

        [DUR-JOINED-AGE] The result MUST be the age of the first record by the store's clock, or
            zero if there is none.
        """
        ...
