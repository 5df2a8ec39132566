"""Lets the application write in its own transaction: nobody else sees that before the commit."""

import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Protocol, cast, runtime_checkable

from durable_conformance.memory import Memory, WorkflowState
from durable_core.contract import Client
from durable_flow.testing._simulation.trial import OwnStore, Refused

if TYPE_CHECKING:
    from sqlalchemy.orm import Session, SessionTransaction


@runtime_checkable
class Transaction(Protocol):
    """An open transaction of the application. Django's client passes one."""

    def after_commit(self, call: Callable[[], None], /) -> None:
        """Makes a call after the commit, unless a rollback drops it."""
        ...

    def uncommitted(self) -> Iterable[Callable[[], None]]:
        """Returns the calls that still wait, oldest first."""
        ...


class JoinableStore(OwnStore):
    """A store that offers `Joiner`."""

    def joined(self, connection: object, /) -> Client:
        """Implements `Joiner.joined`."""
        transaction = _transaction_of(connection)
        if transaction is None:
            raise self._trial.fail(
                Refused(
                    f"simulate() cannot follow the transaction of a {type(connection).__name__}, "
                    "but only that of Django or of a Session of SQLAlchemy: fake that call, and "
                    "start the workflow in sim.store"
                )
            )
        # `_Draft` delegates to a `Memory`.
        draft = cast("Memory", _Draft(self.memory, transaction))
        return OwnStore(self._trial, draft, self._queue)


@dataclass(frozen=True)
class _Change:
    """A write that waits for the commit. `step` is a pure function, so it can be repeated."""

    memory: Memory
    workflow: str
    queue: str | None
    step: Callable[[WorkflowState, datetime], tuple[WorkflowState, object]]

    def __call__(self) -> None:
        self.memory.change(self.workflow, self.queue, self.step)


class _Draft:
    """The memory as a transaction sees it."""

    def __init__(self, memory: Memory, transaction: Transaction) -> None:
        self._memory = memory
        self._transaction = transaction

    def __getattr__(self, name: str) -> object:
        return getattr(self._memory, name)

    def _changes_of(self, workflow: str) -> list[_Change]:
        calls = self._transaction.uncommitted()
        return [one for one in calls if isinstance(one, _Change) and one.workflow == workflow]

    def queue_of(self, workflow: str, queue: str) -> str:
        queues = (change.queue for change in self._changes_of(workflow) if change.queue)
        return self._memory.queue_of(workflow, next(queues, queue))

    def see(self, workflow: str, queue: str | None = None) -> WorkflowState:
        state = self._memory.see(workflow, queue)
        for change in self._changes_of(workflow):
            state, _ = change.step(state, self._memory.clock.now())
        return state

    def change[T](
        self,
        workflow: str,
        queue: str | None,
        step: Callable[[WorkflowState, datetime], tuple[WorkflowState, T]],
    ) -> T:
        _, answer = step(self.see(workflow, queue), self._memory.clock.now())
        self._transaction.after_commit(_Change(self._memory, workflow, queue, step))
        return answer


def _transaction_of(connection: object) -> Transaction | None:
    if isinstance(connection, Transaction):
        return connection
    orm = sys.modules.get("sqlalchemy.orm")  # an application need not have SQLAlchemy
    if hasattr(connection, "session_factory") and callable(connection):  # a scoped session
        connection = connection()
    blocking = getattr(connection, "sync_session", connection)
    if orm is None or not isinstance(blocking, orm.Session):
        return None
    session = cast("Session", blocking)  # checked just above
    if _OfSession not in session.info:
        session.info[_OfSession] = _OfSession(session)
    transaction: Transaction = session.info[_OfSession]
    return transaction


class _OfSession:
    """Follows the transactions and savepoints of a session of SQLAlchemy."""

    def __init__(self, session: Session) -> None:
        from sqlalchemy import event

        self._session = session
        self._calls: dict[SessionTransaction, list[Callable[[], None]]] = {}
        self._committed: SessionTransaction | None = None
        event.listen(session, "after_commit", self._note_commit)
        event.listen(session, "after_transaction_end", self._note_end)

    def after_commit(self, call: Callable[[], None], /) -> None:
        self._calls.setdefault(self._innermost() or self._session.begin(), []).append(call)

    def uncommitted(self) -> Iterable[Callable[[], None]]:
        return [call for calls in self._calls.values() for call in calls]

    def _innermost(self) -> SessionTransaction | None:
        return self._session.get_nested_transaction() or self._session.get_transaction()

    def _note_commit(self, _: Session) -> None:
        self._committed = self._innermost()

    def _note_end(self, _: Session, ended: SessionTransaction) -> None:
        calls = self._calls.pop(ended, [])
        if ended is not self._committed:
            return
        if ended.parent is not None:
            self._calls.setdefault(ended.parent, []).extend(calls)
            return
        for call in calls:
            call()
