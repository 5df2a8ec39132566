"""Checks the server's settings for `durable doctor`."""

from durable_postgres import _crossings, _marks, _sql
from durable_postgres._citus_diagnosis import Finding, diagnose_citus
from durable_postgres._connection import ANSWER, Connections
from durable_postgres._driver import fetched
from durable_postgres._keeper import KEEPERS_ADDED_IN
from durable_postgres._layout import Layout, fetching
from durable_postgres._notifications import POLL_WITHOUT_LISTEN, is_pooled
from durable_postgres._risks import Risks
from durable_postgres._roles import check_roles
from durable_postgres._snapshots import check_snapshots

_IDS_PAGED_IN = 19  # the migration after which a restart no longer reads all message ids
_IDS_KEPT_LONGER_IN = 20  # the migration that keeps message ids for longer than a day
_DIGITS_KEPT_IN = 23  # the migration that keeps the digits of a `numeric`


async def diagnose(connections: Connections) -> list[Finding]:
    """Returns a verdict and a message for each check. It writes nothing."""
    name = await connections.located()
    async with (
        connections.connection() as connection,
        connections.answering(connection, ANSWER, "the diagnosis"),
    ):
        (settings,) = await fetched(connection, _sql.DIAGNOSIS.encode(), ())
        is_standby, is_read_only, vacuums, idle_timeout, awaits_standby = settings
        fetch = fetching(connection)
        risks = await Risks.read(fetch, name)
        findings = [
            _check_writes(is_standby=bool(is_standby), is_read_only=bool(is_read_only)),
            _check_functions(risks.public_exposure),
            *await check_roles(connection, name),
            _check_pooler(has_pooler=await is_pooled(connection)),
            _check_vacuum(vacuums=bool(vacuums)),
            *await check_snapshots(connection),
        ]
        if awaits_standby and not is_standby:
            rows = await fetched(connection, _sql.STANDBYS.encode(), ())
            findings.append(_check_standbys([state for (state,) in rows]))
        layout = await Layout.read(fetch, name)
        findings += await diagnose_citus(fetch, layout)
        if risks.web_exposure is not None:
            findings.append(("bad", risks.web_exposure))
    if 0 < connections.version < KEEPERS_ADDED_IN and not layout.is_distributed:
        findings.append(_warn_of_missing_keepers(layout))
    elif 0 < connections.version < _sql.SHARED_START_ADDED_IN:
        findings.append(_warn_of_older_starts(layout))
    if 0 < connections.version < _marks.ADDED_IN:
        findings.append(_warn_of_unchecked_losses(layout))
    if 0 < connections.version < _crossings.ADDED_IN and not layout.is_distributed:
        findings.append(_warn_of_unchecked_crossings(layout))
    if 0 < connections.version < _crossings.COMPLETED_IN and not layout.is_distributed:
        findings.append(_warn_of_late_records(layout))
    if 0 < connections.version < _sql.FILING_ADDED_IN:
        findings.append(_warn_of_slow_messages(layout))
    if 0 < connections.version < _IDS_PAGED_IN:
        findings.append(_warn_of_long_restarts(layout))
    if 0 < connections.version < _IDS_KEPT_LONGER_IN:
        findings.append(_warn_of_repeats(layout))
    if 0 < connections.version < _sql.FINISH_WITH_ADDED_IN and not layout.is_distributed:
        findings.append(_warn_of_costly_jobs(layout))
    if 0 < connections.version < _DIGITS_KEPT_IN and not layout.is_distributed:
        findings.append(_warn_of_rounded_numbers(layout))
    if idle_timeout != "0":
        findings.append(_warn_of_idle_timeout(str(idle_timeout)))
    return findings


def _check_writes(*, is_standby: bool, is_read_only: bool) -> Finding:
    if is_standby:
        return "bad", (
            "the server is a read-only standby, so no workflow can start or resume: connect to "
            "the primary, for example with target_session_attrs=read-write"
        )
    if is_read_only:
        return "bad", (
            "transactions are read-only, so no workflow can start or resume: set "
            "default_transaction_read_only to off for this database and role"
        )
    return "good", "the server accepts writes"


def _check_functions(exposure: str | None) -> Finding:
    if exposure is not None:
        return "bad", exposure
    return "good", "PUBLIC may not execute the store's internal functions"


def _check_pooler(*, has_pooler: bool) -> Finding:
    if has_pooler:
        return "warning", (
            f"the connection goes through a pooler, so workers poll every {POLL_WITHOUT_LISTEN} "
            "s: connect them directly to the server, so that NOTIFY wakes them immediately"
        )
    return "good", "no pooler is visible between this client and the server"


def _check_vacuum(*, vacuums: bool) -> Finding:
    if vacuums:
        return "good", "autovacuum is on"
    return "warning", (
        "autovacuum does not run, so claiming a workflow gets slower with each one that ends: set "
        "autovacuum and track_counts to on, or run VACUUM often"
    )


def _check_standbys(states: list[object]) -> Finding:
    """Checks the `sync_state` of each standby, which is `None` where the role may not see it."""
    if "sync" in states or "quorum" in states:
        return "good", "a synchronous standby is connected"
    if None in states:
        return "unknown", (
            "whether a synchronous standby is connected: run this with a role that has "
            "pg_read_all_stats"
        )
    return "bad", (
        "commits wait for a synchronous standby, and none is connected: start one, or clear "
        "synchronous_standby_names"
    )


def _warn_of_missing_keepers(layout: Layout) -> Finding:
    return "warning", (
        f"migration {KEEPERS_ADDED_IN} is missing, so several workers take turns at a cached "
        f"workflow, and replay it: run {layout.command()}, and restart the workers"
    )


def _warn_of_older_starts(layout: Layout) -> Finding:
    missing = f"migration {_sql.SHARED_START_ADDED_IN} is missing"
    asleep = "a start does not wake a workflow whose input was written with `supply`"
    if layout.is_distributed:
        return "warning", (
            f"{missing}, so {asleep}: have the owner run {layout.command('--layout=citus')}"
        )
    return "warning", (
        f"{missing}, so concurrent starts cost the server more, and {asleep}: have the owner run "
        f"{layout.command()}, and restart the programs that start workflows"
    )


def _warn_of_unchecked_losses(layout: Layout) -> Finding:
    command = layout.command("--layout=citus") if layout.is_distributed else layout.command()
    return "warning" if layout.has_citus else "bad", (
        f"migration {_marks.ADDED_IN} is missing, so nothing checks for lost writes. After a "
        "failover to a standby that was behind, a running workflow may skip steps or miss "
        "messages and cancellations, and a subscriber may miss entries of a stream: have the "
        f"owner run {command}, and restart the workers"
    )


def _warn_of_unchecked_crossings(layout: Layout) -> Finding:
    return "warning" if layout.has_citus else "bad", (
        f"migration {_crossings.ADDED_IN} is missing, so nothing checks what one workflow writes "
        "to another. After a failover or a crash that loses commits, a child's result, an entity's "
        "state, a call of then, an on_failure or a scheduled run may be missing, repeated or "
        f"wrong: have the owner run {layout.command()}, and restart the workers"
    )


def _warn_of_late_records(layout: Layout) -> Finding:
    return "warning", (
        f"migration {_crossings.COMPLETED_IN} is missing, so after a failover that loses commits, "
        "a workflow on a busy worker may continue although its child, its message to an entity or "
        f"the message of its undo is lost: have the owner run {layout.command()}"
    )


def _warn_of_long_restarts(layout: Layout) -> Finding:
    command = layout.command("--layout=citus") if layout.is_distributed else layout.command()
    return "warning", (
        f"migration {_IDS_PAGED_IN} is missing, so messages to a busy workflow or entity wait "
        f"while it reads the ids of all its earlier messages: have the owner run {command}"
    )


def _warn_of_repeats(layout: Layout) -> Finding:
    command = layout.command("--layout=citus") if layout.is_distributed else layout.command()
    return "warning", (
        f"migration {_IDS_KEPT_LONGER_IN} is missing, so a message that is repeated after a day "
        "may count twice, and a run that a message starts after a deletion gets the idempotency "
        f"keys of the first run: have the owner run {command}"
    )


def _warn_of_slow_messages(layout: Layout) -> Finding:
    missing = f"migration {_sql.FILING_ADDED_IN} is missing"
    slower = "a workflow or an entity that gets many messages becomes slower with their number"
    if layout.is_distributed:
        return "warning", (
            f"{missing}, so {slower}: have the owner run {layout.command('--layout=citus')}"
        )
    return "warning", (
        f"{missing}, so an entity with steps=False is as slow as one with steps, and {slower}: "
        f"have the owner run {layout.command()}, and restart the workers and the senders"
    )


def _warn_of_costly_jobs(layout: Layout) -> Finding:
    return "warning", (
        f"migration {_sql.FINISH_WITH_ADDED_IN} is missing, so each job takes one more commit: "
        f"have the owner run {layout.command()}, and restart the workers"
    )


def _warn_of_rounded_numbers(layout: Layout) -> Finding:
    return "warning", (
        f"migration {_DIGITS_KEPT_IN} is missing, so a `numeric` that SQL passes to a workflow is "
        f"rounded to about 16 digits: have the owner run {layout.command()}"
    )


def _warn_of_idle_timeout(timeout: str) -> Finding:
    return "warning", (
        f"idle_in_transaction_session_timeout is {timeout}, so a transactional step that pauses "
        "for longer between two statements fails every attempt: keep such pauses shorter"
    )
