-- The tables of durable-postgres. Where this is a template, @schema@ is the quoted name of the schema that they live in, and @lock@ the
-- number that the locks of workflows begin from. A table marked `partitions` may be partitioned by hash of the workflow.

CREATE TABLE @schema@.workflow_schema (
    version integer PRIMARY KEY,
    oldest integer NOT NULL DEFAULT 1
);
COMMENT ON TABLE @schema@.workflow_schema IS 'The migrations of durable-postgres that were applied here.';
COMMENT ON COLUMN @schema@.workflow_schema.oldest IS 'Code that was written for this version of the schema still works on it.';

-- The position is counted for each workflow, and not by a sequence: a reader can go on from the last one it saw, the index holds writers of
-- one workflow apart, and nothing is lost when a database is moved without its sequences. [CKP-LOAD-SKIP] [CKP-LOAD-PREFIX]
CREATE TABLE @schema@.workflow_checkpoint (
    workflow text COLLATE "C" NOT NULL,
    key text COLLATE "C" NOT NULL,
    value text COLLATE "C" NOT NULL,
    position integer NOT NULL,
    at timestamptz NOT NULL,
    token bigint,
    took interval,
    worker text,
    once text COLLATE "C",
    PRIMARY KEY (workflow, position),
    UNIQUE (workflow, key)
) /* partitions */;
ALTER TABLE @schema@.workflow_checkpoint ALTER COLUMN value SET STORAGE EXTERNAL;  -- to compress a value takes longer than to write it
CREATE UNIQUE INDEX workflow_checkpoint_once ON @schema@.workflow_checkpoint (workflow, once) WHERE once IS NOT NULL;
-- `position > 0` is always true. Only queries for the outcomes of many workflows include it, so only they can use this index. Otherwise, while
-- there are few outcomes, the planner would scan the whole index to find a single one, and keep that plan when there are many.
CREATE INDEX workflow_checkpoint_outcome ON @schema@.workflow_checkpoint (at, workflow) WHERE key = 'outcome:' AND position > 0;
COMMENT ON TABLE @schema@.workflow_checkpoint IS 'What each workflow has recorded: its input, results of steps, messages, its outcome.';
COMMENT ON COLUMN @schema@.workflow_checkpoint.position IS 'The place among the records of this workflow: 1, 2, 3 and so on, without a gap.';
COMMENT ON COLUMN @schema@.workflow_checkpoint.key IS 'The name of the step, or a reserved name such as input, outcome: or inbox:0…1.';
COMMENT ON COLUMN @schema@.workflow_checkpoint.value IS 'What the codec gave: by default JSON, so that value::jsonb reads it.';
COMMENT ON COLUMN @schema@.workflow_checkpoint.at IS 'When it was written.';
COMMENT ON COLUMN @schema@.workflow_checkpoint.token IS 'The token of the pass that wrote it. NULL: it came from outside.';
COMMENT ON COLUMN @schema@.workflow_checkpoint.took IS 'How long the effect ran that gave the value.';
COMMENT ON COLUMN @schema@.workflow_checkpoint.worker IS 'The worker that wrote it.';
COMMENT ON COLUMN @schema@.workflow_checkpoint.once IS 'The id that the sender of a message gave it, so that a repeat adds nothing.';

-- Without this table, a search for waiting workflows would read all finished ones too. Most workflows never get a row: they have a wakeup until
-- they finish. A workflow that runs again keeps its row until it ends or sleeps for long, which is cheaper than deleting and inserting it.
-- [CAT-LIST] [CAT-COUNTS]
CREATE TABLE @schema@.workflow_waiting (
    workflow text COLLATE "C" PRIMARY KEY
) /* partitions */ WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000);
COMMENT ON TABLE @schema@.workflow_waiting IS 'The workflows that have waited without a wakeup, and have not finished. For those that wait now see workflow_overview.';

CREATE TABLE @schema@.workflow_sent (
    workflow text COLLATE "C" NOT NULL,
    once text COLLATE "C" NOT NULL,
    key text COLLATE "C" NOT NULL,
    at timestamptz NOT NULL,
    PRIMARY KEY (workflow, once)
) /* partitions */;
COMMENT ON TABLE @schema@.workflow_sent IS 'Messages that went (at) when their workflow began again. For a day a repeat by the sender (once) adds nothing, and gives the old key. With an empty once: the last key that the inbox had then.';

-- The numbers of a stream begin at the clock in microseconds and count up. So they are above those of an earlier workflow of the same id,
-- without a memory of it. [STR-PUBLISH-RISING]
CREATE TABLE @schema@.workflow_stream (
    workflow text COLLATE "C" NOT NULL,
    number bigint NOT NULL,
    at timestamptz NOT NULL,
    step text NOT NULL,
    token bigint NOT NULL,
    value text NOT NULL,
    PRIMARY KEY (workflow, number)
) /* partitions */;
ALTER TABLE @schema@.workflow_stream ALTER COLUMN value SET STORAGE EXTERNAL;
COMMENT ON TABLE @schema@.workflow_stream IS 'What workflows tell while they run, apart from their records: number, time (at) and value, and the step that told it.';
COMMENT ON COLUMN @schema@.workflow_stream.token IS 'The token of the pass that told it: a step that is tried again tells it again, with another one.';

-- No column that a sign of life changes is indexed, and pages keep room: so a sign of life touches no index.
CREATE TABLE @schema@.workflow_claim (
    workflow text COLLATE "C" PRIMARY KEY,
    token bigint NOT NULL,
    held boolean NOT NULL,
    moved timestamptz NOT NULL,  -- next to `held`: the write-ahead log also stores the bytes between two changed columns
    until timestamptz NOT NULL,
    alive interval NOT NULL,
    seen timestamptz NOT NULL,
    wanted boolean NOT NULL,
    worker text,
    waiting jsonb,
    queue text COLLATE "C",
    reason text,
    trace text,
    failed timestamptz
) /* partitions */ WITH (fillfactor = 70, autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000);
CREATE INDEX workflow_claim_failed ON @schema@.workflow_claim (workflow) WHERE reason IS NOT NULL;
COMMENT ON TABLE @schema@.workflow_claim IS 'Who may write the records of each workflow, and how its last pass ended.';
COMMENT ON COLUMN @schema@.workflow_claim.token IS 'The last one that was granted. It only rises, and whoever has an older one can write no more.';
COMMENT ON COLUMN @schema@.workflow_claim.held IS 'Whether a pass holds it: until seen + alive, or until its budget ends, whichever comes first.';
COMMENT ON COLUMN @schema@.workflow_claim.until IS 'The end of the budget.';
COMMENT ON COLUMN @schema@.workflow_claim.alive IS 'How long a sign of life counts.';
COMMENT ON COLUMN @schema@.workflow_claim.seen IS 'The last sign of life.';
COMMENT ON COLUMN @schema@.workflow_claim.wanted IS 'Whether a worker wanted the workflow meanwhile, and is to be told when it is free.';
COMMENT ON COLUMN @schema@.workflow_claim.moved IS 'When the last pass began or, if it has ended, when that was.';
COMMENT ON COLUMN @schema@.workflow_claim.worker IS 'The worker that the claim was granted to.';
COMMENT ON COLUMN @schema@.workflow_claim.waiting IS 'What the last pass waited for when it ended.';
COMMENT ON COLUMN @schema@.workflow_claim.queue IS 'The queue where the workflow paused last, if it ever did: there it is woken.';
COMMENT ON COLUMN @schema@.workflow_claim.reason IS 'Why the last pass failed, if it did; trace is the traceback, and failed is when.';

-- A row is in one of three indexes: it waits to run, it is held, or it has failed. So a search for due rows reads no others. [DUR-BEGIN-ALL]
-- [SCH-NEXT-DEEP]
CREATE TABLE @schema@.workflow_queue (
    workflow text COLLATE "C" NOT NULL,
    queue text COLLATE "C" NOT NULL,
    due timestamptz NOT NULL,
    attempt bigint NOT NULL,
    lapses bigint NOT NULL,
    newer boolean NOT NULL,
    look timestamptz,
    receipt bigint,
    seen timestamptz,
    lease interval,
    reason text,
    PRIMARY KEY (workflow, queue)
) /* partitions */ WITH (fillfactor = 70, autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000);
CREATE INDEX workflow_queue_due ON @schema@.workflow_queue (queue, due) WHERE look IS NULL AND reason IS NULL;
CREATE INDEX workflow_queue_look ON @schema@.workflow_queue (queue, look) WHERE look IS NOT NULL;
CREATE INDEX workflow_queue_failed ON @schema@.workflow_queue (workflow) WHERE reason IS NOT NULL;
COMMENT ON TABLE @schema@.workflow_queue IS 'The workflows that are to run: now, later, or again when their worker has died. Also those given up.';
COMMENT ON COLUMN @schema@.workflow_queue.due IS 'When it may run. Of one that has failed: when that happened.';
COMMENT ON COLUMN @schema@.workflow_queue.attempt IS 'Which attempt the next pass is.';
COMMENT ON COLUMN @schema@.workflow_queue.lapses IS 'How many passes in a row gave no more sign of life.';
COMMENT ON COLUMN @schema@.workflow_queue.newer IS 'Whether something came since it was taken: then it runs once more.';
COMMENT ON COLUMN @schema@.workflow_queue.look IS 'Set while somebody holds the workflow: when to look whether he still does.';
COMMENT ON COLUMN @schema@.workflow_queue.receipt IS 'Set while it is taken: the number by which the taker answers.';
COMMENT ON COLUMN @schema@.workflow_queue.seen IS 'The last sign of life of the taker. It counts for lease.';
COMMENT ON COLUMN @schema@.workflow_queue.reason IS 'Set when it has failed: why. It does not run until somebody revives it.';

-- While an effect runs its transaction has a row here that refers to nothing, so that every commit fails. [CKP-TRANSACT-OWN]
-- Why not a cursor WITH HOLD that raises, which costs less: an effect could close that, and then commit.
CREATE TABLE @schema@.workflow_guard (
    id bigint PRIMARY KEY CHECK (id > 0),
    never integer NOT NULL DEFAULT -1 REFERENCES @schema@.workflow_schema DEFERRABLE INITIALLY DEFERRED
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000);
COMMENT ON TABLE @schema@.workflow_guard IS 'Always empty, but for transactions that are open: it keeps an effect from committing by itself.';

CREATE TABLE @schema@.workflow_worker (
    worker text COLLATE "C" PRIMARY KEY,
    at timestamptz NOT NULL
);
COMMENT ON TABLE @schema@.workflow_worker IS 'When (at) each worker last asked for work, to the minute.';

CREATE TABLE @schema@.workflow_place (
    name text COLLATE "C" NOT NULL,
    workflow text COLLATE "C" NOT NULL,
    token bigint NOT NULL,
    step text COLLATE "C" NOT NULL,
    until timestamptz,
    PRIMARY KEY (name, workflow, token, step)
);
COMMENT ON TABLE @schema@.workflow_place IS 'The places that are taken under each name: by which step of which pass (token). See workflow_places.';
COMMENT ON COLUMN @schema@.workflow_place.until IS 'When it ends. NULL: when the pass with this token no longer holds the workflow.';

CREATE VIEW @schema@.workflow_places AS
SELECT p.name, p.workflow, p.token, p.step, coalesce(p.until, (
    SELECT least(c.seen + c.alive, c.until) FROM @schema@.workflow_claim c WHERE c.workflow = p.workflow AND c.token = p.token AND c.held
), '-infinity') AS ends
FROM @schema@.workflow_place p;
COMMENT ON VIEW @schema@.workflow_places IS 'Which step of which pass (token) has a place under which name, and when it ends if nothing more is heard. Some may have ended already.';

-- One row for each workflow. Each state is a part of its own, so that `WHERE state = 'failed'` reads nothing but those, and columns that are
-- not asked for cost nothing. A workflow that is in two queues shows the worse of the two. [CAT-LIST]
CREATE VIEW @schema@.workflow_overview AS
WITH held AS NOT MATERIALIZED (
    SELECT c.workflow, c.worker, least(c.seen + c.alive, c.until) AS until
    FROM @schema@.workflow_claim c WHERE c.held AND now() < least(c.seen + c.alive, c.until)
), outcome AS NOT MATERIALIZED (
    SELECT p.workflow FROM @schema@.workflow_checkpoint p WHERE p.key = 'outcome:'
), queued AS NOT MATERIALIZED (
    SELECT q.*, h.workflow IS NOT NULL OR coalesce(now() < q.seen + q.lease, false) AS running
    FROM @schema@.workflow_queue q LEFT JOIN held h ON h.workflow = q.workflow
    WHERE NOT EXISTS (SELECT FROM outcome o WHERE o.workflow = q.workflow) AND NOT EXISTS (
        SELECT FROM @schema@.workflow_queue o
        WHERE o.workflow = q.workflow AND o.queue <> q.queue AND (o.reason IS NULL, o.queue) < (q.reason IS NULL, q.queue))
)
SELECT w.workflow, w.state,
    coalesce(w.queue, (SELECT c.queue FROM @schema@.workflow_claim c WHERE c.workflow = w.workflow)) AS queue, w.due, w.attempt,
    (SELECT p.position FROM @schema@.workflow_checkpoint p WHERE p.workflow = w.workflow ORDER BY p.position DESC LIMIT 1) AS records,
    (SELECT p.at FROM @schema@.workflow_checkpoint p WHERE p.workflow = w.workflow AND p.position = 1) AS first,
    (SELECT p.at FROM @schema@.workflow_checkpoint p WHERE p.workflow = w.workflow ORDER BY p.position DESC LIMIT 1) AS last,
    (SELECT h.until FROM held h WHERE h.workflow = w.workflow) AS held_until,
    (SELECT h.worker FROM held h WHERE h.workflow = w.workflow) AS worker,
    (SELECT c.waiting FROM @schema@.workflow_claim c WHERE c.workflow = w.workflow) AS waiting,
    coalesce(w.reason, (SELECT c.reason FROM @schema@.workflow_claim c WHERE c.workflow = w.workflow)) AS reason,
    coalesce(w.failed_at, (SELECT c.failed FROM @schema@.workflow_claim c WHERE c.workflow = w.workflow)) AS failed_at,
    (SELECT c.moved FROM @schema@.workflow_claim c WHERE c.workflow = w.workflow) AS moved
FROM (
    SELECT o.workflow, 'finished' AS state, NULL AS queue, NULL::timestamptz AS due, NULL::bigint AS attempt,
        NULL AS reason, NULL::timestamptz AS failed_at FROM outcome o
    UNION ALL
    SELECT q.workflow, 'failed', q.queue, NULL, q.attempt, q.reason, q.due FROM queued q WHERE q.reason IS NOT NULL
    UNION ALL
    SELECT q.workflow, 'running', q.queue, q.due, q.attempt, NULL, NULL FROM queued q WHERE q.reason IS NULL AND q.running
    UNION ALL
    SELECT h.workflow, 'running', NULL, NULL, NULL, NULL, NULL FROM held h
    WHERE NOT EXISTS (SELECT FROM @schema@.workflow_queue q WHERE q.workflow = h.workflow)
        AND NOT EXISTS (SELECT FROM outcome o WHERE o.workflow = h.workflow)
    UNION ALL
    SELECT q.workflow, 'due', q.queue, q.due, q.attempt, NULL, NULL
    FROM queued q WHERE q.reason IS NULL AND NOT q.running AND q.due <= now()
    UNION ALL
    SELECT q.workflow, 'retrying', q.queue, q.due, q.attempt, NULL, NULL
    FROM queued q WHERE q.reason IS NULL AND NOT q.running AND q.due > now()
        AND EXISTS (SELECT FROM @schema@.workflow_claim c WHERE c.workflow = q.workflow AND c.reason IS NOT NULL)
    UNION ALL
    SELECT q.workflow, 'sleeping', q.queue, q.due, q.attempt, NULL, NULL
    FROM queued q WHERE q.reason IS NULL AND NOT q.running AND q.due > now()
        AND NOT EXISTS (SELECT FROM @schema@.workflow_claim c WHERE c.workflow = q.workflow AND c.reason IS NOT NULL)
    UNION ALL
    SELECT x.workflow, 'waiting', NULL, NULL, NULL, NULL, NULL FROM @schema@.workflow_waiting x
    WHERE NOT EXISTS (SELECT FROM @schema@.workflow_queue q WHERE q.workflow = x.workflow)
        AND NOT EXISTS (SELECT FROM held h WHERE h.workflow = x.workflow)
) AS w;
COMMENT ON VIEW @schema@.workflow_overview IS 'For operators: every workflow, its state, who holds it, what it waits for and why it failed last.';
COMMENT ON COLUMN @schema@.workflow_overview.state IS 'running, due, retrying, sleeping, waiting, failed or finished.';
COMMENT ON COLUMN @schema@.workflow_overview.due IS 'When it may run next.';
COMMENT ON COLUMN @schema@.workflow_overview.attempt IS 'Which attempt the current or next pass is.';
COMMENT ON COLUMN @schema@.workflow_overview.records IS 'How many records it has.';
COMMENT ON COLUMN @schema@.workflow_overview.first IS 'When its first record was written.';
COMMENT ON COLUMN @schema@.workflow_overview.last IS 'When its last record was written.';
COMMENT ON COLUMN @schema@.workflow_overview.held_until IS 'When its worker loses it, unless that gives a sign of life.';
COMMENT ON COLUMN @schema@.workflow_overview.worker IS 'The worker that holds it now.';
COMMENT ON COLUMN @schema@.workflow_overview.waiting IS 'What it waits for: a list of kind, key, time and type.';
COMMENT ON COLUMN @schema@.workflow_overview.reason IS 'Why its last pass failed, if it did.';
COMMENT ON COLUMN @schema@.workflow_overview.failed_at IS 'When that pass failed.';
COMMENT ON COLUMN @schema@.workflow_overview.moved IS 'When its last pass began or, if that has ended, when it ended.';

-- How many workflows are in each state that has some, as the overview shows them. Here each wakeup is looked at once. [CAT-COUNTS]
CREATE VIEW @schema@.workflow_counts AS
WITH held AS MATERIALIZED (
    SELECT workflow FROM @schema@.workflow_claim WHERE held AND now() < least(seen + alive, until)
), failed AS (
    SELECT workflow FROM @schema@.workflow_claim WHERE reason IS NOT NULL
), active AS (
    SELECT q.workflow, CASE WHEN q.reason IS NOT NULL THEN 'failed'
        WHEN h.workflow IS NOT NULL OR now() < q.seen + q.lease THEN 'running'
        WHEN q.due <= now() THEN 'due' WHEN f.workflow IS NOT NULL THEN 'retrying' ELSE 'sleeping' END AS state
    FROM @schema@.workflow_queue q LEFT JOIN held h ON h.workflow = q.workflow LEFT JOIN failed f ON f.workflow = q.workflow
    WHERE NOT EXISTS (SELECT FROM @schema@.workflow_queue o
        WHERE o.workflow = q.workflow AND (o.reason IS NULL, o.queue) < (q.reason IS NULL, q.queue))
    UNION ALL
    SELECT h.workflow, 'running' FROM held h WHERE NOT EXISTS (SELECT FROM @schema@.workflow_queue q WHERE q.workflow = h.workflow)
)
SELECT a.state, count(*) AS workflows FROM active a
WHERE NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint o WHERE o.workflow = a.workflow AND o.key = 'outcome:') GROUP BY a.state
UNION ALL SELECT 'finished', count(*) FROM @schema@.workflow_checkpoint WHERE key = 'outcome:' AND position > 0
UNION ALL SELECT 'waiting', count(*) FROM @schema@.workflow_waiting x
WHERE NOT EXISTS (SELECT FROM @schema@.workflow_queue q WHERE q.workflow = x.workflow)
    AND NOT EXISTS (SELECT FROM held h WHERE h.workflow = x.workflow);
COMMENT ON VIEW @schema@.workflow_counts IS 'For operators: how many workflows are in each state. Faster than to count them in the overview.';
