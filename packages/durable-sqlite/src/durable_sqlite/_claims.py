"""The claim of a workflow, inside an open transaction.

A function that refuses a call does so before it writes anything.
"""

from typing import NamedTuple

from durable_sqlite import _sql, _wakeups
from durable_sqlite._transaction import Tx


class Claim(NamedTuple):
    """The claim of a workflow: its last token, and until when the pass with that token holds it.

    It expires `alive` after the last heartbeat (`seen`), and at the end of its budget (`until`)
    at the latest. `wanted` says that a worker is waiting for it to end.
    """

    token: int
    held: int
    until: int
    alive: int
    seen: int
    wanted: int
    worker: str
    process: str
    listed: int

    def lapses(self) -> int:
        """Returns when the claim expires without another heartbeat. [CKP-CLAIM-LAPSE]"""
        return min(self.seen + self.alive, self.until)


class PassReport(NamedTuple):
    """What a pass reports when it ends.

    If `waiting` is `None`, the earlier value stays. [DUR-PAUSE-SAID] [DUR-FAIL-SAID]

    `queue` is the queue where it paused. It is `None` after a failure, and then the stored queue
    stays.
    """

    waiting: str | None = ""
    reason: str | None = None
    trace: str | None = None
    queue: str | None = None


def find(tx: Tx, workflow: str) -> Claim | None:
    """Returns the workflow's claim, whichever pass holds it, or `None`."""
    rows = tx.execute(_sql.CLAIM_ROW, (workflow,)).fetchall()
    return Claim._make(rows[0]) if rows else None


def unless_fenced(tx: Tx, workflow: str, token: int) -> Claim | None:
    """Returns the claim, or `None` if the pass is fenced: the check for a stale worker.

    Only the last token counts: with that a pass may write even when its claim has expired or was
    released. [CKP-RECORD-FENCED] [CKP-RECORD-LAPSED]
    """
    claim = find(tx, workflow)
    return claim if claim is not None and claim.token == token else None


def live_until(tx: Tx, workflow: str) -> int | None:
    """Returns when the live claim expires, or `None`. [CKP-CLAIM-LAPSE] [CKP-CLAIM-BACK]"""
    claim = find(tx, workflow)
    if claim is None or not claim.held or tx.alive.is_dead(claim.process):
        return None
    ahead = claim.seen - tx.now
    if ahead > 0:  # The clock was set back after the last heartbeat, so count the lease from now.
        claim = claim._replace(seen=tx.now, until=claim.until - ahead)
        tx.execute(_sql.KEEP, (claim.until, claim.alive, claim.seen, workflow))
    lapses = claim.lapses()
    return lapses if tx.now < lapses else None


def end_of_dead(tx: Tx) -> None:
    """Ends the claims of dead processes, and lets their workflows run now. [CKP-CLAIM-LAPSE]"""
    for process in dead(tx):
        tx.execute(_sql.DEAD_DELIVERIES, (tx.now, process))
        tx.execute(_sql.DEAD_CLAIMS, (process,))


def dead(tx: Tx) -> list[str]:
    """Returns the processes that hold claims and have died."""
    return [
        process for (process,) in tx.execute(_sql.PROCESSES).fetchall() if tx.alive.is_dead(process)
    ]


def count_as_heartbeat(tx: Tx, workflow: str, claim: Claim) -> None:
    """Counts an accepted write as a heartbeat, unless the last one is recent.

    Clauses: [CKP-RECORD-LIVE] [CKP-RELEASE-FINAL]
    """
    if claim.held and tx.now - claim.seen >= claim.alive // 3:
        tx.execute(_sql.SEEN, (tx.now, workflow))


def numbers(tx: Tx, count: int) -> range:
    """Returns the next tokens or receipts. [CKP-CLAIM-RISING]"""
    last: int = tx.execute(_sql.NUMBERS, (count, tx.now)).fetchone()[0]
    return range(last - count + 1, last + 1)


def grant(tx: Tx, workflow: str, token: int, budget: int, alive: int, worker: str) -> None:
    """Grants the claim to a new pass."""
    tx.execute(_sql.CLAIM, (workflow, token, tx.now + budget, alive, tx.now, worker, tx.alive.name))


def claim(tx: Tx, workflow: str, budget: int, alive: int, worker: str) -> tuple[int, int] | None:
    """Returns the token and the instant of a new pass, or `None` while another is live.

    Clauses: [CKP-CLAIM-ONE]
    """
    if live_until(tx, workflow) is not None:
        return None
    (token,) = numbers(tx, 1)
    if budget == 1:
        # A claim of one microsecond has expired before its commit. But a listing that read the
        # clock just before would show the workflow as running, so the claim ends at time zero.
        budget = -tx.now
    grant(tx, workflow, token, budget, alive, worker)
    return token, tx.now


def extend(tx: Tx, workflow: str, token: int, budget: int, alive: int) -> bool:
    """Grants more budget. [CKP-EXTEND-GRANT] [CKP-EXTEND-LAPSED] [CKP-HOLD-LOST]"""
    claim = unless_fenced(tx, workflow, token)
    if claim is None or not claim.held:
        return False
    _keep(tx, workflow, claim, max(claim.until, tx.now + budget), alive)
    return True


def renew(tx: Tx, workflow: str, token: int, alive: int) -> bool:
    """Records a heartbeat. [CKP-RENEW-LIVE] [CKP-RENEW-BUDGET] [CKP-HOLD-LOST]"""
    claim = unless_fenced(tx, workflow, token)
    if claim is None or not claim.held or tx.now >= claim.until:
        return False
    _keep(tx, workflow, claim, claim.until, alive)
    return True


def _keep(tx: Tx, workflow: str, claim: Claim, until: int, alive: int) -> None:
    """Records a heartbeat.

    If the claim expires earlier than before, the workers that wait for it check again. [DUR-BEGIN]
    """
    seen = max(claim.seen, tx.now)
    tx.execute(_sql.KEEP, (until, alive, seen, workflow))
    if claim.wanted and min(seen + alive, until) < claim.lapses():
        _wakeups.look_again(tx, workflow)


def release(tx: Tx, workflow: str, token: int, report: PassReport | None = None) -> None:
    """Releases the claim, and wakes the workers that wait for it. [CKP-RELEASE-FREE]"""
    claim = unless_fenced(tx, workflow, token)
    if claim is not None and claim.held:
        released(tx, workflow, claim, report)


def released(tx: Tx, workflow: str, claim: Claim, report: PassReport | None) -> None:
    """Releases a held claim and stores what its pass reports.

    Without `report`, the earlier report stays.
    """
    if report is None:
        tx.execute(_sql.RELEASE, (tx.now, workflow))
    else:
        failed = None if report.reason is None else tx.now
        tx.execute(
            _sql.RELEASE_SAID,
            (tx.now, report.waiting, report.reason, failed, report.trace, report.queue, workflow),
        )
    if claim.wanted:
        _wakeups.look_again(tx, workflow)
