"""Refuses a server or a schema that would lose or leak workflows."""

from typing import NamedTuple

from durable_core.backend import risks
from durable_core.errors import Misconfigured, SchemaMismatch
from durable_postgres import _crossings, _sql
from durable_postgres._driver import Rows
from durable_postgres._format import OldSchema
from durable_postgres._layout import Fetch, Layout
from durable_postgres._migrations import functions_of_any_layout, made, rendered
from durable_postgres._statements import quoted

# Returns the roles that web APIs give their visitors, if they may use the store, and the statements
# that end this. Other roles do not count, because default privileges for the application's own role
# are right. Nor do a table with row security, and a grant of only the functions `durable_…`.
# Also returns the functions that PUBLIC may execute, if an internal one is among them. That counts
# in a private schema too, which a role that may only read, or has `pg_read_all_data`, can use.
# A hardened server hides the views `pg_roles` and `pg_settings`, so an opening reads neither.
_WEB_ACCESS = """
WITH store AS (
    SELECT oid, quote_ident(nspname) || '.' AS prefix FROM pg_namespace
    WHERE oid = to_regnamespace({name})
), web AS (
    SELECT to_regrole(role)::oid AS oid, role
    FROM store, unnest(ARRAY['anon', 'anonymous', 'authenticated', 'web_anon']) AS role
    WHERE role <> session_user AND has_schema_privilege(to_regrole(role)::oid, store.oid, 'USAGE')
), objects (kind, name, owner, acl, is_private) AS (
    SELECT 'TABLE', store.prefix || quote_ident(c.relname), c.relowner, c.relacl, true
    FROM store JOIN pg_class c ON c.relnamespace = store.oid
    JOIN pg_class root ON root.oid = coalesce(pg_partition_root(c.oid), c.oid)
    WHERE root.relname = ANY ('{{{relations}}}') AND NOT c.relrowsecurity
    UNION ALL
    SELECT 'FUNCTION', store.prefix || p.proname || CASE
            WHEN count(*) OVER (PARTITION BY p.proname) = 1 THEN ''
            ELSE '(' || oidvectortypes(p.proargtypes) || ')' END,
        p.proowner, CASE WHEN p.prosecdef THEN coalesce(p.proacl, acldefault('f', p.proowner)) END,
        starts_with(p.proname, 'workflow_')
    FROM store JOIN pg_proc p ON p.pronamespace = store.oid
    WHERE p.proname = ANY ('{{{functions}}}')
), grants AS (
    SELECT objects.kind, objects.name, objects.is_private, web.role,
        CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee
    FROM objects, aclexplode(objects.acl) AS a, web
    WHERE EXISTS (SELECT FROM web) AND a.grantee <> objects.owner
        AND CASE a.grantee WHEN 0 THEN true ELSE pg_has_role(web.oid, a.grantee, 'USAGE') END
), revocations (statement) AS (
    SELECT 'REVOKE ALL ON ' || kind || ' ' || string_agg(DISTINCT name, ', ')
        || ' FROM ' || string_agg(DISTINCT grantee, ', ') || ';'
    FROM grants WHERE role IN (SELECT role FROM grants WHERE is_private) GROUP BY kind
)
SELECT (SELECT string_agg(DISTINCT role, ', ') FROM grants WHERE is_private) AS roles,
    (SELECT string_agg(statement, ' ' ORDER BY statement DESC) FROM revocations) AS statements,
    (SELECT string_agg(name, ', ' ORDER BY name) FROM objects, aclexplode(objects.acl) AS a
        WHERE kind = 'FUNCTION' AND a.grantee = 0 HAVING bool_or(is_private)) AS public_functions
"""
_WEB_PROBLEM = (
    "a web API's visitors can read or change workflows, because the store's schema is open to "
    "{roles}. Run as the owner: `{statements}`. Do that even if you give a new store a schema of "
    "its own with schema=, because these tables stay"
)
_NEW_WEB_PROBLEM = (
    "a web API's visitors could read or change workflows, because new tables or functions in this "
    "schema are open to {roles}, so none were created. Give a new store a schema of its own with "
    "schema=, or end that default for all that this role creates: `{statements}`"
)
# Returns the statements that end the default privileges through which some roles get new objects.
_DEFAULT_ACCESS = """
SELECT string_agg(DISTINCT 'ALTER DEFAULT PRIVILEGES FOR ROLE ' || d.defaclrole::regrole::text
    || CASE d.defaclnamespace WHEN 0 THEN ''
        ELSE ' IN SCHEMA ' || d.defaclnamespace::regnamespace::text END
    || ' REVOKE ALL ON ' || CASE d.defaclobjtype WHEN 'r' THEN 'TABLES' ELSE 'FUNCTIONS' END
    || ' FROM ' || CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
    || ';', ' ')
FROM pg_default_acl d, aclexplode(d.defaclacl) AS a, unnest(string_to_array(%s, ', ')) AS role
WHERE d.defaclrole = to_regrole(quote_ident(current_user)) AND d.defaclobjtype IN ('r', 'f')
    AND d.defaclnamespace IN (0, to_regnamespace(%s)::oid) AND a.grantee <> d.defaclrole
    AND CASE a.grantee WHEN 0 THEN d.defaclobjtype = 'r'
        ELSE pg_has_role(to_regrole(role)::oid, a.grantee, 'USAGE') END
"""
_PUBLIC_PROBLEM = (
    "every role that may use the schema can read, change and delete workflows, because PUBLIC may "
    "execute the store's functions, as after `pg_restore --no-acl`. Grant EXECUTE to the roles "
    "that need it, and run as the owner: `REVOKE ALL ON FUNCTION {functions} FROM PUBLIC`"
)
_COMMIT_PROBLEM = (
    "synchronous_commit is {setting}, so a crash of the server would lose workflows, and the store "
    "cannot change that for your own pool or behind a pooler. Run `ALTER ROLE {login} IN DATABASE "
    "{database} SET synchronous_commit = {safe}`, and have the pool or the pooler connect again"
)
_WEB_CHECK = """DO $migration$
DECLARE
    access record;
BEGIN
    SELECT * INTO access FROM ({query}) AS web_access;
    IF access.roles IS NOT NULL THEN
        RAISE EXCEPTION '{message}', access.roles, access.statements;
    END IF;
END $migration$;
"""
# The setting counts only as a default: a connection's own options and a `SET` are the application's
# choice. A server with neither `fsync` nor a synchronous standby is one for tests.
_QUERY = f"""
SELECT CASE WHEN {_sql.COMMITS_EARLY} AND (current_setting('fsync') = 'on' OR {_sql.NEEDS_STANDBY})
        THEN (SELECT source NOT IN ('client', 'session') FROM pg_show_all_settings()
            WHERE name = 'synchronous_commit') ELSE false END,
    current_setting('synchronous_commit'), {_sql.SAFE_COMMITS},
    quote_ident(session_user), quote_ident(current_database()), roles, statements, public_functions
FROM ({{web_access}}) AS web_access
"""
_LACKS_MARKS = """
SELECT bool_and(p.proname = 'workflow_record_v1')
FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace
WHERE n.nspname = %s AND p.proname IN ('workflow_record_v1', 'workflow_record_v2')
"""


class Risks(NamedTuple):
    """What a session's settings and the catalogs say. Reading it takes no privileges."""

    early_commits: str | None  # an error message, if commits are asynchronous
    web_roles: str | None
    web_exposure: str | None  # an error message, if a web API's roles may use the store
    public_exposure: str | None  # an error message, if PUBLIC may call internal functions

    @staticmethod
    def query(schema: str) -> tuple[str, tuple[str]]:
        """Returns the query whose rows `of` takes."""
        return _QUERY.format(web_access=_web_access("%s")), (quoted(schema),)

    @classmethod
    def of(cls, rows: Rows) -> Risks:
        """Reads the result of `query`."""
        ((is_early, setting, safe, login, database, roles, statements, functions),) = rows
        early = _COMMIT_PROBLEM.format(setting=setting, safe=safe, login=login, database=database)
        to_web = _WEB_PROBLEM.format(roles=roles, statements=statements) if roles else None
        to_public = _PUBLIC_PROBLEM.format(functions=functions) if functions else None
        return cls(early if is_early else None, str(roles) if roles else None, to_web, to_public)

    @classmethod
    async def read(cls, fetch: Fetch, schema: str) -> Risks:
        """Runs `query` in a round trip of its own, and returns the risks."""
        return cls.of(await fetch(*cls.query(schema)))

    def refuse(self) -> None:
        """Raises `Misconfigured` for a risk that is not accepted."""
        web_roles = risks.Guard("web-roles")  # also logs an unknown name in DURABLE_ACCEPT
        if self.web_exposure is not None:
            web_roles.refuse(self.web_exposure)
        if self.public_exposure is not None:
            risks.Guard("public-functions").refuse(self.public_exposure)
        if self.early_commits is not None:
            risks.Guard("async-commit").refuse(self.early_commits)


async def refuse_new_access(fetch: Fetch, schema: str) -> None:
    """Refuses what a migration has opened to web roles, before its transaction commits."""
    roles = (await Risks.read(fetch, schema)).web_roles
    if roles is not None:
        ((statements,),) = await fetch(_DEFAULT_ACCESS, (roles, quoted(schema)))
        risks.Guard("web-roles").refuse(_NEW_WEB_PROBLEM.format(roles=roles, statements=statements))


def _web_access(name: str) -> str:
    relations, functions = ",".join(made("table", "view")), ",".join(functions_of_any_layout())
    return _WEB_ACCESS.format(name=name, relations=relations, functions=functions)


def printed_check(schema: str) -> str:
    """Returns the statement with which a printed script refuses web roles, after its work."""
    if risks.is_accepted("web-roles"):
        return ""
    refusal = risks.refusal("web-roles", _WEB_PROBLEM.format(roles="\0", statements="\0"))
    message = str(refusal).replace("%", "%%").replace("'", "''").replace("\0", "%")
    return rendered(_WEB_CHECK.format(query=_web_access("'@literal@'"), message=message), schema)


def is_too_old(layout: Layout, version: int) -> bool:
    """Returns whether a schema is refused because it lacks the checks for lost writes.

    On Citus it is not: opening a store never adds them there, because a migration needs every node.
    """
    return version < _crossings.ADDED_IN and not layout.has_citus


def refuse_old_schema(layout: Layout) -> None:
    """Raises `SchemaMismatch` for a schema that `is_too_old`, unless that is accepted."""
    problem = (
        f"schema {layout.schema!r} lacks some migrations up to {_crossings.ADDED_IN}, which guard "
        "against lost writes, so after a failover a workflow could skip steps or miss messages. "
        f"Have its owner run {layout.command()}"
    )
    try:
        risks.Guard("old-schema").refuse(problem)
    except Misconfigured as refusal:
        raise SchemaMismatch(str(refusal)) from None


async def refuse_unopened(fetch: Fetch, layout: Layout) -> None:
    """Checks a store that nobody has opened, such as a half of a split store, at its first call."""
    schema = layout.schema
    if not layout.has_citus and await fetch(_LACKS_MARKS, (schema,)) == [(True,)]:
        if old := OldSchema.of(await fetch(_sql.FORMAT1, (schema,))):
            raise old.error()
        refuse_old_schema(layout)
    (await Risks.read(fetch, schema)).refuse()
