"""A plugin of Alembic, which keeps autogenerate away from the tables of the SQLite store.

Every import of Alembic imports this module. It therefore stands outside `durable_sqlite`, and
imports neither the store nor anything else that could be slow or broken.
"""

import sys
from collections.abc import Iterator
from functools import cache
from types import ModuleType
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from alembic.autogenerate.api import AutogenContext
    from alembic.runtime.environment import NameFilterParentNames
    from alembic.runtime.plugins import Plugin
    from alembic.util import PriorityDispatchResult

_TABLES = {
    "workflow_asked",
    "workflow_cached",
    "workflow_checkpoint",
    "workflow_claim",
    "workflow_counter",
    "workflow_irregular",
    "workflow_keeper",
    "workflow_open",
    "workflow_paused",
    "workflow_place",
    "workflow_place_count",
    "workflow_priority",
    "workflow_queue",
    "workflow_roster",
    "workflow_schema",
    "workflow_sent",
    "workflow_stream",
    "workflow_tag",
    "workflow_waiter",
    "workflow_worker",
}
# Without these there is no store, and the other names belong to the application.
_IN_EVERY_STORE = {"workflow_checkpoint", "workflow_claim"}


def setup(plugin: Plugin) -> None:
    """Registers the plugin. Alembic calls this when it is imported."""
    from alembic.util import DispatchPriority

    plugin.add_autogenerate_comparator(
        _hide_tables, "autogenerate", qualifier="sqlite", priority=DispatchPriority.FIRST
    )


def _hide_tables(context: AutogenContext, _operations: object) -> PriorityDispatchResult:
    """Adds filters to those of `env.py`, so that Alembic neither reflects nor logs the tables."""
    from alembic.util import PriorityDispatchResult

    @cache
    def tables_in(schema: str | None) -> set[str]:
        return _tables_of_store(context, schema)

    def include_name(name: str | None, kind: str, parents: NameFilterParentNames) -> bool:
        return kind != "table" or name not in tables_in(parents.get("schema_name"))

    def include_model(model: object, name: str | None, kind: str, *_: object) -> bool:
        """Keeps a model that maps one of the hidden tables from looking like a new table."""
        return kind != "table" or name not in tables_in(getattr(model, "schema", None))

    # Alembic has no public way for a plugin to add a filter.
    context._name_filters.append(include_name)  # pyright: ignore[reportPrivateUsage, reportUnknownMemberType]
    context._object_filters.append(include_model)  # pyright: ignore[reportPrivateUsage, reportUnknownMemberType]
    return PriorityDispatchResult.CONTINUE


def _tables_of_store(context: AutogenContext, schema: str | None) -> set[str]:
    """Returns the names of the store's tables in a database, if it has a store."""
    present = set(context.inspector.get_table_names(schema))
    return present & _TABLES if present >= _IN_EVERY_STORE else set()


class _PluginModule(ModuleType):
    """Alembic 1.18 to 1.20 iterate over an entry point, and later versions want a module."""

    def __iter__(self) -> Iterator[ModuleType]:
        yield self


sys.modules[__name__].__class__ = _PluginModule
