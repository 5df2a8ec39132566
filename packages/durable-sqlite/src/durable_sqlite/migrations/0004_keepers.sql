-- Version 4: hints that give a cached workflow to the worker that has it in memory, its keeper. It only adds, so code that knows version 1 works on.

INSERT INTO workflow_schema (version, oldest) VALUES (4, 1);

-- The passes that have asked for the next wakeup of their workflow. A row counts while its token is that of the claim. [AFF-FIRST]
CREATE TABLE workflow_cached (
    token INTEGER PRIMARY KEY,
    keeper TEXT NOT NULL,
    until INTEGER NOT NULL
) STRICT;

-- The keepers that have not stopped. `deadline` is NULL while nothing waits for the keeper, 0 while it is full, and else the time until which
-- others leave wakeups to it. Each poll of the keeper sets it anew. [AFF-GRACE] [AFF-ABSENT]
CREATE TABLE workflow_keeper (
    keeper TEXT PRIMARY KEY,
    queue TEXT NOT NULL,
    process TEXT NOT NULL, -- as in workflow_claim
    deadline INTEGER
) STRICT, WITHOUT ROWID;
