"""Statements that `durable_sqlite.sql` had in a release, and the store does not use."""

PLACES_KEPT = "SELECT count(*), min(until) FROM workflow_place WHERE name = ? AND until > 0"
NEXT_TURNS = """
SELECT workflow, due, attempt, lapses, receipt,
       EXISTS (SELECT 1 FROM workflow_checkpoint AS outcome
           WHERE outcome.workflow = queue.workflow AND key = 'outcome:'),
       (SELECT min(seen + alive, until) FROM workflow_claim AS claim
           WHERE claim.workflow = queue.workflow AND held = 1)
FROM workflow_queue AS queue WHERE queue = ? AND look <= ? AND reason IS NULL ORDER BY look LIMIT ?
"""
RESULT = """
SELECT (SELECT value FROM workflow_checkpoint WHERE workflow = ? AND key = 'outcome:'),
       (SELECT max(reason) FROM workflow_queue WHERE workflow = ?)
"""
NOT_OPEN = """
SELECT workflow FROM workflow_queue EXCEPT SELECT workflow FROM workflow_open ORDER BY workflow
"""
STAYING = """
SELECT key, value, at, once FROM workflow_checkpoint
WHERE workflow = ?1 AND (
    key > max('inbox:', ?2) AND key < 'inbox;' OR key IN ('parent:', 'life:start')
    OR key = 'cancel:' AND NOT EXISTS (SELECT 1 FROM workflow_checkpoint
        WHERE workflow = ?1 AND key = 'cancelled:')
) ORDER BY position
"""
IN_QUEUES = "SELECT workflow, count(*) FROM workflow_queue GROUP BY workflow HAVING count(*) > 1"
BEGAN_BY = "SELECT token FROM workflow_checkpoint WHERE workflow = ? AND key = 'input'"

_NAMES = "BEGAN_BY", "IN_QUEUES", "NEXT_TURNS", "NOT_OPEN", "PLACES_KEPT", "RESULT", "STAYING"
FORMER = {
    "durable_sqlite.sql": {
        name: (f"{__name__}:{name}", "the methods of the store") for name in _NAMES
    }
}
