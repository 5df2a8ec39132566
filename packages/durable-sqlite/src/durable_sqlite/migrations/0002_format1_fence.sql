-- Keeps out the first release, which wrote data format 1 and also called it version 1. It refuses to open a file with a higher
-- version. The trigger stops a process that had the file open before: that leaves the id of a record to SQLite, which a trigger sees
-- as -1, and its record would join the history of another workflow.
CREATE TRIGGER workflow_checkpoint_format BEFORE INSERT ON workflow_checkpoint WHEN NEW.id = -1
BEGIN
    SELECT RAISE(FAIL, 'this file has data format 2, and this process writes format 1: upgrade durable-sqlite');
END;
INSERT INTO workflow_schema (version, oldest) VALUES (2, 1);
