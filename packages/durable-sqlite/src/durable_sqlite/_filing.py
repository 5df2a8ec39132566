"""The calls of `Filer`, each inside one open transaction. [FIL-ATOMIC]

A function that refuses a call does so before it writes anything.
"""

from collections.abc import Mapping
from typing import NamedTuple

from durable_core.contract import Pass
from durable_core.errors import Fenced
from durable_sqlite import _claims, _records, _sql, _turns
from durable_sqlite._claims import Claim, PassReport
from durable_sqlite._coding import Stored
from durable_sqlite._transaction import Tx

type Histories = Mapping[str, Mapping[str, Stored]]


class Restart(NamedTuple):
    """The arguments of a restart. `first` has the records that the next iteration begins with."""

    first: Mapping[str, Stored]
    after: str
    due: int | None
    report: PassReport


def file(tx: Tx, holder: Pass, records: Mapping[str, Stored], finished: Histories) -> bool:
    """Adds records and finished workflows. [FIL-FENCED] [FIL-REPEAT] [FIL-TAKEN]"""
    workflow = holder.workflow
    claim = _claims.unless_fenced(tx, workflow, holder.token)
    if claim is None or not claim.held:
        raise Fenced(workflow, holder.token)
    if any(_records.recorded(tx, workflow, key) is not None for key in records):
        return _records.writer_of(tx, workflow, list(records)[-1]) == holder.token
    if _is_any_taken(tx, finished):
        return False
    _claims.count_as_heartbeat(tx, workflow, claim)
    for key, value in records.items():
        _records.write(tx, workflow, key, value, claim)
    _add_finished(tx, claim, finished)
    return True


def file_and_restart(
    tx: Tx,
    queue: str,
    holder: Pass,
    workflow: str,
    receipt: int,
    restart: Restart,
    finished: Histories,
) -> bool:
    """Does `restart`, `file` and `pause` in one commit. [FIL-RESTART] [FIL-RESTART-REPEAT]"""
    claim = _records.claim_to_restart(tx, holder.workflow, holder.token)
    if claim is None:
        return True
    if _is_any_taken(tx, finished):
        return False
    _records.begin_anew(tx, holder.workflow, claim, restart.first, restart.after, is_entity=True)
    _add_finished(tx, claim, finished)
    _turns.pause(tx, queue, holder, workflow, receipt, restart.due, restart.report)
    return True


def _is_any_taken(tx: Tx, finished: Histories) -> bool:
    return bool(tx.execute(_sql.ANY_WITH_RECORDS, (_sql.listed(list(finished)),)).fetchall())


def _add_finished(tx: Tx, writer: Claim, finished: Histories) -> None:
    """Writes whole histories, which never get a row in `workflow_open`. [FIL-FINISHED]"""
    for workflow, history in finished.items():
        for key, value in history.items():
            row = (workflow, key, value, tx.now, None, writer.token, writer.worker, None)
            tx.execute(_sql.RECORD, row)
    tx.execute(_sql.FILED, (_sql.listed(list(finished)), writer.token, tx.now, writer.worker))
    tx.changes.ended.update(finished)
