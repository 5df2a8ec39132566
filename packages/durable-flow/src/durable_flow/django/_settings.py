"""Reads the store's address and options from `DATABASES` and `DURABLE`."""

import os
import pkgutil
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import cast
from urllib.parse import quote, urlencode

from django.conf import settings
from django.db import DEFAULT_DB_ALIAS, connections

from durable_core.backend.urls import StoreUrl, normalize
from durable_core.errors import Misconfigured
from durable_flow.context._carry import Carry, StepContext, check_carry
from durable_flow.runtime._interface.steps import check_factory

_KEYS = (
    "CALL_TIMEOUT",
    "CARRY",
    "DATABASE",
    "EAGER",
    "OPTIONS",
    "SCHEDULES",
    "STEP_CONTEXT",
    "URL",
)
# Options of a Postgres database that Django or psycopg reads, and libpq does not know.
_NOT_FOR_LIBPQ = (
    "assume_role",
    "context",
    "cursor_factory",
    "isolation_level",
    "pool",
    "prepare_threshold",
    "server_side_binding",
)


@dataclass(frozen=True, slots=True)
class Configuration:
    """The `DURABLE` setting. With a `url` the store is not in Django's database."""

    alias: str
    url: str | None = field(repr=False)
    options: Mapping[str, object]
    is_eager: bool
    call_timeout: timedelta | None


def configuration() -> Configuration:
    """Returns the `DURABLE` setting. Raises: `Misconfigured`."""
    given: object = getattr(settings, "DURABLE", {})
    if not isinstance(given, Mapping):
        raise Misconfigured(f"the setting DURABLE is a dict with any of the keys {_KEYS}")
    values = cast("Mapping[str, object]", given)
    if unknown := sorted(values.keys() - _KEYS, key=str):
        raise Misconfigured(f"the setting DURABLE has the key {unknown[0]!r}: it takes {_KEYS}")
    if values.get("URL") and "DATABASE" in values:
        raise Misconfigured("the setting DURABLE has both URL and DATABASE: keep one")
    alias = str(values.get("DATABASE", DEFAULT_DB_ALIAS))
    if alias not in connections:
        raise Misconfigured(f"DURABLE['DATABASE'] is {alias!r}, which is not in DATABASES")
    url = _text_of(values["URL"]) if values.get("URL") else None
    is_eager = values.get("EAGER", False)
    # The text "0" from an environment variable would count as true.
    if not isinstance(is_eager, bool):
        raise Misconfigured(f"DURABLE['EAGER'] is {is_eager!r}: write True or False")
    options = _options_of(values.get("OPTIONS", {}))
    return Configuration(alias, url, options, is_eager, _timeout_of(values.get("CALL_TIMEOUT")))


def configured_carry() -> Carry | None:
    """Returns the function of `DURABLE["CARRY"]`. Raises: `Misconfigured`."""
    found = _function_in("CARRY")
    return None if found is None else check_carry(found, "DURABLE['CARRY']")


def configured_step_context() -> StepContext | None:
    """Returns the function of `DURABLE["STEP_CONTEXT"]`. Raises: `Misconfigured`."""
    found = _function_in("STEP_CONTEXT")
    return None if found is None else check_factory(found)


def _function_in(key: str) -> object:
    """Returns the function that a key of `DURABLE` has or names.

    It is imported at its first use, and not with the settings, because its module may need the
    models.
    """
    given: object = getattr(settings, "DURABLE", {})
    named = cast("Mapping[str, object]", given).get(key) if isinstance(given, Mapping) else None
    if not isinstance(named, str):
        return named
    try:
        return pkgutil.resolve_name(named)
    except (ImportError, AttributeError, ValueError) as error:
        raise Misconfigured(
            f"DURABLE[{key!r}] is {named!r}, which cannot be imported: {error}"
        ) from error


def check_no_flat_settings() -> None:
    """Refuses a setting in Celery's style, such as `DURABLE_URL`, in place of `DURABLE`.

    Beside `DURABLE` it is the project's own variable, which the settings for tests may not use.
    """
    if hasattr(settings, "DURABLE"):
        return
    for key in _KEYS:
        if getattr(settings, f"DURABLE_{key}", None):
            raise Misconfigured(
                f"the setting DURABLE_{key} has no effect: write DURABLE = {{{key!r}: …}}. If you "
                "already have workflows, write DURABLE = {} to keep them as they are"
            )


def _options_of(given: object) -> Mapping[str, object]:
    if not isinstance(given, Mapping):
        raise Misconfigured(
            f"DURABLE['OPTIONS'] is a {type(given).__name__}: write a dict, such as "
            "{'schema': 'workflows'}"
        )
    return cast("Mapping[str, object]", given)  # the store checks them


def _timeout_of(given: object) -> timedelta | None:
    if given is None or (isinstance(given, timedelta) and given > timedelta(0)):
        return given
    raise Misconfigured(
        f"DURABLE['CALL_TIMEOUT'] is {given!r}: write a positive duration, as timedelta(seconds=2)"
    )


def _text_of(url: object) -> str:
    """Returns a URL as text. `str()` would hide the password in a URL of SQLAlchemy."""
    return normalize(cast("StoreUrl", url)) if hasattr(url, "render_as_string") else str(url)


def store_options() -> dict[str, object]:
    """Returns the options for `durable_core.open`, from `DURABLE["OPTIONS"]`.

    A store in Django's database does not create the tables, because `migrate` does.
    """
    configured = configuration()
    return dict(configured.options) if configured.url else {"create": False, **configured.options}


def store_url() -> str:
    """Returns the store's URL: that of Django's database, which in tests is the test database.

    Raises:
        Misconfigured: Django's database is neither Postgres nor an SQLite file.
    """
    configured = configuration()
    if configured.url:
        return configured.url
    connection = connections[configured.alias]
    if connection.vendor == "postgresql":
        return _postgres_url(connection.settings_dict)
    if is_in_memory(configured.alias):
        raise Misconfigured(
            f"the database {configured.alias!r} is in memory, where no store can open it: in tests "
            "use durable_flow.django.testing.InMemoryWorker, for jobs DURABLE = {'EAGER': True}, "
            "or give the database a file with 'TEST': {'NAME': 'test.sqlite3'}"
        )
    if connection.vendor == "sqlite":
        return normalize(Path(os.path.abspath(connection.settings_dict["NAME"])))
    raise Misconfigured(
        f"the database {configured.alias!r} is {connection.display_name}, and the store needs "
        "Postgres or SQLite: name another alias with DURABLE = {'DATABASE': …}, or a separate "
        "store with DURABLE = {'URL': …}"
    )


def is_in_memory(alias: str) -> bool:
    """Returns whether a database is SQLite in memory, as test databases are by default."""
    connection = connections[alias]
    name = str(connection.settings_dict["NAME"])
    return connection.vendor == "sqlite" and (name == ":memory:" or "mode=memory" in name)


def is_file_missing() -> bool:
    """Returns whether the store is in an SQLite file of Django's that `migrate` has yet to make."""
    configured = configuration()
    connection = connections[configured.alias]
    if configured.url or connection.vendor != "sqlite" or is_in_memory(configured.alias):
        return False
    return not os.path.exists(connection.settings_dict["NAME"])


def _postgres_url(database: Mapping[str, object]) -> str:
    # Django always sets `OPTIONS`, to a dict.
    options = cast("Mapping[str, object]", database["OPTIONS"])
    query = {name: value for name, value in options.items() if name not in _NOT_FOR_LIBPQ}
    query |= {name.lower(): database[name] for name in ("HOST", "PORT") if database[name]}
    if role := options.get("assume_role"):
        escaped = str(role).replace("\\", "\\\\").replace(" ", "\\ ")
        query["options"] = f"{query.get('options', '')} -c role={escaped}".strip()
    user, password, name = (
        quote(str(database[key] or ""), safe="") for key in ("USER", "PASSWORD", "NAME")
    )
    login = f"{user}:{password}" if password else user
    address = f"postgresql://{login}@/{name}" if login else f"postgresql:///{name}"
    given = {name: value for name, value in query.items() if value is not None}
    return f"{address}?{urlencode(given, quote_via=quote)}" if given else address
