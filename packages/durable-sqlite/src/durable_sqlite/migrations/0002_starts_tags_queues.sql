-- Version 2: tags, lasting priority, paused queues and wait lists. It only adds, so code that knows version 1 works on.

INSERT INTO workflow_schema (version, oldest) VALUES (2, 1);

CREATE TABLE workflow_tag (
    workflow TEXT NOT NULL,
    name TEXT NOT NULL,
    value TEXT NOT NULL,
    PRIMARY KEY (workflow, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX workflow_tag_value ON workflow_tag (name, value, workflow); -- [TAG-FIND]

-- The workflows that were started with a priority. Their due wakeups have a `look` that is `ahead` before their `due`. A wakeup that is
-- not due cannot be moved ahead yet: `queue` and `due` say where and when a taker does that. [STA-AHEAD]
CREATE TABLE workflow_priority (
    workflow TEXT PRIMARY KEY,
    ahead INTEGER NOT NULL,
    queue TEXT,
    due INTEGER
) STRICT, WITHOUT ROWID;
CREATE INDEX workflow_priority_due ON workflow_priority (queue, due) WHERE due IS NOT NULL;

-- The queues that are paused. [QUE-PAUSE]
CREATE TABLE workflow_paused (queue TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;

-- When a worker last asked a queue for work, to the minute. [QUE-LIST]
CREATE TABLE workflow_asked (queue TEXT PRIMARY KEY, at INTEGER NOT NULL) STRICT, WITHOUT ROWID;

-- Tags and priority go with their workflow, also when code that knows only version 1 deletes it. A restart deletes the input too, and
-- keeps the claim. [TAG-KEPT]
CREATE TRIGGER workflow_claim_deleted AFTER DELETE ON workflow_claim
BEGIN
    DELETE FROM workflow_tag WHERE workflow = OLD.workflow;
    DELETE FROM workflow_priority WHERE workflow = OLD.workflow;
END;
CREATE TRIGGER workflow_input_deleted AFTER DELETE ON workflow_checkpoint
WHEN OLD.key = 'input' AND NOT EXISTS (SELECT 1 FROM workflow_claim WHERE workflow = OLD.workflow)
BEGIN
    DELETE FROM workflow_tag WHERE workflow = OLD.workflow;
    DELETE FROM workflow_priority WHERE workflow = OLD.workflow;
END;

-- The wait list of each limit, in the order of `ticket`. `asks` is when the workflow will ask again, and NULL until it is woken. [LIM-ORDER]
CREATE TABLE workflow_waiter (
    name TEXT NOT NULL,
    ticket INTEGER NOT NULL,
    workflow TEXT NOT NULL,
    queue TEXT NOT NULL,
    since INTEGER NOT NULL,
    asks INTEGER,
    PRIMARY KEY (name, ticket),
    UNIQUE (name, workflow)
) STRICT, WITHOUT ROWID;
