"""A plugin of Alembic, which keeps autogenerate away from the tables of the Postgres store.

Every import of Alembic imports this module. It therefore stands outside `durable_postgres`, and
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
    "workflow_codec",
    "workflow_guard",
    "workflow_keeper",
    "workflow_never",  # of data format 1
    "workflow_paused",
    "workflow_place",
    "workflow_place_count",
    "workflow_priority",
    "workflow_queue",
    "workflow_rank",
    "workflow_roster",
    "workflow_schema",
    "workflow_sent",
    "workflow_stream",
    "workflow_tag",
    "workflow_waiter",
    "workflow_waiting",
    "workflow_worker",
}
# Without these there is no store, and the other names belong to the application.
_IN_EVERY_STORE = {"workflow_checkpoint", "workflow_claim"}
_ON_CITUS = {"workflow_anchor", "workflow_layout"}

_PARTITIONS = """
SELECT parent.relname, part.relname FROM pg_catalog.pg_inherits
JOIN pg_catalog.pg_class parent ON parent.oid = inhparent
JOIN pg_catalog.pg_class part ON part.oid = inhrelid AND part.relispartition
"""


def setup(plugin: Plugin) -> None:
    """Registers the plugin. Alembic calls this when it is imported."""
    from alembic.util import DispatchPriority

    plugin.add_autogenerate_comparator(
        _hide_tables, "autogenerate", qualifier="postgresql", priority=DispatchPriority.FIRST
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
    """Returns the names of the store's tables and partitions in a schema, if it has a store."""
    present = set(context.inspector.get_table_names(schema))
    if not present >= _IN_EVERY_STORE:
        return set()
    tables = _TABLES | _ON_CITUS if present >= _ON_CITUS else _TABLES
    assert context.connection is not None
    rows = context.connection.exec_driver_sql(_PARTITIONS)
    partitions = {part for parent, part in rows if parent in tables}
    return present & (tables | partitions)


class _PluginModule(ModuleType):
    """Alembic 1.18 to 1.20 iterate over an entry point, and later versions want a module."""

    def __iter__(self) -> Iterator[ModuleType]:
        yield self


sys.modules[__name__].__class__ = _PluginModule
