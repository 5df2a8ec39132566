-- Version 1 of the schema of durable-sqlite. Instants and durations are microseconds, instants since 1970 in UTC.

-- Which versions were applied, and for each the oldest version of the code that can still work with it. The application's own
-- PRAGMA user_version is left alone.
CREATE TABLE workflow_schema (
    version INTEGER PRIMARY KEY,
    oldest INTEGER NOT NULL
) STRICT;
INSERT INTO workflow_schema (version, oldest) VALUES (1, 1);

-- One number for every token and every receipt, so that neither is ever given twice; and when the last one was given, so that the
-- store's clock goes on from there when the machine's was set back. [CKP-CLAIM-RISING]
CREATE TABLE workflow_counter (
    one INTEGER PRIMARY KEY CHECK (one = 1),
    last INTEGER NOT NULL,
    at INTEGER NOT NULL
) STRICT;
INSERT INTO workflow_counter (one, last, at) VALUES (1, 0, 0);

-- The records of a workflow, at the positions 0, 1, 2 and so on. The low 28 bits of `id` are the position, and the others are a number that
-- the workflow got with its first record. Why not (workflow, position): ids are random, so a commit for fifty workflows would write pages all
-- over the file. This way, workflows that began together are stored together. The value comes last, so that the other columns can be read
-- without reading a long value. [CKP-LOAD-ORDER] [CKP-LOAD-SKIP]
CREATE TABLE workflow_checkpoint (
    id INTEGER PRIMARY KEY CONSTRAINT "too many records" CHECK (id > 0 AND id & 0xFFFFFFF < 0xFFFFFFF),
    workflow TEXT NOT NULL,
    position INTEGER AS (id & 0xFFFFFFF),
    key TEXT NOT NULL,
    at INTEGER NOT NULL,
    took INTEGER, -- how long the effect ran
    token INTEGER, -- of the pass that wrote it; NULL when it came from outside
    worker TEXT,
    once TEXT, -- the sender's id of an inbox entry [CKP-APPEND-ONCE]
    value ANY NOT NULL, -- what the codec gave: text, or a blob
    UNIQUE (workflow, key)
) STRICT;
CREATE UNIQUE INDEX workflow_checkpoint_once ON workflow_checkpoint (workflow, once) WHERE once IS NOT NULL;
CREATE INDEX workflow_checkpoint_outcome ON workflow_checkpoint (at, key) WHERE key = 'outcome:'; -- with `key` it is all that a count reads

-- The workflows that have records and no outcome: among many that have finished, operators find them here. [CAT-COUNTS]
CREATE TABLE workflow_open (workflow TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;

-- The sender ids of messages that a restart removed. [DUR-RESTART-ONCE]
-- The row with an empty id holds the last inbox key at that time, because the numbers continue from there. [CKP-APPEND-ABOVE]
CREATE TABLE workflow_sent (
    workflow TEXT NOT NULL,
    once TEXT NOT NULL,
    key TEXT NOT NULL,
    at INTEGER NOT NULL, -- when it was removed
    PRIMARY KEY (workflow, once)
) STRICT, WITHOUT ROWID;

-- What workflows publish. The numbers of a stream begin at the clock and go up by one, so they are higher than those of an earlier
-- workflow with the same id. [STR-PUBLISH-RISING]
CREATE TABLE workflow_stream (
    workflow TEXT NOT NULL,
    number INTEGER NOT NULL,
    at INTEGER NOT NULL,
    step TEXT NOT NULL,
    token INTEGER NOT NULL,
    value ANY NOT NULL,
    PRIMARY KEY (workflow, number)
) STRICT, WITHOUT ROWID;

-- The places that steps took. `until` is 0 for a place that lasts as long as the pass holds its workflow. [PLC-END]
CREATE TABLE workflow_place (
    name TEXT NOT NULL,
    until INTEGER NOT NULL,
    workflow TEXT NOT NULL,
    token INTEGER NOT NULL,
    step TEXT NOT NULL,
    PRIMARY KEY (name, until, workflow, token, step)
) STRICT, WITHOUT ROWID;

-- When a worker last asked for work, to the minute. [CAT-WORKERS]
CREATE TABLE workflow_worker (worker TEXT PRIMARY KEY, at INTEGER NOT NULL) STRICT, WITHOUT ROWID;

-- The last pass of a workflow. It is live while it is held, and before the earlier of `seen + alive` and `until`. What it said when it
-- ended stays until the next one ends. [CKP-CLAIM-LAPSE] [DUR-PAUSE-SAID]
CREATE TABLE workflow_claim (
    workflow TEXT PRIMARY KEY,
    token INTEGER NOT NULL,
    held INTEGER NOT NULL,
    until INTEGER NOT NULL, -- the end of the budget
    alive INTEGER NOT NULL, -- the liveness window
    seen INTEGER NOT NULL, -- the last sign of life
    wanted INTEGER NOT NULL, -- a worker found it held, and waits for its end [DUR-BEGIN]
    worker TEXT NOT NULL,
    process TEXT NOT NULL, -- which process holds it, as others can look it up; empty when they cannot
    began INTEGER NOT NULL,
    ended INTEGER, -- when a pass was last released
    listed INTEGER NOT NULL, -- whether the workflow was already added to workflow_open
    failed INTEGER, -- when it failed, and why
    reason TEXT,
    trace TEXT,
    waiting TEXT, -- what it waits for, as a JSON list of kind, key, time and type
    queue TEXT -- where it paused last, if it ever did [DUR-ARRIVE-QUEUE]
) STRICT, WITHOUT ROWID;
CREATE INDEX workflow_claim_held ON workflow_claim (workflow, process) WHERE held = 1;
CREATE INDEX workflow_claim_ended ON workflow_claim (ended) WHERE ended IS NOT NULL; -- changes once with each pass [CAT-RECENT]
CREATE INDEX workflow_claim_failed ON workflow_claim (failed) WHERE failed IS NOT NULL;

-- The wakeups. With a receipt: taken, and due again at the end of the lease. With a reason: failed. Rows that came together
-- lie together, whatever their ids, and are taken together. [SCH-NEXT-DEEP]
CREATE TABLE workflow_queue (
    workflow TEXT NOT NULL,
    queue TEXT NOT NULL,
    due INTEGER NOT NULL,
    look INTEGER NOT NULL, -- when a taker looks at it: `due`, or the lapse of the claim that it met
    attempt INTEGER NOT NULL,
    lapses INTEGER NOT NULL,
    receipt INTEGER,
    newer INTEGER NOT NULL, -- made due since it was taken or given up
    reason TEXT,
    UNIQUE (workflow, queue)
) STRICT;
CREATE INDEX workflow_queue_look ON workflow_queue (queue, look) WHERE reason IS NULL;
CREATE INDEX workflow_queue_failed ON workflow_queue (workflow) WHERE reason IS NOT NULL;
