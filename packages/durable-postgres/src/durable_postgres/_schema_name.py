"""Refuses a `schema=` under which Postgres would open another schema than the intended one."""

from durable_core.backend.settings import check_expanded
from durable_core.errors import Misconfigured

_LONGEST = 63  # bytes; Postgres truncates a longer name


def check_schema(name: object) -> None:
    """Raises `Misconfigured` unless the name is `None`, or a text that Postgres keeps whole."""
    if name is None:
        return
    if not isinstance(name, str) or not name:
        raise Misconfigured(f"schema is {name!r}: write a name, or None for the search path")
    if len(name.encode()) > _LONGEST:
        kept = name.encode()[:_LONGEST].decode(errors="ignore")
        raise Misconfigured(
            f"schema is {name!r}, which Postgres cuts to {_LONGEST} bytes: write a shorter name, "
            f"or {kept!r} if you already have workflows there"
        )
    check_expanded("schema", name)
