-- Version 4: hints that give a cached workflow to the worker that has it in memory, its keeper. It only adds, so code that knows version 1 works on.

INSERT INTO workflow_schema (version, oldest) VALUES (4, 1);

-- The last pass of each workflow that has asked for the next wakeup. A row counts while its token is that of the claim. [AFF-FIRST]
CREATE TABLE workflow_cached (
    token INTEGER PRIMARY KEY,
    digest INTEGER NOT NULL UNIQUE, -- a hash of the id, which must not outlast a deletion
    keeper TEXT NOT NULL,
    until INTEGER NOT NULL
) STRICT;

-- The keepers that have not stopped. Each poll of a keeper sets its `room` and `deadline` anew. [AFF-GRACE] [AFF-ABSENT]
CREATE TABLE workflow_keeper (
    keeper TEXT PRIMARY KEY,
    queue TEXT NOT NULL,
    process TEXT NOT NULL, -- as in workflow_claim
    room INTEGER NOT NULL DEFAULT 1, -- how many turns it can take
    deadline INTEGER -- until when others leave wakeups to it; NULL while none waits
) STRICT, WITHOUT ROWID;
