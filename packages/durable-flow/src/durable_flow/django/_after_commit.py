"""Calls that wait for the application's commit, also in a `TestCase`, which never commits."""

from collections.abc import Callable
from dataclasses import dataclass

from django.db.backends.base.base import BaseDatabaseWrapper

from durable_flow.django._test_transaction import blocks_of, is_of_test


@dataclass(frozen=True)
class _Hook:
    """Wraps one of our calls, to distinguish it from the application's `on_commit` hooks."""

    call: Callable[[], None]

    def __call__(self) -> None:
        self.call()


@dataclass(frozen=True)
class OwnTransaction:
    """The application's atomic blocks on a connection, for eager mode and for `simulate`."""

    connection: BaseDatabaseWrapper

    @property
    def is_open(self) -> bool:
        """Whether the application is in an atomic block whose end can be noticed."""
        return any(
            not is_of_test(block) and (depth == 0 or getattr(block, "savepoint", False))
            for depth, block in enumerate(blocks_of(self.connection))
        )

    def after_commit(self, call: Callable[[], None], /) -> None:
        """Makes a call when the open transaction has committed. A rollback drops the call."""
        self.connection.on_commit(_Hook(call))
        if any(map(is_of_test, blocks_of(self.connection))):
            vars(self.connection).setdefault("savepoint_commit", self._commit_savepoint)

    def uncommitted(self) -> list[Callable[[], None]]:
        """Returns the calls that still wait."""
        hooks = (entry[1] for entry in self.connection.run_on_commit)
        return [hook.call for hook in hooks if isinstance(hook, _Hook)]

    def _commit_savepoint(self, savepoint: str) -> None:
        """In a `TestCase`, treats the end of the application's outermost block as a commit."""
        type(self.connection).savepoint_commit(self.connection, savepoint)
        if self.is_open:
            return
        calls = self.uncommitted()
        hooks = self.connection.run_on_commit
        hooks[:] = [entry for entry in hooks if not isinstance(entry[1], _Hook)]
        for call in calls:
            call()
