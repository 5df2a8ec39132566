"""Knows the tables and views of the SQL stores, from the migrations of the installed stores."""

import re
from functools import cache
from importlib.util import find_spec
from pathlib import Path

from durable_core.errors import Misconfigured

_STORES = ("durable_postgres", "durable_sqlite")
# Postgres marks the tables that it may split into `<name>_0`, `<name>_1` and so on.
_CREATED = re.compile(
    r"CREATE (?:UNLOGGED )?(?:TABLE|VIEW) (?:@schema@\.)?(workflow_\w+)([^;]*/\* partitions \*/)?"
)


def is_store_table(name: str) -> bool:
    """Returns whether a store makes a table, a view or a partition of this name."""
    return _names().fullmatch(name) is not None


@cache
def _names() -> re.Pattern[str]:
    patterns = [
        rf"{name}(_\d+)?" if partitions else name
        for migration in _migrations()
        for name, partitions in _CREATED.findall(migration.read_text("utf-8"))
    ]
    if not patterns:
        raise Misconfigured(
            "the store's tables are unknown here: install durable-postgres or durable-sqlite "
            "where the migrations run, from the repository and not from PyPI"
        )
    return re.compile("|".join(patterns))


def _migrations() -> list[Path]:
    specs = [find_spec(store) for store in _STORES]
    folders = [Path(spec.origin).parent for spec in specs if spec is not None and spec.origin]
    patterns = "migrations/*.sql", "citus/*.sql"
    return [file for folder in folders for pattern in patterns for file in folder.glob(pattern)]
