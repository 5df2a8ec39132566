"""Lets `migrate` create and upgrade the store's tables, and checks the settings."""

import sys
from collections.abc import Collection
from contextlib import suppress

from django.apps import AppConfig
from django.core import checks
from django.db import connections
from django.db.models.signals import post_migrate, pre_migrate

from durable_core.errors import Misconfigured
from durable_flow.blocking import BlockingClient
from durable_flow.django._client import client
from durable_flow.django._settings import (
    check_no_flat_settings,
    configuration,
    configured_carry,
    configured_step_context,
    is_in_memory,
    store_options,
    store_url,
)
from durable_flow.django._test_databases import (
    close_before_copy_or_drop,
    keep_parallel_copy_on_disk,
)
from durable_flow.jobs._running.uncovered_steps import refuse_uncovered_steps
from durable_flow.runtime._interface.steps import start_checks

__all__ = ["DurableConfig"]

# Handle signals already here, because Django imports the whole project before the command runs.
if sys.argv[1:2] == ["durable_worker"]:
    from durable_flow.runtime._interface.workers import end_at_early_signal

    end_at_early_signal()


class DurableConfig(AppConfig):
    """The app "durable_flow.django".

    Attributes:
        name: Its entry in `INSTALLED_APPS`.
        label: `"durable"`.
    """

    name = "durable_flow.django"
    label = "durable"

    def ready(self) -> None:
        """Connects to `migrate` and to the system checks."""
        # Before the migrations, because one of them may enqueue a job.
        pre_migrate.connect(_migrate_store, sender=self)
        # After them too, because `flush` sends only this signal.
        post_migrate.connect(_migrate_store, sender=self)
        with suppress(Misconfigured):  # the system checks report a wrong setting
            keep_parallel_copy_on_disk()
        checks.register(_check_settings)
        checks.register(_check_schedules)
        start_checks.append(_check_worker)


def _check_worker(functions: Collection[object]) -> None:
    """Refuses a worker that would skip the project's `STEP_CONTEXT`. [RUN-CONTEXT-COVERED]"""
    if configured_carry() is not None and configured_step_context() is not None:
        cause = "this worker does not apply DURABLE['STEP_CONTEXT'] to workflows"
        remedy = "start it inside `with durable_flow.django.worker_context()`"
        refuse_uncovered_steps(functions, cause, remedy)


def _migrate_store(using: str, **_: object) -> None:
    """Applies the store's own migrations, so that an upgrade needs none of Django's."""
    configured = configuration()
    if configured.url or using != configured.alias:
        return
    client.close()  # this may be a test database, which has taken the place of the real one
    if is_in_memory(using):
        return
    with BlockingClient(store_url(), **(store_options() | {"create": True})) as migrating:
        migrating.connect()
    close_before_copy_or_drop(using, client.close)


def _check_settings(**_: object) -> list[checks.CheckMessage]:
    try:
        configured = configuration()
        check_no_flat_settings()
        configured_carry()
        configured_step_context()
        if configured.url or is_in_memory(configured.alias):
            return []
        store_url()
    except Misconfigured as error:
        return [checks.Error(str(error), id="durable.E001")]
    connection = connections[configured.alias]
    mode = str(connection.settings_dict["OPTIONS"].get("transaction_mode")).upper()
    if connection.vendor != "sqlite" or mode in ("IMMEDIATE", "EXCLUSIVE"):
        return []
    warning = checks.Warning(
        "While a worker writes, a transaction that reads first fails with 'database is locked'.",
        hint=f"Set DATABASES[{configured.alias!r}]['OPTIONS']['transaction_mode'] = 'IMMEDIATE'.",
        id="durable.W001",
    )
    return [warning]


def _check_schedules(**_: object) -> list[checks.CheckMessage]:
    # Django reads every name of this module at startup, so it would perform a `lazy import`.
    from durable_flow.django._schedules import declared_schedules

    try:
        declared_schedules()
    except Misconfigured as error:
        return [checks.Error(str(error), id="durable.E002")]
    return []
