-- Version 5: what keeps a restart and a deletion short after much traffic. It only adds, so code that knows version 1 works on.

INSERT INTO workflow_schema (version, oldest) VALUES (5, 1);

-- In the row with an empty id: the last id that the search for old ones has looked at. NULL while there is no search.
ALTER TABLE workflow_sent ADD COLUMN checked TEXT;

CREATE INDEX workflow_waiter_workflow ON workflow_waiter (workflow); -- [LIM-DELETED]
