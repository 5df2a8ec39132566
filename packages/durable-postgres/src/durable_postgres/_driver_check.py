"""Refuses a psycopg that lacks an undocumented part which the store uses.

The package's upper bounds keep such versions out. This is for installations that override them.
"""

import inspect
from functools import cache

import psycopg
import psycopg_pool
from psycopg.adapt import Transformer

from durable_core.errors import Misconfigured

REQUIREMENTS = "psycopg>=3.3.6,<3.4", "psycopg-pool>=3.3.3,<3.4"

_OF_A_POOL = "conninfo", "kwargs", "connection_class", "max_lifetime", "reconnect_failed"
_OF_A_TRANSFORMER = "encoding", "set_pgresult", "load_rows"
_WAIT_PARAMETERS = ["self", "gen", "interval", "timeout"]


def check_pool(pool: object) -> None:
    """Checks the driver and a pool of it. Raises: `Misconfigured`."""
    of_pool = [f"AsyncConnectionPool.{name}" for name in _OF_A_POOL if not hasattr(pool, name)]
    _refuse([*_missing_in_driver(), *of_pool])


def check_connection(connection: object) -> None:
    """Checks a connection of the driver. Raises: `Misconfigured`."""
    attributes = getattr(connection, "__dict__", ())
    _refuse([f"AsyncConnection.{name}" for name in ("lock", "pgconn") if name not in attributes])
    if not hasattr(getattr(connection, "_prepared", None), "_to_flush"):
        _refuse(["AsyncConnection._prepared._to_flush"])


@cache
def _missing_in_driver() -> list[str]:
    transformer = Transformer()
    missing = [
        f"Transformer.{name}" for name in _OF_A_TRANSFORMER if not hasattr(transformer, name)
    ]
    if not hasattr(psycopg.errors, "error_from_result"):
        missing.append("errors.error_from_result")
    wait = getattr(psycopg.AsyncConnection, "wait", None)
    if wait is None or list(inspect.signature(wait).parameters) != _WAIT_PARAMETERS:  # noqa: TID251 psycopg's annotations are strings
        missing.append("AsyncConnection.wait(gen, interval, timeout)")
    return missing


def _refuse(missing: list[str]) -> None:
    if missing:
        raise Misconfigured(
            f"psycopg {psycopg.__version__} with psycopg-pool {psycopg_pool.__version__} lacks "
            f"{', '.join(missing)}, which durable-postgres uses: upgrade durable-postgres, or "
            f"install {' and '.join(REQUIREMENTS)}"
        )
