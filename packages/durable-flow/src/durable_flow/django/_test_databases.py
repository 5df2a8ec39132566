"""Keeps the store usable while Django's test runner creates, copies and drops databases."""

import inspect
import multiprocessing
import traceback
from collections.abc import Callable
from functools import partial
from typing import cast

from django.core.management.commands import migrate
from django.core.management.sql import emit_post_migrate_signal
from django.db import connections
from django.db.backends.base.base import BaseDatabaseWrapper

from durable_flow.django._settings import configuration, is_in_memory


def is_migrating() -> bool:
    """Returns whether the caller is a migration, or a receiver of the signals of `migrate`.

    Django has no signal for the end of the last receiver, so only the stack can tell.
    """
    commands = (inspect.unwrap(migrate.Command.handle).__code__, emit_post_migrate_signal.__code__)
    return any(frame.f_code in commands for frame, _ in traceback.walk_stack(None))


def close_before_copy_or_drop(alias: str, close_client: Callable[[], None]) -> None:
    """Patches the test runner to close the client before it copies or drops a database.

    Postgres does neither to a database that is in use, and Django sends no signal before.
    """
    connection = connections[alias]
    creation = connection.creation
    if "destroy_test_db" in vars(creation):
        return

    def close_and_call(method: Callable[..., None], *args: object, **kwargs: object) -> None:
        close_client()
        if connection.vendor == "sqlite":
            _empty_write_ahead_log(connection)
        method(*args, **kwargs)

    for name in ("clone_test_db", "destroy_test_db"):
        vars(creation)[name] = partial(close_and_call, getattr(creation, name))


def _empty_write_ahead_log(connection: BaseDatabaseWrapper) -> None:
    """Moves SQLite's write-ahead log into the main file, the only one that Django copies."""
    if connection.connection is not None and not connection.in_atomic_block:
        connection.connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").close()


def keep_parallel_copy_on_disk() -> None:
    """Lets a process of `test --parallel` use its copy of an SQLite file, as a forked process does.

    In a process that is not forked, Django would load that copy into memory.
    """
    if multiprocessing.parent_process() is None:
        return
    configured = configuration()
    connection = connections[configured.alias]
    if configured.url or connection.vendor != "sqlite":
        return
    creation = connection.creation
    set_up = cast("Callable[[int], None]", creation.setup_worker_connection)

    def use_copy(worker: int) -> None:
        if is_in_memory(configured.alias):
            set_up(worker)
            return
        connection.settings_dict.update(creation.get_test_db_clone_settings(str(worker)))
        connection.close()

    vars(creation)["setup_worker_connection"] = use_copy
