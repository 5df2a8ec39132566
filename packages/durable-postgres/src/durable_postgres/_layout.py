"""Reads from the catalogs how a store's tables are laid out on Citus, and checks that layout."""

import re
import shlex
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from importlib import resources
from typing import Literal, get_args

from durable_core.errors import Misconfigured, SchemaMismatch
from durable_postgres._coding import text
from durable_postgres._driver import Connection, Rows, fetched
from durable_postgres._statements import quoted

LayoutName = Literal["plain", "citus"]
type Fetch = Callable[[str, Sequence[object]], Awaitable[Rows]]

_READ_ONLY = ("workflow_schema", "workflow_layout")
KIND = """
SELECT to_regclass('pg_catalog.pg_dist_partition') IS NOT NULL, EXISTS (
    SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE n.nspname = %s AND c.relname = 'workflow_layout')
"""
_IS_KEYWORD = "SELECT EXISTS (SELECT FROM pg_get_keywords() WHERE word = %s AND catcode <> 'U')"
_HAS_LISTING = "SELECT to_regproc(%s) IS NOT NULL"
_IS_WORKER = "SELECT groupid <> 0 FROM pg_dist_local_group"
# Returns whether the cluster has any node, whether it has a worker node, and whether the schema
# lacks its *anchor*: the table `workflow_anchor`, which makes a commit atomic that writes on both
# the coordinator and a worker node.
_ANCHOR = """
SELECT EXISTS (SELECT FROM pg_dist_node), EXISTS (SELECT FROM pg_dist_node WHERE groupid <> 0),
NOT EXISTS (
    SELECT FROM pg_namespace n
    JOIN pg_proc p ON p.pronamespace = n.oid AND p.proname = 'workflow_check_v1'
    JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = 'workflow_anchor'
    JOIN pg_dist_partition d ON d.logicalrelid = c.oid
    WHERE n.nspname = %s AND strpos(p.prosrc, 'workflow_anchor_v1') > 0)
"""
# The tables that have shards on worker nodes. A reference table has no column.
_SPREAD = """
SELECT c.relname::text, d.colocationid,
    CASE WHEN d.partmethod = 'h' THEN column_to_column_name(d.logicalrelid, d.partkey) END
FROM pg_dist_partition d JOIN pg_class c ON c.oid = d.logicalrelid
JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE n.nspname = %s AND c.relname = ANY (%s) AND (d.partmethod = 'h' OR d.colocationid <> 0)
ORDER BY 1
"""
_UNWRITABLE = """
SELECT c.relname::text FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE n.nspname = %s AND c.relname = ANY (%s) AND NOT (has_table_privilege(c.oid, 'INSERT')
    AND has_table_privilege(c.oid, 'UPDATE') AND has_table_privilege(c.oid, 'DELETE'))
ORDER BY 1
"""

# The option `single_node`: a transaction that is pinned to a node cannot commit in two phases.
CANNOT_PREPARE = "0A000"  # the SQLSTATE of such a commit
PIN = "SELECT {schema}workflow_pin_v1(%s)"


@dataclass(frozen=True, slots=True)
class Layout:
    """What the catalogs say about a schema.

    `is_exposed`: its tables are on a Citus coordinator, where a commit that also writes a
    distributed table is not atomic. `lacks_anchor`: it is exposed, or will be with the first worker
    node. `has_nodes`: the cluster has registered a node, if only its coordinator.
    """

    schema: str
    has_citus: bool
    is_distributed: bool
    is_exposed: bool
    lacks_anchor: bool = False
    has_nodes: bool = False

    @classmethod
    async def read(cls, fetch: Fetch, schema: str) -> Layout:
        """Reads the layout from the catalogs, which needs no privileges on the schema.

        Raises: `SchemaMismatch` on a worker node of Citus.
        """
        (kind,) = await fetch(KIND, (schema,))
        return await cls.of_kind(fetch, schema, kind)

    @classmethod
    async def of_kind(cls, fetch: Fetch, schema: str, kind: Sequence[object]) -> Layout:
        """Like `read`, for a caller that has already run `KIND`. Only Citus needs more queries."""
        has_citus, is_distributed = kind
        if not has_citus or is_distributed:
            return cls(schema, bool(has_citus), bool(is_distributed), is_exposed=False)
        if await fetch(_IS_WORKER, ()) == [(True,)]:
            raise SchemaMismatch(
                "this server is a worker node of a Citus cluster: connect to its coordinator"
            )
        ((has_nodes, has_workers, lacks_anchor),) = await fetch(_ANCHOR, (schema,))
        return cls(
            schema,
            has_citus=True,
            is_distributed=False,
            is_exposed=bool(has_workers and lacks_anchor),
            lacks_anchor=bool(lacks_anchor),
            has_nodes=bool(has_nodes),
        )

    @property
    def can_be_anchored(self) -> bool:
        """Whether opening the store should make its transactions atomic.

        In a cluster without nodes, Citus would register the coordinator as `localhost` for that,
        and place the application's later shards on it.
        """
        return self.lacks_anchor and self.has_nodes

    def command(self, *options: str) -> str:
        """Returns the command that applies a script to the schema."""
        return (
            f"`python -m durable_postgres schema {shlex.join([self.schema, *options])} | "
            "psql -v ON_ERROR_STOP=1 -d DATABASE`"
        )

    @property
    def exposure(self) -> str:
        """The error message, with its remedy, for a schema that `is_exposed`."""
        return (
            f"schema {self.schema!r} is on a Citus coordinator, where a crash could commit the "
            "rows of a distributed table without the workflow's record, so transactional steps "
            f"and joined() are refused: have its owner run {self.command('--on-coordinator')}, "
            "and open the store again"
        )

    def check_effects(self) -> None:
        """Raises `Misconfigured` if a commit with the application's rows may not be atomic."""
        if self.is_exposed:
            raise Misconfigured(self.exposure)

    async def check_effects_again(self, fetch: Fetch) -> None:
        """Repeats `check_effects` inside a transaction, in case a worker node has been added."""
        if self.lacks_anchor:
            ((_, has_workers, lacks_anchor),) = await fetch(_ANCHOR, (self.schema,))
            if has_workers and lacks_anchor:
                raise Misconfigured(self.exposure)

    def check_single_node(self, wanted: LayoutName | None) -> None:
        """Raises `Misconfigured` if a step could leave its node, and cannot be kept there."""
        if self.has_citus and not self.is_distributed and wanted != "citus":
            raise Misconfigured(
                f"on Citus, single_node=True needs the Citus layout, which schema {self.schema!r} "
                "does not have: add layout='citus'"
            )

    async def check_wanted(self, fetch: Fetch, wanted: LayoutName | None, *, exists: bool) -> None:
        """Raises `SchemaMismatch` if the schema has another layout, or cannot get this one."""
        where = f"schema {self.schema!r}"
        if (wanted == "citus" or self.is_distributed) and not self.has_citus:
            raise SchemaMismatch(
                f"the Citus layout of {where} needs the extension citus in this database: "
                "connect to the coordinator of a cluster"
            )
        if wanted == "citus":
            check_schema_name(self.schema)
            if await fetch(_IS_KEYWORD, (self.schema,)) == [(True,)]:
                raise Misconfigured(
                    "the Citus layout needs a schema name that is no keyword of SQL, not "
                    f"{self.schema!r}"
                )
        if wanted == "plain" and self.is_distributed:
            raise SchemaMismatch(f"{where} has the Citus layout: omit layout='plain'")
        if wanted == "citus" and exists and not self.is_distributed:
            raise SchemaMismatch(
                f"{where} has the plain layout. To move it, stop its programs and run "
                f"{self.command('--layout=citus')}"
            )

    async def is_outdated(self, fetch: Fetch, version: int) -> bool:
        """Returns whether migrations were applied without the layout's files after them."""
        if not self.is_distributed:
            return False
        table = f"{quoted(self.schema)}.workflow_layout".replace("%", "%%")
        return await fetch(f"SELECT version FROM {table}", ()) != [(version,)]

    async def _spread(self, fetch: Fetch) -> dict[str, tuple[object, object]]:
        """Returns the co-location group and the column of each table with shards on workers."""
        rows = await fetch(_SPREAD, (self.schema, _all_tables()))
        return {text(name): (group, column) for name, group, column in rows}

    async def verify_plain(self, fetch: Fetch) -> None:
        """Raises `SchemaMismatch` if tables of the plain layout were distributed by hand."""
        if self.has_citus and not self.is_distributed and (spread := await self._spread(fetch)):
            by_workflow = [name for name, (_, column) in spread.items() if column == "workflow"]
            can_stay = set(spread) <= {*by_workflow} & {*tables("distributed")}
            undo = "" if can_stay else "undistribute them, and "
            raise SchemaMismatch(
                f"schema {self.schema!r} has the plain layout, and Citus has distributed "
                f"{', '.join(spread)}: {undo}run {self.command('--layout=citus')}"
            )

    async def verify_functions(self, fetch: Fetch) -> None:
        """Raises `SchemaMismatch` if Citus has dropped functions while it rewrote a table."""
        listing = f"{quoted(self.schema)}.workflow_page_v1"
        if self.has_citus and await fetch(_HAS_LISTING, (listing,)) == [(False,)]:
            raise SchemaMismatch(
                f"schema {self.schema!r} has lost functions, as after alter_distributed_table() or "
                f"undistribute_table(): run {self.command('--layout=citus')}"
            )

    async def verify_distributed(self, fetch: Fetch, version: int) -> None:
        """Raises `SchemaMismatch` if the tables are not where the functions expect them."""
        if not self.is_distributed:
            return
        where = f"schema {self.schema!r}"
        distributed, replicated = tables("distributed"), tables("replicated")
        spread = await self._spread(fetch)
        if await self.is_outdated(fetch, version):
            raise SchemaMismatch(
                f"{where} was upgraded without its layout: run {self.command('--layout=citus')}"
            )
        if any(name not in spread for name in distributed):
            raise SchemaMismatch(
                f"{where} has the Citus layout, and not all of its tables are distributed, as "
                f"after the restore of a pg_dump: run {self.command('--layout=citus')}"
            )
        group, _ = spread.get("workflow_checkpoint", (None, None))
        if apart := [name for name in distributed if spread.get(name) != (group, "workflow")]:
            raise SchemaMismatch(
                f"in {where}, {', '.join(apart)} must be distributed by the column workflow and "
                "co-located with workflow_checkpoint, or each step would be a two-phase commit: "
                "correct that with alter_distributed_table()"
            )
        if local := [name for name in replicated if name not in spread]:
            raise SchemaMismatch(f"in {where}, {', '.join(local)} must be a reference table")
        if moved := [name for name in tables("on_coordinator") if name in spread]:
            raise SchemaMismatch(
                f"in {where}, {', '.join(moved)} must stay on the coordinator: call "
                "undistribute_table() for each"
            )
        written = [name for name in _all_tables() if name not in _READ_ONLY]
        if rows := await fetch(_UNWRITABLE, (self.schema, written)):
            raise SchemaMismatch(
                f"{where} has the Citus layout, whose functions run with the caller's privileges: "
                f"grant INSERT, UPDATE and DELETE on {', '.join(text(name) for (name,) in rows)}"
            )


def fetching(connection: Connection) -> Fetch:
    """Returns a function that runs statements on a connection."""
    return lambda statement, params: fetched(connection, statement.encode(), params)


def check_layout(name: object) -> None:
    """Raises `Misconfigured` for a name that is no layout's."""
    if name is not None and name not in get_args(LayoutName):
        raise Misconfigured(f"layout must be 'plain' or 'citus', not {name!r}")


def left_node(workflow: str, key: str) -> Misconfigured:
    """Returns the error of a step whose commit `single_node` has refused."""
    return Misconfigured(
        f"step {key!r} of workflow {workflow!r} wrote outside the workflow's node, and was rolled "
        "back because of single_node=True: write only rows that are distributed by the workflow's "
        "id, and name that id in each statement"
    )


def check_schema_name(schema: str) -> None:
    """Raises `Misconfigured` for a name that needs quotes: Citus omits them in GRANT and REVOKE."""
    if not re.fullmatch(r"[a-z_][a-z0-9_]*", schema):
        raise Misconfigured(
            f"the Citus layout needs a schema name of lower-case letters, digits and underscores, "
            f"not {schema!r}"
        )


def script(name: str) -> str:
    """Returns the text of one of the layout's SQL files."""
    return (resources.files("durable_postgres") / "citus" / f"{name}.sql").read_text("utf-8")


def listed(file: str, array: str) -> list[str]:
    """Returns the names in an array that one of the layout's SQL files declares."""
    (names,) = re.findall(rf"\b{array} text\[\] := '\{{(.*?)\}}'", script(file), re.DOTALL)
    return re.findall(r"\w+", names)


def tables(kind: Literal["distributed", "replicated", "on_coordinator"]) -> list[str]:
    """Returns the names of the tables of one kind."""
    return listed("tables", kind)


def _all_tables() -> list[str]:
    return [*tables("distributed"), *tables("replicated"), *tables("on_coordinator")]
