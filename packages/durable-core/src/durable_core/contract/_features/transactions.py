"""Writes in the application's own transactions."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import (
    Protocol,
    runtime_checkable,
)

from durable_core.contract._required.durable import Client
from durable_core.contract._values import Pass, Recorded


class Joiner(Protocol):
    """A store that writes in the application's transactions. Optional.

    Without this protocol, the `joined` of `durable-flow` raises `Misconfigured`.
    """

    def joined(self, connection: object, /) -> Client:
        """Returns a client as in DUR-JOINED, for a connection of a driver that the store knows."""
        ...


class JoinedReader(Protocol):
    """A joined client that reads in the transaction. Optional.

    Without this protocol, the limit on unread messages and signals does not hold for that client.
    """

    async def last_records(self, workflow: str, count: int, /) -> Mapping[str, object]:
        """Returns the end of a history.

        [DUR-JOINED-READ] The result MUST be the last `count` records in order, with those that the
            transaction has added.
        """
        ...


class Guest(Protocol):
    """Writes in open transactions of the application, and never ends a transaction."""

    def joined(self, connection: object, /) -> Client:
        """Returns a client as in DUR-JOINED."""
        ...

    async def apply(
        self, connection: object, holder: Pass, key: str, work: Callable[[], Awaitable[object]], /
    ) -> Recorded:
        """Awaits `work`, which writes on the connection, and records the result there.

        The caller commits if this returns, and rolls back if this raises. Read `holder.token` again
        after `work`: for a step that has outlasted the claim, the token may be a later token by
        then.

        [GST-ATOMIC] The record MUST be in the connection's transaction: there with the commit, as
            `record` would have written the record, and without a trace after a rollback.
        [GST-ONCE] If the key has a record, `apply` MUST return the record with `first` false, and
            not call `work`. If the key gets a record while `work` runs, `apply` MUST raise.
        [GST-FENCED] `apply` MUST raise `Fenced` for a pass that `record` would refuse: before
            calling `work`, and also if the pass is superseded while `work` runs.
        [GST-OWN] A commit by `work` MUST fail with nothing committed, and `apply` MUST then raise
            `Misconfigured`, even if `work` hides the error.

        Raises: `Fenced`, `NotEncodable`, `Misconfigured`, and whatever `work` raises.
        """
        ...


@runtime_checkable
class Host(Protocol):
    """A store that can write on the application's own connections. Optional.

    The store's tables are in the application's database.
    """

    async def guest(self, /) -> Guest:
        """Returns the part of the store that runs on the application's connections.

        [GST-ANYWHERE] A guest MUST work in any thread of the process, with or without an event
            loop. On a blocking connection the coroutines of the guest, and of the guest's joined
            clients, MUST NOT suspend unless `work` does.
        """
        ...

    async def wait_for_guests(self, workflow: str, /) -> None:
        """Waits until it is decided whether a record of `Guest.apply` is committed.

        [GST-DECIDED] The call MUST NOT return while a transaction is open in which `apply` has
            written a record of the workflow. A `load` afterwards shows whether a commit whose reply
            was lost took effect. The call raises if waiting takes too long.
        """
        ...


@runtime_checkable
class SingleWriter(Protocol):
    """A `Host` whose database has one write lock, which the application shares. Optional."""

    def step_turn(self, /) -> AbstractAsyncContextManager[None]:
        """Returns a block that one transactional step of this store is in at a time.

        [GST-TURN] A second block MUST NOT begin before the first has ended, and MUST begin then,
            also if the first has raised. The store's own writes proceed between two blocks.
        """
        ...

    async def is_locked_by_caller(self, /) -> bool:
        """Returns whether a transaction of the calling thread or task is known to have the lock.

        [GST-HELD] The result MUST be false for a caller without a transaction, whoever else has the
            lock.
        """
        ...


@runtime_checkable
class WorkflowLocks(Protocol):
    """A `Host` whose joined calls lock their workflows until the commit. Optional."""

    async def refuse_callers_lock(self, workflow: str, /) -> None:
        """Raises `Misconfigured` if a transaction of the calling thread or task wrote the workflow.

        A call that writes several workflows asks first, so as not to be refused halfway.

        [GST-CALLER] The call MUST raise while a transaction is open in which the caller has made a
            joined call on the workflow. The call MUST NOT raise for another workflow, or after the
            commit.
        """
        ...


class CommitExplainer(Protocol):
    """A `Guest` that knows why some commits fail. Optional.

    Without this protocol, a transactional step fails with the error of the driver or the ORM.
    """

    def explain_commit(self, error: BaseException, workflow: str, key: str, /) -> Exception | None:
        """Returns a clearer error for a step whose commit failed after `apply`, or `None`.

        [GST-EXPLAIN] The result MUST be `None` for an error that the database has not caused.
        """
        ...


class GuestPublisher(Protocol):
    """A `Guest` that publishes in the transaction of a step. Optional.

    Without this protocol, the last entries of a transactional step follow the commit, and a crash
    loses the entries.
    """

    async def publish_in(
        self, connection: object, holder: Pass, step: str, values: Sequence[object], keep: int, /
    ) -> None:
        """Is `Streams.publish` after `apply`.

        [GST-PUBLISH] The entries MUST be committed or rolled back with the record.
        """
        ...
