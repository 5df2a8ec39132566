"""Checks a Citus cluster for `durable doctor`."""

from typing import Literal

from durable_postgres._coding import number, text
from durable_postgres._describe import durability_of_workers
from durable_postgres._layout import Fetch, Layout, tables
from durable_postgres._statements import quoted

type Finding = tuple[Literal["good", "warning", "bad", "unknown"], str]

_SHOWN = 5  # tables that a finding names
_ELSEWHERE = """
SELECT d.logicalrelid::text FROM pg_dist_partition d, pg_dist_partition own
WHERE own.logicalrelid = to_regclass(%s) AND d.partmethod = 'h'
    AND d.colocationid <> own.colocationid
    AND NOT EXISTS (SELECT FROM pg_inherits WHERE inhrelid = d.logicalrelid)
    AND (SELECT relname FROM pg_class WHERE oid = d.logicalrelid) <> ALL (%s)
ORDER BY 1
"""
_UNSYNCED = """
SELECT nodename || ':' || nodeport FROM pg_dist_node
WHERE isactive AND noderole = 'primary' AND groupid <> 0 AND NOT (hasmetadata AND metadatasynced)
ORDER BY 1
"""
_MAY_COUNT = "SELECT has_table_privilege('pg_dist_transaction', 'SELECT')"
_PREPARED = "SELECT count(*) FROM pg_dist_transaction"


async def diagnose_citus(fetch: Fetch, layout: Layout) -> list[Finding]:
    """Returns the findings about Citus: none where it is not installed."""
    if layout.is_exposed:
        return [("bad", layout.exposure)]
    if layout.is_distributed:
        return [
            await _check_workers(fetch),
            await _check_colocation(fetch, layout),
            await _check_delegation(fetch),
            await _check_commits(fetch),
        ]
    if layout.has_citus:
        return [_warn_of_coordinator(layout)]
    return []


def _warn_of_coordinator(layout: Layout) -> Finding:
    return "warning", (
        "the store's tables are on the Citus coordinator, so each transactional step on a worker "
        f"node is a two-phase commit. To distribute them, run {layout.command('--layout=citus')}"
    )


async def _check_workers(fetch: Fetch) -> Finding:
    workers = await durability_of_workers(fetch)
    if not workers:
        return "warning", (
            "the Citus cluster has no worker node, so every shard is on the coordinator: call "
            "citus_add_node() in this database, and then citus_rebalance_start()"
        )
    if silent := [node for node, settings in workers.items() if settings is None]:
        return "bad", (
            f"no answer from the Citus worker node {', '.join(silent)}: no worker can take a "
            "workflow until every node is back"
        )
    if unsafe := [node for node, one in workers.items() if one and not one.survives_power_cut]:
        return "bad", (
            f"the Citus worker node {', '.join(unsafe)} can lose commits: turn on fsync, "
            "synchronous_commit and full_page_writes there"
        )
    return "good", "every Citus worker node answers, and flushes its commits"


async def _check_colocation(fetch: Fetch, layout: Layout) -> Finding:
    own = f"{quoted(layout.schema)}.workflow_checkpoint"
    of_other_stores = tables("distributed")
    names = [text(name) for (name,) in await fetch(_ELSEWHERE, (own, of_other_stores))]
    if not names:
        return "good", "every distributed table is co-located with the workflows"
    shown = ", ".join(names[:_SHOWN]) + (", …" if len(names) > _SHOWN else "")
    return "warning", (
        "a transactional step can be a two-phase commit if it writes a table that is not "
        f"co-located with the workflows ({shown}): distribute such a table by the workflow's id, "
        f"with colocate_with => '{own}'"
    )


async def _check_delegation(fetch: Fetch) -> Finding:
    nodes = [text(node) for (node,) in await fetch(_UNSYNCED, ())]
    if not nodes:
        return "good", "every Citus worker node has the metadata, and runs its workflows' calls"
    return "warning", (
        f"the metadata of {', '.join(nodes)} is not in sync, so the coordinator runs their calls: "
        "run SELECT start_metadata_sync_to_all_nodes()"
    )


async def _check_commits(fetch: Fetch) -> Finding:
    if await fetch(_MAY_COUNT, ()) != [(True,)]:
        return "unknown", "two-phase commits: grant SELECT on pg_dist_transaction to count them"
    ((count,),) = await fetch(_PREPARED, ())
    if not count:
        return "good", "the coordinator has no record of a recent two-phase commit"
    return "warning", (
        f"the coordinator has recently prepared {number(count)} transactions for two-phase "
        "commits, of this store or of others (DDL counts too): open the store with "
        "single_node=True to find the transactional steps that cause them"
    )
