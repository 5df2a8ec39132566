"""For eager mode: follows the transaction of a `Session` of SQLAlchemy."""

import operator
import sys
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, cast

if TYPE_CHECKING:
    from sqlalchemy.orm import Session, SessionTransaction

_UNCOMMITTED = "durable: uncommitted calls"  # the key in `Session.info`


def session_of(connection: object) -> Session | None:
    """Returns a connection as a blocking session, if the connection is a session."""
    orm = sys.modules.get("sqlalchemy.orm")  # an application need not have SQLAlchemy
    if orm is None:
        return None
    if isinstance(connection, orm.scoped_session):
        return cast("Callable[[], Session]", connection)()
    return cast("Session", connection) if isinstance(connection, orm.Session) else None


def uncommitted_in(session: Session) -> list[Callable[[], None]]:
    """Returns the session's own list of the calls that wait for its commit."""
    calls: list[Callable[[], None]] = session.info.setdefault(_UNCOMMITTED, [])
    return calls


def after_session_commit(
    session: Session,
    call: Callable[[], None],
    make: Callable[[Callable[[], None]], None] = operator.call,
) -> None:
    """Makes a call once the open transaction has committed, unless a savepoint undoes it."""
    from sqlalchemy import event

    if not session.in_transaction():
        session.begin()  # enqueuing for real would begin a transaction too
    around: list[SessionTransaction] = []
    transaction = session.get_nested_transaction() or session.get_transaction()
    while transaction is not None:
        around.append(transaction)
        transaction = transaction.parent
    committed: list[SessionTransaction | None] = []

    def note_commit(_: Session) -> None:
        if around:
            committed.append(session.get_nested_transaction() or session.get_transaction())

    def note_end(_: Session, ended: SessionTransaction) -> None:
        if ended not in around:
            return
        is_last = ended is around[-1]
        if is_last or ended not in committed:
            around.clear()  # this disables both listeners, which cannot remove themselves
            uncommitted_in(session).remove(call)
        if is_last and ended in committed:
            make(call)

    uncommitted_in(session).append(call)
    event.listen(session, "after_commit", note_commit)
    event.listen(session, "after_transaction_end", note_end)


def call_from_greenlet(
    call: Callable[[], None], in_thread: Callable[[Callable[[], None]], Awaitable[None]]
) -> None:
    """Makes a blocking call from a listener of an `AsyncSession`, which runs in the event loop."""
    from sqlalchemy import util

    util.await_only(in_thread(call))
