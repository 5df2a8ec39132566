-- Fills the current tables from those of data format 1, which are renamed to format1_…. The records are copied already.

-- Claims that are held and deliveries that are out get new numbers, above all others. So a worker of format 1 that was frozen, and
-- goes on after the migration, is fenced.
UPDATE format1_claim SET token = token + (SELECT last FROM format1_counter) WHERE held = 1;
UPDATE format1_queue SET receipt = receipt + (SELECT last FROM format1_counter) WHERE receipt IS NOT NULL;
UPDATE workflow_counter SET last = 2 * (SELECT last FROM format1_counter);

INSERT INTO workflow_open (workflow)
SELECT workflow FROM format1_checkpoint GROUP BY workflow HAVING NOT max(key = 'outcome:');

INSERT INTO workflow_queue (workflow, queue, due, look, attempt, lapses, receipt, newer, reason)
SELECT workflow, queue, due, look, attempt, lapses, receipt, newer, reason FROM format1_queue ORDER BY rowid;

-- Format 1 has no time for the end of a pass: the nearest is its last heartbeat. It has a reason only for a permanent failure, and a
-- workflow needs one to be listed as retrying.
INSERT INTO workflow_claim (workflow, token, held, until, alive, seen, wanted, worker, process, began, ended, listed, failed, reason)
SELECT workflow, token, held, until, alive, seen, wanted, '', '', seen, iif(held, NULL, seen),
       EXISTS (SELECT 1 FROM workflow_open WHERE workflow = claim.workflow), iif(reason IS NULL, NULL, seen), reason
FROM (
    SELECT *, (
        SELECT ifnull(queue.reason, 'attempt ' || (attempt - 1) || ' failed; data format 1 did not keep the reason')
        FROM format1_queue AS queue
        WHERE queue.workflow = format1_claim.workflow AND (queue.reason IS NOT NULL OR attempt > lapses + 1)
        ORDER BY queue.reason IS NULL LIMIT 1
    ) AS reason
    FROM format1_claim
) AS claim;

-- The first release would take the new tables for its own. This version makes it refuse to open the file. The trigger stops a process
-- that has the file open already: that leaves the id of a record to SQLite, which a trigger sees as -1, and the record would join the
-- history of another workflow.
INSERT INTO workflow_schema (version, oldest) SELECT 1000000, max(oldest) FROM workflow_schema;
CREATE TRIGGER workflow_format1_fence BEFORE INSERT ON workflow_checkpoint WHEN NEW.id = -1
BEGIN
    SELECT RAISE(FAIL, 'this file has data format 2, and this process writes format 1: upgrade durable-sqlite');
END;

DROP TABLE format1_checkpoint;
DROP TABLE format1_claim;
DROP TABLE format1_counter;
DROP TABLE format1_queue;
DROP TABLE format1_schema;
