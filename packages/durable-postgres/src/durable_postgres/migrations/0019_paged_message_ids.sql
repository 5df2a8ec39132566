-- A restart no longer reads all message ids of its workflow. No table changes, and the store also works without this migration.

-- As in 0017, but the first call in each hour only begins the search for old ids, and each call takes it a page further. Until it ends, a row of
-- `workflow_sent` has the last id that it has looked at as its `key`. A column for that would have needed a lock on the table. [DUR-RESTART-ONCE]
CREATE OR REPLACE FUNCTION @schema@.workflow_clear_v1(w text, after_ text, keeps boolean) RETURNS integer LANGUAGE plpgsql AS $durable$
DECLARE
    kept CONSTANT interval := '1 day';  -- an id at least, after its message has gone
    cursor_row CONSTANT text := repeat('~', 1001);  -- longer than any sender's id
    moment timestamptz := clock_timestamp();
    hour_ timestamptz := date_trunc('hour', moment);
    last_key text;
    checked text;
    last_id text;
    added bigint := 0;
    most bigint;
    seen bigint;
    was_told boolean := EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'cancelled:');
    one @schema@.workflow_checkpoint;
    count_ integer := 0;
BEGIN
    SELECT max(p.key) INTO last_key FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key >= 'inbox:' AND p.key < 'inbox;';
    IF last_key IS NOT NULL THEN
        INSERT INTO @schema@.workflow_sent (workflow, once, key, at) VALUES (w, '', last_key, 'infinity')
        ON CONFLICT (workflow, once) DO UPDATE SET key = excluded.key;
        INSERT INTO @schema@.workflow_sent (workflow, once, key, at)
        SELECT p.workflow, p.once, p.key, moment FROM @schema@.workflow_checkpoint p
        WHERE p.workflow = w AND p.once IS NOT NULL AND p.key <= after_;
        GET DIAGNOSTICS added = ROW_COUNT;
    END IF;

    SELECT s.key INTO checked FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once = cursor_row;
    IF FOUND OR NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'life:' AND p.at >= hour_) THEN
        checked := coalesce(checked, '');
        most := 1024 + 4 * added;  -- so that a search ends however many messages come meanwhile
        SELECT count(*), max(page.once) INTO seen, last_id FROM (
            SELECT s.once FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once > checked ORDER BY s.once LIMIT (SELECT most)
        ) AS page;
        DELETE FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once > checked AND s.once <= last_id AND s.at < moment - kept;
        IF seen = most THEN
            INSERT INTO @schema@.workflow_sent (workflow, once, key, at) VALUES (w, cursor_row, last_id, 'infinity')
            ON CONFLICT (workflow, once) DO UPDATE SET key = excluded.key;
        ELSE
            DELETE FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once = cursor_row;
        END IF;
    END IF;

    DELETE FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND NOT (keeps AND (
        (p.key > after_ AND p.key >= 'inbox:' AND p.key < 'inbox;') OR p.key IN ('parent:', 'life:start') OR (p.key = 'cancel:' AND NOT was_told)));
    FOR one IN SELECT * FROM @schema@.workflow_checkpoint p WHERE p.workflow = w ORDER BY p.position LOOP
        count_ := count_ + 1;
        -- Not an UPDATE: who waits for a lock on the first record must find it gone, and look again.
        DELETE FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.position = one.position;
        INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at, token, took, worker, once)
        VALUES (w, one.key, one.value, count_, one.at, one.token, one.took, one.worker, one.once);
    END LOOP;
    RETURN count_;
END $durable$;
