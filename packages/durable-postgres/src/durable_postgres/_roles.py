"""Lists the roles that may use the store, for `durable doctor`."""

from dataclasses import dataclass

from durable_postgres._citus_diagnosis import Finding
from durable_postgres._coding import text
from durable_postgres._driver import Connection, fetched
from durable_postgres._migrations import made
from durable_postgres._statements import quoted

_MAX_NAMES = 5  # names shown for a role: enough for the functions `durable_…`, which sort first

# Privileges count however a role has them: by a grant, as a member of another role, or through
# `pg_read_all_data`. A role that has only what PUBLIC has is left out.
_ALLOWED = """
WITH store AS (
    SELECT c.relnamespace AS namespace, c.relowner AS owner
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE n.nspname = %s AND c.relname = 'workflow_checkpoint'
), roles (name, shown) AS (
    SELECT r.rolname, quote_ident(r.rolname) FROM pg_roles r, store
    WHERE NOT r.rolsuper AND r.oid <> store.owner AND NOT starts_with(r.rolname, 'pg_')
    UNION ALL SELECT 'public', 'PUBLIC'
), objects (id, name) AS ({objects}), allowed AS (
    SELECT roles.shown, string_agg(objects.name, ' ' ORDER BY objects.name) AS names,
        count(*) = (SELECT count(*) FROM objects) AS is_complete
    FROM store, roles, objects
    WHERE has_schema_privilege(roles.name, store.namespace, 'USAGE')
        AND {check}(roles.name, objects.id, '{privilege}')
    GROUP BY roles.shown
)
SELECT shown, names, is_complete FROM allowed
WHERE shown = 'PUBLIC' OR names NOT IN (SELECT names FROM allowed WHERE shown = 'PUBLIC')
ORDER BY shown
"""
# A function that has the caller's privileges, and that is left to PUBLIC, gives nobody anything.
_CALLERS = _ALLOWED.format(
    objects="""
    SELECT p.oid, p.proname FROM pg_proc p, store
    WHERE p.pronamespace = store.namespace AND p.proname = ANY (%s)
        AND (p.prosecdef OR NOT has_function_privilege('public', p.oid, 'EXECUTE'))
    """,
    check="has_function_privilege",
    privilege="EXECUTE",
)
_READERS = _ALLOWED.format(
    objects="""
    SELECT c.oid, c.relname FROM store, pg_class c
    JOIN pg_class root ON root.oid = coalesce(pg_partition_root(c.oid), c.oid)
    WHERE root.relnamespace = store.namespace AND root.relname = ANY (%s)
    """,
    check="has_any_column_privilege",
    privilege="SELECT",
)


@dataclass(frozen=True, slots=True)
class _Access:
    """The functions that a role may call, or the tables that it may read."""

    role: str
    names: list[str]
    is_complete: bool

    def __str__(self) -> str:
        if self.is_complete:
            return f"{self.role} (all)"
        rest = len(self.names) - _MAX_NAMES
        more = f" and {rest} more" if rest > 0 else ""
        return f"{self.role} ({', '.join(self.names[:_MAX_NAMES])}{more})"

    @property
    def looks_unintended(self) -> bool:
        """Whether the role may call some internal functions, but too few to open the store."""
        has_internals = any(name.startswith("workflow_") for name in self.names)
        return has_internals and "workflow_record_v1" not in self.names


async def check_roles(connection: Connection, schema: str) -> list[Finding]:
    """Returns who may call the functions, and who may read the tables."""
    callers = await _read_access(connection, _CALLERS, schema, made("function"))
    readers = await _read_access(connection, _READERS, schema, made("table", "view"))
    return [
        _describe("call the functions", callers),
        _describe("read the tables", readers),
        *(_warn_of_caller(one, schema) for one in callers if one.looks_unintended),
    ]


async def _read_access(
    connection: Connection, statement: str, schema: str, names: list[str]
) -> list[_Access]:
    rows = await fetched(connection, statement.encode(), (schema, names))
    return [
        _Access(text(role), text(allowed).split(), bool(is_complete))
        for role, allowed, is_complete in rows
    ]


def _describe(action: str, accesses: list[_Access]) -> Finding:
    if not accesses:
        return "good", f"only the owner and superusers may {action}"
    listed = ", ".join(map(str, accesses))
    return "good", f"besides the owner and superusers, these roles may {action}: {listed}"


def _warn_of_caller(access: _Access, schema: str) -> Finding:
    functions = ", ".join(f"{quoted(schema)}.{name}" for name in access.names)
    return "warning", (
        f"the role {access.role} may call only some of the store's internal functions, as when "
        "default privileges have reached an upgrade. Unless you mean that, run as the owner: "
        f"REVOKE ALL ON FUNCTION {functions} FROM {access.role}"
    )
