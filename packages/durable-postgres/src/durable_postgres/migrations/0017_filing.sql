-- A pass adds finished workflows in the commit of its own records, and a message costs less. No table changes, and the store also works without
-- this migration.

-- `finished` is a list of workflows, positions, keys and values, sorted by workflow. [FIL-TAKEN]
CREATE FUNCTION @schema@.workflow_any_taken_v1(finished jsonb) RETURNS boolean LANGUAGE plpgsql AS $durable$
BEGIN
    RETURN EXISTS (
        SELECT FROM jsonb_array_elements(finished) AS x
        WHERE CASE WHEN x ->> 1 = '1' THEN (SELECT true FROM @schema@.workflow_checkpoint p WHERE p.workflow = x ->> 0 AND p.position = 1) END);
END $durable$;

-- Adds `records`, a list of keys and values, after the position `last`, and the finished workflows with the claims that passes would have left.
-- Those take no advisory lock, of which a server has few. Whoever writes the first position of one meanwhile makes this statement fail, and the
-- client repeats the call. [FIL-ATOMIC] [FIL-FINISHED]
CREATE FUNCTION @schema@.workflow_write_filed_v1(w text, t bigint, maker text, last integer, records jsonb, finished jsonb) RETURNS void
LANGUAGE plpgsql AS $durable$
DECLARE
    moment timestamptz := clock_timestamp();
BEGIN
    INSERT INTO @schema@.workflow_checkpoint (workflow, position, key, value, at, token, worker)
    SELECT w, last + place, x ->> 0, x ->> 1, moment, t, maker FROM jsonb_array_elements(records) WITH ORDINALITY AS own (x, place)
    UNION ALL SELECT x ->> 0, (x ->> 1)::integer, x ->> 2, x ->> 3, moment, t, maker FROM jsonb_array_elements(finished) AS x;
    INSERT INTO @schema@.workflow_claim (workflow, token, held, until, alive, seen, wanted, moved, worker)
    SELECT x ->> 0, t, false, moment, interval '0', moment, false, moment, maker FROM jsonb_array_elements(finished) AS x
    WHERE x ->> 1 = '1' ON CONFLICT DO NOTHING;
END $durable$;

-- [FIL-FENCED] [FIL-REPEAT] [FIL-TAKEN]
CREATE FUNCTION @schema@.workflow_file_v1(w text, t bigint, records jsonb, finished jsonb, marks jsonb) RETURNS boolean @owner@ AS $durable$
DECLARE
    maker text;
    last integer;
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(true);
    unused := @schema@.workflow_lock_v1(w);
    SELECT c.worker INTO maker FROM @schema@.workflow_claim c WHERE c.workflow = w AND c.token = t AND c.held;
    IF NOT FOUND THEN
        PERFORM FROM @schema@.workflow_claim c WHERE c.workflow = w AND c.token = t FOR KEY SHARE;  -- a standby may not judge the claim
        RAISE EXCEPTION 'fenced' USING ERRCODE = 'DU002';
    END IF;
    unused := @schema@.workflow_require_v1(w, t, marks, false);
    IF EXISTS (
        SELECT FROM jsonb_array_elements(records) AS x
        WHERE (SELECT true FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = x ->> 0)
    ) THEN
        RETURN EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = records -> -1 ->> 0 AND p.token = t);
    ELSIF @schema@.workflow_any_taken_v1(finished) THEN
        RETURN false;
    END IF;
    SELECT p.position INTO last FROM @schema@.workflow_checkpoint p WHERE p.workflow = w ORDER BY p.position DESC LIMIT 1;
    unused := @schema@.workflow_write_filed_v1(w, t, maker, coalesce(last, 0), records, finished);
    IF last IS NULL THEN
        PERFORM @schema@.workflow_waiting_v1(w);
    END IF;
    RETURN true;
END $durable$;

-- `records` begins with the new input. `again` is as the result of `workflow_end_v1`. [FIL-RESTART] [FIL-RESTART-REPEAT]
CREATE FUNCTION @schema@.workflow_file_and_restart_v1(
    w text, t bigint, q text, receipt_ bigint, records jsonb, finished jsonb, after_ text, due_ timestamptz, waiting_ jsonb, marks jsonb,
    OUT is_filed boolean, OUT again boolean
) @owner@ AS $durable$
DECLARE
    has_delivery boolean;
    maker text;
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(true);
    PERFORM FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.queue = q AND r.receipt = receipt_ FOR NO KEY UPDATE;  -- the order of locks
    has_delivery := FOUND;
    unused := @schema@.workflow_lock_v1(w);
    PERFORM FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.position = 1 FOR UPDATE;  -- waits for joined transactions
    SELECT c.worker INTO maker FROM @schema@.workflow_claim c
    WHERE c.workflow = w AND c.token = t AND c.held
        AND NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'outcome:');
    IF NOT FOUND THEN
        IF NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'input' AND p.token = t) THEN
            RAISE EXCEPTION 'fenced' USING ERRCODE = 'DU002';
        END IF;
        is_filed := true;  -- it has landed already
        again := true;
        RETURN;
    END IF;
    unused := @schema@.workflow_require_v1(w, t, marks, false);
    is_filed := NOT @schema@.workflow_any_taken_v1(finished);
    IF is_filed THEN
        unused := @schema@.workflow_write_filed_v1(w, t, maker, @schema@.workflow_clear_v1(w, after_, true), records, finished);
        again := @schema@.workflow_end_v1(w, t, q, receipt_, due_, NULL, 1, 0, NULL, waiting_, NULL, '');
        IF NOT has_delivery THEN  -- it may have been cancelled
            PERFORM @schema@.workflow_waiting_v1(w);
        END IF;
    END IF;
END $durable$;

-- Adds the usual message in a few statements: a new one, for a workflow that has started and has neither ended nor a priority. Leaves any other
-- to the first version. Only for the store's own transactions, which the client repeats if a joined one has taken the next position. [STA-DELIVER]
CREATE FUNCTION @schema@.workflow_deliver_or_start_v2(
    w text, q text, val text, note text, delay interval, ahead_ interval, tags jsonb, alone boolean, message text, sender text, t bigint, life text,
    OUT key text, OUT stored text, OUT state text, OUT waits jsonb, OUT token bigint
) @owner@ AS $durable$
DECLARE
    home text;
    is_woken boolean;
    is_new_wakeup boolean := false;
    last integer;
    number bigint;
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(true);
    SELECT CASE WHEN r.reason IS NULL THEN r.queue END, r.newer OR r.receipt IS NULL AND r.due <= clock_timestamp() INTO home, is_woken
    FROM @schema@.workflow_queue r WHERE r.workflow = w FOR UPDATE;
    IF NOT FOUND THEN  -- the wakeup comes first because of the order of locks, and is taken back for an unusual message
        INSERT INTO @schema@.workflow_queue AS r (workflow, queue, due, attempt, lapses, newer)
        SELECT w, c.queue, clock_timestamp(), 1, 0, false FROM @schema@.workflow_claim c WHERE c.workflow = w AND c.queue IS NOT NULL
        ON CONFLICT DO NOTHING RETURNING r.queue, true, true INTO home, is_woken, is_new_wakeup;
    END IF;
    IF home IS NOT NULL THEN
        unused := @schema@.workflow_lock_v1(w);
        SELECT (SELECT p.position FROM @schema@.workflow_checkpoint p WHERE p.workflow = w ORDER BY p.position DESC LIMIT 1),
            substr(greatest(
                (SELECT p.key FROM @schema@.workflow_checkpoint p
                 WHERE p.workflow = w AND p.key >= 'inbox:' AND p.key < 'inbox;' ORDER BY p.key DESC LIMIT 1),
                (SELECT s.key FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once = ''), 'inbox:0'), 7)::bigint
        INTO last, number
        WHERE EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'input')
            AND NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'outcome:')
            AND NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.once = sender)
            AND NOT EXISTS (SELECT FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once = sender)
            AND NOT EXISTS (SELECT FROM @schema@.workflow_priority x WHERE x.workflow = w)
            AND NOT EXISTS (
                SELECT FROM @schema@.workflow_claim c WHERE c.workflow = w AND (c.queue <> home OR c.held AND (
                    SELECT true FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'life:ending:' || c.token)));
        IF number < 9007199254740991 THEN
            key := 'inbox:' || lpad((number + 1)::text, 20, '0');
            INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at, once)
            VALUES (w, key, message, last + 1, clock_timestamp(), sender);
            IF NOT is_woken THEN
                unused := @schema@.workflow_wake_v1(w, home, clock_timestamp());
            END IF;
            RETURN;
        ELSIF is_new_wakeup THEN
            DELETE FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.queue = home;
        END IF;
    END IF;
    SELECT * INTO key, stored, state, waits, token
    FROM @schema@.workflow_deliver_or_start_v1(w, q, val, note, delay, ahead_, tags, alone, message, sender, t, life);
END $durable$;

-- As in 0003, but it asks for the key and for the sender's id apart. For an OR the planner read all records of the workflow. [DUR-DELIVER-ASKED]
CREATE OR REPLACE FUNCTION @schema@.workflow_add_v1(
    w text, q text, k text, val text, sender text, asked boolean, ahead interval, alone boolean,
    OUT key text, OUT stored text, OUT state text, OUT waits jsonb
) @owner@ AS $durable$
DECLARE
    shared boolean;
    last integer;
    number bigint;
    moment timestamptz;
    has_priority boolean;
    unused text;
BEGIN
    unused := @schema@.workflow_check_v1(alone);
    IF q IS NOT NULL THEN
        SELECT coalesce((SELECT c.queue FROM @schema@.workflow_claim c WHERE c.workflow = w),
            (SELECT r.queue FROM @schema@.workflow_queue r WHERE r.workflow = w LIMIT 1), q),
            EXISTS (SELECT FROM @schema@.workflow_priority x WHERE x.workflow = w)
        INTO q, has_priority;
    END IF;
    IF asked THEN  -- these locks hold off whoever ends, gives up or deletes the workflow
        PERFORM 1 FROM @schema@.workflow_queue r WHERE r.workflow = w AND r.queue = q FOR NO KEY UPDATE;
        PERFORM @schema@.workflow_lock_v1(w);
        IF NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = k)
            AND NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.once = sender)
            AND NOT EXISTS (SELECT FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once = sender) THEN
            SELECT o.state, o.waiting INTO state, waits FROM @schema@.workflow_state_v1(w) o;
            IF NOT FOUND OR state = 'finished' OR (k = 'cancel:' OR k LIKE 'ended:%') IS NOT TRUE AND (  -- [DUR-ARRIVE-ENGINE]
                state = 'failed' OR k IS NOT NULL AND NOT EXISTS (
                    SELECT FROM jsonb_array_elements(waits) AS x WHERE x ->> 0 = 'value' AND x ->> 1 = k)
            ) THEN
                RETURN;
            END IF;
        END IF;
    END IF;
    IF q IS NOT NULL THEN
        moment := clock_timestamp();
        unused := @schema@.workflow_wake_v1(w, q, least(moment - ahead, CASE WHEN has_priority THEN @schema@.workflow_ranked_v1(w, q, moment) END));
    END IF;
    IF alone THEN
        unused := @schema@.workflow_lock_v1(w);
    END IF;
    IF k = 'input' AND q IS NOT NULL THEN
        INSERT INTO @schema@.workflow_checkpoint (workflow, key, value, position, at) VALUES (w, k, val, 1, clock_timestamp()) ON CONFLICT DO NOTHING;
        IF FOUND THEN
            key := k;
            RETURN;
        END IF;
    END IF;
    LOOP
        PERFORM 1 FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.position = 1 FOR KEY SHARE;
        shared := FOUND;  -- from now on nobody deletes the records
        IF k IS NOT NULL THEN
            SELECT p.key, p.value INTO key, stored FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = k;
        ELSIF sender IS NOT NULL THEN
            SELECT p.key, p.value INTO key, stored FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.once = sender;
            IF NOT FOUND THEN
                SELECT s.key INTO key FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once = sender;  -- [DUR-RESTART-ONCE]
            END IF;
        END IF;
        IF key IS NOT NULL THEN
            stored := nullif(stored, val);
            RETURN;
        END IF;
        IF k IS NULL THEN
            SELECT substr(p.key, 7)::bigint INTO number FROM @schema@.workflow_checkpoint p
            WHERE p.workflow = w AND p.key >= 'inbox:' AND p.key < 'inbox;' ORDER BY p.key DESC LIMIT 1;
            number := greatest(
                number, (SELECT substr(s.key, 7)::bigint FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.once = '')
            );
            IF number >= 9007199254740991 THEN
                state := 'full';
                RETURN;
            END IF;
        END IF;
        SELECT p.position INTO last FROM @schema@.workflow_checkpoint p WHERE p.workflow = w ORDER BY p.position DESC LIMIT 1;
        IF shared OR last IS NULL THEN
            key := coalesce(k, 'inbox:' || lpad((coalesce(number, 0) + 1)::text, 20, '0'));
            -- This waits for any transaction that is writing the same position. If that one commits, the loop starts again.
            INSERT INTO @schema@.workflow_checkpoint AS p (workflow, key, value, position, at, once)
            VALUES (w, key, val, coalesce(last, 0) + 1, clock_timestamp(), sender) ON CONFLICT DO NOTHING;
            IF FOUND THEN
                IF last IS NULL AND q IS NULL THEN
                    PERFORM @schema@.workflow_waiting_v1(w);
                END IF;
                RETURN;
            END IF;
            key := NULL;
        END IF;
    END LOOP;
END $durable$;

-- As in 0003. To forget old ids it reads all those of a day, so only the first call in each hour does that. `life:` has the time of the last
-- call. [DUR-RESTART-ONCE]
CREATE OR REPLACE FUNCTION @schema@.workflow_clear_v1(w text, after_ text, keeps boolean) RETURNS integer LANGUAGE plpgsql AS $durable$
DECLARE
    moment timestamptz := clock_timestamp();
    hour_ timestamptz := date_trunc('hour', moment);
    last_key text;
    was_told boolean := EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'cancelled:');
    one @schema@.workflow_checkpoint;
    count_ integer := 0;
BEGIN
    IF NOT EXISTS (SELECT FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key = 'life:' AND p.at >= hour_) THEN
        DELETE FROM @schema@.workflow_sent s WHERE s.workflow = w AND s.at < moment - interval '1 day';
    END IF;
    SELECT max(p.key) INTO last_key FROM @schema@.workflow_checkpoint p WHERE p.workflow = w AND p.key >= 'inbox:' AND p.key < 'inbox;';
    IF last_key IS NOT NULL THEN
        INSERT INTO @schema@.workflow_sent (workflow, once, key, at) VALUES (w, '', last_key, 'infinity')
        ON CONFLICT (workflow, once) DO UPDATE SET key = excluded.key;
        INSERT INTO @schema@.workflow_sent (workflow, once, key, at)
        SELECT p.workflow, p.once, p.key, moment FROM @schema@.workflow_checkpoint p
        WHERE p.workflow = w AND p.once IS NOT NULL AND p.key <= after_;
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

REVOKE ALL ON FUNCTION @schema@.workflow_any_taken_v1, @schema@.workflow_write_filed_v1, @schema@.workflow_file_v1,
    @schema@.workflow_file_and_restart_v1, @schema@.workflow_deliver_or_start_v2 FROM PUBLIC;
